//! A follower's replication subscription: its request that the leader stream one partition's batches to it. It connects the rules of
//! [`ReceiveState`] to the partition's log and health.

use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replication::LeaderProcess;
use crate::hosted::replies::Replies;
use crate::replication::throttle::{ThrottledRun, Throttles};
use corelog_base::config::ThrottleSide;
use corelog_base::model::{FilePosition, NodeId, Offset};
use corelog_io::planted::Planted;
use corelog_metadata::LogEnd;
use corelog_partition::recovery::action::Subscribe;
use corelog_partition::recovery::divergence;
use corelog_partition::replication::receive_state::ReceiveState;
use corelog_partition::replication::run_check::RunCheck;
use corelog_peer::replication_message::{FromFollower, Position, Ticket};
use corelog_writer::ThrottleClaim;

pub struct Subscription {
    partition: Rc<HostedPartition>,
    state: ReceiveState,
    leader: LeaderProcess,
    /// The partition's failure count and damaged offset when it subscribed. A change of either ends the subscription.
    failure_count: u64,
    damaged_at: Option<Offset>,
    purpose: Subscribe,
    /// The compacted and evicted offsets last reported to the leader. `None` until the leader has accepted the subscription, because it ignores
    /// earlier reports.
    reported: Option<Upkeep>,
    throttles: Throttles,
}

/// How far a log is compacted, and how far tiered storage has deleted (evicted) it locally. One `FromFollower::Compacted` reports both.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Upkeep {
    compacted_end: Offset,
    /// `None` if the topic has never been tiered.
    evicted_end: Option<Offset>,
}

fn process_of(leader: NodeId, context: &ShardContext) -> LeaderProcess {
    let image = context.newest_image();
    (
        leader,
        image.nodes().broker(leader).map(|broker| broker.epoch),
    )
}

impl Subscription {
    /// Panics unless the replica is a follower.
    pub fn new(
        context: &ShardContext,
        partition: Rc<HostedPartition>,
        purpose: Subscribe,
        number: u64,
    ) -> Self {
        let role = partition.follower().expect("only a follower subscribes");
        let ticket = Ticket {
            partition: partition.id(),
            leader_epoch: role.epoch(),
            number,
        };
        partition.reset().on_subscribing();
        let end = partition.replica().log_end();
        let damaged_at = partition.health().damage().map(|damage| damage.from);
        if purpose == Subscribe::Records {
            partition.replication().on_subscribed(role.epoch());
        }
        Self {
            state: ReceiveState::new(ticket, end),
            leader: process_of(role.leader(), context),
            failure_count: partition.health().failure_count(),
            damaged_at,
            purpose,
            reported: None,
            throttles: Throttles::new(ticket.partition, role.leader(), context.me()),
            partition,
        }
    }

    pub fn ticket(&self) -> Ticket {
        self.state.ticket()
    }

    pub fn partition(&self) -> &Rc<HostedPartition> {
        &self.partition
    }

    /// Whether the replica still has the role and the health with which it subscribed.
    pub fn is_current(&self) -> bool {
        let health = self.partition.health();
        self.partition
            .follower()
            .is_some_and(|role| role.epoch() == self.ticket().leader_epoch)
            && health.failure_count() == self.failure_count
            && health.damage().map(|damage| damage.from) == self.damaged_at
            && self.partition.check_usable().is_ok()
    }

    /// Whether the follower must append nothing, and call [`Self::withdraw`] once its leader accepts it.
    pub fn must_withdraw(&self) -> bool {
        self.purpose == Subscribe::CheckThenWithdraw
    }

    /// Marks the whole log as damaged, which ends this subscription.
    pub fn withdraw(&self, context: &ShardContext) {
        let partition = &self.partition;
        let from = partition.replica().log().local_start();
        tracing::warn!(
            topic = %partition.topic(), partition = %partition.id().partition, end = %self.state.received().offset,
            "the log ends below the offset that all replicas have compacted; it may be an older copy"
        );
        partition.report_damage(from, context);
    }

    /// Whether the leader's `Truncation::Diverged` only answers a question, and orders no truncation.
    pub fn asks_for_epoch_end(&self) -> bool {
        matches!(self.purpose, Subscribe::EpochEnd(_))
    }

    /// The first item for the leader.
    pub fn request(&self) -> FromFollower {
        match self.purpose {
            Subscribe::Records | Subscribe::CheckThenWithdraw => {
                FromFollower::Subscribe(Position {
                    end: self.state.received(),
                    high_watermark: self.partition.replica().high_watermark(),
                })
            }
            Subscribe::EpochEnd(epoch) => FromFollower::Subscribe(divergence::past_end_of(epoch)),
            Subscribe::Repair(span) => FromFollower::RequestRepair(span),
        }
    }

    /// The validator for the next run of batches from the leader, and the position in the active segment at which that run will start.
    pub fn next_run(&self) -> (RunCheck, FilePosition) {
        let position = self.partition.replica().log().end().position;
        (self.state.next_run_check(), position)
    }

    /// Records validated batches that end at `end`, and that came with the leader's `high_watermark`. Returns a claim if their
    /// acknowledgement must wait for `follower.replication.throttled.rate`.
    pub fn on_run(
        &mut self,
        end: LogEnd,
        size_bytes: usize,
        high_watermark: Offset,
        context: &ShardContext,
    ) -> Option<ThrottleClaim> {
        let is_throttled =
            end.offset <= high_watermark && self.throttles.current(context).on_follower;
        let run = ThrottledRun {
            from: self.state.received().offset,
            end: end.offset,
            size_bytes,
            high_watermark,
        };
        self.state.on_run(end, is_throttled);
        is_throttled.then(|| {
            let rate = context.disk().throttle_rate(ThrottleSide::Follower);
            let now = context.clock().monotonic();
            self.throttles.claim(&self.partition, run, rate, now)
        })
    }

    pub fn on_throttle_paid(&mut self, end: Offset) {
        self.state.release_up_to(end);
    }

    /// Whether producers may be waiting for the received batches.
    pub fn has_uncommitted(&self, high_watermark: Offset) -> bool {
        self.state.received().offset > high_watermark
    }

    /// Adopts the leader's high watermark, and wakes the consumers that waited for it.
    pub fn on_leader_high_watermark(&mut self, high_watermark: Offset, replies: &Replies) {
        self.reported.get_or_insert_default();
        self.partition
            .replication()
            .on_high_watermark(self.leader, high_watermark);
        let mut replica = self.partition.replica_mut();
        let waiters = replica.on_leader_high_watermark(self.ticket().number, high_watermark);
        drop(replica);
        replies.on_visible(&self.partition, waiters);
        self.partition.changes().notify();
    }

    /// Whether compaction or local retention has advanced since the follower last reported their offsets to the leader.
    pub fn has_upkeep_to_report(&self, context: &ShardContext) -> bool {
        self.reported
            .is_some_and(|reported| reported != self.upkeep(context))
    }

    fn upkeep(&self, context: &ShardContext) -> Upkeep {
        let partition = &self.partition;
        Upkeep {
            compacted_end: partition.replication().compacted_end(),
            evicted_end: partition
                .was_ever_tiered(context)
                .then(|| partition.evicted_end()),
        }
    }

    /// The next item to send to the leader, if any: an acknowledgement, or else the progress of compaction and local retention.
    pub fn take_item(&mut self, context: &ShardContext) -> Option<FromFollower> {
        if let Some(durable) = self.take_acknowledgement(context) {
            return Some(FromFollower::Acknowledge(durable));
        }
        self.has_upkeep_to_report(context).then(|| {
            let upkeep = self.upkeep(context);
            self.reported = Some(upkeep);
            FromFollower::Compacted(upkeep.compacted_end)
        })
    }

    /// The offset to acknowledge now, if there is a new one.
    fn take_acknowledgement(&mut self, context: &ShardContext) -> Option<Offset> {
        if self.state.is_held() && !self.throttles.current(context).on_follower {
            self.state.release_all();
        }
        let durable = if Planted::AckBeforeFollowerWrite.is_here() {
            self.state.received().offset
        } else {
            self.partition.replica().durable_end()
        };
        let acknowledged = self.state.take_acknowledgement(durable)?;
        self.partition.health().on_progress();
        Some(acknowledged)
    }

    /// Ends the subscription. Waiting consumers are woken, because no more records will arrive for them.
    pub fn end(self, replies: &Replies) -> Ticket {
        // Drop the received batches that still wait to be appended, because the leader's flow control no longer counts them. The next
        // subscription receives them again.
        self.partition.parked().drop_replicated();
        let mut replica = self.partition.replica_mut();
        let waiters = replica.on_unsubscribed(self.ticket().number);
        waiters.iter().for_each(|waiter| replies.wake(waiter));
        self.ticket()
    }
}
