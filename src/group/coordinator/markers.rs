//! Applies transaction markers to the pending offsets of all groups.

use super::Coordinator;
use crate::io::planted::Planted;
use crate::model::{ProducerId, TransactionOutcome};

impl<T> Coordinator<T> {
    /// Commits or drops the producer's pending offsets. The caller passes each marker once it is committed, in log order with the replayed
    /// records or the confirmed writes. A marker without pending offsets changes nothing.
    pub fn on_marker(&mut self, producer: ProducerId, mut outcome: TransactionOutcome) {
        if Planted::AbortedOffsetsApplied.is_here() {
            outcome = TransactionOutcome::Commit;
        }
        for (id, partitions) in self.open_transactions.take(producer) {
            self.apply_to(id, |group| {
                for (topic, partition) in &partitions {
                    group.end_pending_offset(topic, *partition, producer, outcome);
                }
            });
        }
    }

    /// For a load that may have skipped a marker. Otherwise the producer's next marker would decide these offsets, and could commit aborted
    /// ones. A dropped offset makes the group read input again, but never skip any.
    pub fn drop_pending_offsets(&mut self) {
        while let Some(producer) = self.open_transactions.first_producer() {
            self.on_marker(producer, TransactionOutcome::Abort);
        }
    }
}
