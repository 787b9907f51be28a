//! Probes for the leader check, by which a leader learns that a follower still follows it.
//!
//! A probe is a message without batches that asks the follower for a receipt. The follower puts the receipt into its next report (its next
//! message to the leader), together with a `Cancel` for every replication subscription whose follower role has ended. A report holds at most
//! `ITEMS_PER_MESSAGE_MAX` items, so only a report that is not full is known to contain every `Cancel`. A subscription that survives such a
//! report was still valid after the probe was sent.

use rustc_hash::FxHashMap;

use crate::followers::ProbeRound;
use corelog_base::model::{LeaderEpoch, Offset, TopicPartition};
use corelog_peer::replication_message::{Delivery, FromLeader, ITEMS_PER_MESSAGE_MAX, Ticket};

/// The partitions for which one probe asks whether the follower still follows. Each has its subscription id and the number of its leader check.
pub type Probed = FxHashMap<TopicPartition, (Ticket, ProbeRound)>;

/// The probes ("do you still follow me?") of one replication connection. One probe is in flight at a time, and the next probe covers all
/// leader checks requested in the meantime.
#[derive(Debug, Default)]
pub struct Probes {
    requested: Probed,
    in_flight: Probed,
    /// The number of catch-up messages for which the follower has not sent a receipt (a notice that it has read the message) yet.
    backlog_count: usize,
    /// How many receipts for catch-up messages will arrive before the probe's receipt. `None` unless the probe's receipt is outstanding.
    receipts_ahead: Option<usize>,
}

impl Probes {
    pub fn request(&mut self, ticket: Ticket, round: ProbeRound) {
        self.requested.insert(ticket.partition, (ticket, round));
    }

    /// The message to send now, if a probe is due.
    pub fn take_message(&mut self) -> Option<Delivery> {
        let partition = *self
            .requested
            .keys()
            .next()
            .filter(|_| self.in_flight.is_empty())?;
        self.in_flight = std::mem::take(&mut self.requested);
        self.receipts_ahead = Some(self.backlog_count);
        // Use a `Ticket` (subscription id) that matches no subscription, so that the follower does nothing but send the receipt.
        let ticket = Ticket {
            partition,
            leader_epoch: LeaderEpoch::UNKNOWN,
            number: u64::MAX,
        };
        let item = FromLeader::Batches {
            size_bytes: 0,
            run_bytes: 0,
            is_low_priority: true,
            high_watermark: Offset::ZERO,
        };
        Some(vec![(ticket, item)])
    }

    pub fn on_backlog_sent(&mut self) {
        self.backlog_count += 1;
    }

    /// Processes the `count` receipts in a follower's report. Returns how many of them are for catch-up messages, and not for the probe.
    pub fn on_receipts(&mut self, mut count: usize) -> usize {
        if let Some(ahead) = self.receipts_ahead {
            self.receipts_ahead = ahead.checked_sub(count);
            count -= usize::from(self.receipts_ahead.is_none());
        }
        self.backlog_count = self.backlog_count.saturating_sub(count);
        count
    }

    /// Returns the subscriptions that the probe in flight has shown to be still valid, or none if its answer is not complete yet. Call this after
    /// applying the receipts and the `item_count` items of a follower's report.
    pub fn take_answered(&mut self, item_count: usize) -> Probed {
        if self.receipts_ahead.is_some() || item_count >= ITEMS_PER_MESSAGE_MAX {
            return Probed::default();
        }
        std::mem::take(&mut self.in_flight)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId};
    use corelog_peer::replication_message::wants_receipt;

    fn request(probes: &mut Probes, index: i32) {
        let ticket = Ticket {
            partition: TopicPartition {
                topic: TopicId::ZERO,
                partition: PartitionIndex(index),
            },
            leader_epoch: LeaderEpoch::FIRST,
            number: 0,
        };
        probes.request(ticket, ProbeRound::default());
    }

    #[test]
    fn receipts_for_earlier_backlog_do_not_answer_a_probe() {
        let mut probes = Probes::default();
        probes.on_backlog_sent();
        probes.on_backlog_sent();
        request(&mut probes, 0);
        assert!(wants_receipt(&probes.take_message().unwrap()));
        probes.on_backlog_sent();
        assert_eq!(probes.on_receipts(2), 2);
        assert!(probes.take_answered(0).is_empty());
        assert_eq!(probes.on_receipts(2), 1);
        assert_eq!(probes.take_answered(0).len(), 1);
    }

    #[test]
    fn a_full_report_may_hold_back_a_cancel_and_answers_no_probe() {
        let mut probes = Probes::default();
        request(&mut probes, 0);
        probes.take_message().unwrap();
        assert_eq!(probes.on_receipts(1), 0);
        assert!(probes.take_answered(ITEMS_PER_MESSAGE_MAX).is_empty());
        assert_eq!(probes.take_answered(ITEMS_PER_MESSAGE_MAX - 1).len(), 1);
    }

    #[test]
    fn a_request_after_a_probe_was_sent_waits_for_the_next_probe() {
        let mut probes = Probes::default();
        request(&mut probes, 0);
        probes.take_message().unwrap();
        request(&mut probes, 1);
        request(&mut probes, 2);
        for answered_count in [1, 2] {
            assert_eq!(probes.take_message().is_some(), answered_count == 2);
            probes.on_receipts(1);
            assert_eq!(probes.take_answered(0).len(), answered_count);
        }
        assert!(probes.take_message().is_none());
    }
}
