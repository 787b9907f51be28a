//! Checks each replicated partition on demand and every `ROUND`, or less often if it is quiet.
//! The check fails pending acks that can no longer succeed, and sends the
//! replica's request to the controller: `request_of_open` chooses that of `next_step`, or a leader's
//! change of the ISR or the bounds.

use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::observe::metadata_of;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::missing;
use crate::partition_error::PartitionError;
use crate::replication::follower::inherited_losses::note_missed_batches;
use crate::replication::isr::alter_partition::AlterPartitionQueue;
use crate::replication::isr::rotation::Rotation;
use crate::replication::isr::transfers::LeadershipTransfers;
use crate::replication::isr::{reassignments, short_replicas};
use crate::replication::leader::connections::FollowerConnections;
use crate::upkeep::retention::Retention;
use corelog_base::metrics::Gauge;
use corelog_base::model::TopicPartition;
use corelog_io::executor;
use corelog_metadata::{Loss, MetadataImage, Nodes, Partition, RequestedChange};
use corelog_partition::leader::Acks;
use corelog_partition::recovery::action::{Action, Subscribe};
use corelog_partition::recovery::request::request_of_open;
use corelog_partition::recovery::step::{self, Role, Step};
use corelog_partition::recovery::wait::Wait;
use corelog_partition::recovery::{bounds, standing};
use corelog_writer::disk_guard::Room;

const ROUND: Duration = Duration::from_millis(250);

pub struct IsrReview {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    retention: Rc<Retention>,
    follower_connections: Rc<FollowerConnections>,
    alter_partition: Rc<AlterPartitionQueue>,
    transfers: Rc<LeadershipTransfers>,
    rotation: Rotation,
}

impl IsrReview {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
        retention: &Rc<Retention>,
        follower_connections: &Rc<FollowerConnections>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            replies: replies.clone(),
            retention: retention.clone(),
            follower_connections: follower_connections.clone(),
            alter_partition: AlterPartitionQueue::new(context),
            transfers: LeadershipTransfers::new(context, table, follower_connections),
            rotation: Rotation::default(),
        })
    }

    pub fn transfers(&self) -> &Rc<LeadershipTransfers> {
        &self.transfers
    }

    /// Runs for the lifetime of the shard.
    pub async fn run(self: Rc<Self>) {
        executor::spawn_local(self.alter_partition.clone().run()).detach();
        // Start the periodic check only on first demand, so that a shard without replicated partitions never wakes for it.
        self.context.reviews().wait().await;
        executor::spawn_local(self.clone().run_periodically()).detach();
        loop {
            self.review(self.context.reviews().next().await);
            executor::yield_if_needed().await;
        }
    }

    async fn run_periodically(self: Rc<Self>) {
        loop {
            executor::sleep_at_most(ROUND).await;

            self.context.renew_lease();
            self.transfers.balance();
            self.retention
                .set_follower_short_of_space(self.follower_connections.is_any_short_of_space());
            let mut replicated = self.table.all();
            replicated.retain(|it| it.replication().is_replicated());
            // A lost lease or a full disk concerns quiet partitions too.
            let room = self.context.log_dirs().least_room(|dir| dir.room());
            if self.context.holds_lease() && room == Room::Free {
                self.rotation
                    .retain_due(&mut replicated, self.context.clock().monotonic());
            }

            for id in replicated
                .iter()
                .map(|it| it.id())
                .chain(self.table.pending().into_iter().map(|(id, _)| id))
            {
                self.review(id);
                executor::yield_if_needed().await;
            }
            self.publish_gauges(&replicated);
            reassignments::publish_gauges(&self.context, &replicated);
        }
    }

    fn review(&self, id: TopicPartition) {
        let image = self.context.newest_image();
        let Some(state) = image
            .partition(id)
            .filter(|it| it.is_replicated() && !self.context.is_stopping())
            .filter(|state| self.context.hosts_assigned_replica(id, state))
        else {
            return;
        };
        let (nodes, me) = (image.nodes(), self.context.me());
        let request = match self.table.get(id) {
            Some(partition) => self.review_open(&partition, state, &image),
            None => {
                let (loss, is_offline) = (
                    self.loss_of_pending(id, state),
                    nodes.is_replica_offline(me, id),
                );
                step::request_of_closed(me, loss, is_offline, metadata_of(&image, id, state))
            }
        };
        self.alter_partition.set(id, state, nodes, request);
    }

    fn review_open(
        &self,
        partition: &Rc<HostedPartition>,
        state: &Partition,
        image: &MetadataImage,
    ) -> Option<RequestedChange> {
        let context = &self.context;
        self.retention.follow_metadata_start(partition, state);
        if let Some(start) = partition.decide_in(state, context, bounds::damage_deleted_below) {
            partition.health().forget_damage_below(start);
        }
        let step = partition.next_step(state, context);
        self.log_lasting_wait(partition, state, &step);
        if step.action == Action::Wait(Wait::ForDisk) {
            partition.streams().notify();
        }
        let as_leader = (step.role == Role::Leader)
            .then(|| self.lead(partition, state, image.nodes()))
            .flatten();
        let withdrawing = step
            .asks_to_withdraw()
            .then(|| self.transfers.begin_for_withdrawal(partition));
        let request = request_of_open(context.me(), state, step.request, as_leader, withdrawing);
        if request.may_have_missed_batches {
            note_missed_batches(partition, image);
        }
        if request.change.is_some()
            || state.is_reassigning()
            || !matches!(
                step.action,
                Action::Serve | Action::Subscribe(Subscribe::Records)
            )
        {
            self.rotation.on_unsettled(partition.id());
        }
        request.change
    }

    fn log_lasting_wait(&self, partition: &HostedPartition, state: &Partition, step: &Step) {
        if let Some(reason) = partition
            .waits()
            .on_step(step, self.context.clock().monotonic())
        {
            let awaited = Vec::from_iter(standing::awaited(state).iter().map(|node| node.0));
            tracing::warn!(topic = %partition.topic(), partition = %partition.id().partition, ?awaited, "{reason}");
        }
    }

    /// How much data a replica that is not open may have lost. A missing log counts as lost only once another replica has the records.
    fn loss_of_pending(&self, id: TopicPartition, state: &Partition) -> Loss {
        if self.context.log_dirs().is_missing(id)
            && missing::has_log_elsewhere(&self.context, id, state)
        {
            return Loss::Everything;
        }
        self.table.loss_of_pending(id)
    }

    pub(crate) fn lead(
        &self,
        partition: &Rc<HostedPartition>,
        state: &Partition,
        nodes: &Nodes,
    ) -> Option<RequestedChange> {
        let lag_max = Duration::from_millis(self.context.config().replication.lag_time_max_ms);
        // An ISR change or a reassignment can take the other replicas out of the next election.
        let must_sync_first = partition.has_inherited_unsynced_batches();
        if must_sync_first {
            partition.sync_deferred();
        }
        let mut replica = partition.replica_mut();
        let (own, high_watermark) = (replica.durable_end(), replica.high_watermark());
        let leader = replica.leader_mut().ok()?;
        let needed = high_watermark.max(leader.inherited_end());
        let now = self.context.clock().monotonic();
        let change = if must_sync_first {
            None
        } else {
            leader
                .followers_mut()
                .review(nodes, own, needed, lag_max, now)
        };
        let compacted_end = leader
            .followers()
            .compacted_end(partition.replication().compacted_end());
        drop(replica);
        if high_watermark < own {
            self.replies.advance(partition);
        }
        self.fail_pending_acks(partition);
        if !state.has_log_start() {
            // Report the log start offset first, because no follower can join the ISR before the controller knows it. Report the offset that a
            // deletion in progress is about to set.
            let start = partition.replica().log().planned_start();
            return Some(RequestedChange::RaiseStart(
                start.max(partition.replica().log().start()),
            ));
        }
        let wanted_start = (partition.replication().wanted_start())
            .max(short_replicas::lost_end(partition, &self.context).unwrap_or_default());
        let (raised_start, raised_compacted_end) =
            partition.decide_in(state, &self.context, |facts, metadata| {
                (
                    bounds::start_request(facts, metadata, wanted_start),
                    bounds::compacted_end_request(metadata, compacted_end),
                )
            });
        let transfer = self.transfers.requested_change(partition, state);
        let is_steady = change.is_none()
            && !must_sync_first
            && partition
                .replica()
                .leader()
                .is_ok_and(|leader| leader.leadership_transfer().is_none());
        if is_steady
            && let Some(follower) = short_replicas::next_to_recopy(partition, state, &self.context)
        {
            self.follower_connections
                .order_recopy(partition.id(), follower);
        }
        transfer
            .or(change.map(RequestedChange::ChangeIsr))
            .or(raised_start)
            .or_else(|| {
                reassignments::completion(partition, state)
                    .filter(|_| !must_sync_first)
                    .filter(|_| !short_replicas::needs_followers(partition, &self.context))
            })
            .or(raised_compacted_end)
    }

    fn fail_pending_acks(&self, partition: &HostedPartition) {
        let now = self.context.clock().monotonic();
        let has_lease = partition.has_lease(&self.context);
        let contact = partition.check_in_contact(&self.context);
        let mut replica = partition.replica_mut();
        let Ok(leader) = replica.leader_mut() else {
            return;
        };
        leader.set_leadership_transfer_paused(!has_lease);
        let holds_batches = leader.holds_batches();
        for held in leader.take_acks(Acks::Leader, |token| {
            !token.is_appended() && (!holds_batches || token.is_late(now))
        }) {
            self.replies.refuse(held, PartitionError::NotLeader);
        }
        let (tokens, why) = match contact {
            Err(why) => (
                [Acks::Leader, Acks::All]
                    .into_iter()
                    .flat_map(|it| leader.take_acks(it, |_| true))
                    .collect(),
                why,
            ),
            Ok(()) if leader.followers().are_too_few() => (
                leader.take_acks(Acks::All, |_| true),
                PartitionError::NotEnoughReplicasAfterAppend,
            ),
            Ok(()) => (
                leader.take_acks(Acks::All, |it| it.is_late(now)),
                PartitionError::TimedOut,
            ),
        };
        drop(replica);
        if !tokens.is_empty() {
            partition.on_acks_failed();
        }
        tokens
            .into_iter()
            .for_each(|it| self.replies.refuse(it, why.clone()));
    }

    /// `replicated` may lack quiet partitions, because they are fully replicated and have no lag.
    fn publish_gauges(&self, replicated: &[Rc<HostedPartition>]) {
        let (now, heard_at) = (
            self.context.clock().monotonic(),
            self.follower_connections.last_heard(),
        );
        let [
            mut short_count,
            mut too_short_count,
            mut lag_count,
            mut lag_ms,
            mut silent_ms,
        ] = [0; 5];
        let image = self.context.newest_image();
        for partition in replicated {
            let replica = partition.replica();
            let Ok(followers) = replica.leader().map(|it| it.followers()) else {
                continue;
            };
            let lags = || followers.lags(replica.durable_end(), now);
            let in_sync_count = self.context.in_sync_count(followers);
            let state = image.partition(partition.id());
            short_count +=
                u64::from(in_sync_count < state.map_or(0, Partition::replication_factor));
            too_short_count += u64::from(in_sync_count < followers.min_in_sync_count());
            for lag in lags() {
                lag_count = lag_count.max(lag.offset_count);
                lag_ms = lag_ms.max(lag.time.as_millis() as u64);
                silent_ms = silent_ms.max(
                    heard_at
                        .get(&lag.node)
                        .map_or(lag.time, |at| now.since(*at))
                        .as_millis() as u64,
                );
            }
        }
        let unverified = replicated
            .iter()
            .filter(|partition| partition.is_unverified_leader());
        for (gauge, value) in [
            (Gauge::UnverifiedPartitions, unverified.count() as u64),
            (Gauge::UnderReplicatedPartitions, short_count),
            (Gauge::UnderMinIsrPartitions, too_short_count),
            (Gauge::FollowerLagOffsetsMax, lag_count),
            (Gauge::FollowerLagMsMax, lag_ms),
            (Gauge::FollowerLastFetchMsMax, silent_ms),
        ] {
            self.context.metrics().set_gauge(gauge, value);
        }
    }
}
