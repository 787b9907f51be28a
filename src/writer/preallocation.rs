//! Limits how much preallocated space a partition may hold, and releases the excess.
//!
//! The limit covers the unused end of the active segment and the spare file for the next segment. It is the smaller of:
//! - a quarter of the partition's log plus `BASE_BYTES`;
//! - an equal share, among the unreleased partitions, of half the space left below `log.dirs.high.watermark`.
//!
//! The second term falls to zero as the disk fills. So the disk guard refuses writes only when records fill the disk, not preallocated space.

use std::rc::Rc;
use std::time::Duration;

use crate::activity::Activity;
use crate::context::WriterContext;
use crate::directory::DirectoryLock;
use crate::partition::OpenPartition;
use crate::space_check::check_space;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::PREPARE_STEP_BYTES_MIN;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;

/// What an active partition may preallocate on top of a quarter of its log.
pub const BASE_BYTES: u64 = 256 * 1024;

/// How often each active partition's preallocated space is compared with its limit, and the excess is released.
const RELEASE_INTERVAL: Duration = Duration::from_millis(250);

pub struct Preallocation {
    context: Rc<WriterContext>,
    activity: Rc<Activity>,
    /// Serializes the measurements of free disk space, so that concurrent allocations that each need one share a single measurement.
    checks: FifoLock,
}

impl Preallocation {
    pub fn new(context: &Rc<WriterContext>, activity: &Rc<Activity>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            activity: activity.clone(),
            checks: FifoLock::default(),
        })
    }

    pub fn limit_bytes(&self, partition: &OpenPartition) -> u64 {
        let of_log_bytes = partition.replica().log().size_bytes() / 4 + BASE_BYTES;
        of_log_bytes.min(self.activity.space_share_bytes())
    }

    /// Measures the free disk space again, unless the last measurement leaves a wide enough margin for an allocation of `bytes`. The preallocation
    /// limits depend on the free space, so they may have changed when this completes.
    pub async fn refresh_guard(&self, bytes: u64) {
        let guard = self.context.log_dir().guard();
        if guard.budget_covers(bytes) {
            return;
        }
        let _lock = self.checks.take().await;
        if !guard.budget_covers(bytes) {
            check_space(&self.context).await;
        }
    }

    /// Releases excess preallocated space every `RELEASE_INTERVAL`. Runs as long as the writer does.
    pub async fn run(self: Rc<Self>) {
        loop {
            executor::sleep_at_most(RELEASE_INTERVAL).await;
            self.release_excess().await;
        }
    }

    /// Releases the preallocated space of partitions that are well above their limit. A limit falls when the disk fills, when more partitions
    /// become active, and when retention shortens a log.
    pub async fn release_excess(&self) {
        for partition in self.activity.unreleased() {
            let limit_bytes = self.limit_bytes(&partition);
            // The slack keeps a fluctuating limit from causing alternating truncations and allocations.
            let is_over =
                partition.preallocated_bytes() > limit_bytes * 3 / 2 + PREPARE_STEP_BYTES_MIN;
            if is_over
                && !partition.preparation().is_running()
                && partition.check_usable().is_ok()
                && !self.context.is_stopping()
                && let Some(lock) = partition.directory().try_lock()
            {
                self.release(&partition, limit_bytes, &lock).await;
            }
            executor::yield_if_needed().await;
        }
    }

    async fn release(&self, partition: &OpenPartition, kept_bytes: u64, lock: &DirectoryLock) {
        let end = partition.replica().log().active().size();
        // Rounded up, because writes in flight cover whole pages.
        let kept = FilePosition((end.0 + kept_bytes).next_multiple_of(PREPARE_STEP_BYTES_MIN));
        self.activity.release_space(partition, kept, lock).await;
    }
}
