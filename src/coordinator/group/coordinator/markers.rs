//! Applies transaction markers to the pending offsets of all groups.

use super::Coordinator;
use corelog_base::model::{ProducerId, TransactionOutcome};
use corelog_io::planted::Planted;

impl<T> Coordinator<T> {
    /// Applies a transaction marker: commits or drops the producer's pending offsets, if it has any. The caller passes each marker once it is
    /// below the high watermark, in log order relative to its calls of `replay` and `on_committed`.
    pub fn on_marker(&mut self, producer: ProducerId, mut outcome: TransactionOutcome) {
        if Planted::AbortedOffsetsApplied.is_here() {
            outcome = TransactionOutcome::Commit;
        }
        for (id, partitions) in self.open_transactions.take(producer) {
            self.apply_to(id.clone(), |group| {
                for (topic, partition) in &partitions {
                    group.end_pending_offset(topic, *partition, producer, outcome);
                }
            });
            self.assert_group_invariants(&id);
        }
    }

    /// Commits or drops the pending transactional offsets after a log replay that may have skipped a transaction marker. Otherwise the marker of the
    /// producer's next transaction would apply to them, and could commit aborted offsets. `outcome_of` returns `None` for a transaction that is open.
    pub fn settle_pending_offsets(
        &mut self,
        outcome_of: impl Fn(ProducerId) -> Option<TransactionOutcome>,
    ) {
        for producer in self.open_transactions.producers() {
            if let Some(outcome) = outcome_of(producer) {
                self.on_marker(producer, outcome);
            }
        }
    }
}
