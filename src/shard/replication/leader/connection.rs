//! The leader's end of a replication connection. It tracks the subscriptions of one follower shard and sends their batches.
//!
//! Three tasks share a `FollowerConnection`. One receives reports, one sends messages, and a background task reads the backlog of lagging subscriptions.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::io::clock::Monotonic;
use crate::io::{archive, executor};
use crate::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use crate::model::{NodeId, Offset, TopicPartition};
use crate::partition::followers::{Followers, ProbeRound, SubscriptionId};
use crate::peer::replication_message::{
    Cut, FromFollower, Position, Report, Ticket, wants_receipt,
};
use crate::peer::{Flow, Identity, Inflow, Outflow, Refusal, StreamEnd, UntilEnd};
use crate::replication::divergence;
use crate::replication::divergence::Verdict;
use crate::replication::probes::Probes;
use crate::replication::receipts::Receipts;
use crate::replication::window::{InFlight, Lane, Window};
use crate::shard::attention::Attention;
use crate::shard::context::ShardContext;
use crate::shard::disk_guard::Room;
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::hosted::replies::Replies;
use crate::shard::hosted::table::PartitionTable;
use crate::shard::replication::backlog;
use crate::shard::replication::leader::outbox::{Message, Outbox, Pace};
use crate::shard::replication::repair::requests::{Checked, RepairRequests};
use crate::storage::log::ReadPlace;
use crate::storage::reading::byte_run::ByteRun;

/// The most bytes that one partition sends before the next partition is served. A single batch may exceed this limit.
const RUN_BYTES_MAX: usize = 1024 * 1024;

/// A follower reports at every heartbeat of the connection. After so many heartbeats without a report it counts as unreachable.
const SILENT_PULSE_COUNT: u32 = 5;

pub struct FollowerConnection {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    follower: Identity,
    /// Subscriptions whose leader epoch or broker epoch is newer than this shard's metadata.
    early: RefCell<FxHashMap<TopicPartition, (Ticket, Position)>>,
    subscriptions: RefCell<FxHashMap<TopicPartition, Subscription>>,
    repairs: RepairRequests,
    window: Rc<Window>,
    receipts: RefCell<Receipts>,
    probes: RefCell<Probes>,
    /// The number of heartbeats since the follower's last report.
    pulse_count: Cell<u32>,
    outbox: RefCell<Outbox>,
    live: Rc<Attention>,
    behind: Attention,
    /// Partitions to revisit at the next heartbeat, because no batch has carried their new high watermark or because a read failed.
    deferred: RefCell<FxHashSet<TopicPartition>>,
    owes_pulse: Cell<bool>,
    /// The shard's `served_count` at the last heartbeat.
    served_count: Cell<u64>,
    /// Whether the follower has reported client activity since the last heartbeat.
    follower_had_clients: Cell<bool>,
    is_over: Cell<bool>,
    heard_at: Cell<Option<Monotonic>>,
    /// The disk guard level that the follower last reported.
    room: Cell<Room>,
}

struct Subscription {
    ticket: Ticket,
    id: SubscriptionId,
    partition: Rc<HostedPartition>,
    /// The next offset to send. `place` is its location in memory.
    next: Offset,
    place: Option<ReadPlace>,
    /// The offsets from `next` to the log end, as of the subscription or the last batches sent.
    unsent: Range<Offset>,
    in_flight: InFlight,
    told_high_watermark: Offset,
    probed_round: ProbeRound,
    /// Selects the task that sends the next batches.
    lane: Lane,
}

impl FollowerConnection {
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
            early: RefCell::default(),
            subscriptions: RefCell::default(),
            repairs: RepairRequests::default(),
            window: Rc::default(),
            receipts: RefCell::default(),
            probes: RefCell::default(),
            pulse_count: Cell::new(0),
            outbox: RefCell::default(),
            live: Rc::default(),
            behind: Attention::default(),
            deferred: RefCell::default(),
            owes_pulse: Cell::new(false),
            served_count: Cell::new(context.disk().served_count()),
            follower_had_clients: Cell::new(false),
            is_over: Cell::new(false),
            heard_at: Cell::new(None),
            room: Cell::new(Room::Free),
        })
    }

    /// Completes when the connection and its subscriptions have ended.
    pub async fn run(self: &Rc<Self>, flow: Flow) -> StreamEnd {
        // This task is never cancelled, because other tasks may be waiting for a file that it is opening.
        executor::spawn_background(self.clone().catch_up()).detach();
        let end = flow
            .run(
                |it| self.clone().receive(it),
                |it| self.clone().send(it),
                || self.pulse(),
            )
            .await;
        self.subscriptions
            .take()
            .into_values()
            .for_each(|it| self.end(it));
        self.is_over.set(true);
        self.behind.wake();
        end
    }

    /// When the follower last reported. `None` unless the follower is a broker that has subscribed to a partition.
    pub fn last_heard(&self) -> Option<(NodeId, Monotonic)> {
        Some((self.follower.node, self.heard_at.get()?))
    }

    pub fn follower_room(&self) -> (NodeId, Room) {
        (self.follower.node, self.room.get())
    }

    async fn receive(self: Rc<Self>, mut inflow: Inflow) -> UntilEnd {
        loop {
            let mut report: Report =
                archive::decode(&inflow.message().await?).map_err(Refusal::body)?;
            self.room.set(Room::of_level(report.pop_guard_level()));
            self.take_report(report)?;
            executor::yield_if_needed().await;
        }
    }

    fn take_report(&self, report: Report) -> Result<(), Refusal> {
        self.window.grant(report.window_bytes as usize);
        self.follower_had_clients
            .update(|it| it || report.has_clients);
        let receipt_count = self
            .probes
            .borrow_mut()
            .on_receipts(report.receipt_count as usize);
        self.receipts
            .borrow_mut()
            .on_received(receipt_count, self.context.clock().monotonic());
        let item_count = report.items.len();
        for (ticket, item) in report.items {
            self.take(ticket, item)?;
        }
        self.count_probe_answers(item_count);
        if self.pulse_count.take() >= SILENT_PULSE_COUNT {
            self.set_silent(false);
        }
        if self.early.borrow().len() + self.repairs.count() > PARTITIONS_PER_CLUSTER_MAX
            || self.outbox.borrow().overflows()
        {
            return Err(Refusal::body(
                "more subscriptions than there are partitions",
            ));
        }
        if !self.subscriptions.borrow().is_empty() {
            self.heard_at.set(Some(self.context.clock().monotonic()));
        }
        self.live.wake();
        self.behind.wake_if_called();
        Ok(())
    }

    fn take(&self, ticket: Ticket, item: FromFollower) -> Result<(), Refusal> {
        let id = ticket.partition;
        match item {
            FromFollower::Cancel => self.cancel(id),
            FromFollower::Subscribe(position) => {
                self.cancel(id);
                self.early.borrow_mut().insert(id, (ticket, position));
                self.judge(id);
            }
            FromFollower::AskRefill(span) => {
                self.cancel(id);
                self.repairs.ask(ticket, span);
                // Defer requests for unknown partitions. Otherwise they would pile up in `behind` while catch-up is stalled.
                match self.table.get(id) {
                    Some(_) => self.behind.call(id),
                    None => drop(self.deferred.borrow_mut().insert(id)),
                }
            }
            FromFollower::Acknowledge(durable) => {
                if let Some(it) = self
                    .subscriptions
                    .borrow_mut()
                    .get_mut(&id)
                    .filter(|it| it.ticket == ticket && it.stands())
                {
                    if durable > it.next || durable < Offset::ZERO {
                        return Err(Refusal::body(
                            "an acknowledgement of records that were not sent",
                        ));
                    }
                    it.in_flight.on_acknowledged(durable);
                    self.count(it, durable);
                }
            }
        }
        Ok(())
    }

    /// Answers the pending subscription for this partition, if this shard leads the partition in the requested leader epoch.
    pub fn judge(&self, id: TopicPartition) {
        let Some((ticket, position)) = self.early.borrow().get(&id).copied() else {
            return;
        };
        let (image, node) = (self.context.newest_image(), self.follower.node);
        let is_replica = node != self.context.me()
            && image
                .partition(id)
                .is_some_and(|it| it.replicas.contains(&node));
        // Match the broker epoch, not the incarnation: a process registers again if its first registration got no response.
        let broker = image
            .nodes()
            .broker(node)
            .filter(|it| is_replica && Some(it.epoch) == self.follower.epoch);
        let (Some(broker), Some(partition)) = (broker, self.table.get(id)) else {
            return;
        };
        let subscription = SubscriptionId {
            life: broker.epoch,
            number: ticket.number,
        };
        let replica = partition.replica.borrow();
        let Some(leader) = replica
            .leader()
            .ok()
            .filter(|it| it.epoch() == ticket.leader_epoch)
        else {
            return;
        };
        if leader.followers().has_heard_of_later(node, subscription) {
            self.early.borrow_mut().remove(&id);
            return;
        }
        let (log, end) = (replica.log(), replica.log().end().offset);
        let verdict = divergence::judge(
            log.epochs(),
            backlog::first_offset(&partition)..end,
            position,
            leader.followers().may_be_elected(node),
        );
        drop(replica);
        match verdict {
            Verdict::LeaderLacks(from) => {
                let start = partition.replica.borrow().log().start();
                partition.report_damage(from.max(start), &self.context);
                return;
            }
            Verdict::Cut(cut) => self.outbox.borrow_mut().push_cut(ticket, cut),
            Verdict::Prefix => {
                partition.streams.add(&self.live);
                let mut it = Subscription {
                    ticket,
                    id: subscription,
                    partition,
                    next: position.end.offset,
                    place: None,
                    unsent: position.end.offset..end,
                    in_flight: InFlight::new(&self.window),
                    told_high_watermark: Offset::UNKNOWN,
                    probed_round: ProbeRound::default(),
                    lane: Lane::Live,
                };
                self.count(&it, it.next);
                self.tell(&mut it, None);
                self.subscriptions.borrow_mut().insert(id, it);
            }
        }
        self.early.borrow_mut().remove(&id);
        self.live.wake();
    }

    fn count(&self, it: &Subscription, durable: Offset) {
        let (node, now) = (self.follower.node, self.context.clock().monotonic());
        let own = it.partition.replica.borrow().durable_end();
        it.change_followers(|all| {
            all.on_report(node, it.id, durable, own, now);
            if !all.is_in_sync(node) {
                self.context.reviews().call(it.ticket.partition);
            }
        });
        self.replies.advance(&it.partition);
    }

    fn count_probe_answers(&self, item_count: usize) {
        let answered = self.probes.borrow_mut().take_answered(item_count);
        for (id, (ticket, round)) in answered {
            if let Some(subscription) = self.subscriptions.borrow().get(&id)
                && subscription.ticket == ticket
                && subscription.stands()
            {
                subscription.change_followers(|followers| {
                    followers.on_probe_answered(self.follower.node, subscription.id, round)
                });
                subscription.partition.changes.notify();
            }
        }
    }

    fn set_silent(&self, is_silent: bool) {
        for subscription in self.subscriptions.borrow().values() {
            if subscription.stands() {
                subscription.change_followers(|followers| {
                    followers.set_silent(self.follower.node, subscription.id, is_silent)
                });
                subscription.partition.changes.notify();
            }
        }
    }

    fn cancel(&self, id: TopicPartition) {
        self.repairs.cancel(id);
        self.early.borrow_mut().remove(&id);
        if let Some(it) = self.subscriptions.borrow_mut().remove(&id) {
            self.end(it);
        }
    }

    fn end(&self, it: Subscription) {
        if it.stands() {
            it.change_followers(|all| all.on_unsubscribed(self.follower.node, it.id));
            self.replies.advance(&it.partition);
        }
    }

    async fn send(self: Rc<Self>, mut outflow: Outflow) -> UntilEnd {
        loop {
            while self.has_room(Lane::Live)
                && let Some(id) = self.live.take()
            {
                self.send_live(id);
            }
            let probe = self.probes.borrow_mut().take_message();
            if let Some(probe) = probe {
                outflow.send(&archive::encode(&probe), &[]).await?;
                continue;
            }
            let Message { delivery, batches } = self.outbox.borrow_mut().take(self.pace());
            if wants_receipt(&delivery) {
                self.probes.borrow_mut().on_backlog_sent();
                self.receipts
                    .borrow_mut()
                    .on_sent(self.context.clock().monotonic());
            }
            if self.owes_pulse.take() || !delivery.is_empty() {
                self.behind.wake_if_called();
                outflow.send(&archive::encode(&delivery), &batches).await?;
            } else {
                self.live.wait().await;
            }
        }
    }

    /// Sends batches directly from the chunks that are being written. A lagging follower is passed to the catch-up task if the high
    /// watermark does not wait for it, or if its next batches are no longer in memory.
    fn send_live(&self, id: TopicPartition) {
        let mut subscriptions = self.subscriptions.borrow_mut();
        let Some(it) = subscriptions.get_mut(&id).filter(|it| it.stands()) else {
            return drop(subscriptions.remove(&id));
        };
        let partition = it.partition.clone();
        let replica = partition.replica.borrow();
        let has_written_more = it.next < replica.log().durable().offset;
        let followers = replica
            .leader()
            .expect("the subscription exists")
            .followers();
        let is_awaited = followers.is_awaited(self.follower.node);
        if it.probed_round < followers.probe_round() {
            it.probed_round = followers.probe_round();
            self.probes.borrow_mut().request(it.ticket, it.probed_round);
        }
        if it.lane == Lane::Backlog {
            return;
        }
        if (is_awaited || !has_written_more) && self.send_from_memory(it) {
            self.live.call(id);
        } else if has_written_more {
            it.lane = Lane::Backlog;
            self.behind.call(id);
        } else if it.told_high_watermark < replica.high_watermark() {
            self.deferred.borrow_mut().insert(id);
        }
    }

    fn send_from_memory(&self, it: &mut Subscription) -> bool {
        let Some((run, place)) = it.partition.replica.borrow().log().read_tail(
            it.next,
            self.run_bytes(it.lane),
            it.place,
        ) else {
            return false;
        };
        (it.next, it.place) = (place.offset, Some(place));
        self.tell(it, Some(run));
        true
    }

    async fn catch_up(self: Rc<Self>) {
        while !self.is_over.get() {
            match self
                .has_room(Lane::Backlog)
                .then(|| self.behind.take())
                .flatten()
            {
                Some(id) if self.repairs.has(id) => self.check_repair(id).await,
                Some(id) => {
                    let is_sent = self.send_backlog(id).await.is_some();
                    if !is_sent {
                        self.deferred.borrow_mut().insert(id);
                    } else if let Some(it) = self.subscriptions.borrow_mut().get_mut(&id) {
                        it.lane = Lane::Live;
                        self.live.call(id);
                    }
                    executor::yield_if_needed().await;
                }
                None => self.behind.wait().await,
            }
        }
    }

    async fn check_repair(&self, id: TopicPartition) {
        let checked = async {
            self.repairs
                .check(&self.context, &*self.table.get(id)?)
                .await
        };
        match checked.await {
            None => drop(self.deferred.borrow_mut().insert(id)),
            Some(Checked::InPart) => self.behind.call(id),
            Some(Checked::Wholly(ticket, cut)) => {
                self.outbox.borrow_mut().push_cut(ticket, cut);
                self.live.wake();
            }
        }
        executor::yield_if_needed().await;
    }

    async fn send_backlog(&self, id: TopicPartition) -> Option<()> {
        let (ticket, partition, from) = {
            let mut subscriptions = self.subscriptions.borrow_mut();
            let it = subscriptions
                .get_mut(&id)
                .filter(|it| it.stands() && it.lane == Lane::Backlog)?;
            if self.send_from_memory(it) {
                return Some(());
            }
            (it.ticket, it.partition.clone(), it.next)
        };
        let base = backlog::first_offset(&partition);
        if from < base {
            self.cancel(id);
            self.outbox
                .borrow_mut()
                .push_cut(ticket, Cut::StartOver(base));
            self.live.wake();
            return None;
        }
        let read = backlog::read_or_give_up(
            &self.context,
            &partition,
            from,
            self.run_bytes(Lane::Backlog),
        )
        .await?;
        let mut subscriptions = self.subscriptions.borrow_mut();
        let it = subscriptions
            .get_mut(&id)
            .filter(|it| it.ticket == ticket && it.next == from && it.stands())?;
        it.next = read.next;
        self.tell(it, Some(read.run));
        Some(())
    }

    /// Sends the high watermark, with the batches up to `it.next` if there are any.
    fn tell(&self, it: &mut Subscription, run: Option<ByteRun>) {
        if let Some(run) = &run {
            it.in_flight.on_sent(it.next, it.lane, run.len());
            let end = it.partition.replica.borrow().log().end().offset;
            let before = std::mem::replace(&mut it.unsent, it.next..end);
            if it.lane == Lane::Backlog {
                self.window
                    .on_backlog_sent(it.next.since(before.start), end.since(before.end));
            }
        }
        it.told_high_watermark = it.partition.replica.borrow().high_watermark();
        self.outbox
            .borrow_mut()
            .push_batches(it.ticket, it.lane, run, it.told_high_watermark);
    }

    fn pace(&self) -> Pace {
        if !self.window.backlog_makes_way() {
            Pace::Full
        } else if self.receipts.borrow().allow_more() {
            Pace::Part
        } else {
            Pace::Wait
        }
    }

    fn run_bytes(&self, lane: Lane) -> usize {
        match lane {
            Lane::Live => RUN_BYTES_MAX,
            Lane::Backlog => RUN_BYTES_MAX.min(self.window.backlog_bytes() / 2),
        }
    }

    fn has_room(&self, lane: Lane) -> bool {
        self.window.is_open(lane) && self.outbox.borrow().has_room(lane)
    }

    fn pulse(&self) {
        self.pulse_count.update(|count| count + 1);
        if self.pulse_count.get() == SILENT_PULSE_COUNT {
            self.set_silent(true);
        }
        let served_count = self.context.disk().served_count();
        let had_clients = self.served_count.replace(served_count) != served_count;
        self.window
            .end_period(self.follower_had_clients.take() || had_clients);
        let early: Vec<_> = self.early.borrow().keys().copied().collect();
        early.into_iter().for_each(|id| self.judge(id));
        for id in self.deferred.take() {
            match self
                .subscriptions
                .borrow_mut()
                .get_mut(&id)
                .filter(|it| it.stands())
            {
                Some(it) if it.lane == Lane::Backlog => self.behind.call(id),
                Some(it) => self.tell(it, None),
                None if self.repairs.has(id) => self.behind.call(id),
                None => {}
            }
        }
        self.owes_pulse.set(true);
        self.live.wake();
    }
}

impl Subscription {
    fn stands(&self) -> bool {
        self.partition.leader_epoch() == Ok(self.ticket.leader_epoch)
    }

    fn change_followers(&self, change: impl FnOnce(&mut Followers)) {
        change(
            self.partition
                .replica
                .borrow_mut()
                .leader_mut()
                .expect("the subscription exists")
                .followers_mut(),
        );
    }
}

#[cfg(test)]
mod tests;
