//! Tests of `flush.ms` and of failed syncs.

use std::path::Path;

use super::fixture::TestWriter;
use crate::open_ring::OpenRing;
use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use crate::synced_ends::SyncedEndsSaver;
use corelog_base::metrics::Latency;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_io::disk::{LogFile, OpenMode};
use corelog_io::simulation::DiskFaults;
use corelog_io::{dir, executor, fs};
use corelog_storage::journal::rings;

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

#[test]
fn a_header_with_only_the_ack_buffers_count_is_not_synced_and_leaves_the_other_header_alone() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[("flush.ms", "60000")]);
        let pages = || {
            let file = fs::read(Path::new("/data/__journal/0.ring")).unwrap();
            [0, 1].map(|slot| file[slot * PAGE_BYTES..][..PAGE_BYTES].to_vec())
        };
        let count = |latency| test.metrics.latency(latency).count();
        let (before, sync_count) = (pages(), count(Latency::Fdatasync));
        for _ in 0..50 {
            test.produce(&partition, 10).await.unwrap();
            test.tick_for(100).await;
        }
        assert!(count(Latency::DiskWrite) >= 4);
        assert_eq!(count(Latency::Fdatasync), sync_count);
        let after = pages();
        assert_ne!(before[0] == after[0], before[1] == after[1]);
    });
}

#[test]
fn the_header_of_synced_blocks_shares_the_next_blocks_sync_or_gets_its_own_later() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[("flush.messages", "1")]);
        let count = |latency| test.metrics.latency(latency).count();
        test.produce(&partition, 10).await.unwrap();
        test.pass(10).await;
        let (write_count, sync_count) = (count(Latency::DiskWrite), count(Latency::Fdatasync));
        for _ in 0..10 {
            test.produce(&partition, 10).await.unwrap();
            test.tick_for(2_000).await;
        }
        assert_eq!(count(Latency::DiskWrite), write_count + 20);
        assert_eq!(count(Latency::Fdatasync), sync_count + 10);
        test.tick_for(6_000).await;
        assert_eq!(count(Latency::Fdatasync), sync_count + 11);
    });
}

#[test]
fn the_shards_of_a_directory_share_one_write_of_the_synced_ends_and_each_can_remove_it() {
    TestWriter::run(async |test| {
        let data = Path::new("/data/other");
        dir::create_dir_all(data).unwrap();
        let mut shards = Vec::new();
        for ring in rings::prepare_with_ack_buffers(data, 3, 1 << 20, 0)
            .unwrap()
            .rings
        {
            let ring = OpenRing::open(ring).await.unwrap();
            let saver = SyncedEndsSaver::new(&test.writer.context, &ring);
            let partition = test.open(&format!("t{}", shards.len()), &[]);
            for _ in 0..2 {
                test.produce(&partition, 100_000).await.unwrap();
            }
            test.writer.syncer.request(&partition);
            shards.push((executor::spawn_local(saver.clone().run()), saver, partition));
        }
        let file_sizes = || {
            let files = (0..3).map(|shard| data.join(format!("__journal/{shard}.synced")));
            Vec::from_iter(files.filter_map(|path| Some(fs::read(&path).ok()?.len())))
        };
        test.pass(1).await;
        for (_, saver, partition) in &shards {
            saver.on_synced(partition);
        }
        test.pass(3).await;
        let [of_three] = file_sizes()[..] else {
            panic!("{:?}", file_sizes());
        };
        let (_, saver, partition) = &shards[2];
        saver.forget(partition.id()).await.unwrap();
        assert!(file_sizes().is_empty());
        test.pass(3).await;
        assert_eq!(file_sizes(), [of_three - 28], "one entry has 28 bytes");
    });
}
