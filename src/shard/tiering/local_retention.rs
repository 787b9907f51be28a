//! Applies `local.retention.ms` and `local.retention.bytes` to a replica, whether it leads or follows.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashSet;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::tiering::evidence::find_copies;
use crate::tiering::manifests::is_lost;
use crate::tiering::store_access::StoreAccess;
use crate::upkeep::eviction::{Evictor, evictable_end};
use corelog_base::model::Offset;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_io::semaphore::Semaphore;
use corelog_metadata::health::StoreFault;
use corelog_storage::due_segments::DueSegments;
use corelog_storage::retention::RetentionRules;
use corelog_storage::segment::segment_key::LogId;
use corelog_tiering::{Failure, StoreError};

/// An active segment is rolled only after this long without an append, or after `local.retention.ms` if that is shorter. Otherwise a
/// producer of old timestamps would get a segment for each check.
const IDLE_MS_MAX: u64 = 5_000;

/// The most replicas that check the remote copies of their segments at the same time. Further replicas wait.
const SEARCHES_MAX: usize = 16;

/// A segment that is missing from the remote store is reported as a fault until its next check is due, plus this margin.
const REPORT_GRACE: Duration = Duration::from_secs(5);

pub struct LocalRetention {
    access: Rc<StoreAccess>,
    searches: Semaphore,
    context: Rc<ShardContext>,
    evictor: Rc<Evictor>,
    /// The logs for which a task is running.
    running: RefCell<FxHashSet<LogId>>,
}

impl LocalRetention {
    pub fn new(access: &Rc<StoreAccess>, evictor: &Rc<Evictor>) -> Rc<Self> {
        Rc::new(Self {
            access: access.clone(),
            searches: Semaphore::new(SEARCHES_MAX),
            context: access.context.clone(),
            evictor: evictor.clone(),
            running: RefCell::default(),
        })
    }

    pub fn start_due_work(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        let is_due = self.due_end(partition).is_some() || self.is_roll_due(partition);
        if !is_due || !self.running.borrow_mut().insert(partition.log_id()) {
            return;
        }
        let (retention, partition) = (self.clone(), partition.clone());
        executor::spawn_background(async move {
            retention.apply(&partition).await;
            retention.running.borrow_mut().remove(&partition.log_id());
        })
        .detach();
    }

    async fn apply(&self, partition: &Rc<HostedPartition>) {
        let (stored_end, searched) = self.stored_end(partition).await;
        if let Some(end) = self.due_end(partition).min(stored_end)
            && let Err(error) = self.evictor.evict_below(partition, end).await
            && partition.check_usable().is_ok()
        {
            let (topic, index) = (partition.topic(), partition.id().partition);
            tracing::warn!(%topic, partition = %index, %error, "cannot evict uploaded segments; retrying");
        }
        partition
            .writer()
            .roll_if(|| self.is_roll_due(partition))
            .await;
        if let Err(error) = searched {
            self.report(partition, &error);
            executor::sleep(self.access.config().retry_backoff_max).await;
        }
    }

    /// Checks that the remote store has the records that are due for eviction. Returns the offset up to which it has them, and the error that
    /// ended the check, if any.
    async fn stored_end(
        &self,
        partition: &HostedPartition,
    ) -> (Option<Offset>, Result<(), StoreError>) {
        if Planted::EvictedBeforeCommit.is_here() || self.due_end(partition).is_none() {
            return (self.due_end(partition), Ok(()));
        }
        let _slot = self.searches.acquire(1).await;
        if let Err(error) = self.access.verify_identity().await {
            return (None, Err(error));
        }
        let current_pointer = || {
            self.context
                .newest_image()
                .remote_pointer(partition.id())
                .copied()
        };
        let Some((end, pointer)) = self.due_end(partition).zip(current_pointer()) else {
            return (None, Ok(()));
        };
        let mut offsets = {
            let replica = partition.replica();
            replica.log().local_start().max(replica.log().start())..end
        };
        let location = self.context.store_location(partition.id());
        match find_copies(&self.access, location, pointer, &mut offsets).await {
            // Not an error: the manifest (list of remote segments) has changed meanwhile, and the new one no longer needs the missing object.
            Err(error) if error.is_not_found() && current_pointer() != Some(pointer) => {
                (Some(offsets.start), Ok(()))
            }
            searched => (Some(offsets.start), searched),
        }
    }

    /// Reports that the check for a segment's remote copy has failed. Only a missing, damaged or forbidden object is raised as a store fault.
    /// Other errors are only logged, because the periodic check in `identity` already reports a store that fails as a whole.
    fn report(&self, partition: &HostedPartition, error: &StoreError) {
        let (topic, index) = (partition.topic(), partition.id().partition);
        if !is_lost(error) && !matches!(error.failure, Failure::Denied(_)) {
            return tracing::warn!(%topic, partition = %index, %error, "cannot check the remote copies; segments stay on disk, retrying");
        }
        let config = self.access.config();
        let until = self.context.clock().monotonic()
            + config.retry_backoff_max
            + config.task_interval
            + REPORT_GRACE;
        let fault = StoreFault::unusable(format!(
            "{error}, so the uploaded segments of {topic}-{index} stay on disk"
        ));
        self.access
            .store
            .standing()
            .report_missing_copy(fault, until);
    }

    /// The end offset of the sealed segments that are in the remote store and past the local retention.
    fn due_end(&self, partition: &HostedPartition) -> Option<Offset> {
        let rules = self.rules(partition)?;
        if !self.access.store.standing().may_write() {
            return None;
        }
        let below = evictable_end(partition, &self.context);
        let replica = partition.replica();
        let due = DueSegments::to_evict(replica.log(), rules, below, self.context.judging_time());
        (!due.bases().is_empty() && due.start() > replica.log().start()).then_some(due.start())
    }

    /// Whether local retention should roll the idle active segment. It does so only if no sealed segment is left, so that a remote store that
    /// is down causes no rolls.
    fn is_roll_due(&self, partition: &HostedPartition) -> bool {
        let (replica, now) = (partition.replica(), self.context.judging_time());
        let log = replica.log();
        self.rules(partition).is_some_and(|rules| {
            // Appends carry the stamping time, which is ahead of `now` after a jump of the clock.
            let appended_at = log.active().last_append();
            let idle_ms =
                u64::try_from(self.context.stamping_time().0.saturating_sub(appended_at.0));
            log.sealed().is_empty()
                && log.end().offset > log.start()
                && idle_ms
                    .is_ok_and(|idle_ms| idle_ms >= rules.ms.unwrap_or(u64::MAX).min(IDLE_MS_MAX))
                && DueSegments::to_evict(log, rules, replica.high_watermark(), now).is_active_due()
        })
    }

    fn rules(&self, partition: &HostedPartition) -> Option<RetentionRules> {
        let config = partition.config();
        let applies = !config.keeps_whole_log()
            && partition.check_usable().is_ok()
            && !self.context.is_stopping();
        applies.then(|| RetentionRules {
            bytes: config.local_retention_bytes(),
            ms: config.local_retention_ms(),
        })
    }
}
