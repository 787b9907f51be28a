//! Tests of group coordinators on a shard with a real log.

mod transactions;

use super::*;
use crate::partition_error::PartitionError;
use crate::test_shard::TestShard;
use bytes::Bytes;
use corelog_base::metrics::Counter;
use corelog_base::model::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicName};
use corelog_base::record::encode::BatchBuilder;
use corelog_controller::ClusterView;
use corelog_coordinator::group::{
    CommitRequest, FetchOffsetsRequest, FetchPartitions, Generation, GroupAnswer, GroupError,
    GroupId, GroupRequest, JoinProtocol, JoinRequest, ListRequest, MemberId, OffsetToCommit,
};
use corelog_io::fs::File;
use corelog_io::random;
use corelog_metadata::{DirectoryId, MetadataRecord, Partition};
use corelog_partition::leader::Acks;
use std::sync::Arc;

fn ask(
    shard: &TestShard,
    offsets: &HostedPartition,
    request: GroupRequest,
) -> impl Future<Output = GroupReply> + use<> {
    let (reply, replies) = ReplyTo::outside();
    shard.parts.groups.ask(
        vec![GroupItem {
            partition: offsets.id(),
            request,
        }],
        reply,
    );
    async { replies.await.unwrap().remove(0) }
}

/// Creates topic `t` and the offsets topic, and returns the partition of the offsets topic.
async fn create_topics(shard: &TestShard) -> Rc<HostedPartition> {
    shard.create("t", &[]).await;
    shard.create(OFFSETS_TOPIC, &[]).await
}

fn commit(shard: &TestShard, offset: i64) -> GroupRequest {
    GroupRequest::Commit(commit_request(shard, offset))
}

/// An offset commit of group `g` for the current topic `t`.
fn commit_request(shard: &TestShard, offset: i64) -> CommitRequest {
    let offset = OffsetToCommit {
        topic: TopicName::new("t").unwrap(),
        topic_id: shard.parts.context.committed_image().topic("t").unwrap().id,
        partition: PartitionIndex(0),
        offset: Offset(offset),
        leader_epoch: LeaderEpoch::UNKNOWN,
        metadata: String::new(),
    };
    CommitRequest {
        group: GroupId::new("g"),
        generation: Generation::NONE,
        supports_member_epoch: true,
        member: MemberId::new(""),
        instance: None,
        retention_ms: None,
        offsets: vec![offset],
        transaction: None,
    }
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

/// Waits a second for the coordinator to load, and returns the group's committed offset.
async fn committed(
    shard: &TestShard,
    offsets: &HostedPartition,
) -> Result<Option<i64>, GroupError> {
    shard.pass(1).await;
    let request = FetchOffsetsRequest {
        group: GroupId::new("g"),
        partitions: FetchPartitions::All,
        member: None,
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
        let offsets = create_topics(&shard).await;
        ask(&shard, &offsets, commit(&shard, 7)).await.unwrap();
        let joining = ask(&shard, &offsets, join());
        let first = Rc::downgrade(&shard.parts.groups.hosted.all()[0]);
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
fn a_new_coordinator_waits_until_the_old_coordinators_writes_are_committed() {
    TestShard::run(async |shard| {
        let offsets = create_topics(&shard).await;
        shard.add_silent_follower(&offsets).await;
        let committing = ask(&shard, &offsets, commit(&shard, 7));
        shard.pass(1).await;
        shard.elect(&offsets, Some(TestShard::NODE)).await;
        assert_eq!(
            committing.await,
            Ok(commit(&shard, 7).refused(GroupError::NotCoordinator))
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
        ask(&shard, &offsets, commit(&shard, 7)).await.unwrap();
        let another_load = shard.parts.groups.hosted.loads().take().await;
        shard.elect(&offsets, Some(TestShard::NODE)).await;
        shard.delete(&topic).await;
        drop(another_load);
        assert_eq!(committed(&shard, &offsets).await, Ok(None));
    });
}

#[test]
fn a_load_skips_and_counts_an_unreadable_record() {
    TestShard::run(async |shard| {
        let offsets = create_topics(&shard).await;
        shard.produce(&offsets, 10).await.unwrap();
        ask(&shard, &offsets, commit(&shard, 7)).await.unwrap();
        shard.elect(&offsets, Some(TestShard::NODE)).await;
        assert_eq!(committed(&shard, &offsets).await, Ok(Some(7)));
        assert_eq!(shard.metrics.counter(Counter::GroupRecordsSkipped), 1);
    });
}

#[test]
fn a_stop_acknowledges_the_accepted_offset_commits() {
    TestShard::run(async |shard| {
        let offsets = create_topics(&shard).await;
        let committing = ask(&shard, &offsets, commit(&shard, 7));
        shard.parts.stop().await.unwrap();
        assert_eq!(committing.await, Ok(GroupAnswer::Commit(vec![Ok(())])));
    });
}

#[test]
fn a_stop_fails_an_offset_commit_that_is_never_replicated() {
    TestShard::run(async |shard| {
        let offsets = create_topics(&shard).await;
        shard.add_silent_follower(&offsets).await;
        let committing = ask(&shard, &offsets, commit(&shard, 7));
        shard.parts.stop().await.unwrap();
        assert_eq!(
            committing.await,
            Ok(commit(&shard, 7).refused(GroupError::NotCoordinator))
        );
    });
}

#[test]
fn a_load_skips_no_record_that_an_offline_replica_has_and_blocks_no_other_load() {
    for keeps_length in [true, false] {
        TestShard::run(async move |shard| {
            let offsets = create_topics(&shard).await;
            ask(&shard, &offsets, commit(&shard, 7)).await.unwrap();
            shard.produce(&offsets, 10_000).await.unwrap();
            shard
                .change_partition(&offsets, |it| {
                    *it = Partition::new(vec![TestShard::NODE, NodeId(2)]);
                    it.set_leader(None);
                })
                .await;
            let shard = shard.restart().await;
            let offsets = shard.parts.table.get(offsets.id()).unwrap();
            let file = File::create(offsets.replica().log().segment_path(Offset::ZERO));
            file.unwrap()
                .set_len(u64::from(keeps_length) << 20)
                .unwrap();
            shard.elect(&offsets, Some(TestShard::NODE)).await;
            assert_eq!(
                committed(&shard, &offsets).await,
                Err(GroupError::CoordinatorLoading)
            );
            assert!(offsets.repair_state(Offset::ZERO).is_some());
            drop(shard.parts.groups.hosted.loads().take().await);
        });
    }
}

/// Fails the batches that wait for followers, as the periodic ISR review of a replicated partition does.
fn fail_pending_acks(shard: &TestShard, offsets: &HostedPartition, why: &PartitionError) {
    let mut replica = offsets.replica_mut();
    let tokens = replica.leader_mut().unwrap().take_acks(Acks::All, |_| true);
    drop(replica);
    for token in tokens {
        shard.parts.replies.refuse(token, why.clone());
    }
}

/// Sends a request whose batch is appended and then fails with `why`.
async fn send_failing_request(
    shard: &TestShard,
    offsets: &HostedPartition,
    request: GroupRequest,
    why: &PartitionError,
) {
    let refused = request.refused(refusal_for(why));
    let answer = ask(shard, offsets, request);
    shard.pass(1).await;
    fail_pending_acks(shard, offsets, why);
    assert_eq!(answer.await, Ok(refused));
}

fn refusal_for(why: &PartitionError) -> GroupError {
    match why {
        PartitionError::NotLeader => GroupError::NotCoordinator,
        _ => GroupError::CoordinatorNotAvailable,
    }
}

async fn remove_silent_follower(shard: &TestShard, offsets: &HostedPartition) {
    shard
        .change_partition(offsets, |state| state.isr.truncate(1))
        .await;
}

#[test]
fn a_failed_write_that_is_in_the_log_takes_effect_with_the_high_watermark() {
    TestShard::run(async |shard| {
        let offsets = create_topics(&shard).await;
        for why in [
            PartitionError::TimedOut,
            PartitionError::NotEnoughReplicasAfterAppend,
            PartitionError::NotLeader,
        ] {
            let delete = GroupRequest::DeleteGroup(GroupId::new("g"));
            for (request, after) in [(commit(&shard, 7), Some(7)), (delete, None)] {
                ask(&shard, &offsets, commit(&shard, 1000)).await.unwrap();
                shard.add_silent_follower(&offsets).await;
                send_failing_request(&shard, &offsets, request, &why).await;
                assert_eq!(committed(&shard, &offsets).await, Ok(Some(1000)));
                remove_silent_follower(&shard, &offsets).await;
                shard.pass(1).await;
                let group_count = shard.parts.groups.hosted.all()[0]
                    .coordinator()
                    .group_count();
                assert_eq!(group_count, usize::from(after.is_some()), "with no request");
                assert_eq!(committed(&shard, &offsets).await, Ok(after));
                shard.elect(&offsets, Some(TestShard::NODE)).await;
                assert_eq!(committed(&shard, &offsets).await, Ok(after));
            }
        }
    });
}

#[test]
fn a_timed_out_commit_does_not_overwrite_a_later_one() {
    TestShard::run(async |shard| {
        let offsets = create_topics(&shard).await;
        shard.add_silent_follower(&offsets).await;
        send_failing_request(
            &shard,
            &offsets,
            commit(&shard, 7),
            &PartitionError::TimedOut,
        )
        .await;
        let later = ask(&shard, &offsets, commit(&shard, 8));
        shard.pass(1).await;
        remove_silent_follower(&shard, &offsets).await;
        assert_eq!(later.await, Ok(GroupAnswer::Commit(vec![Ok(())])));
        assert_eq!(committed(&shard, &offsets).await, Ok(Some(8)));
    });
}

#[test]
fn nothing_is_appended_while_too_many_timed_out_writes_wait() {
    TestShard::run(async |shard| {
        let offsets = create_topics(&shard).await;
        shard.add_silent_follower(&offsets).await;
        for offset in [5, 6] {
            let mut large = commit_request(&shard, offset);
            large.offsets[0].metadata = "x".repeat(4_000);
            large.offsets = vec![large.offsets[0].clone(); 140];
            let request = GroupRequest::Commit(large);
            send_failing_request(&shard, &offsets, request, &PartitionError::TimedOut).await;
        }
        assert_eq!(
            ask(&shard, &offsets, commit(&shard, 7)).await,
            Ok(commit(&shard, 7).refused(GroupError::CoordinatorNotAvailable))
        );
        remove_silent_follower(&shard, &offsets).await;
        assert_eq!(committed(&shard, &offsets).await, Ok(Some(6)));
        ask(&shard, &offsets, commit(&shard, 8)).await.unwrap();
        assert_eq!(committed(&shard, &offsets).await, Ok(Some(8)));
    });
}

/// Applies `records` on the node's controller, on top of the shard's newest image. The shard does not receive them.
fn apply_on_controller(shard: &TestShard, records: &[MetadataRecord]) {
    let context = &shard.parts.context;
    context.cluster().show(ClusterView {
        node: TestShard::NODE,
        directory: DirectoryId(1),
        term: 1,
        vote: 1,
        leader: Some(TestShard::NODE),
        image: Arc::new(context.newest_image().apply(records).unwrap()),
        image_age: Duration::ZERO,
        report: Default::default(),
        heartbeat_gap_max: Duration::ZERO,
        lease: Default::default(),
        is_deserted: false,
    });
}

#[test]
fn an_offset_of_a_recreated_topic_survives_a_failover_to_a_shard_that_is_still_deleting() {
    for retention_ms in [None, Some(3_600_000)] {
        TestShard::run(async move |shard| {
            let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
            let old = shard.create("t", &[]).await;
            let slow_disk = old.directory().lock().await;
            let deleted = shard.delete(&old);
            apply_on_controller(&shard, &[TestShard::creation("t", &[])]);
            let request = GroupRequest::Commit(CommitRequest {
                retention_ms,
                ..commit_request(&shard, 42)
            });
            let answer = ask(&shard, &offsets, request).await;
            assert_eq!(answer, Ok(GroupAnswer::Commit(vec![Ok(())])));
            futures_lite::future::zip(shard.elect(&offsets, Some(TestShard::NODE)), async {
                assert_eq!(committed(&shard, &offsets).await, Ok(Some(42)));
                drop(slow_disk);
            })
            .await;
            deleted.await;
            assert_eq!(committed(&shard, &offsets).await, Ok(Some(42)));
        });
    }
}

#[test]
fn a_topic_that_was_recreated_while_no_coordinator_ran_has_no_offsets() {
    for retention_ms in [None, Some(3_600_000)] {
        TestShard::run(async move |shard| {
            let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
            let old = shard.create("t", &[]).await;
            let request = GroupRequest::Commit(CommitRequest {
                retention_ms,
                ..commit_request(&shard, 7)
            });
            ask(&shard, &offsets, request).await.unwrap();
            shard.elect(&offsets, None).await;
            shard.delete(&old).await;
            shard.create("t", &[]).await;
            shard.elect(&offsets, Some(TestShard::NODE)).await;
            assert_eq!(committed(&shard, &offsets).await, Ok(None));
        });
    }
}

#[test]
fn an_offset_stored_without_a_topic_id_belongs_to_the_topic_at_the_election() {
    TestShard::run(async |shard| {
        let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
        let topic = shard.create("t", &[]).await;
        let key = b"\0\x01\0\x01g\0\x01t\0\0\0\0";
        let now = shard.parts.context.clock().now();
        let value = [
            &[0, 2][..],
            &7i64.to_be_bytes(),
            &[0, 0],
            &now.0.to_be_bytes(),
        ]
        .concat();
        let batch = BatchBuilder::new().record(now, Some(key), Some(&value));
        shard.append(&offsets, batch.build().into()).await.unwrap();
        shard.elect(&offsets, Some(TestShard::NODE)).await;
        assert_eq!(committed(&shard, &offsets).await, Ok(Some(7)));
        shard.delete(&topic).await;
        assert_eq!(committed(&shard, &offsets).await, Ok(None));
    });
}

#[test]
fn a_commit_is_retried_if_its_topic_is_deleted_while_it_is_in_flight() {
    TestShard::run(async |shard| {
        let offsets = shard.create(OFFSETS_TOPIC, &[]).await;
        let old = shard.create("t", &[]).await;
        let request = commit(&shard, 7);
        shard.delete(&old).await;
        let answer = ask(&shard, &offsets, request).await;
        assert_eq!(answer, Err(GroupError::CoordinatorLoading));
    });
}

#[test]
fn a_listing_of_several_coordinators_answers_for_each_in_order() {
    TestShard::run(async |shard| {
        let offsets = create_topics(&shard).await;
        ask(&shard, &offsets, commit(&shard, 7)).await.unwrap();
        let items = [0, 1].map(|index| GroupItem {
            partition: TopicPartition {
                partition: PartitionIndex(index),
                ..offsets.id()
            },
            request: GroupRequest::List(ListRequest { states: None }),
        });
        let (reply, call) = shard.parts.context.router().open_call();
        shard.parts.groups.ask(items.into(), reply);
        let replies = call.await;
        assert!(matches!(&replies[0], Ok(GroupAnswer::List(groups)) if groups.len() == 1));
        assert_eq!(replies[1], Err(GroupError::NotCoordinator));
    });
}
