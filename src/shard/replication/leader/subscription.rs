//! The leader's end of one follower's replication subscription, which streams one partition's batches to that follower. It connects the rules
//! of [`SendState`] to the partition's log and to the leader's record of its followers.

use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::replication::leader::sender::Sender;
use crate::replication::throttle::{Throttled, ThrottledRun, Throttles};
use corelog_base::model::{NodeId, Offset};
use corelog_partition::followers::{Followers, ProbeRound, SubscriptionId};
use corelog_partition::replication::send_state::{NeverSent, SendState};
use corelog_partition::replication::window::PriorityClass;
use corelog_peer::replication_message::Ticket;
use corelog_storage::log::ReadPlace;
use corelog_storage::reading::byte_run::ByteRun;
use corelog_writer::ThrottleClaim;

pub struct Subscription {
    ticket: Ticket,
    follower: NodeId,
    id: SubscriptionId,
    partition: Rc<HostedPartition>,
    state: SendState,
    /// Where the last read from memory ended. It saves the search for the next batch.
    place: Option<ReadPlace>,
    throttles: Throttles,
}

/// The next batches to send to the follower, and the offset after them.
pub struct Run {
    pub bytes: ByteRun,
    pub end: Offset,
}

/// The result of [`Subscription::send_live`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LiveStep {
    /// Batches were queued, and more may follow.
    Sent,
    /// The catch-up task of this priority class must send the next batches.
    CatchUp(PriorityClass),
    /// The follower has been sent every batch, but not the latest high watermark.
    HighWatermarkDue,
    Idle,
}

impl Subscription {
    pub fn new(
        context: &ShardContext,
        ticket: Ticket,
        follower: NodeId,
        id: SubscriptionId,
        partition: Rc<HostedPartition>,
        state: SendState,
    ) -> Self {
        Self {
            ticket,
            follower,
            id,
            partition,
            state,
            place: None,
            throttles: Throttles::new(ticket.partition, context.me(), follower),
        }
    }

    pub fn ticket(&self) -> Ticket {
        self.ticket
    }

    pub fn partition(&self) -> &Rc<HostedPartition> {
        &self.partition
    }

    pub fn next(&self) -> Offset {
        self.state.next()
    }

    pub fn priority(&self) -> PriorityClass {
        self.state.priority()
    }

    /// Whether this broker still leads the partition in the subscription's epoch. The methods below require that.
    pub fn is_current(&self) -> bool {
        self.partition.leader_epoch() == Ok(self.ticket.leader_epoch)
    }

    pub fn throttled(&mut self, context: &ShardContext) -> Throttled {
        self.throttles.current(context)
    }

    /// The follower's place among the throttled replicas. The lowest rank goes first.
    pub fn throttle_rank(&mut self, context: &ShardContext) -> i64 {
        let rate = self.throttled(context).rate_on_leader(context);
        let high_watermark = self.partition.replica().high_watermark();
        let now = context.clock().monotonic();
        self.throttles.rank(self.next(), high_watermark, rate, now)
    }

    /// Records that `run` is the next throttled run, and returns its claim on the throttle.
    pub fn claim_throttle(&mut self, run: &Run, context: &ShardContext) -> ThrottleClaim {
        let rate = self.throttled(context).rate_on_leader(context);
        let run = ThrottledRun {
            from: self.next(),
            end: run.end,
            size_bytes: run.bytes.len(),
            high_watermark: self.partition.replica().high_watermark(),
        };
        let now = context.clock().monotonic();
        self.throttles.claim(&self.partition, run, rate, now)
    }

    /// Sends batches directly from the in-memory buffers that are being written to disk. Hands a lagging follower to a catch-up task instead if
    /// the high watermark does not wait for that follower, or if its next batches are no longer in memory.
    pub fn send_live(&mut self, context: &ShardContext, sender: &mut Sender) -> LiveStep {
        let replica = self.partition.replica();
        let (written, high_watermark) = (replica.log().durable().offset, replica.high_watermark());
        let leader = replica.leader().expect("the subscription is current");
        let round = leader.followers().probe_round();
        let is_awaited = leader.followers().is_awaited(self.follower);
        drop(replica);
        if self.state.take_probe(round) {
            sender.request_probe(self.ticket, round);
        }
        let is_throttled =
            !is_awaited && self.next() < high_watermark && self.throttled(context).on_either_side();
        match self.priority() {
            PriorityClass::Live => {}
            PriorityClass::Throttled if !is_throttled => self.state.end_catch_up(),
            PriorityClass::Backlog | PriorityClass::Throttled => return LiveStep::Idle,
        }
        if self.state.may_send_live(written, is_awaited)
            && let Some(run) = self.read_from_memory(sender.run_bytes(PriorityClass::Live))
        {
            self.send_run(run, context, sender);
            LiveStep::Sent
        } else if self.next() < written {
            let priority = if is_throttled {
                PriorityClass::Throttled
            } else {
                PriorityClass::Backlog
            };
            self.state.begin_catch_up(priority);
            LiveStep::CatchUp(priority)
        } else if self.state.has_sent_high_watermark(high_watermark) {
            LiveStep::Idle
        } else {
            LiveStep::HighWatermarkDue
        }
    }

    /// Returns the next batches if they are among the recent writes.
    pub fn read_from_memory(&mut self, max_bytes: usize) -> Option<Run> {
        let replica = self.partition.replica();
        let (bytes, place) = replica
            .log()
            .read_tail(self.state.next(), max_bytes, self.place)?;
        self.place = Some(place);
        let end = place.offset;
        Some(Run { bytes, end })
    }

    /// Queues `run` for sending, as live or catch-up data according to the subscription's priority. `send_live` then chooses the priority again.
    pub fn send_run(&mut self, run: Run, context: &ShardContext, sender: &mut Sender) {
        let log_end = self.partition.replica().log().end().offset;
        self.state.on_run_sent(run.end, run.bytes.len(), log_end);
        self.send(Some(context.pinned().lend(run.bytes)), sender);
        // Stay throttled, or another partition would take the throttle before `send_live` runs.
        let replica = self.partition.replica();
        let throttled_end = replica.high_watermark().min(replica.log().durable().offset);
        if self.priority() != PriorityClass::Throttled || run.end >= throttled_end {
            self.state.end_catch_up();
        }
    }

    pub fn send_high_watermark(&mut self, sender: &mut Sender) {
        self.send(None, sender);
    }

    fn send(&mut self, bytes: Option<ByteRun>, sender: &mut Sender) {
        let high_watermark = self.partition.replica().high_watermark();
        self.state.on_high_watermark_sent(high_watermark);
        sender.push_batches(self.ticket, self.priority(), bytes, high_watermark);
    }

    /// Records that the follower's log is durable up to `durable`, and advances the high watermark.
    pub fn acknowledge(
        &mut self,
        durable: Offset,
        context: &ShardContext,
        replies: &Replies,
    ) -> Result<(), NeverSent> {
        self.state.on_acknowledged(durable)?;
        let now = context.clock().monotonic();
        let own = self.partition.replica().durable_end();
        self.change_followers(|followers| {
            if !followers.is_in_sync(self.follower) {
                followers.set_sent_all(self.follower, self.id, self.state.has_sent_all());
                context.reviews().enqueue(self.ticket.partition);
            }
            followers.on_report(self.follower, self.id, durable, own, now);
        });
        replies.advance(&self.partition);
        Ok(())
    }

    pub fn set_round_trip(&self, round_trip: Duration) {
        self.change_followers(|followers| {
            followers.set_round_trip(self.follower, self.id, round_trip)
        });
    }

    pub fn on_compacted(&self, end: Offset) {
        self.change_followers(|followers| followers.on_compacted(self.follower, self.id, end));
    }

    pub fn on_probe_answered(&self, round: ProbeRound) {
        self.change_followers(|followers| {
            followers.on_probe_answered(self.follower, self.id, round);
        });
        self.partition.changes().notify();
    }

    pub fn set_silent(&self, is_silent: bool) {
        self.change_followers(|followers| followers.set_silent(self.follower, self.id, is_silent));
        self.partition.changes().notify();
    }

    /// Ends the subscription. This is also safe if the broker no longer leads the partition in the subscription's epoch.
    pub fn end(self, replies: &Replies) {
        if self.is_current() {
            self.change_followers(|followers| followers.on_unsubscribed(self.follower, self.id));
            replies.advance(&self.partition);
        }
    }

    fn change_followers(&self, change: impl FnOnce(&mut Followers)) {
        let mut leader = self
            .partition
            .leader_mut()
            .expect("the subscription is current");
        change(leader.followers_mut());
    }
}
