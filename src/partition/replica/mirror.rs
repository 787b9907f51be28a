//! The part of a replica that concerns mirror topics: copied batches, and the source's epochs.

use super::{Outcome, Replica};
use crate::checked_batch::CheckedBatch;
use crate::fetch_waiters::WaitsForBytes;
use crate::producer_refusal::ProducerRefusal;
use corelog_base::model::mirror::{is_mirror_epoch, last_copied_epoch};
use corelog_base::model::{LeaderEpoch, Offset, TimestampMs};
use corelog_metadata::LogEnd;
use corelog_storage::extent::Extent;
use corelog_storage::log::Admission;
use corelog_storage::transactions::transaction_state::OPEN_TRANSACTIONS_PER_PARTITION_MAX;

impl<A, W: WaitsForBytes> Replica<A, W> {
    /// Whether this replica leads a mirror partition that is not promoted yet.
    pub fn leads_mirror(&self) -> bool {
        self.leader()
            .is_ok_and(|leader| is_mirror_epoch(leader.epoch()))
    }

    /// Appends a copied batch, without the checks of its producer. It must start at the log end.
    pub fn append_copy(&mut self, batch: &CheckedBatch, now: TimestampMs) -> Outcome {
        let header = batch.header();
        assert_eq!(
            header.base_offset,
            self.log.end().offset,
            "a copy keeps its offsets"
        );
        let epoch = match self.leader() {
            Ok(leader) if leader.holds_batches() => return Outcome::TransferringLeadership,
            Ok(leader) if self.leads_mirror() && !leader.is_unverified() => leader.epoch(),
            _ => return Outcome::NotLeader,
        };
        let (transactions, attributes) = (self.producers.transactions(), header.attributes);
        if transactions.open_transactions().len() >= OPEN_TRANSACTIONS_PER_PARTITION_MAX
            && attributes.is_transactional()
            && !attributes.is_control()
            && !transactions.is_open(header.producer_id)
        {
            return Outcome::Refused {
                why: ProducerRefusal::TooManyTransactions,
                ack_at: Offset::ZERO,
            };
        }
        match self.log.admission(Extent::of(header), now) {
            Admission::Now => {}
            not_now => return Outcome::NotNow(not_now),
        }
        self.append_as_leader(batch, epoch, now);
        self.assert_invariants();
        Outcome::InLog {
            base_offset: header.base_offset,
            log_append_time: None,
            ack_at: header.next_offset(),
        }
    }

    /// Like `end_of_epoch`, but every epoch of a mirror's source ends where the copied records end.
    /// So a consumer that has moved here keeps its position.
    pub fn end_of_epoch_for_client(
        &self,
        epoch: LeaderEpoch,
        current: LeaderEpoch,
    ) -> Option<LogEnd> {
        match last_copied_epoch(epoch, current) {
            Some(last) => Some(LogEnd {
                epoch,
                ..self.end_of_epoch(last, current)?
            }),
            None => self.end_of_epoch(epoch, current),
        }
    }
}
