use std::collections::VecDeque;

use super::*;
use corelog_base::model::{FilePosition, LeaderEpoch, PartitionIndex, TopicId, TopicPartition};
use corelog_partition::replication::merging::LARGE_BYTES;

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
fn a_probe_goes_before_queued_items() {
    let mut sender = Sender::default();
    sender.push_batches(TICKET, PriorityClass::Live, None, Offset::ZERO);
    sender.request_probe(TICKET, ProbeRound::default());
    assert_ne!(take_tickets(&mut sender).unwrap(), [TICKET]);
    assert_eq!(take_tickets(&mut sender).unwrap(), [TICKET]);
}

const NEAR: Duration = Duration::from_millis(1);
const STEP: Duration = Duration::from_micros(50);
const RUN_COUNT: usize = 400;

/// A sender whose follower acknowledges each message after `round_trip`.
struct Link {
    sender: Sender,
    round_trip: Duration,
    now: Monotonic,
    end: Offset,
    acks: VecDeque<(Monotonic, Offset)>,
    message_count: usize,
}

impl Link {
    /// One run has been sent and acknowledged.
    fn new(shard_count: u16, round_trip: Duration) -> Self {
        let mut link = Self {
            sender: Sender::new(shard_count),
            round_trip,
            now: Monotonic::ZERO,
            end: Offset::ZERO,
            acks: VecDeque::new(),
            message_count: 0,
        };
        link.append(100);
        link.pass(round_trip);
        link.message_count = 0;
        link
    }

    /// Returns whether the run has left at once.
    fn append(&mut self, size_bytes: usize) -> bool {
        let mut run = ByteRun::starting_at(FilePosition::ZERO);
        run.push(vec![0; size_bytes].into());
        self.end.0 += 1;
        self.sender
            .push_batches(TICKET, PriorityClass::Live, Some(run), Offset::ZERO);
        self.sender.merge_after(TICKET, self.end);
        self.send()
    }

    fn send(&mut self) -> bool {
        let is_sent = self.sender.take_message(|| self.now).is_some();
        if is_sent {
            self.message_count += 1;
            self.acks.push_back((self.now + self.round_trip, self.end));
        }
        is_sent
    }

    fn pass(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.now = self.now + STEP;
            while let Some(&(at, end)) = self.acks.front()
                && at <= self.now
            {
                self.acks.pop_front();
                let report = Report {
                    window_bytes: 1 << 20,
                    has_clients: false,
                    receipt_count: 0,
                    items: vec![(TICKET, FromFollower::Acknowledge(end))],
                };
                self.sender.on_report(&report, self.now);
            }
            self.send();
        }
    }

    /// Appends `RUN_COUNT` runs, one per `interval`. Returns the number of messages that carried them.
    fn carry(mut self, size_bytes: usize, interval: Duration) -> usize {
        for _ in 0..RUN_COUNT {
            self.append(size_bytes);
            self.pass(interval);
        }
        self.pass(self.round_trip);
        assert!(self.sender.outbox.is_empty());
        self.message_count
    }
}

#[test]
fn with_many_shards_small_runs_take_one_message_per_round_trip() {
    for runs_per_round_trip in [2, 4, 10] {
        let count = Link::new(15, NEAR).carry(3_000, NEAR / runs_per_round_trip);
        assert_eq!(count, RUN_COUNT / runs_per_round_trip as usize + 1);
    }
}

#[test]
fn a_run_leaves_at_once_if_the_previous_one_is_acknowledged() {
    let mut link = Link::new(63, NEAR);
    for _ in 0..10 {
        assert!(link.append(100));
        assert_eq!(link.sender.hold(|| link.now), None, "no timer is set");
        link.pass(NEAR);
    }
}

#[test]
fn nothing_waits_with_two_shards_or_large_runs_or_a_distant_follower() {
    let interval = NEAR / 4;
    assert_eq!(Link::new(2, NEAR).carry(100, interval), RUN_COUNT);
    assert_eq!(Link::new(15, NEAR).carry(LARGE_BYTES, interval), RUN_COUNT);
    assert_eq!(Link::new(15, 5 * NEAR).carry(100, interval), RUN_COUNT);
}

#[test]
fn waiting_runs_leave_once_they_fill_a_large_message() {
    let mut link = Link::new(15, NEAR);
    let sizes = [100, LARGE_BYTES / 2, LARGE_BYTES / 2, 100];
    assert_eq!(
        sizes.map(|size_bytes| link.append(size_bytes)),
        [true, false, true, true]
    );
}

#[test]
fn a_follower_that_becomes_slow_delays_runs_briefly_and_then_not_at_all() {
    let mut link = Link::new(63, NEAR);
    link.round_trip = 100 * NEAR;
    assert!(link.append(100) && !link.append(100));
    assert_eq!(link.sender.hold(|| link.now), Some(10 * NEAR));
    link.pass(10 * NEAR);
    assert_eq!(link.message_count, 2);
    link.pass(Duration::from_secs(10));
    assert!(link.append(100) && link.append(100));
}

#[test]
fn a_new_high_watermark_leaves_with_the_waiting_runs_and_a_probe_does_not_wait() {
    let mut link = Link::new(15, NEAR);
    assert!(link.append(100) && !link.append(100));
    link.sender
        .push_batches(TICKET, PriorityClass::Live, None, link.end);
    assert!(!link.send());
    link.sender.request_probe(TICKET, ProbeRound::default());
    assert!(link.sender.take_message(|| link.now).is_some());
    link.pass(NEAR);
    assert!(link.message_count == 2 && link.sender.outbox.is_empty());
}
