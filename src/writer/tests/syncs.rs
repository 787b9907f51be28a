//! Tests of `flush.ms` and of failed syncs.

use super::fixture::TestWriter;
use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use corelog_base::metrics::Latency;
use corelog_io::disk::{LogFile, OpenMode};
use corelog_io::simulation::DiskFaults;

fn synced(partition: &OpenPartition) -> i64 {
    partition.replica().log().marks().durable_synced().offset.0
}

#[test]
fn a_round_syncs_only_the_partitions_that_are_due_or_half_due() {
    TestWriter::run(async |test| {
        let mut partitions = Vec::new();
        for flush_ms in ["10000", "15000", "60000"] {
            let partition = test.open(flush_ms, &[("flush.ms", flush_ms)]);
            test.produce(&partition, 100).await.unwrap();
            partitions.push(partition);
        }
        for (wait_s, expected) in [(8, [0, 0, 0]), (2, [1, 1, 0])] {
            test.pass(wait_s).await;
            test.writer.syncer.sync_due_partitions();
            test.pass(1).await;
            assert!(
                partitions
                    .iter()
                    .map(|partition| synced(partition))
                    .eq(expected)
            );
        }
        let are_due = partitions
            .iter()
            .map(|partition| partition.places().due(Deadline::Sync).is_some());
        assert!(are_due.eq([false, false, true]));
    });
}

#[test]
fn a_busy_partition_with_an_ack_buffer_is_synced_once_per_flush() {
    TestWriter::run_buffered(async |test| {
        // A `flush.ms` of 200 bypasses the ack buffer, and starts a round of syncs at every second tick.
        let hasty = test.open("hasty", &[("flush.ms", "200")]);
        let busy = test.open("busy", &[("segment.bytes", "100000000")]);
        let mut synced_ends = Vec::new();
        for _ in 0..90 {
            test.produce(&hasty, 10).await.unwrap();
            test.produce(&busy, 300_000).await.unwrap();
            test.tick_for(100).await;
            let end = busy.replica().log().marks().durable_synced().offset.0;
            assert!(busy.replica().log().durable().offset.0 - end <= 11);
            synced_ends.push(end);
        }
        synced_ends.dedup();
        assert!((9..=13).contains(&synced_ends.len()), "{synced_ends:?}");
    });
}

#[test]
fn an_early_sync_flushes_the_device_without_syncing_a_segment() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[("segment.bytes", "100000000")]);
        let sync_count = || test.metrics.latency(Latency::Fdatasync).count();
        let count_before = sync_count();
        for _ in 0..8 {
            test.produce(&partition, 1_000_000).await.unwrap();
        }
        test.pass(1).await;
        assert!(sync_count() > count_before);
        assert_eq!(synced(&partition), 0);
    });
}

#[test]
fn a_shorter_flush_ms_also_applies_to_bytes_already_written() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[("flush.ms", "9223372036854775807")]);
        test.produce(&partition, 100).await.unwrap();
        partition
            .writer
            .set_config(test.topic_config(&[("flush.ms", "0")]));
        test.writer.syncer.sync_due_partitions();
        partition
            .until(|partition| synced(partition) == 1)
            .await
            .unwrap();
    });
}

#[test]
fn a_failed_sync_also_fails_concurrent_and_later_syncs_of_its_segment() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 100).await.unwrap();
        let path = partition.replica().log().active().path().to_owned();
        let file = LogFile::open(&path, OpenMode::Existing).await.unwrap();
        test.disk.set_faults(DiskFaults {
            sync_fails: 1.0,
            ..DiskFaults::default()
        });
        // The device fails only the first call.
        let sync = async || {
            file.fdatasync().await.unwrap_err();
            test.disk.set_faults(DiskFaults::default());
        };
        futures_lite::future::zip(sync(), sync()).await;
        sync().await;
    });
}
