//! Lets a replica with many transactional batches leave their sync to the commit.
//!
//! A power loss can then take batches without a trace. `LossMark::DefersSyncs` tells the next start
//! whose batches those can be. A producer's mark is on disk before its first sync is deferred. Once
//! the producer rests, its batches are synced and its mark is removed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::{Rc, Weak};
use std::time::Duration;

use crate::hosted::deferring_producers::DeferringProducers;
use crate::hosted::partition::HostedPartition;
use corelog_base::model::ProducerId;
use corelog_base::record::RecordBatchHeader;
use corelog_io::clock::Monotonic;
use corelog_io::{blocking, executor, page_cache};
use corelog_storage::loss_marks::LossMark;

/// The marks change at most this often. A producer that sends nothing for one period loses its mark.
const REVIEW_PERIOD: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct DeferredSyncs {
    producers: RefCell<DeferringProducers>,
    /// False after a failure to store the marks, and for marks that an earlier process has left.
    are_marks_stored: Cell<bool>,
    has_task: Cell<bool>,
    is_stopped: Cell<bool>,
}

impl HostedPartition {
    /// Counts batches that are about to be appended. Returns whether the syncs of all transactional
    /// ones may wait for their commits.
    pub fn count_transactional(
        self: &Rc<Self>,
        headers: &[RecordBatchHeader],
        bytes_per_s_min: u64,
        now: Monotonic,
    ) -> bool {
        let (replica, mut producers) =
            (self.replica(), self.deferred_syncs().producers.borrow_mut());
        let mut may_defer = true;
        for header in headers {
            if header.attributes.is_transactional() && !header.attributes.is_control() {
                may_defer &= producers.count(
                    header,
                    replica.producers().transactions(),
                    bytes_per_s_min,
                    now,
                );
                // A producer that a power loss makes unknown could continue after the gap.
                may_defer &= replica.producers().knows(header.producer_id);
            }
        }
        let has_active = producers.has_active();
        drop((replica, producers));
        if has_active {
            self.start_mark_task();
        }
        may_defer
    }

    /// Call this when appended batches get errors. Their retries must find them after a power loss,
    /// or a retry would count as proof that the producer's later batches have survived too.
    pub fn on_acks_failed(&self) {
        if self.has_deferral_mark() {
            self.replica_mut().sync_before_next_commit();
            self.sync_deferred();
        }
    }

    /// Call this for a replica that was just opened. It removes earlier marks, unless the replica needs them again.
    pub fn review_deferral_mark(self: &Rc<Self>) {
        if self.has_deferral_mark() {
            self.start_mark_task();
        }
    }

    fn has_deferral_mark(&self) -> bool {
        self.replica()
            .loss_marks()
            .iter()
            .any(LossMark::is_deferral)
    }

    /// Starts the sync of the deferred batches, if there are any.
    pub fn sync_deferred(&self) {
        if self.has_deferral_mark() {
            let end = self.replica().log().end().offset;
            self.writer().sync_up_to(end);
        }
    }

    /// Whether this leader has unsynced deferred batches from before its election. It may have been
    /// outside the ISR at their commit, so only other replicas are sure to have them synced.
    pub fn has_inherited_unsynced_batches(&self) -> bool {
        let replica = self.replica();
        let log = replica.log();
        self.has_deferral_mark()
            && replica.leader().is_ok_and(|leader| {
                log.marks().durable_synced().offset < leader.inherited_end().min(log.end().offset)
            })
    }

    /// For a clean stop: syncs the deferred batches, and then removes all marks.
    pub async fn end_deferring(&self) {
        self.deferred_syncs().is_stopped.set(true);
        self.deferred_syncs().producers.take();
        self.replace_deferral_marks(Vec::new()).await;
    }

    /// Gives marks to the producers that were active since the last call, and to no others.
    async fn review_deferring_producers(&self, cache_id: u128) {
        let state = self.deferred_syncs();
        let active = state.producers.borrow_mut().review();
        if self
            .replace_deferral_marks(marks_of(&active, cache_id))
            .await
            && !state.is_stopped.get()
        {
            state.producers.borrow_mut().on_marked(active);
        }
    }

    /// Returns whether `wanted` are now the deferral marks on disk. A producer that loses its mark
    /// must not be deferring.
    async fn replace_deferral_marks(&self, wanted: Vec<LossMark>) -> bool {
        let own = Vec::from_iter(
            self.replica()
                .loss_marks()
                .iter()
                .copied()
                .filter(LossMark::is_deferral),
        );
        if own == wanted && (wanted.is_empty() || self.deferred_syncs().are_marks_stored.get()) {
            return true;
        }
        if own.iter().any(|mark| !wanted.contains(mark)) {
            self.sync_deferred();
            let end = self.replica().log().end().offset;
            if self.until_synced(end).await.is_err() {
                return false;
            }
        }
        if self.deferred_syncs().is_stopped.get() && !wanted.is_empty() {
            return false;
        }
        let mut marks = self.replica().loss_marks().to_vec();
        marks.retain(|mark| !mark.is_deferral());
        marks.extend(wanted);
        self.replica_mut().set_loss_marks(marks);
        let is_stored = self.store_loss_marks().await;
        self.deferred_syncs().are_marks_stored.set(is_stored);
        is_stored
    }

    fn start_mark_task(self: &Rc<Self>) {
        if !self.deferred_syncs().has_task.replace(true) {
            executor::spawn_local(keep_marks(Rc::downgrade(self))).detach();
        }
    }

    /// Writes the replica's loss marks to its directory. Returns whether they are synced.
    pub async fn store_loss_marks(&self) -> bool {
        let Some(lock) = self.directory().lock().await else {
            return false;
        };
        let marks = self.replica().loss_marks().to_vec();
        match lock.change(move |dir| LossMark::store(dir, &marks)).await {
            Ok(()) => return true,
            Err(error) if error.is_disk_failure() && !self.is_gone() => {
                self.writer().log_dir().fail(&error);
            }
            Err(error) => tracing::warn!(%error, "cannot store a replica's loss marks"),
        }
        false
    }
}

fn marks_of(producers: &BTreeSet<ProducerId>, cache_id: u128) -> Vec<LossMark> {
    let mark = |id: &ProducerId| LossMark::DefersSyncs(cache_id, Some(*id));
    producers.iter().map(mark).collect()
}

/// Runs while the replica has marks or needs them. Ends early, with `None`, if the partition is closed.
async fn keep_marks(partition: Weak<HostedPartition>) -> Option<()> {
    let open = || {
        partition
            .upgrade()
            .filter(|partition| partition.check_usable().is_ok())
    };
    let directory = open()?.directory().path().to_owned();
    let cache_id = blocking::run(move || page_cache::id(&directory)).await;
    while open()?.has_deferral_mark() || open()?.deferred_syncs().producers.borrow().has_active() {
        open()?.review_deferring_producers(cache_id).await;
        executor::sleep(REVIEW_PERIOD).await;
    }
    open()?.deferred_syncs().has_task.set(false);
    Some(())
}
