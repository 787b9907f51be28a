//! The replication subscriptions of one follower shard, one for each partition that it follows, and the queue of data to send to it.
//!
//! ```text
//!  Subscribe               the metadata matches, and the logs agree
//! -----------> pending ------------------------------------------------> active ---> ended by Cancel, a new epoch or a closed connection
//!                 '---- the logs diverge ---> the follower truncates its log and subscribes again
//! ```
//!
//! A partition is never both pending and active.

use std::cell::{Cell, RefCell, RefMut};
use std::rc::Rc;

use rustc_hash::FxHashMap;

use crate::context::ShardContext;
use crate::hosted::local_starts::FollowerStart;
use crate::hosted::partition::{HostedPartition, HostedReplica};
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::partition_queue::PartitionQueue;
use crate::replication::backlog;
use crate::replication::leader::known_commits::KnownCommits;
use crate::replication::leader::sender::Sender;
use crate::replication::leader::subscription::{LiveStep, Subscription};
use corelog_base::model::{NodeId, Offset, TopicPartition};
use corelog_metadata::LogEnd;
use corelog_partition::followers::SubscriptionId;
use corelog_partition::recovery::divergence::{self, Verdict};
use corelog_partition::replication::send_state::{NeverSent, SendState};
use corelog_partition::replication::window::PriorityClass;
use corelog_peer::Identity;
use corelog_peer::replication_message::{Position, Ticket, Truncation};
use corelog_writer::disk_guard::Room;

pub struct Subscriptions {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    follower: Identity,
    /// How full the follower's disk is, as it last reported.
    room: Cell<Room>,
    /// Subscriptions whose leader epoch or broker epoch is newer than this shard's metadata.
    pending: RefCell<FxHashMap<TopicPartition, (Ticket, Position)>>,
    active: RefCell<FxHashMap<TopicPartition, Subscription>>,
    sender: RefCell<Sender>,
    due: Rc<PartitionQueue>,
    known_commits: Rc<KnownCommits>,
}

impl Subscriptions {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
        follower: Identity,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            replies: replies.clone(),
            follower,
            room: Cell::new(Room::Free),
            pending: RefCell::default(),
            active: RefCell::default(),
            sender: RefCell::new(Sender::new(context.clock().monotonic())),
            due: Rc::default(),
            known_commits: KnownCommits::new(context, replies),
        })
    }

    pub fn follower(&self) -> NodeId {
        self.follower.node
    }

    pub fn room(&self) -> Room {
        self.room.get()
    }

    pub fn set_room(&self, room: Room) {
        self.room.set(room);
    }

    pub fn sender(&self) -> RefMut<'_, Sender> {
        self.sender.borrow_mut()
    }

    /// The work queue of the send task: partitions that may have something to send.
    pub fn due(&self) -> &PartitionQueue {
        &self.due
    }

    pub fn pending_count(&self) -> usize {
        self.pending.borrow().len()
    }

    pub fn has_active(&self) -> bool {
        !self.active.borrow().is_empty()
    }

    /// Calls `work` on the partition's subscription, if it has one and this broker still leads in that subscription's epoch.
    pub fn with<T>(
        &self,
        id: TopicPartition,
        work: impl FnOnce(&mut Subscription, &mut Sender) -> T,
    ) -> Option<T> {
        let mut active = self.active.borrow_mut();
        let subscription = active.get_mut(&id).filter(|found| found.is_current())?;
        Some(work(subscription, &mut self.sender()))
    }

    /// Replaces any earlier subscription to the ticket's partition.
    pub fn subscribe(&self, ticket: Ticket, position: Position) {
        let id = ticket.partition;
        self.cancel(id);
        self.pending.borrow_mut().insert(id, (ticket, position));
        self.answer_pending(id);
    }

    pub fn answer_all_pending(&self) {
        let pending: Vec<_> = self.pending.borrow().keys().copied().collect();
        pending.into_iter().for_each(|id| self.answer_pending(id));
    }

    /// Answers the pending subscription to this partition, if this shard leads the partition in the requested leader epoch.
    pub fn answer_pending(&self, id: TopicPartition) {
        let Some((ticket, position)) = self.pending.borrow().get(&id).copied() else {
            return;
        };
        let (Some(subscription_id), Some(partition)) = (self.id_of(ticket), self.table.get(id))
        else {
            return;
        };
        let (node, replica) = (self.follower.node, partition.replica());
        let leader = replica.leader().ok();
        let Some(leader) = leader.filter(|leader| leader.epoch() == ticket.leader_epoch) else {
            return;
        };
        if leader.followers().has_heard_of_later(node, subscription_id) {
            self.pending.borrow_mut().remove(&id);
            return;
        }
        let (start, end) = (replica.log().start(), replica.log().end().offset);
        let verdict = divergence::judge(
            replica.log().epochs(),
            backlog::first_offset(&partition)..end,
            position,
            leader.followers().may_be_elected(node),
        );
        let frees_space = verdict == Verdict::Prefix && self.is_pinned(&replica, position);
        drop(replica);
        match verdict {
            Verdict::LeaderLacks(from) => {
                partition.report_damage(from.max(start), &self.context);
            }
            Verdict::Truncate(truncation) => self.send_truncation(ticket, truncation),
            Verdict::Prefix if frees_space => {
                let kept = LogEnd {
                    offset: start,
                    ..position.end
                };
                self.send_truncation(ticket, Truncation::Diverged(kept));
            }
            Verdict::Prefix => {
                self.known_commits
                    .learn(&partition, position.high_watermark);
                partition.streams().add(&self.due);
                if partition.was_ever_tiered(&self.context) {
                    let start = FollowerStart::Expected(self.context.clock().monotonic());
                    partition.replication().local_starts().set(node, start);
                }
                let state = SendState::new(position.end.offset, end, self.sender().window());
                let context = &self.context;
                self.activate(Subscription::new(
                    context,
                    ticket,
                    node,
                    subscription_id,
                    partition,
                    state,
                ));
            }
        }
    }

    /// Whether a follower with a full disk can free space only by truncating to the log start offset. That is so if retention has passed all
    /// committed records, but uncommitted ones keep the follower's last segment on disk, and cannot be committed until a follower has space again.
    fn is_pinned(&self, replica: &HostedReplica, position: Position) -> bool {
        let start = replica.log().start();
        self.room() == Room::Full
            && Offset::ZERO < start
            && start < position.end.offset
            && replica.high_watermark().max(position.high_watermark) <= start
            && replica.leader().is_ok_and(|leader| {
                let followers = leader.followers();
                followers.are_too_few() && !followers.may_be_elected(self.follower.node)
            })
    }

    /// The id of the subscription with this `ticket`. `None` unless the metadata shows the follower as a replica of the partition, in the broker
    /// epoch of this connection.
    fn id_of(&self, ticket: Ticket) -> Option<SubscriptionId> {
        let (image, node) = (self.context.newest_image(), self.follower.node);
        let is_replica = node != self.context.me()
            && image.partition(ticket.partition)?.replicas.contains(&node);
        // Match the broker epoch, not the incarnation. One process can have several epochs: it registers again if it got no response.
        let broker_epoch = image.nodes().broker(node)?.epoch;
        (is_replica && Some(broker_epoch) == self.follower.epoch).then_some(SubscriptionId {
            broker_epoch,
            number: ticket.number,
        })
    }

    fn activate(&self, mut subscription: Subscription) {
        let id = subscription.ticket().partition;
        subscription
            .acknowledge(subscription.next(), &self.context, &self.replies)
            .expect("a follower has the log up to the position of its subscription");
        subscription.set_round_trip(self.sender().round_trip());
        subscription.send_high_watermark(&mut self.sender());
        self.pending.borrow_mut().remove(&id);
        let replaced = self.active.borrow_mut().insert(id, subscription);
        assert!(replaced.is_none(), "a pending partition is not active");
        self.due.wake();
    }

    /// Ends the subscription, and tells the follower to truncate its log.
    pub fn send_truncation(&self, ticket: Ticket, mut truncation: Truncation) {
        if let Some(partition) = self.table.get(ticket.partition)
            && partition.has_evicted()
        {
            truncation = self.allow_for_eviction(&partition, truncation);
        }
        self.cancel(ticket.partition);
        self.sender().push_truncation(ticket, truncation);
        self.due.wake();
    }

    /// Adjusts `truncation` for a leader that has deleted uploaded segments from its disk. Without that, the follower could conclude that those
    /// records are gone from the log, or expect to get them from the leader instead of the remote store.
    fn allow_for_eviction(
        &self,
        partition: &HostedPartition,
        truncation: Truncation,
    ) -> Truncation {
        let local_start = match truncation {
            Truncation::StartOver(local_start) => local_start,
            Truncation::Repair(from) if from < partition.evicted_end() => partition.evicted_end(),
            _ => return truncation,
        };
        let starts = partition.replication().local_starts();
        starts.set(self.follower.node, FollowerStart::Detached);
        if partition.is_prefix_unavailable(&self.context) {
            return Truncation::Unavailable(local_start);
        }
        partition
            .reset()
            .hold_eviction(local_start, self.context.clock().monotonic());
        Truncation::Evicted(local_start)
    }

    pub fn send_live(&self, id: TopicPartition) -> LiveStep {
        let step = self.with(id, |subscription, sender| {
            subscription.send_live(&self.context, sender)
        });
        step.unwrap_or_else(|| {
            self.active.borrow_mut().remove(&id);
            LiveStep::Idle
        })
    }

    /// Sends the high watermark to the follower. Does nothing during catch-up, because the next batches carry the high watermark.
    pub fn send_high_watermark(&self, id: TopicPartition) {
        self.with(id, |subscription, sender| {
            if subscription.priority() == PriorityClass::Live {
                subscription.send_high_watermark(sender);
            }
        });
    }

    /// Records that the follower's log is durable up to `durable`. Ignores an acknowledgement whose subscription has ended.
    pub fn acknowledge(&self, ticket: Ticket, durable: Offset) -> Result<(), NeverSent> {
        let result = self.with(ticket.partition, |subscription, _| {
            if subscription.ticket() != ticket {
                return Ok(());
            }
            subscription.acknowledge(durable, &self.context, &self.replies)
        });
        result.unwrap_or(Ok(()))
    }

    /// Records how far the follower has compacted its log. Ignores a report whose subscription has ended.
    pub fn on_compacted(&self, ticket: Ticket, end: Offset) {
        self.with(ticket.partition, |subscription, _| {
            if subscription.ticket() == ticket {
                subscription.on_compacted(end);
            }
        });
    }

    /// Records how far tiered storage has deleted the follower's local segments. Ignores a report whose subscription has ended.
    pub fn on_evicted(&self, ticket: Ticket, end: Offset) {
        self.with(ticket.partition, |subscription, _| {
            let partition = subscription.partition();
            if subscription.ticket() == ticket {
                partition
                    .replication()
                    .local_starts()
                    .set(self.follower.node, FollowerStart::Reported(end));
            }
        });
    }

    /// Records the follower's answers to probes, which check that this broker still leads. Call this after all `item_count` items of the
    /// follower's report have been applied.
    pub fn count_probe_answers(&self, item_count: usize) {
        let answered = self.sender().take_answered_probes(item_count);
        for (id, (ticket, round)) in answered {
            self.with(id, |subscription, _| {
                if subscription.ticket() == ticket {
                    subscription.on_probe_answered(round);
                }
            });
        }
    }

    pub fn set_silent(&self, is_silent: bool) {
        for subscription in self.active.borrow().values() {
            if subscription.is_current() {
                subscription.set_silent(is_silent);
            }
        }
    }

    pub fn cancel(&self, id: TopicPartition) {
        self.pending.borrow_mut().remove(&id);
        if let Some(subscription) = self.active.borrow_mut().remove(&id) {
            subscription.end(&self.replies);
        }
    }

    pub fn end_all(&self) {
        for subscription in self.active.take().into_values() {
            subscription.end(&self.replies);
        }
    }
}
