//! The follower's state of one partition's replication subscription: what it has received, and what it may acknowledge.
//!
//! ```text
//! acknowledged  <=  held_from (only under a throttle)  <=  received
//! ```
//!
//! A follower applies its replication throttle by holding back acknowledgements. The leader sends no more than its flow-control window, so the
//! held acknowledgements limit the rate of the throttled partitions without slowing the others on the same connection.

use crate::replication::run_check::RunCheck;
use corelog_base::model::Offset;
use corelog_metadata::LogEnd;
use corelog_peer::replication_message::Ticket;

#[derive(Debug)]
pub struct ReceiveState {
    ticket: Ticket,
    received: LogEnd,
    acknowledged: Offset,
    /// The batches from this offset on are not acknowledged until `follower.replication.throttled.rate` allows it. That slows the leader down.
    held_from: Option<Offset>,
}

impl ReceiveState {
    /// Creates the state of a new replication subscription, for a follower whose log is durable up to its `end`.
    pub fn new(ticket: Ticket, end: LogEnd) -> Self {
        Self {
            ticket,
            received: end,
            acknowledged: end.offset,
            held_from: None,
        }
    }

    pub fn ticket(&self) -> Ticket {
        self.ticket
    }

    pub fn received(&self) -> LogEnd {
        self.received
    }

    /// Returns the validator for the leader's next batches. They must continue the log, in an epoch that is not later than the leader's.
    pub fn next_run_check(&self) -> RunCheck {
        RunCheck::new(
            self.received.offset,
            self.received.epoch..=self.ticket.leader_epoch,
        )
    }

    /// Records a run of batches that has passed `next_run_check` and ends at `end`. A run that is not throttled releases all held
    /// acknowledgements, because the high watermark may be waiting for it.
    pub fn on_run(&mut self, end: LogEnd, is_throttled: bool) {
        assert!(
            end.offset > self.received.offset && end.epoch >= self.received.epoch,
            "a run continues the log"
        );
        self.held_from = is_throttled.then(|| self.held_from.unwrap_or(self.received.offset));
        self.received = end;
        self.assert_order();
    }

    pub fn is_held(&self) -> bool {
        self.held_from.is_some()
    }

    /// Stops holding back the throttled acknowledgements up to `end`, which is the end of a received run of batches.
    pub fn release_up_to(&mut self, end: Offset) {
        self.held_from = self
            .held_from
            .map(|from| from.max(end))
            .filter(|from| *from != self.received.offset);
        self.assert_order();
    }

    pub fn release_all(&mut self) {
        self.held_from = None;
    }

    /// Returns the offset to acknowledge now that the log is durable up to `durable`, unless the leader already knows that offset.
    pub fn take_acknowledgement(&mut self, durable: Offset) -> Option<Offset> {
        let allowed = self.held_from.map_or(durable, |from| from.min(durable));
        if allowed <= self.acknowledged {
            return None;
        }
        self.acknowledged = allowed;
        self.assert_order();
        Some(allowed)
    }

    fn assert_order(&self) {
        let limit = self.held_from.unwrap_or(self.received.offset);
        assert!(
            self.acknowledged <= limit && limit <= self.received.offset,
            "a follower acknowledges only received batches that its throttle has paid for"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

    fn end(offset: i64) -> LogEnd {
        LogEnd {
            epoch: LeaderEpoch::FIRST,
            offset: Offset(offset),
        }
    }

    fn subscribed_at(offset: i64) -> ReceiveState {
        let ticket = Ticket {
            partition: TopicPartition {
                topic: TopicId::ZERO,
                partition: PartitionIndex(0),
            },
            leader_epoch: LeaderEpoch::FIRST,
            number: 0,
        };
        ReceiveState::new(ticket, end(offset))
    }

    #[test]
    fn each_durable_end_is_acknowledged_once() {
        let mut state = subscribed_at(5);
        state.on_run(end(9), false);
        let acks = [5, 7, 7, 9].map(|durable| state.take_acknowledgement(Offset(durable)));
        assert_eq!(acks, [None, Some(Offset(7)), None, Some(Offset(9))]);
    }

    #[test]
    fn throttled_runs_are_acknowledged_when_the_throttle_releases_them() {
        let mut state = subscribed_at(5);
        state.on_run(end(7), true);
        state.on_run(end(9), true);
        assert_eq!(state.take_acknowledgement(Offset(9)), None);
        state.release_up_to(Offset(7));
        assert_eq!(state.take_acknowledgement(Offset(9)), Some(Offset(7)));
        state.release_up_to(Offset(9));
        assert!(!state.is_held());
        assert_eq!(state.take_acknowledgement(Offset(9)), Some(Offset(9)));
    }

    #[test]
    fn a_run_that_is_not_throttled_waits_for_no_earlier_run() {
        let mut state = subscribed_at(5);
        state.on_run(end(7), true);
        state.on_run(end(9), false);
        assert_eq!(state.take_acknowledgement(Offset(9)), Some(Offset(9)));
        state.on_run(end(11), true);
        state.release_up_to(Offset(7));
        assert_eq!(state.take_acknowledgement(Offset(11)), None);
    }

    #[test]
    #[should_panic(expected = "acknowledges only received batches")]
    fn nothing_is_acknowledged_before_it_is_received() {
        subscribed_at(5).take_acknowledgement(Offset(6));
    }
}
