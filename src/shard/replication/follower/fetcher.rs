//! The follower's end of a replication connection. It replicates the partitions that this shard follows from one leader shard.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::io::planted::Planted;
use crate::io::{archive, executor};
use crate::metadata::LogEnd;
use crate::model::{
    BrokerEpoch, FilePosition, LeaderEpoch, NodeId, Offset, ShardId, TopicPartition,
};
use crate::peer::replication_message::{
    Cut, FromFollower, FromLeader, ITEMS_PER_MESSAGE_MAX, Position, Report, Ticket, wants_receipt,
};
use crate::peer::{Flow, Identity, Inflow, Outflow, ShardStream, StreamEnd, UntilEnd};
use crate::replication::run_check::{BadRun, RunCheck};
use crate::replication::window::WINDOW_BYTES_MAX;
use crate::shard::attention::Attention;
use crate::shard::context::ShardContext;
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::hosted::table::PartitionTable;
use crate::shard::placement;
use crate::shard::replication::follower::inbox::Inbox;
use crate::shard::replication::follower::truncations::Truncations;
use crate::shard::write::intake::Intake;
use crate::storage::copied_run::CopiedRun;

/// The pause before reconnecting. It doubles after each failed attempt.
const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(10);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_millis(250);

/// Identifies one shard of a leader broker in one broker epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderShard {
    node: NodeId,
    life: BrokerEpoch,
    shard: ShardId,
}

pub struct ReplicaFetcher {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    intake: Rc<Intake>,
    truncations: Rc<Truncations>,
    leader: LeaderShard,
    /// The partitions that follow this leader shard. The value is `None` while the partition is not ready to subscribe or there is no
    /// connection.
    members: RefCell<FxHashMap<TopicPartition, Option<Subscription>>>,
    due: Rc<Attention>,
    /// The subscription counter, which all fetchers of this shard share.
    ticket_count: Rc<Cell<u64>>,
    window_bytes: Cell<usize>,
    owes_pulse: Cell<bool>,
    owed_receipt_count: Cell<u32>,
}

struct Subscription {
    ticket: Ticket,
    partition: Rc<HostedPartition>,
    /// The partition's `setback_count` at the time of the subscription.
    setback_count: u64,
    damaged_at: Option<Offset>,
    received: LogEnd,
    acknowledged: Offset,
}

impl LeaderShard {
    /// Returns `None` unless this replica is a follower.
    pub fn of(partition: &HostedPartition, context: &ShardContext) -> Option<Self> {
        let image = context.newest_image();
        let broker = image.nodes().broker(partition.follower()?.leader())?;
        Some(Self {
            node: broker.node,
            life: broker.epoch,
            shard: placement::owner_of(partition.partition, broker.shard_count.max(1)),
        })
    }
}

impl ReplicaFetcher {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        intake: &Rc<Intake>,
        truncations: &Rc<Truncations>,
        ticket_count: &Rc<Cell<u64>>,
        leader: LeaderShard,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            intake: intake.clone(),
            truncations: truncations.clone(),
            leader,
            members: RefCell::default(),
            due: Rc::default(),
            ticket_count: ticket_count.clone(),
            window_bytes: Cell::new(0),
            owes_pulse: Cell::new(false),
            owed_receipt_count: Cell::new(0),
        })
    }

    /// Adds a partition. The partition is removed automatically when it no longer follows this leader.
    pub fn add(&self, partition: &HostedPartition) {
        self.members
            .borrow_mut()
            .entry(partition.partition)
            .or_default();
        partition.streams.add(&self.due);
    }

    pub fn set_window_bytes(&self, bytes: usize) {
        self.window_bytes.set(bytes.min(WINDOW_BYTES_MAX));
    }

    /// Connects to the leader, and reconnects whenever the connection ends. Completes when no partition is left.
    pub async fn run(self: &Rc<Self>) {
        let mut pause = RECONNECT_PAUSE_MIN;
        while !self.members.borrow().is_empty() {
            let end = match self.connect().await {
                Ok(flow) => {
                    pause = RECONNECT_PAUSE_MIN;
                    self.owed_receipt_count.set(0);
                    self.pulse();
                    let LeaderShard { node, life, .. } = self.leader;
                    let disconnects = self.context.cluster().disconnects();
                    disconnects.on_connected(node, life);
                    let end = flow
                        .run(
                            |it| self.clone().receive(it),
                            |it| self.clone().send(it),
                            || self.pulse(),
                        )
                        .await;
                    // Record a disconnect only if partitions remain. The follower itself closes a connection that carries no partition.
                    if self
                        .members
                        .borrow()
                        .keys()
                        .any(|id| self.member(*id).is_some())
                    {
                        disconnects.on_disconnected(node, life, self.context.clock().monotonic());
                    }
                    end
                }
                Err(end) => end,
            };
            tracing::debug!(leader = ?self.leader, %end, "the connection to a leader closed");
            self.members.borrow_mut().retain(|id, subscription| {
                *subscription = None;
                self.member(*id).is_some()
            });
            executor::sleep(pause).await;
            pause = RECONNECT_PAUSE_MAX.min(2 * pause);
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
            self.leader.shard,
            self.context.metrics(),
        )
        .await
    }

    fn member(&self, id: TopicPartition) -> Option<Rc<HostedPartition>> {
        self.table
            .get(id)
            .filter(|it| LeaderShard::of(it, &self.context) == Some(self.leader))
    }

    /// Some events end a subscription without waking the send task, so this rechecks the subscriptions on each heartbeat.
    fn pulse(&self) {
        self.members
            .borrow()
            .iter()
            .filter(|(_, it)| !it.as_ref().is_some_and(Subscription::stands))
            .for_each(|(id, _)| self.due.call(*id));
        self.owes_pulse.set(true);
        self.due.wake();
    }

    async fn send(self: Rc<Self>, mut outflow: Outflow) -> UntilEnd {
        let mut served_count = self.context.disk().served_count();
        while !self.members.borrow().is_empty() {
            let news = std::iter::from_fn(|| self.due.take()).filter_map(|id| self.news_of(id));
            let mut report = Report {
                window_bytes: self.window_bytes.get() as u32,
                has_clients: served_count != self.context.disk().served_count(),
                receipt_count: self.owed_receipt_count.take(),
                items: news.take(ITEMS_PER_MESSAGE_MAX).collect(),
            };
            if self.owes_pulse.take() || report.receipt_count > 0 || !report.items.is_empty() {
                served_count = self.context.disk().served_count();
                let (guard, now) = (
                    self.context.log_dir().guard(),
                    self.context.clock().monotonic(),
                );
                report.push_guard_level(guard.room_to_begin_leading(now) as u64);
                outflow.send(&archive::encode(&report), &[]).await?;
            } else {
                self.due.wait().await;
            }
        }
        Err(StreamEnd::Closed)
    }

    fn news_of(&self, id: TopicPartition) -> Option<(Ticket, FromFollower)> {
        let mut members = self.members.borrow_mut();
        let subscription = members.get_mut(&id)?;
        if let Some(over) = subscription.take_if(|it| !it.stands()) {
            self.due.call(id);
            return Some((over.ticket, FromFollower::Cancel));
        }
        if let Some(it) = subscription {
            let durable = match Planted::AckBeforeFollowerWrite.is_here() {
                true => it.received.offset,
                false => it.partition.replica.borrow().durable_end(),
            };
            if std::mem::replace(&mut it.acknowledged, durable) >= durable {
                return None;
            }
            it.partition.health.on_progress();
            return Some((it.ticket, FromFollower::Acknowledge(durable)));
        }
        let Some(partition) = self.member(id) else {
            members.remove(&id);
            return None;
        };
        let high_watermark = partition.replica.borrow().high_watermark();
        let it = subscription.insert(self.subscribe(partition)?);
        // When the follower role ends, the next report must cancel this subscription. The leader check relies on that.
        it.partition.streams.add(&self.due);
        let asked = match it.damaged_at {
            None => FromFollower::Subscribe(Position {
                end: it.received,
                high_watermark,
            }),
            Some(offset) => {
                FromFollower::AskRefill(Truncations::span_of_damage(&it.partition, offset))
            }
        };
        Some((it.ticket, asked))
    }

    /// Subscribes only when all batches received so far are durable. Otherwise a follower with a stalled disk would be sent a new window of
    /// batches with each subscription.
    fn subscribe(&self, partition: Rc<HostedPartition>) -> Option<Subscription> {
        let replica = partition.replica.borrow();
        let (role, end, health) = (replica.follower()?, replica.log_end(), &partition.health);
        let image = self.context.newest_image();
        let state = image.partition(partition.partition)?;
        // Retention stops at the follower's high watermark, which moves only with a subscription.
        let could_free_space =
            replica.high_watermark() < state.log_start && replica.log().start() < end.offset;
        let is_ready = health.is_ready(self.context.clock().monotonic())
            && (could_free_space || !partition.awaits_room())
            && !health
                .damage()
                .is_some_and(|it| it.is_counted_on(state, self.context.me()))
            && partition.check_usable().is_ok();
        if !is_ready
            || replica.durable_end() < end.offset
            || partition.parked.first_extent().is_some()
        {
            return None;
        }
        if Planted::TruncateToHighWatermark.is_here() && replica.high_watermark() < end.offset {
            self.truncations.obey(
                &partition,
                Cut::Diverged(LogEnd {
                    offset: replica.high_watermark(),
                    ..end
                }),
            );
            return None;
        }
        let number = self.ticket_count.replace(self.ticket_count.get() + 1);
        Some(Subscription {
            ticket: Ticket {
                partition: partition.partition,
                leader_epoch: role.epoch(),
                number,
            },
            setback_count: health.setback_count(),
            damaged_at: health.damage().map(|it| it.from),
            received: end,
            acknowledged: end.offset,
            partition: partition.clone(),
        })
    }

    async fn receive(self: Rc<Self>, inflow: Inflow) -> UntilEnd {
        let request_bytes_max = self.context.config().request_max_bytes;
        let mut inbox = Inbox::new(inflow, self.context.pool(), request_bytes_max);
        loop {
            let delivery = inbox.delivery().await?;
            for &(ticket, item) in &delivery {
                match item {
                    FromLeader::Cut(cut) => self.take_cut(ticket, cut),
                    FromLeader::Batches {
                        size_bytes,
                        high_watermark,
                        ..
                    } => {
                        if size_bytes > 0 {
                            self.take_run(ticket, &mut inbox).await?;
                        }
                        self.with(ticket, |it| {
                            if size_bytes > 0 && it.received.offset > high_watermark {
                                self.context.disk().on_served();
                            }
                            it.partition
                                .replica
                                .borrow_mut()
                                .hear_leader(high_watermark);
                            it.partition.changes.notify();
                        });
                    }
                }
            }
            if wants_receipt(&delivery) {
                self.owed_receipt_count.update(|it| it.saturating_add(1));
                self.due.wake();
                // Yield so that live batches are written first. The next backlog part has probably arrived already.
                executor::yield_now().await;
            }
            executor::yield_if_needed().await;
        }
    }

    fn take_cut(&self, ticket: Ticket, cut: Cut) {
        if let Some(partition) = self.with(ticket, |it| it.partition.clone()) {
            self.members.borrow_mut().insert(ticket.partition, None);
            self.truncations.obey(&partition, cut);
        }
    }

    async fn take_run(&self, ticket: Ticket, inbox: &mut Inbox) -> Result<(), StreamEnd> {
        let expected = self.with(ticket, |it| {
            let check = RunCheck::new(it.received.offset, it.received.epoch..=ticket.leader_epoch);
            (check, it.partition.replica.borrow().log().end().position)
        });
        // If the subscription has ended, use a check that rejects every batch, so that the batches are discarded.
        let no_epoch = LeaderEpoch::UNKNOWN..=LeaderEpoch::UNKNOWN;
        let (check, end) =
            expected.unwrap_or_else(|| (RunCheck::new(Offset::ZERO, no_epoch), FilePosition::ZERO));
        if let Some(run) = inbox.batches(check, end).await? {
            // The follower role may have ended while the bytes were arriving.
            self.with(ticket, |it| self.append(it, run));
        }
        Ok(())
    }

    fn append(&self, to: &mut Subscription, run: Result<CopiedRun, BadRun>) {
        match run {
            Ok(run) => {
                let last = run.headers.last().expect("a run has a batch");
                to.received = LogEnd {
                    epoch: last.leader_epoch,
                    offset: last.next_offset(),
                };
                self.intake.append_copied(&to.partition, run);
            }
            Err(why) => {
                let (topic, id) = (&to.partition.topic, to.ticket.partition);
                tracing::error!(%topic, partition = %id.partition, leader = %self.leader.node, %why, "rejected batches from the leader");
                let now = self.context.clock().monotonic();
                to.partition.health.on_setback(false, now);
                self.due.call(id);
            }
        }
    }

    /// Calls `work` on the ticket's subscription. Does nothing if that subscription has ended.
    fn with<T>(&self, ticket: Ticket, work: impl FnOnce(&mut Subscription) -> T) -> Option<T> {
        self.members
            .borrow_mut()
            .get_mut(&ticket.partition)?
            .as_mut()
            .filter(|it| it.ticket == ticket && it.stands())
            .map(work)
    }
}

impl Subscription {
    fn stands(&self) -> bool {
        let health = &self.partition.health;
        self.partition
            .follower()
            .is_some_and(|it| it.epoch() == self.ticket.leader_epoch)
            && health.setback_count() == self.setback_count
            && health.damage().map(|it| it.from) == self.damaged_at
            && self.partition.check_usable().is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{NodeRecord, Registration};
    use crate::shard::disk_guard::Room;
    use crate::shard::test_shard::TestShard;

    #[test]
    fn a_copy_asks_anew_when_it_finds_earlier_damage_while_it_waits_for_a_refill() {
        TestShard::run(async |shard| {
            let (parts, leader) = (&shard.parts, Registration::example(NodeId(2), None));
            let partition = shard.create("t", &[]).await;
            shard.fill_segments(&partition, 3).await;
            shard
                .apply(NodeRecord::BrokerRegistered(leader).into())
                .await;
            shard
                .change_partition(&partition, |it| it.replicas.push(NodeId(2)))
                .await;
            partition.report_damage(Offset(2), &parts.context);
            shard
                .change_partition(&partition, |it| {
                    (it.leader, it.isr) = (Some(NodeId(2)), vec![NodeId(2)]);
                    it.leader_epoch.0 += 1;
                })
                .await;

            let leader = LeaderShard::of(&partition, &parts.context).unwrap();
            let fetcher = ReplicaFetcher::new(
                &parts.context,
                &parts.table,
                &parts.intake,
                &parts.truncations,
                &Rc::default(),
                leader,
            );
            fetcher.add(&partition);
            let asked_from = || {
                fetcher.pulse();
                std::iter::from_fn(|| fetcher.due.take()).find_map(|id| {
                    match fetcher.news_of(id)? {
                        (_, FromFollower::AskRefill(span)) => Some(span.from),
                        _ => None,
                    }
                })
            };
            assert_eq!([asked_from(), asked_from()], [Some(Offset(2)), None]);
            partition.report_damage(Offset(1), &parts.context);
            assert_eq!(asked_from(), Some(Offset(1)));
        });
    }

    #[test]
    fn a_follower_that_met_a_full_disk_subscribes_again_only_for_room_or_to_delete_records() {
        TestShard::run(async |shard| {
            let (parts, leader) = (&shard.parts, Registration::example(NodeId(2), None));
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.add_silent_follower(&partition).await;
            let _unacknowledged = shard.produce(&partition, 10);
            shard.pass(1).await;
            shard
                .apply(NodeRecord::BrokerRegistered(leader).into())
                .await;
            shard
                .change_partition(&partition, |state| state.replicas.push(NodeId(2)))
                .await;
            shard.elect(&partition, Some(NodeId(2))).await;
            let leader = LeaderShard::of(&partition, &parts.context).unwrap();
            let fetcher = ReplicaFetcher::new(
                &parts.context,
                &parts.table,
                &parts.intake,
                &parts.truncations,
                &Rc::default(),
                leader,
            );
            let subscribes = || fetcher.subscribe(partition.clone()).is_some();
            let meet_full_disk = || {
                partition
                    .health
                    .on_setback(true, parts.context.clock().monotonic())
            };

            parts.context.log_dir().set_room(Room::Full);
            assert!(subscribes(), "an idle partition stays in sync");
            meet_full_disk();
            shard.pass(60).await;
            assert!(!subscribes());
            parts.context.log_dir().set_room(Room::Reserve);
            assert!(subscribes());

            // If writes fail although the disk guard reports free space, the follower retries with increasing backoff.
            let mut attempt_count = 0;
            for _ in 0..60 {
                if subscribes() {
                    attempt_count += 1;
                    meet_full_disk();
                }
                shard.pass(1).await;
            }
            assert!((5..10).contains(&attempt_count), "{attempt_count}");

            parts.context.log_dir().set_room(Room::Full);
            shard.pass(60).await;
            let image = parts.context.newest_image();
            let mut state = image.partition(partition.partition).unwrap().clone();
            state.log_start = Offset(50);
            for record in crate::metadata::MetadataRecord::setting(partition.partition, &state) {
                shard.apply(record).await;
            }
            assert!(subscribes());
        });
    }
}
