//! Holds the high watermark back until a sync, where other replicas do not protect the records.
//!
//! A leader that is alone in the ISR commits a batch with `acks=all` only once the batch is synced.
//! The durable end does not wait, so `acks=1` neither causes that sync nor waits for it.

use super::Replica;
use crate::fetch_waiters::WaitsForBytes;
use crate::leader::Acks;
use corelog_base::model::Offset;
use corelog_io::planted::Planted;

#[derive(Debug, Default)]
pub(super) struct CommitSyncs {
    is_only_replica: bool,
    /// Until the log is synced up to here, only synced records are committed.
    required_end: Offset,
}

impl<A, W: WaitsForBytes> Replica<A, W> {
    /// Sets whether this leader is alone in the ISR, and its topic wants syncs for that. The
    /// followers that had the earlier batches may be gone, so those batches are synced too.
    pub fn set_only_replica(&mut self, is_only_replica: bool) {
        if is_only_replica && !self.is_only_replica() {
            self.sync_before_next_commit();
        }
        self.commit_syncs.is_only_replica = is_only_replica;
    }

    pub fn is_only_replica(&self) -> bool {
        self.commit_syncs.is_only_replica
    }

    /// Call this after each append of the leader, with the `acks` that the batch's writer asked for.
    pub fn on_batch_accepted(&mut self, acks: Acks) {
        if acks == Acks::All && self.is_only_replica() {
            self.sync_before_next_commit();
        }
    }

    /// Commits no unsynced record until all records that the log has now are synced.
    pub fn sync_before_next_commit(&mut self) {
        if !Planted::OnlyReplicaUnsynced.is_here() {
            self.commit_syncs.required_end = self.log.end().offset;
        }
    }

    pub(super) fn commit_awaits_sync(&self) -> bool {
        self.commit_syncs.required_end > self.log.marks().durable_synced().offset
    }

    /// How far this replica's own log allows the high watermark to advance.
    pub fn committable_end(&self) -> Offset {
        if self.commit_awaits_sync() {
            self.durable_end()
                .min(self.log.marks().durable_synced().offset)
        } else {
            self.durable_end()
        }
    }
}
