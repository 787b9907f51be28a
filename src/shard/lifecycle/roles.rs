//! Gives each replica the role and the config that the metadata assigns to it. The log stays open meanwhile, and nothing in this module
//! waits.

use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::groups::host::GroupHost;
use crate::hosted::partition::HostedPartition;
use crate::hosted::replies::Replies;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::replica_config::{flush_message_count, log_settings};
use crate::partition_error::PartitionError;
use crate::partition_queue::PartitionQueue;
use crate::transactions::host::TransactionHost;
use crate::upkeep::eviction;
use crate::upkeep::retention::Retention;
use corelog_base::config::TopicConfig;
use corelog_base::metrics::Counter;
use corelog_base::model::internal_topic::is_internal;
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_metadata::Partition;
use corelog_partition::follower::Follower;
use corelog_partition::leadership::Leadership;
use corelog_partition::recovery::action::Action;
use corelog_partition::recovery::standing::is_elected_uncleanly;
use corelog_partition::recovery::step::Role;
use corelog_partition::recovery::wait::Wait;

/// The longest that a former leader delays its errors to waiting clients. The delay ends early once the new leader has accepted it as a follower.
const NEW_LEADER_GRACE: Duration = Duration::from_millis(50);

pub struct Roles {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    replies: Rc<Replies>,
    retention: Rc<Retention>,
    groups: Rc<GroupHost>,
    transactions: Rc<TransactionHost>,
    new_roles: Rc<PartitionQueue>,
    resets: Rc<PartitionQueue>,
    skips: PartitionQueue,
}

impl Roles {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        replies: &Rc<Replies>,
        retention: &Rc<Retention>,
        groups: &Rc<GroupHost>,
        transactions: &Rc<TransactionHost>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            replies: replies.clone(),
            retention: retention.clone(),
            groups: groups.clone(),
            transactions: transactions.clone(),
            new_roles: Rc::default(),
            resets: Rc::default(),
            skips: PartitionQueue::default(),
        })
    }

    /// The queue of replicated partitions whose metadata has changed. The replication connections consume it.
    pub fn new_roles(&self) -> &Rc<PartitionQueue> {
        &self.new_roles
    }

    /// The queue of tiered partitions that may need a reset, which empties the local log and continues it at the end of the remote log.
    pub fn resets(&self) -> &Rc<PartitionQueue> {
        &self.resets
    }

    /// The queue of elected replicas whose logs must skip forward before they lead.
    pub fn skips(&self) -> &PartitionQueue {
        &self.skips
    }

    /// Makes the replica leader or follower, as the newest metadata image says. If the topic is deleted in that image, the replica becomes neither.
    pub fn follow_image(&self, partition: &Rc<HostedPartition>) {
        match self.context.newest_image().partition(partition.id()) {
            Some(state) => self.assume(partition, state),
            None => self.resign(partition, &PartitionError::NotLeader),
        }
    }

    /// Makes the replica leader or follower, as `state` says. A new leader epoch restarts the role, even if the leader stays the same.
    pub fn assume(&self, partition: &Rc<HostedPartition>, state: &Partition) {
        partition.switch().on_epoch(state.leader_epoch);
        let tenures = self.table.tenures();
        if state.leader == Some(self.context.me()) {
            tenures.on_leading(partition.id(), state.leader_epoch);
        } else {
            tenures.remove(partition.id());
        }
        if !self.context.hosts_assigned_replica(partition.id(), state)
            || partition.switch().is_suspended()
        {
            return self.resign(partition, &PartitionError::NotLeader);
        }
        partition.drop_repaired_losses(state, self.context.me());
        let was_replicated = partition.replication().is_replicated();
        partition.replication().follow_metadata(state);
        partition
            .replication()
            .set_allows_unclean_election(partition.config().unclean_leader_election);
        partition
            .waits()
            .on_metadata(state, self.context.clock().monotonic());
        self.begin_step(partition, state);
        partition.writer().on_role_changed();
        if !state.isr.contains(&self.context.me()) {
            // No commit asks this replica now, and it may rejoin before the marker arrives.
            partition.sync_deferred();
        }
        if state.is_replicated() {
            self.retention.follow_metadata_start(partition, state);
            self.new_roles.enqueue(partition.id());
            self.context.reviews().enqueue(partition.id());
        } else if was_replicated {
            self.retention.take_over_start(partition, state.log_start);
        }
        self.retention.restore_start(partition, state);
        eviction::drop_unstored_prefix(partition, &self.context, &self.retention);
    }

    /// Takes the role of the replica's next step, and queues the work that must precede leading.
    fn begin_step(&self, partition: &Rc<HostedPartition>, state: &Partition) {
        let (id, step) = (partition.id(), partition.next_step(state, &self.context));
        if state.leader == Some(self.context.me())
            && partition.leader_epoch() != Ok(state.leader_epoch)
            && self.context.newest_image().remote_pointer(id).is_some()
        {
            // Even a log that needs no reset may lack the markers of transactions in the remote log.
            self.resets.enqueue(id);
        }
        match step.action {
            Action::Skip(_) => self.skips.enqueue(id),
            Action::Wait(reason @ Wait::ForNewElection) => {
                let end = partition.replica().log().end().offset;
                tracing::warn!(topic = %partition.topic(), partition = %id.partition, %end, "{reason}");
            }
            _ => {}
        }
        match step.role {
            Role::Leader | Role::ReadOnlyLeader => self.lead(partition, state),
            Role::FollowerOf(leader) => {
                self.follow(partition, Follower::new(leader, state.leader_epoch))
            }
            Role::None => self.resign(partition, &PartitionError::NotLeader),
        }
    }

    fn follow(&self, partition: &Rc<HostedPartition>, role: Follower) {
        if partition
            .follower()
            .is_some_and(|it| it.epoch() == role.epoch())
        {
            return;
        }
        let mut waiting = partition.replica_mut().resign();
        let kept: Vec<_> = waiting
            .acks
            .extract_if(.., |it| {
                Planted::AckKeptOverEpoch.is_here() && it.is_appended()
            })
            .collect();
        kept.into_iter().for_each(|it| it.answer(&self.context));
        self.resign(partition, &PartitionError::NotLeader);
        partition.replica_mut().follow(role);
        if waiting.acks.is_empty() && waiting.waiters.is_empty() {
            return;
        }
        // Delay the errors. Clients retry at the new leader at once, and back off if that broker does not know yet that it leads.
        let (replies, partition) = (self.replies.clone(), partition.clone());
        executor::spawn_local(async move {
            let has_answered =
                partition.until(|it| it.follower().is_none_or(|it| it.is_accepted()));
            let _late = executor::timeout(NEW_LEADER_GRACE, has_answered).await;
            replies.dismiss(&partition, waiting, &PartitionError::NotLeader);
        })
        .detach();
    }

    fn lead(&self, partition: &Rc<HostedPartition>, state: &Partition) {
        let continues = partition.leader_epoch() == Ok(state.leader_epoch);
        if !continues {
            self.end_role(partition, &PartitionError::NotLeader);
            // Batches that still wait to be appended have no leader epoch yet, so they stay queued. In internal topics they are refused,
            // because a new coordinator does not know the old coordinator's writes.
            if is_internal(partition.topic().as_str()) {
                self.replies
                    .refuse_parked(partition, &PartitionError::NotLeader);
            }
        }
        let config = partition.config();
        let min_in_sync_count = config.min_in_sync_count(state.replication_factor());
        partition.replica_mut().lead(Leadership {
            state,
            min_in_sync_count,
            now: self.context.clock().monotonic(),
        });
        let caches_writes = config.write_caching && !is_internal(partition.topic().as_str());
        partition
            .replica_mut()
            .set_only_replica(state.isr.len() == 1 && config.flush_only_replica && !caches_writes);
        if !continues {
            // The end of the previous epoch has failed its pending acks.
            partition.on_acks_failed();
            self.groups.on_elected(partition);
            self.transactions.on_elected(partition);
            if is_elected_uncleanly(state) {
                let metrics = self.context.metrics();
                metrics.count(Counter::UncleanLeaderElections, 1);
                tracing::warn!(topic = %partition.topic(), partition = %partition.id().partition, "leading after an unclean election; acknowledged records that this replica lacks are lost");
            }
            if state.adding.contains(&self.context.me()) {
                // Sync now: the reassignment completes only once this log is synced, and `flush.ms` may never trigger a sync.
                partition.writer().sync();
            }
        }
    }

    /// Ends the replica's role: pending acks fail with `why`, long polls are woken, and waiting group members get NOT_COORDINATOR.
    pub fn resign(&self, partition: &HostedPartition, why: &PartitionError) {
        self.end_role(partition, why);
        self.replies.refuse_parked(partition, why);
    }

    fn end_role(&self, partition: &HostedPartition, why: &PartitionError) {
        self.groups.on_resigned(partition.id());
        self.transactions.on_resigned(partition.id());
        partition.streams().dismiss();
        partition.parked().drop_replicated();
        partition.replication().on_role_ended();
        let waiting = partition.replica_mut().resign();
        self.replies.dismiss(partition, waiting, why);
    }

    pub fn reconfigure(&self, partition: &Rc<HostedPartition>, config: TopicConfig) {
        partition.log_mut().set_settings(log_settings(&config));
        partition
            .replica_mut()
            .set_flush_messages(flush_message_count(
                &self.context,
                partition.topic(),
                &config,
            ));
        partition.writer().set_config(config);
        self.follow_image(partition);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::{TestShard, batch, granted, sequenced};
    use corelog_base::model::{NodeId, Offset};
    use corelog_metadata::{Nodes, RequestedChange};
    use corelog_partition::leader::Acks;

    fn state_of(shard: &TestShard, partition: &HostedPartition) -> Partition {
        let image = shard.parts.context.newest_image();
        image.partition(partition.id()).unwrap().clone()
    }

    /// Starts a reassignment to `target`, and puts node 2 into the ISR. Node 2 acknowledges nothing.
    async fn add_silent_replica(shard: &TestShard, partition: &HostedPartition, target: &[i32]) {
        let target: Vec<_> = target.iter().copied().map(NodeId).collect();
        let started = state_of(shard, partition).reassigned(&target, 1, &Nodes::example());
        let joined = started.unwrap().changed(|state| state.isr.push(NodeId(2)));
        shard.set_partition(partition.id(), &joined).await;
    }

    #[test]
    fn a_single_replica_that_moves_acknowledges_nothing_that_its_successor_lacks() {
        TestShard::run(async |shard| {
            for (name, target, is_acknowledged) in
                [("moves", &[2][..], false), ("grows", &[1, 2], true)]
            {
                let partition = shard.create(name, &[]).await;
                add_silent_replica(&shard, &partition, target).await;
                shard.parts.context.grant_lease();
                let reply = shard.append_with(Acks::Leader, &partition, batch(10));
                let reply = executor::timeout(Duration::from_secs(1), reply).await;
                assert_eq!(matches!(reply, Ok(Ok(_))), is_acknowledged, "{name}");
            }
        });
    }

    #[test]
    fn with_unclean_election_not_even_the_whole_isr_acknowledges_without_the_lease() {
        TestShard::run(async |shard| {
            let mut partitions = Vec::new();
            for allows in ["false", "true"] {
                let configs = [("unclean.leader.election.enable", allows)];
                let partition = shard.create(allows, &configs).await;
                shard
                    .change_partition(&partition, |state| state.replicas.push(NodeId(2)))
                    .await;
                partitions.push(partition);
            }
            shard.produce(&partitions[0], 10).await.unwrap();
            let refused = shard.produce(&partitions[1], 10).await;
            assert!(matches!(refused, Err(PartitionError::NotLeader)));
            let checked = partitions[1].check_knows_end(&shard.parts.context).await;
            assert!(matches!(checked, Err(PartitionError::NotLeader)));

            shard.parts.context.grant_lease();
            assert_eq!(shard.produce(&partitions[1], 10).await.unwrap(), Offset(0));
            let in_flight = shard.produce(&partitions[1], 10);
            shard.parts.context.end_lease();
            assert!(matches!(in_flight.await, Err(PartitionError::NotLeader)));
        });
    }

    #[test]
    fn a_new_replica_that_becomes_leader_syncs_its_log_whatever_flush_ms_is() {
        TestShard::run(async |shard| {
            let partition = shard
                .create(
                    "t",
                    &[
                        ("flush.ms", &i64::MAX.to_string()),
                        ("flush.only.replica", "false"),
                    ],
                )
                .await;
            shard.produce(&partition, 10).await.unwrap();
            let synced = || partition.replica().log().marks().durable_synced().offset;
            shard.pass(1).await;
            assert_eq!(synced(), Offset(0));
            let elected = state_of(&shard, &partition).changed(|state| {
                state.replicas.push(NodeId(2));
                (state.adding, state.removing) = (vec![TestShard::NODE], vec![NodeId(2)]);
                state.set_leader(Some(TestShard::NODE));
            });
            shard.set_partition(partition.id(), &elected).await;
            shard.pass(1).await;
            assert_eq!(synced(), Offset(1));
        });
    }

    /// Writes `record_count` records, and shrinks the partition to this replica with log start offset 2. The broker is killed before a
    /// checkpoint has stored that offset, and the partition is reassigned to each of `later_targets` before the broker returns.
    async fn killed_while_shrinking(
        shard: TestShard,
        record_count: usize,
        later_targets: &[&[NodeId]],
    ) -> (TestShard, Rc<HostedPartition>) {
        let partition = shard.create("t", &[]).await;
        for _ in 0..record_count {
            shard.produce(&partition, 10).await.unwrap();
        }
        add_silent_replica(&shard, &partition, &[1, 2]).await;
        let state = state_of(&shard, &partition);
        let state = granted(
            partition.id(),
            state,
            RequestedChange::RaiseStart(Offset(2)),
        );
        let state = state.reassigned(&[TestShard::NODE], 1, &Nodes::example());
        let state = state.unwrap();
        let completion = RequestedChange::CompleteReassignment {
            partition_epoch: state.partition_epoch,
            min_in_sync_count: 1,
        };
        let mut shrunk = granted(partition.id(), state, completion);
        assert!(!shrunk.is_replicated());
        for target in later_targets {
            shrunk = shrunk.reassigned(target, 1, &Nodes::example()).unwrap();
        }
        std::mem::forget(partition.directory().lock().await);
        shard.set_partition(partition.id(), &shrunk).await;
        let shard = shard.restart_after_kill().await;
        let partition = shard.parts.table.get(partition.id()).unwrap();
        (shard, partition)
    }

    #[test]
    fn records_stay_deleted_after_a_crash_while_the_partition_shrinks_to_one_replica() {
        TestShard::run(async |shard| {
            let (_shard, partition) = killed_while_shrinking(shard, 3, &[]).await;
            assert_eq!(partition.replica().log().start(), Offset(2));
        });
    }

    #[test]
    fn records_stay_deleted_if_a_replica_is_added_before_the_crashed_broker_returns() {
        const GROWN: &[NodeId] = &[TestShard::NODE, NodeId(3)];
        for later_targets in [&[GROWN][..], &[GROWN, &[TestShard::NODE]]] {
            TestShard::run(async move |shard| {
                let (_shard, partition) = killed_while_shrinking(shard, 3, later_targets).await;
                assert_eq!(partition.replica().log().start(), Offset(2));
            });
        }
    }

    #[test]
    fn a_lost_log_continues_at_the_log_start_offset_from_before_a_shrink() {
        TestShard::run(async |shard| {
            // Start with an empty log, as if the replica had lost its directory.
            let (shard, partition) = killed_while_shrinking(shard, 0, &[]).await;
            let _skipping = executor::spawn_local(shard.parts.truncations.clone().run());
            shard.pass(1).await;
            let partition = shard.parts.table.get(partition.id()).unwrap();
            for _ in 0..3 {
                shard.produce(&partition, 10).await.unwrap();
                shard.parts.roles.follow_image(&partition);
            }
            assert_eq!(shard.offsets(&partition, 2).await.unwrap(), [2, 3, 4]);
        });
    }

    #[test]
    fn the_log_and_its_producers_outlive_the_role_and_pending_acks_do_not() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.append(&partition, sequenced(0, 10)).await.unwrap();
            let in_flight = shard.append(&partition, sequenced(1, 10));
            shard
                .parts
                .roles
                .resign(&partition, &PartitionError::NotLeader);
            assert!(matches!(in_flight.await, Err(PartitionError::NotLeader)));
            shard.pass(1).await;
            assert_eq!(partition.replica().high_watermark(), Offset(1));
            shard.elect(&partition, Some(TestShard::NODE)).await;
            assert!(!partition.is_gone(), "it was not opened anew");
            assert_eq!(
                shard.append(&partition, sequenced(1, 10)).await.unwrap(),
                Offset(1)
            );
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
        });
    }

    #[test]
    fn a_replica_that_is_not_the_leader_rejects_produce_and_fetch() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.elect(&partition, Some(NodeId(2))).await;
            assert!(matches!(
                shard.produce(&partition, 10).await,
                Err(PartitionError::NotLeader)
            ));
            assert!(matches!(
                shard.offsets(&partition, 0).await,
                Err(PartitionError::NotLeader)
            ));
        });
    }

    #[test]
    fn a_pending_ack_outlasts_a_change_of_the_isr_but_not_of_the_epoch() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.add_silent_follower(&partition).await;
            let of_old_epoch = shard.produce(&partition, 10);
            shard.pass(1).await;
            shard.elect(&partition, Some(TestShard::NODE)).await;
            assert!(matches!(of_old_epoch.await, Err(PartitionError::NotLeader)));
            let of_new_epoch = shard.produce(&partition, 10);
            shard
                .change_partition(&partition, |it| it.isr.truncate(1))
                .await;
            assert_eq!(of_new_epoch.await.unwrap(), Offset(1));
        });
    }

    #[test]
    fn a_restarted_leader_starts_from_the_stored_high_watermark() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            shard.add_silent_follower(&partition).await;
            let _unacknowledged = shard.produce(&partition, 10);
            let shard = shard.restart().await;
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0]);
            shard
                .change_partition(&partition, |it| it.isr.truncate(1))
                .await;
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
            shard.add_silent_follower(&partition).await;
            let offsets = shard.restart().await.offsets(&partition, 0).await;
            assert_eq!(
                offsets.unwrap(),
                [0, 1],
                "it is stored also where nothing else has changed"
            );
        });
    }

    #[test]
    fn a_parked_batch_stays_queued_when_the_same_replica_leads_in_a_new_epoch() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let lock = partition.directory().lock().await;
            let parked = shard.produce(&partition, 10);
            shard.elect(&partition, Some(TestShard::NODE)).await;
            drop(lock);
            assert_eq!(parked.await.unwrap(), Offset(0));
        });
    }
}
