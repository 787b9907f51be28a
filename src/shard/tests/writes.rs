//! Tests of the shard together with its writer: what producers and consumers see of writes, rolls and disk errors.

use crate::partition_error::PartitionError;
use crate::test_shard::{TestShard, file_count, stored_checkpoint};
use corelog_base::model::{NodeId, Offset, TimestampMs};
use corelog_io::simulation::DiskFaults;
use corelog_metadata::Partition;

#[test]
fn a_write_outlasts_a_shortage_of_descriptors() {
    TestShard::run(async |shard| {
        // A synced batch of this size would go to the journal, which is always open.
        let partition = shard.create("t", &[("flush.only.replica", "false")]).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.parts.context.files().close_log(partition.log_id());
        shard.disk.set_faults(DiskFaults {
            no_descriptor: 1.0,
            ..DiskFaults::default()
        });
        let waiting = shard.produce(&partition, 40_000);
        shard.pass(30).await;
        assert!(matches!(
            shard.produce(&partition, 10).await,
            Err(PartitionError::Shortage(_))
        ));
        shard.disk.set_faults(DiskFaults::default());
        assert_eq!(waiting.await.unwrap(), Offset(1));
    });
}

#[test]
fn a_batch_that_is_partly_evicted_and_partly_unwritten_is_read_whole() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 100_000).await.unwrap();
        shard.produce(&partition, 100).await.unwrap();
        partition.leave_cache(&shard.parts.context);
        assert_eq!(partition.replica().log().marks().in_segment().offset.0, 0);
        assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
    });
}

#[test]
fn a_lookup_by_time_does_not_read_a_batch_whose_last_page_is_not_durable() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 100_000).await.unwrap();
        let _ack = shard.produce(&partition, 10_000);
        let views = {
            // Complete the segment write of the whole pages, but not the journal (write-ahead log) write of the partial last page.
            let mut replica = partition.replica_mut();
            let (end, log) = (replica.committed_mark(), replica.log_mut());
            log.take_for_journal(8192).unwrap();
            let write = log.next_write().unwrap();
            log.on_written(write.id);
            assert!(log.durable().position > end.position);
            log.plan_time_lookup(TimestampMs(0), end)
        };
        let end = partition.replica().committed_mark().position;
        assert_eq!(views.last().unwrap().readable.end(), end);
    });
}

#[test]
fn with_flush_messages_1_an_ack_follows_its_sync_and_a_failed_sync_acknowledges_nothing() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[("flush.messages", "1")]).await;
        shard.produce(&partition, 100).await.unwrap();
        assert_eq!(
            partition.replica().log().marks().durable_synced().offset.0,
            1
        );
        shard.disk.set_faults(DiskFaults {
            sync_fails: 1.0,
            ..DiskFaults::default()
        });
        let refused = shard.produce(&partition, 100).await;
        assert!(matches!(refused, Err(PartitionError::LogDirOffline(_))));
        assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0]);
    });
}

#[test]
fn nothing_is_appended_during_a_roll_though_the_batch_that_asked_for_it_was_refused() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.fill_segments(&partition, 1).await;
        let large = shard.produce(&partition, TestShard::LARGE_BYTES);
        assert!(partition.writer().status().is_rolling);
        shard
            .parts
            .replies
            .refuse_parked(&partition, &PartitionError::NotLeader);
        assert_eq!(shard.produce(&partition, 10).await.unwrap(), Offset(1));
        assert!(large.await.is_err());
        assert_eq!(partition.replica().log().active().base_offset(), Offset(1));
    });
}

#[test]
fn roll_by_age_names_no_segment_before_the_name_of_the_last_one_is_synced() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.disk.set_faults(corelog_io::simulation::DiskFaults {
            sync_fails: 1.0,
            ..Default::default()
        });
        shard.configure(&partition, &[("retention.ms", "1")]).await;
        shard.pass(1).await;
        shard.parts.retention.expire_all_partitions().await;
        shard.pass(1).await;
        assert!(partition.check_usable().is_err(), "the roll was tried");
        assert_eq!(file_count(&partition, ".log"), 1);
    });
}

#[test]
fn a_checkpoint_syncs_the_log_and_stores_the_high_watermark_apart_from_the_end() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 100).await.unwrap();
        shard.add_silent_follower(&partition).await;
        let _unacknowledged = shard.produce(&partition, 100);
        partition.checkpoint().await.unwrap();
        assert_eq!(
            partition.replica().log().marks().segment_synced().offset,
            Offset(2)
        );
        let stored = stored_checkpoint(&partition);
        assert_eq!(
            (stored.high_watermark.offset, stored.recovery_point.offset),
            (Offset(1), Offset(2))
        );
    });
}

#[test]
fn an_ack_that_waits_while_the_isr_shrinks_to_the_leader_follows_a_sync() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[("flush.ms", "600000")]).await;
        let synced = || partition.replica().log().marks().durable_synced().offset;
        let mut state = Partition::new(vec![TestShard::NODE, NodeId(2)]);
        shard.set_partition(partition.id(), &state).await;
        shard.parts.context.grant_lease();
        let waiting = shard.produce(&partition, 10);
        shard.pass(1).await;
        assert_eq!(synced(), Offset(0));
        (state.isr, state.partition_epoch) = (vec![TestShard::NODE], 1);
        shard.set_partition(partition.id(), &state).await;
        assert_eq!(waiting.await.unwrap(), Offset(0));
        assert_eq!(synced(), Offset(1));
    });
}
