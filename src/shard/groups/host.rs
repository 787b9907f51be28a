//! The coordinators of a shard: one for each partition of the offsets topic that it leads.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::config::GroupConfig;
use crate::group::{GroupError, GroupRules};
use crate::io::executor;
use crate::io::turns::Turns;
use crate::metadata::MetadataDelta;
use crate::metrics::Gauge;
use crate::model::TopicPartition;
use crate::model::internal_topic::OFFSETS_TOPIC;
use crate::shard::call::ReplyTo;
use crate::shard::command::{GroupItem, GroupReply, PartitionError};
use crate::shard::context::ShardContext;
use crate::shard::groups::hosted_groups::HostedGroups;
use crate::shard::groups::leader_checks::after_leader_checks;
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::hosted::table::PartitionTable;

use crate::shard::reply_group::{Complete, ReplyGroup};
use crate::shard::write::intake::Intake;

/// How long a stop waits for commits to be confirmed. After that their clients are told NOT_COORDINATOR.
const STOP_AWAITS_COMMITS_MS: u64 = 10_000;

pub struct GroupHost {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    intake: Rc<Intake>,
    hosted: RefCell<FxHashMap<TopicPartition, Rc<HostedGroups>>>,
    /// One partition is read at a time.
    loads: Turns,
}

impl GroupHost {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        intake: &Rc<Intake>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            intake: intake.clone(),
            hosted: RefCell::default(),
            loads: Turns::default(),
        })
    }

    /// This broker has begun to lead the partition. If it is one of the offsets topic, its groups are loaded in the background.
    pub fn on_elected(self: &Rc<Self>, partition: &Rc<HostedPartition>) {
        if partition.topic.as_str() != OFFSETS_TOPIC {
            return;
        }
        let rules = rules_of(&self.context.config().groups);
        let groups = HostedGroups::start(&self.context, &self.intake, partition, rules);
        let before = self
            .hosted
            .borrow_mut()
            .insert(partition.partition, groups.clone());
        assert!(before.is_none(), "the coordinator before has resigned");
        if groups.is_loading() {
            let host = self.clone();
            executor::spawn_background(async move { groups.load(&host.loads).await }).detach();
        }
    }

    /// This broker does not lead the partition any more, or not in the same epoch.
    pub fn on_resigned(&self, id: TopicPartition) {
        let groups = self.hosted.borrow_mut().remove(&id);
        if let Some(groups) = groups {
            groups.resign();
        }
    }

    pub fn ask(&self, items: Vec<GroupItem>, reply: ReplyTo<Vec<GroupReply>>) {
        let router = self.context.router();
        let reply = after_leader_checks(&self.context, &self.table, &items, reply);
        let slots = match ReplyGroup::open(items.len(), reply) {
            Ok(slots) => slots,
            Err(Complete { reply, replies }) => return router.answer(reply, replies),
        };
        for (item, slot) in items.into_iter().zip(slots) {
            match self.groups_of(item.partition) {
                Ok(groups) => groups.execute(item.request, slot),
                Err(error) => router.fill(slot, Err(error)),
            }
        }
    }

    fn groups_of(&self, id: TopicPartition) -> Result<Rc<HostedGroups>, GroupError> {
        match self.hosted.borrow().get(&id) {
            Some(groups) if !self.context.is_stopping() => Ok(groups.clone()),
            // Its groups are loaded when it is open; until then there is nobody else to ask.
            None if matches!(self.table.led(id), Err(PartitionError::NotOpened(_))) => {
                Err(GroupError::CoordinatorLoading)
            }
            Some(_) | None => Err(GroupError::NotCoordinator),
        }
    }

    /// New settings hold, and the offsets that were committed for deleted topics go.
    pub async fn follow(&self, delta: &MetadataDelta) {
        let deleted: Vec<_> = delta.deleted_topics().map(|it| it.name.clone()).collect();
        for groups in self.all() {
            if delta.broker_settings_changed {
                groups
                    .coordinator()
                    .set_rules(rules_of(&self.context.config().groups));
            }
            groups.forget_topics(&deleted).await;
        }
    }

    /// Adds up the groups, for their figures and their memory: each partition may grow by an equal part of what is left of the shard's, so
    /// that together they never exceed it.
    pub fn take_stock(&self) {
        let all = self.all();
        let publish = |gauge, of: fn(&HostedGroups) -> usize| {
            let sum: usize = all.iter().map(|it| of(it)).sum();
            self.context.metrics().set_gauge(gauge, sum as u64);
            sum
        };
        publish(Gauge::Groups, |it| it.coordinator().group_count());
        publish(Gauge::GroupMembers, |it| it.coordinator().member_count());
        publish(Gauge::GroupPartitionsLoading, |it| it.is_loading().into());
        let used_bytes = publish(Gauge::GroupBytes, |it| it.coordinator().bytes());
        let left_bytes = self.context.memory().group_bytes.saturating_sub(used_bytes);
        for groups in &all {
            let bytes_max = groups.coordinator().bytes() + left_bytes / all.len();
            groups.coordinator().set_bytes_max(bytes_max);
        }
    }

    /// Completes when everything that the coordinators had to write is written and everybody who waits has been told to look for another
    /// coordinator. The shard is stopping: no request comes any more.
    pub async fn stop(&self) {
        let settled = async {
            for groups in self.all() {
                groups.settle().await;
            }
        };
        let _late = executor::timeout(Duration::from_millis(STOP_AWAITS_COMMITS_MS), settled).await;
        self.all().iter().for_each(|it| it.resign());
    }

    fn all(&self) -> Vec<Rc<HostedGroups>> {
        self.hosted.borrow().values().cloned().collect()
    }
}

fn rules_of(config: &GroupConfig) -> GroupRules {
    GroupRules {
        min_session_timeout_ms: config.min_session_timeout_ms,
        max_session_timeout_ms: config.max_session_timeout_ms,
        initial_rebalance_delay: Duration::from_millis(config.initial_rebalance_delay_ms),
        max_size: config.max_size,
        offset_metadata_max_bytes: config.offset_metadata_max_bytes,
        offsets_retention: Duration::from_millis(config.offsets_retention_ms),
        offsets_retention_check_interval: Duration::from_millis(
            config.offsets_retention_check_interval_ms,
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::{
        CommitRequest, FetchOffsetsRequest, FetchPartitions, Generation, GroupAnswer, GroupId,
        GroupRequest, JoinProtocol, JoinRequest, MemberId, OffsetToCommit,
    };
    use crate::io::fs::File;
    use crate::io::random;
    use crate::metadata::Partition;
    use crate::metrics::Counter;
    use crate::model::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicName};
    use crate::shard::test_shard::TestShard;
    use bytes::Bytes;

    fn ask(
        shard: &TestShard,
        offsets: &HostedPartition,
        request: GroupRequest,
    ) -> impl Future<Output = GroupReply> + use<> {
        let (reply, replies) = ReplyTo::outside();
        shard.parts.groups.ask(
            vec![GroupItem {
                partition: offsets.partition,
                request,
            }],
            reply,
        );
        async { replies.await.unwrap().remove(0) }
    }

    fn commit(offset: i64) -> GroupRequest {
        let offset = OffsetToCommit {
            topic: TopicName::new("t").unwrap(),
            topic_id: TopicId::ZERO,
            partition: PartitionIndex(0),
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::UNKNOWN,
            metadata: String::new(),
        };
        GroupRequest::Commit(CommitRequest {
            group: GroupId::new("g"),
            generation: Generation::NONE,
            member: MemberId::new(""),
            instance: None,
            retention_ms: None,
            offsets: vec![offset],
        })
    }

    fn join() -> GroupRequest {
        GroupRequest::Join(JoinRequest {
            group: GroupId::new("members"),
            member: MemberId::new(""),
            instance: None,
            client_id: "c".into(),
            client_host: "/h".into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 30_000,
            protocol_type: "test".into(),
            protocols: vec![JoinProtocol {
                name: "range".into(),
                metadata: Bytes::new(),
            }],
            member_id_required: false,
            can_skip_assignment: false,
            fresh: random::uuid(),
        })
    }

    /// What the group has committed, after a second for the load.
    async fn committed(
        shard: &TestShard,
        offsets: &HostedPartition,
    ) -> Result<Option<i64>, GroupError> {
        shard.pass(1).await;
        let request = FetchOffsetsRequest {
            group: GroupId::new("g"),
            partitions: FetchPartitions::All,
        };
        let GroupAnswer::FetchOffsets(fetched) =
            ask(shard, offsets, GroupRequest::FetchOffsets(request)).await?
        else {
            panic!("another answer")
        };
        Ok(fetched?
            .pop()
            .and_then(|it| it.committed)
            .map(|it| it.offset.0))
    }

    #[test]
    fn a_coordinator_resigns_with_its_leader_and_the_next_one_loads_its_groups() {
        TestShard::run(async |shard| {
            let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
            ask(&shard, &offsets, commit(7)).await.unwrap();
            let joining = ask(&shard, &offsets, join());
            let first = Rc::downgrade(&shard.parts.groups.all()[0]);
            shard.elect(&offsets, None).await;
            assert!(
                matches!(joining.await, Ok(GroupAnswer::Join(Err(it))) if it.error == GroupError::NotCoordinator)
            );
            assert_eq!(
                committed(&shard, &offsets).await,
                Err(GroupError::NotCoordinator)
            );
            assert!(first.upgrade().is_none(), "its tasks have ended");
            shard.elect(&offsets, Some(TestShard::NODE)).await;
            assert_eq!(committed(&shard, &offsets).await, Ok(Some(7)));
            assert!(matches!(
                ask(&shard, &offsets, join()).await,
                Ok(GroupAnswer::Join(Ok(_)))
            ));
        });
    }

    #[test]
    fn a_new_coordinator_waits_until_what_the_old_one_appended_is_confirmed() {
        TestShard::run(async |shard| {
            let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
            shard.add_silent_follower(&offsets).await;
            let committing = ask(&shard, &offsets, commit(7));
            shard.pass(1).await;
            shard.elect(&offsets, Some(TestShard::NODE)).await;
            assert_eq!(
                committing.await,
                Ok(commit(7).refused(GroupError::NotCoordinator))
            );
            assert_eq!(
                committed(&shard, &offsets).await,
                Err(GroupError::CoordinatorLoading)
            );
            shard
                .change_partition(&offsets, |it| it.isr.truncate(1))
                .await;
            assert_eq!(committed(&shard, &offsets).await, Ok(Some(7)));
        });
    }

    #[test]
    fn a_topic_that_is_deleted_during_a_load_loses_its_offsets() {
        TestShard::run(async |shard| {
            let (offsets, topic) = (
                shard.create(OFFSETS_TOPIC, &[]).await,
                shard.create("t", &[]).await,
            );
            ask(&shard, &offsets, commit(7)).await.unwrap();
            let another_load = shard.parts.groups.loads.take().await;
            shard.elect(&offsets, Some(TestShard::NODE)).await;
            shard.delete(&topic).await;
            drop(another_load);
            assert_eq!(committed(&shard, &offsets).await, Ok(None));
        });
    }

    #[test]
    fn a_load_skips_and_counts_a_record_that_does_not_read() {
        TestShard::run(async |shard| {
            let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
            shard.produce(&offsets, 10).await.unwrap();
            ask(&shard, &offsets, commit(7)).await.unwrap();
            shard.elect(&offsets, Some(TestShard::NODE)).await;
            assert_eq!(committed(&shard, &offsets).await, Ok(Some(7)));
            assert_eq!(shard.figures.counter(Counter::GroupRecordsSkipped), 1);
        });
    }

    #[test]
    fn a_stop_confirms_the_commits_that_were_taken() {
        TestShard::run(async |shard| {
            let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
            let committing = ask(&shard, &offsets, commit(7));
            shard.parts.stop().await.unwrap();
            assert_eq!(committing.await, Ok(GroupAnswer::Commit(vec![Ok(())])));
        });
    }

    #[test]
    fn a_stop_gives_up_a_commit_that_is_never_confirmed() {
        TestShard::run(async |shard| {
            let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
            shard.add_silent_follower(&offsets).await;
            let committing = ask(&shard, &offsets, commit(7));
            shard.parts.stop().await.unwrap();
            assert_eq!(
                committing.await,
                Ok(commit(7).refused(GroupError::NotCoordinator))
            );
        });
    }

    #[test]
    fn a_load_skips_nothing_that_an_absent_copy_has_and_keeps_no_other_load_waiting() {
        for keeps_length in [true, false] {
            TestShard::run(async move |shard| {
                let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
                ask(&shard, &offsets, commit(7)).await.unwrap();
                shard.produce(&offsets, 10_000).await.unwrap();
                shard
                    .change_partition(&offsets, |it| {
                        *it = Partition::new(vec![TestShard::NODE, NodeId(2)]);
                        it.set_leader(None);
                    })
                    .await;
                let shard = shard.restart().await;
                let offsets = shard.parts.table.get(offsets.partition).unwrap();
                let file = File::create(offsets.replica.borrow().log().segment_path(Offset::ZERO));
                file.unwrap()
                    .set_len(u64::from(keeps_length) << 20)
                    .unwrap();
                shard.elect(&offsets, Some(TestShard::NODE)).await;
                assert_eq!(
                    committed(&shard, &offsets).await,
                    Err(GroupError::CoordinatorLoading)
                );
                assert!(offsets.health.damage().is_some());
                drop(shard.parts.groups.loads.take().await);
            });
        }
    }
}
