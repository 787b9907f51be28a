//! Checks each replicated partition on demand and every `ROUND`. The check fails pending acks that can no longer succeed, and decides which
//! partition change to request from the controller.

use std::rc::Rc;
use std::time::Duration;

use crate::command::PartitionError;
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::missing;
use crate::replication::follower::inherited_losses::note_missed_batches;
use crate::replication::isr::alter_partition::AlterPartitionQueue;
use crate::replication::isr::leaderless::LeaderlessPartitions;
use crate::replication::isr::transfers::LeadershipTransfers;
use crate::replication::isr::unverified::UnverifiedLeaders;
use crate::replication::isr::{reassignments, short_replicas};
use crate::replication::leader::connections::FollowerConnections;
use crate::upkeep::retention::Retention;
use corelog_base::metrics::Gauge;
use corelog_base::model::{Offset, TopicPartition};
use corelog_io::executor;
use corelog_metadata::{
    ClusterLevel, Loss, Nodes, Partition, RequestedChange, is_too_short_to_lead,
};
use corelog_partition::leader::Acks;

const ROUND: Duration = Duration::from_millis(250);

pub struct IsrReview {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    retention: Rc<Retention>,
    leaderless: LeaderlessPartitions,
    unverified: UnverifiedLeaders,
    follower_connections: Rc<FollowerConnections>,
    alter_partition: Rc<AlterPartitionQueue>,
    transfers: Rc<LeadershipTransfers>,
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
            leaderless: LeaderlessPartitions::default(),
            unverified: UnverifiedLeaders::default(),
            follower_connections: follower_connections.clone(),
            alter_partition: AlterPartitionQueue::new(context),
            transfers: LeadershipTransfers::new(context, table, follower_connections),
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
            executor::sleep(ROUND).await;

            self.context.renew_lease();
            self.transfers.balance();
            self.retention
                .set_follower_short_of_space(self.follower_connections.is_any_short_of_space());
            self.leaderless.forget_filled(&self.context.newest_image());
            self.unverified.forget_ended(&self.context);
            let mut replicated = self.table.all();
            replicated.retain(|it| it.replication().is_replicated());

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
        let is_dispensable = state.can_do_without(me, nodes);
        let (requested_change, loss) = match self.table.get(id) {
            Some(partition) => {
                self.retention.follow_metadata_start(&partition, state);
                // Forget damage below the local log start offset. The exception is a log that starts above the log start offset in the
                // metadata: its first segments are missing, and that damage must stay on record.
                let start = partition.replica().log().start();
                if start <= state.log_start {
                    let local_start = partition.replica().log().local_start();
                    partition.health().forget_damage_below(local_start);
                }
                let requested_change = match state.leader {
                    None => {
                        self.leaderless
                            .requested_change(&partition, state, nodes, &self.context)
                    }
                    Some(_) if state.has_unverified_leader() => {
                        self.unverified
                            .requested_change(&partition, state, &self.context)
                    }
                    Some(leader) if leader == me => self
                        .report_of_short_log(&partition, state, is_dispensable)
                        .or_else(|| self.lead(&partition, state, nodes)),
                    Some(_) => None,
                };
                if matches!(requested_change, Some(RequestedChange::Stand(_)))
                    && !state.counts_on(me, Loss::Everything)
                {
                    note_missed_batches(&partition, &self.context.newest_image());
                }
                // If the leader may have lost records in a crash (unverified), the controller first compares the replicas' log ends. A replica
                // with damage or a full disk withdraws only after that, because its log may be the longer one.
                let is_compared = state.has_unverified_leader() && partition.check_usable().is_ok();
                let loss = self
                    .loss(&partition, state)
                    .filter(|_| !is_compared)
                    .filter(|_| is_dispensable && self.transfers.may_withdraw(&partition));
                (requested_change, loss)
            }
            None => match self.loss_of_pending(id, state) {
                loss if !state.counts_on(me, loss) => (None, None),
                // The controller treats an offline replica like one on a fenced broker, which can only withdraw.
                Loss::Everything if nodes.is_replica_offline(me, id) => {
                    (None, Some(Loss::Everything))
                }
                Loss::Everything => (Some(RequestedChange::Forfeit), None),
                loss => (None, is_dispensable.then_some(loss)),
            },
        };
        let withdrawal = loss.map(RequestedChange::Withdraw);
        self.alter_partition
            .set(id, state, nodes, withdrawal.or(requested_change));
    }

    /// The request for a new election, if this elected replica's log is too short to lead. A reset
    /// from the remote store comes first, because it may extend the log.
    fn report_of_short_log(
        &self,
        partition: &HostedPartition,
        state: &Partition,
        is_dispensable: bool,
    ) -> Option<RequestedChange> {
        let end = partition.replica().log_end();
        let is_due = is_too_short_to_lead(state, end.offset)
            && partition.check_usable().is_ok()
            && partition
                .wanted_reset(&self.context.newest_image(), self.context.me())
                .is_none();
        // Both have the same effect, but a controller of 0.3.0 or earlier grants only the withdrawal.
        is_due.then_some(if is_dispensable {
            RequestedChange::Withdraw(Loss::Something)
        } else {
            RequestedChange::Stand(end)
        })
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

    /// How much data this replica may have lost, if it is damaged or cannot write and so must withdraw from the ISR, the ELR or `last_known`.
    /// `None` if the replica is healthy, or if the controller and the leader no longer rely on it.
    fn loss(&self, partition: &Rc<HostedPartition>, state: &Partition) -> Option<Loss> {
        if let Some(damage) = partition.health().damage() {
            // Report a total loss, because the repair may start by emptying the log.
            return damage
                .is_counted_on(state, self.context.me())
                .then_some(Loss::Everything);
        }
        let is_usable = partition.check_usable().is_ok();
        if !is_usable {
            partition.streams().notify();
        }
        let is_stuck = !is_usable
            || partition.health().is_full(self.context.clock().monotonic())
            || partition.awaits_room();
        (is_stuck && state.is_eligible(self.context.me())).then_some(Loss::Something)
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
        // After an unclean election, an intact log may start above the log start offset in the metadata. Raise that offset, or every
        // replica would appear damaged at its next startup.
        let own_start = partition
            .health()
            .damage()
            .is_none()
            .then(|| partition.replica().log().start());
        let has_bounds = nodes.level() >= ClusterLevel::DiskFaults;
        // Report the log start offset again if it was stored at a lower cluster level, which did not record it in `deleted_end`.
        let is_unrecorded =
            has_bounds && state.log_start > Offset::ZERO && state.bounds.deleted_end().is_none();
        let start = own_start
            .max(Some(partition.replication().wanted_start()))
            .max(short_replicas::lost_end(partition, &self.context))
            .filter(|it| *it > state.log_start)
            .or(is_unrecorded.then_some(state.log_start));
        let has_compacted = has_bounds && compacted_end > state.bounds.compacted_end();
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
            .or(start.map(RequestedChange::RaiseStart))
            .or_else(|| {
                reassignments::completion(partition, state)
                    .filter(|_| !must_sync_first)
                    .filter(|_| !short_replicas::needs_followers(partition, &self.context))
            })
            .or(has_compacted.then_some(RequestedChange::RaiseCompactedEnd(compacted_end)))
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
        tokens
            .into_iter()
            .for_each(|it| self.replies.refuse(it, why.clone()));
    }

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
        for (gauge, value) in [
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
