//! The follower's end of a replication connection. It replicates the partitions that this shard follows from one leader shard.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future;
use rustc_hash::FxHashMap;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::truncations::Truncations;
use crate::partition_queue::PartitionQueue;
use crate::replication::follower::held_acks::HeldAcks;
use crate::replication::follower::inbox::Inbox;
use crate::replication::follower::inherited_losses::{self, InheritedLosses};
use crate::replication::follower::subscription::Subscription;
use crate::replication::follower::window_grant::WindowGrant;
use crate::transaction_calls::calls::TransactionCalls;
use crate::write::intake::Intake;
use corelog_base::model::{
    BrokerEpoch, FilePosition, LeaderEpoch, NodeId, Offset, ShardId, TopicPartition,
};
use corelog_io::planted::Planted;
use corelog_io::{archive, executor};
use corelog_metadata::{LogEnd, shards};
use corelog_partition::recovery::action::Action;
use corelog_partition::replication::reports::Reports;
use corelog_partition::replication::run_check::{BadRun, RunCheck};
use corelog_peer::replication_message::{
    FollowerStatus, FromFollower, FromLeader, ITEMS_PER_MESSAGE_MAX, Ticket, Truncation,
    wants_receipt,
};
use corelog_peer::{Flow, Identity, Inflow, Outflow, ShardStream, StreamEnd, Target, UntilEnd};
use corelog_storage::replicated_run::ReplicatedRun;

/// The pause before reconnecting. It doubles after each failed attempt.
const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(10);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_millis(250);

/// Identifies one shard of a leader broker in one broker epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderShard {
    node: NodeId,
    broker_epoch: BrokerEpoch,
    shard: ShardId,
}

/// The state that all fetchers of a shard share.
pub struct FetcherParts {
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    intake: Rc<Intake>,
    truncations: Rc<Truncations>,
    calls: TransactionCalls,
    /// The counter from which each replication subscription gets its number.
    ticket_count: Cell<u64>,
}

pub struct ReplicaFetcher {
    context: Rc<ShardContext>,
    parts: Rc<FetcherParts>,
    leader: LeaderShard,
    /// The partitions that follow this leader shard, each with its subscription to the leader's batches. The value is `None` while the
    /// partition is not ready to subscribe or there is no connection.
    members: RefCell<FxHashMap<TopicPartition, Option<Subscription>>>,
    /// The work queue of the send task: partitions that may have something to report to the leader.
    due: Rc<PartitionQueue>,
    reports: RefCell<Reports>,
    window: RefCell<WindowGrant>,
    held_acks: HeldAcks,
    losses: InheritedLosses,
}

impl FetcherParts {
    pub fn new(
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
        intake: &Rc<Intake>,
        truncations: &Rc<Truncations>,
        calls: &TransactionCalls,
    ) -> Rc<Self> {
        Rc::new(Self {
            table: table.clone(),
            replies: replies.clone(),
            intake: intake.clone(),
            truncations: truncations.clone(),
            calls: calls.clone(),
            ticket_count: Cell::new(0),
        })
    }
}

impl LeaderShard {
    /// Returns `None` unless this replica is a follower.
    pub fn of(partition: &HostedPartition, context: &ShardContext) -> Option<Self> {
        let image = context.newest_image();
        let broker = image.nodes().broker(partition.follower()?.leader())?;
        Some(Self {
            node: broker.node,
            broker_epoch: broker.epoch,
            shard: shards::owner_on(&image, broker, partition.id()),
        })
    }
}

impl ReplicaFetcher {
    pub fn new(
        context: &Rc<ShardContext>,
        parts: &Rc<FetcherParts>,
        leader: LeaderShard,
    ) -> Rc<Self> {
        let shard_bytes = context.memory().copy_bytes;
        let window = WindowGrant::new(
            context.budgets(),
            shard_bytes,
            context.of_all_shards(shard_bytes),
        );
        Rc::new(Self {
            context: context.clone(),
            parts: parts.clone(),
            leader,
            members: RefCell::default(),
            due: Rc::default(),
            reports: RefCell::default(),
            window: RefCell::new(window),
            held_acks: HeldAcks::default(),
            losses: InheritedLosses::default(),
        })
    }

    /// Adds a partition. The partition is removed automatically when it no longer follows this leader.
    pub fn add(&self, partition: &HostedPartition) {
        self.members.borrow_mut().entry(partition.id()).or_default();
        partition.streams().add(&self.due);
    }

    /// `count` is the number of leader shards that this shard follows.
    pub fn set_connection_count(&self, count: usize) {
        self.window.borrow_mut().set_connection_count(count);
        self.renew_window();
    }

    fn renew_window(&self) {
        let window_bytes = self.window.borrow_mut().renew();
        self.reports.borrow_mut().set_window_bytes(window_bytes);
    }

    /// Connects to the leader, and reconnects whenever the connection ends. Completes when no partition is left.
    pub async fn run(self: &Rc<Self>) {
        let losses = (self.losses).run(&self.parts.calls, |id| self.member(id), &self.due);
        let beside = future::or(self.release_held_acks(), losses);
        future::or(self.stay_connected(), beside).await;
    }

    async fn stay_connected(self: &Rc<Self>) {
        let mut pause = RECONNECT_PAUSE_MIN;
        while !self.members.borrow().is_empty() {
            let end = match self.connect().await {
                Ok(flow) => {
                    pause = RECONNECT_PAUSE_MIN;
                    self.replicate(flow).await
                }
                Err(end) => end,
            };
            tracing::debug!(leader = ?self.leader, %end, "the connection to a leader closed");
            self.members.borrow_mut().retain(|id, subscription| {
                if let Some(subscription) = subscription.take() {
                    subscription.end(&self.parts.replies);
                }
                self.member(*id).is_some()
            });
            executor::sleep(pause).await;
            pause = RECONNECT_PAUSE_MAX.min(2 * pause);
        }
    }

    /// Completes when the connection has ended.
    async fn replicate(self: &Rc<Self>, flow: Flow) -> StreamEnd {
        let served_count = self.context.earlier_served_count();
        self.reports.borrow_mut().on_connected(served_count);
        self.window.borrow_mut().on_connected();
        self.on_heartbeat();
        let LeaderShard {
            node, broker_epoch, ..
        } = self.leader;
        let disconnects = self.context.cluster().disconnects();
        disconnects.on_connected(node, broker_epoch);
        let end = flow
            .run(
                |inflow| self.clone().receive(inflow),
                |outflow| self.clone().send(outflow),
                || self.on_heartbeat(),
            )
            .await;
        self.window.borrow_mut().on_disconnected();
        // Record a disconnect only if the connection still had partitions. Without any, this follower has closed it on purpose.
        if self
            .members
            .borrow()
            .keys()
            .any(|id| self.member(*id).is_some())
        {
            disconnects.on_disconnected(node, broker_epoch, self.context.clock().monotonic());
        }
        end
    }

    async fn release_held_acks(&self) {
        loop {
            let (ticket, end) = self.held_acks.next_paid(self.context.disk()).await;
            self.with(ticket, |subscription| {
                subscription.on_throttle_paid(end);
                self.due.enqueue(ticket.partition);
            });
        }
    }

    async fn connect(&self) -> Result<Flow, StreamEnd> {
        let image = self.context.newest_image();
        let [Some(me), Some(leader)] =
            [self.context.me(), self.leader.node].map(|it| Identity::of_broker(it, &image))
        else {
            return Err(StreamEnd::Closed);
        };
        ShardStream::connect(
            me,
            leader.address,
            Target::Shard(self.leader.shard.0),
            self.context.metrics(),
            self.context.cluster().peer_transport(),
        )
        .await
    }

    fn member(&self, id: TopicPartition) -> Option<Rc<HostedPartition>> {
        let partition = self.parts.table.get(id)?;
        (LeaderShard::of(&partition, &self.context) == Some(self.leader)).then_some(partition)
    }

    /// Rechecks all subscriptions on each heartbeat, because compaction, local retention and some events that end a subscription do not wake the
    /// send task.
    fn on_heartbeat(&self) {
        for (id, subscription) in self.members.borrow().iter() {
            let current = subscription.as_ref().filter(|found| found.is_current());
            if current.is_none_or(|current| current.has_upkeep_to_report(&self.context)) {
                self.due.enqueue(*id);
            }
        }
        self.renew_window();
        self.reports.borrow_mut().on_heartbeat();
        self.due.wake();
    }

    async fn send(self: Rc<Self>, mut outflow: Outflow) -> UntilEnd {
        let context = &self.context;
        while !self.members.borrow().is_empty() {
            let items = std::iter::from_fn(|| self.due.take()).filter_map(|id| self.next_item(id));
            let items = items.take(ITEMS_PER_MESSAGE_MAX).collect();
            let report = self
                .reports
                .borrow_mut()
                .take(items, context.disk().served_count());
            let Some(report) = report else {
                self.due.wait().await;
                continue;
            };
            let now = context.clock().monotonic();
            let room =
                (context.log_dirs()).least_room(|dir| dir.guard().room_to_begin_leading(now));
            let status = FollowerStatus {
                has_consumers: context.follower_reads().are_recent(now),
                guard_level: room as u64,
            };
            let mut fields = status.to_fields();
            fields.push_evicted_ends(&self.evicted_ends(&report.items));
            outflow
                .send_with_fields(&archive::encode(&report), &fields, &[])
                .await?;
        }
        Err(StreamEnd::Closed)
    }

    fn evicted_ends(&self, items: &[(Ticket, FromFollower)]) -> Vec<Offset> {
        let upkeep = items
            .iter()
            .filter(|(_, item)| matches!(item, FromFollower::Compacted(_)));
        upkeep
            .map(|(ticket, _)| self.parts.table.get(ticket.partition))
            .map(|partition| partition.map_or(Offset::ZERO, |partition| partition.evicted_end()))
            .collect()
    }

    /// What the partition has for the next message to the leader, if anything: a subscribe request, a cancellation or its progress.
    fn next_item(&self, id: TopicPartition) -> Option<(Ticket, FromFollower)> {
        let mut members = self.members.borrow_mut();
        let member = members.get_mut(&id)?;
        if let Some(outdated) = member.take_if(|subscription| !subscription.is_current()) {
            self.due.enqueue(id);
            return Some((outdated.end(&self.parts.replies), FromFollower::Cancel));
        }
        if let Some(subscription) = member {
            let item = subscription.take_item(&self.context)?;
            if subscription.has_upkeep_to_report(&self.context) {
                self.due.enqueue(id);
            }
            return Some((subscription.ticket(), item));
        }
        let Some(partition) = self.member(id) else {
            members.remove(&id);
            return None;
        };
        let subscription = member.insert(self.subscribe(partition)?);
        // Wake the send task when this replica stops following, because the next message to the leader must cancel this subscription. A leader
        // that asks its followers whether it still leads takes the lack of a cancellation as a yes.
        subscription.partition().streams().add(&self.due);
        Some((subscription.ticket(), subscription.request()))
    }

    fn subscribe(&self, partition: Rc<HostedPartition>) -> Option<Subscription> {
        let Action::Subscribe(purpose) = partition.next_action(&self.context)? else {
            return None;
        };
        if inherited_losses::lacks_marks(&partition, &self.context) {
            self.losses.request(partition.id());
            return None;
        }
        if Planted::TruncateToHighWatermark.is_here() {
            let replica = partition.replica();
            let (end, offset) = (replica.log_end(), replica.high_watermark());
            if offset < end.offset {
                let truncation = Truncation::Diverged(LogEnd { offset, ..end });
                self.parts
                    .truncations
                    .on_leader_request(&partition, truncation);
                return None;
            }
        }
        let count = &self.parts.ticket_count;
        let number = count.replace(count.get() + 1);
        Some(Subscription::new(&self.context, partition, purpose, number))
    }

    async fn receive(self: Rc<Self>, inflow: Inflow) -> UntilEnd {
        let request_bytes_max = self.context.config().request_max_bytes;
        let mut inbox = Inbox::new(inflow, self.context.pool(), request_bytes_max);
        loop {
            let (delivery, demand) = inbox.delivery().await?;
            if let Some(demand) = demand {
                self.window.borrow_mut().on_demand(demand);
                self.renew_window();
            }
            for &(ticket, item) in &delivery {
                match item {
                    FromLeader::Truncate(truncation) => self.on_truncation(ticket, truncation),
                    FromLeader::Batches {
                        size_bytes,
                        run_bytes,
                        high_watermark,
                        ..
                    } => {
                        if size_bytes > 0
                            && let Some(run) = self.receive_run(ticket, &mut inbox).await?
                        {
                            // Look the subscription up again, because this replica may have stopped following while the bytes were arriving.
                            self.with(ticket, |subscription| match run {
                                Ok(_) if subscription.must_withdraw() => {}
                                Ok(run) => self.append(
                                    subscription,
                                    run,
                                    run_bytes as usize,
                                    high_watermark,
                                ),
                                Err(why) => self.reject(subscription.partition(), &why),
                            });
                        }
                        self.with(ticket, |subscription| {
                            if subscription.must_withdraw() {
                                return subscription.withdraw(&self.context);
                            }
                            if size_bytes > 0 && subscription.has_uncommitted(high_watermark) {
                                self.context.disk().on_served();
                            }
                            subscription
                                .on_leader_high_watermark(high_watermark, &self.parts.replies);
                        });
                    }
                }
            }
            if wants_receipt(&delivery) {
                self.reports.borrow_mut().owe_receipt();
                self.due.wake();
                // Yield so that the batches that producers wait for are written first, before this task reads the next part of the catch-up data.
                executor::yield_now().await;
            }
            executor::yield_if_needed().await;
        }
    }

    fn on_truncation(&self, ticket: Ticket, truncation: Truncation) {
        let Some((partition, is_answer)) = self.with(ticket, |subscription| {
            (
                subscription.partition().clone(),
                subscription.asks_for_epoch_end(),
            )
        }) else {
            return;
        };
        let ended = self.members.borrow_mut().insert(ticket.partition, None);
        ended
            .flatten()
            .expect("the subscription was just found")
            .end(&self.parts.replies);
        match truncation {
            Truncation::Diverged(end) if is_answer => {
                partition.replication().set_leader_epoch_end(end);
                self.due.enqueue(ticket.partition);
            }
            _ => (self.parts.truncations).on_leader_request(&partition, truncation),
        }
    }

    /// Receives the batch bytes of the next item in the leader's message. Returns `None` while further parts of that run of batches are missing.
    async fn receive_run(
        &self,
        ticket: Ticket,
        inbox: &mut Inbox,
    ) -> Result<Option<Result<ReplicatedRun, BadRun>>, StreamEnd> {
        let expected = self.with(ticket, |subscription| subscription.next_run());
        // If the subscription has ended, use a check that rejects every batch, so that the batches are discarded.
        let no_epoch = LeaderEpoch::UNKNOWN..=LeaderEpoch::UNKNOWN;
        let (check, end) =
            expected.unwrap_or_else(|| (RunCheck::new(Offset::ZERO, no_epoch), FilePosition::ZERO));
        inbox.batches(check, end).await
    }

    fn append(
        &self,
        subscription: &mut Subscription,
        run: ReplicatedRun,
        size_bytes: usize,
        high_watermark: Offset,
    ) {
        let last = run.headers.last().expect("a run has a batch");
        let end = LogEnd {
            epoch: last.leader_epoch,
            offset: last.next_offset(),
        };
        if let Some(claim) = subscription.on_run(end, size_bytes, high_watermark, &self.context) {
            let ticket = subscription.ticket();
            self.held_acks.hold(ticket, end.offset, claim, size_bytes);
        }
        self.parts
            .intake
            .append_replicated(subscription.partition(), run);
    }

    /// Logs invalid batches from the leader and ends the subscription. The partition subscribes again after a back-off.
    fn reject(&self, partition: &HostedPartition, why: &BadRun) {
        let (topic, id) = (partition.topic(), partition.id());
        tracing::error!(%topic, partition = %id.partition, leader = %self.leader.node, %why, "rejected batches from the leader");
        let now = self.context.clock().monotonic();
        partition.health().on_replication_failure(false, now);
        self.due.enqueue(id);
    }

    /// Calls `work` on the replication subscription that `ticket` identifies. Does nothing if that subscription has ended.
    fn with<T>(&self, ticket: Ticket, work: impl FnOnce(&mut Subscription) -> T) -> Option<T> {
        self.members
            .borrow_mut()
            .get_mut(&ticket.partition)?
            .as_mut()
            .filter(|subscription| subscription.ticket() == ticket && subscription.is_current())
            .map(work)
    }
}

#[cfg(test)]
mod tests;
