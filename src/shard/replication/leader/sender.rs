//! Decides what a leader sends next on one replication connection: live batches, catch-up data, a heartbeat, or a probe that asks the
//! follower whether it still follows. It does no I/O.

use std::rc::Rc;
use std::time::Duration;

use crate::replication::leader::outbox::{Message, Outbox, Pace};
use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;
use corelog_partition::followers::ProbeRound;
use corelog_partition::replication::probes::{Probed, Probes};
use corelog_partition::replication::receipts::Receipts;
use corelog_partition::replication::window::{PriorityClass, RUN_BYTES_MAX, Window};
use corelog_peer::replication_message::{Report, Ticket, Truncation, WindowDemand, wants_receipt};
use corelog_storage::reading::byte_run::ByteRun;

#[derive(Default)]
pub struct Sender {
    window: Rc<Window>,
    receipts: Receipts,
    probes: Probes,
    outbox: Outbox,
    owes_heartbeat: bool,
    accepted_at: Monotonic,
    /// A follower reports as soon as it hears that its connection is accepted, so this takes one
    /// round trip.
    first_report_after: Option<Duration>,
    sent_demand: WindowDemand,
}

impl Sender {
    /// For a connection whose hello the leader has answered just `now`.
    pub fn new(now: Monotonic) -> Self {
        Self {
            accepted_at: now,
            ..Self::default()
        }
    }

    /// The network's round trip to the follower. Zero before its first report.
    pub fn round_trip(&self) -> Duration {
        self.first_report_after
            .unwrap_or_default()
            .min(self.receipts.quickest())
    }

    /// The demand to send with the next message, unless the follower already knows it.
    pub fn take_demand(&mut self) -> Option<WindowDemand> {
        let demand = self.window.demand();
        (std::mem::replace(&mut self.sent_demand, demand) != demand).then_some(demand)
    }

    pub fn window(&self) -> &Rc<Window> {
        &self.window
    }

    /// Whether flow control and the outbox allow another run of batches to be queued in `priority`.
    pub fn has_room(&self, priority: PriorityClass) -> bool {
        self.window.is_open(priority) && self.outbox.has_room(priority)
    }

    /// The size of the next run of batches to send. A catch-up run takes at most half of catch-up's share of the flow-control window, so that
    /// the leader can send one run while the follower writes the previous one.
    pub fn run_bytes(&self, priority: PriorityClass) -> usize {
        match priority {
            PriorityClass::Live => RUN_BYTES_MAX,
            PriorityClass::Backlog | PriorityClass::Throttled => {
                RUN_BYTES_MAX.min(self.window.share_bytes(priority) / 2)
            }
        }
    }

    pub fn overflows(&self) -> bool {
        self.outbox.overflows()
    }

    pub fn push_batches(
        &mut self,
        ticket: Ticket,
        priority: PriorityClass,
        run: Option<ByteRun>,
        high_watermark: Offset,
    ) {
        self.outbox
            .push_batches(ticket, priority, run, high_watermark);
    }

    pub fn push_truncation(&mut self, ticket: Ticket, truncation: Truncation) {
        self.outbox.push_truncation(ticket, truncation);
    }

    pub fn request_probe(&mut self, ticket: Ticket, round: ProbeRound) {
        self.probes.request(ticket, round);
    }

    /// Applies a follower's report: its flow-control window, and its receipts for probes and catch-up messages.
    pub fn on_report(&mut self, report: &Report, now: Monotonic) {
        self.first_report_after
            .get_or_insert(now.since(self.accepted_at));
        self.window.grant(report.window_bytes as usize);
        let catch_up_count = self.probes.on_receipts(report.receipt_count as usize);
        self.receipts.on_received(catch_up_count, now);
    }

    /// Returns the probes (checks that this broker still leads) that the follower has answered. Call this after all `item_count` items of its
    /// report have been applied.
    pub fn take_answered_probes(&mut self, item_count: usize) -> Probed {
        self.probes.take_answered(item_count)
    }

    pub fn on_heartbeat(&mut self, had_clients: bool) {
        self.window.end_period(had_clients);
        self.owes_heartbeat = true;
    }

    /// The message to send now, if any. `now` is called only for a catch-up message that the follower must answer with a receipt.
    pub fn take_message(&mut self, now: impl FnOnce() -> Monotonic) -> Option<Message> {
        if let Some(delivery) = self.probes.take_message() {
            let batches = Vec::new();
            return Some(Message { delivery, batches });
        }
        let message = self.outbox.take(self.pace());
        if wants_receipt(&message.delivery) {
            self.probes.on_backlog_sent();
            self.receipts.on_sent(now());
        }
        let is_due = std::mem::take(&mut self.owes_heartbeat) || !message.delivery.is_empty();
        is_due.then_some(message)
    }

    fn pace(&self) -> Pace {
        if !self.window.should_catch_up_yield() {
            Pace::Full
        } else if self.receipts.allow_more() {
            Pace::Part
        } else {
            Pace::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{LeaderEpoch, PartitionIndex, TopicId, TopicPartition};

    const TICKET: Ticket = Ticket {
        partition: TopicPartition {
            topic: TopicId::ZERO,
            partition: PartitionIndex(0),
        },
        leader_epoch: LeaderEpoch::FIRST,
        number: 0,
    };

    fn take_tickets(sender: &mut Sender) -> Option<Vec<Ticket>> {
        let message = sender.take_message(|| Monotonic::ZERO)?;
        Some(message.delivery.iter().map(|(ticket, _)| *ticket).collect())
    }

    #[test]
    fn an_idle_connection_sends_one_empty_message_per_heartbeat() {
        let mut sender = Sender::default();
        assert_eq!(take_tickets(&mut sender), None);
        sender.on_heartbeat(false);
        assert_eq!(take_tickets(&mut sender), Some(Vec::new()));
        assert_eq!(take_tickets(&mut sender), None);
    }

    #[test]
    fn the_first_report_shows_the_round_trip() {
        let at = |ms| Monotonic::ZERO + Duration::from_millis(ms);
        let report = Report {
            window_bytes: 0,
            has_clients: false,
            receipt_count: 0,
            items: Vec::new(),
        };
        let mut sender = Sender::new(at(1_000));
        for ms in [1_250, 1_500] {
            sender.on_report(&report, at(ms));
            assert_eq!(sender.round_trip(), Duration::from_millis(250));
        }
    }

    #[test]
    fn an_idle_connection_sends_its_demand_once() {
        let mut sender = Sender::default();
        assert!(sender.take_demand().is_some());
        sender.on_heartbeat(false);
        assert_eq!(sender.take_demand(), None);
    }

    #[test]
    fn a_probe_goes_before_queued_items() {
        let mut sender = Sender::default();
        sender.push_batches(TICKET, PriorityClass::Live, None, Offset::ZERO);
        sender.request_probe(TICKET, ProbeRound::default());
        assert_ne!(take_tickets(&mut sender).unwrap(), [TICKET]);
        assert_eq!(take_tickets(&mut sender).unwrap(), [TICKET]);
    }
}
