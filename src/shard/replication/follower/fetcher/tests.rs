use super::*;
use crate::test_shard::TestShard;
use corelog_metadata::{NodeRecord, Registration};
use corelog_writer::disk_guard::Room;

#[test]
fn a_replica_that_finds_earlier_damage_repeats_its_repair_request() {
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
            &FetcherParts::new(
                &parts.table,
                &parts.replies,
                &parts.intake,
                &parts.truncations,
                &parts.transaction_calls,
            ),
            leader,
        );
        fetcher.add(&partition);
        let end = partition.replica().log_end();
        partition.replication().set_leader_epoch_end(end);
        let asked_from = || {
            fetcher.on_heartbeat();
            std::iter::from_fn(|| fetcher.due.take()).find_map(|id| {
                match fetcher.next_item(id)? {
                    (_, FromFollower::RequestRepair(span)) => Some(span.from),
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
            &FetcherParts::new(
                &parts.table,
                &parts.replies,
                &parts.intake,
                &parts.truncations,
                &parts.transaction_calls,
            ),
            leader,
        );
        let subscribes = || fetcher.subscribe(partition.clone()).is_some();
        let meet_full_disk = || {
            partition
                .health()
                .on_replication_failure(true, parts.context.clock().monotonic())
        };

        shard.set_room(Room::Full);
        assert!(subscribes(), "an idle partition stays in sync");
        meet_full_disk();
        shard.pass(60).await;
        for leader_high_watermark in [Offset(0), Offset(1)] {
            let subscription = fetcher.subscribe(partition.clone());
            subscription
                .expect("the leader may lack the follower's high watermark")
                .on_leader_high_watermark(leader_high_watermark, &parts.replies);
        }
        assert!(!subscribes());
        shard.elect(&partition, Some(NodeId(2))).await;
        assert!(!subscribes(), "the same leader continues");
        shard.set_room(Room::Reserve);
        assert!(subscribes());

        // If writes fail with a full disk although the file system reports free space, the follower retries with increasing backoff.
        let mut attempt_count = 0;
        for _ in 0..60 {
            if subscribes() {
                attempt_count += 1;
                meet_full_disk();
            }
            shard.pass(1).await;
        }
        assert!((5..10).contains(&attempt_count), "{attempt_count}");

        shard.set_room(Room::Full);
        shard.pass(60).await;
        let image = parts.context.newest_image();
        let mut state = image.partition(partition.id()).unwrap().clone();
        state.log_start = Offset(50);
        for record in corelog_metadata::MetadataRecord::setting(partition.id(), &state) {
            shard.apply(record).await;
        }
        assert!(subscribes());
    });
}
