use super::*;
use crate::test_shard::TestShard;
use corelog_base::model::Offset;
use corelog_storage::reading::retired_files::Retired;
use corelog_storage::segment::segment_key::SegmentKey;
use futures_lite::future;

#[test]
fn uncommitted_records_are_in_range_but_not_returned() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.add_silent_follower(&partition).await;
        let _unacknowledged = shard.produce(&partition, 10);
        shard.pass(1).await;
        assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0]);
        assert!(shard.offsets(&partition, 2).await.unwrap().is_empty());
        assert!(matches!(
            shard.offsets(&partition, 3).await,
            Err(PartitionError::OffsetOutOfRange { .. })
        ));
    });
}

#[test]
fn a_read_takes_no_directory_lock_and_waits_on_a_retired_segment_until_it_is_woken() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.fill_segments(&partition, 6).await;
        let key = SegmentKey::appended(partition.log_id(), Offset(0));
        let _lock = partition.directory().lock().await;
        assert_eq!(shard.offsets(&partition, 1).await.unwrap(), [1, 2, 3, 4, 5]);
        shard
            .parts
            .context
            .files()
            .retire(Retired::Segment(key))
            .await;
        let swap_fails = async {
            shard.pass(5).await;
            assert_eq!(partition.changes().waiter_count(), 1);
            partition.writer().fail(&"broken");
        };
        let (read, ()) = future::zip(shard.offsets(&partition, 0), swap_fails).await;
        assert!(matches!(read, Err(PartitionError::LogDirOffline(_))));
    });
}

#[test]
fn a_read_that_outlasts_its_leader_is_sent_to_the_next() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.fill_segments(&partition, 6).await;
        let resigns = async { drop(partition.replica_mut().resign()) };
        let (read, ()) = future::zip(shard.offsets(&partition, 0), resigns).await;
        assert!(matches!(read, Err(PartitionError::NotLeader)));
    });
}
