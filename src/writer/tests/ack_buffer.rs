//! Tests of the ack buffer: what it acknowledges, how those bytes reach the disk, and what a restart recovers from its file.

use std::path::Path;
use std::time::Duration;

use futures_lite::future;

use super::fixture::{TestWriter, stored_offsets};
use super::owner::TestPartition;
use corelog_base::metrics::{Counter, Latency};
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};
use corelog_base::model::{Offset, ShardId};
use corelog_io::simulation::{DiskFaults, run_alone};
use corelog_io::{executor, fs};
use corelog_storage::journal::stored::StoredJournal;
use corelog_storage::journal::{RingDamage, ack_buffers};

const DATA: &str = "/data";

fn synced(partition: &TestPartition) -> Offset {
    partition.replica().log().marks().durable_synced().offset
}

fn written_bytes(test: &TestWriter) -> u64 {
    test.metrics.counter(Counter::DiskWriteBytes)
}

#[test]
fn small_batches_are_acknowledged_without_a_write_and_survive_a_kill() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[]);
        for value_bytes in [10, 700, 16_000] {
            test.produce(&partition, value_bytes).await.unwrap();
        }
        assert_eq!(
            (written_bytes(&test), stored_offsets(&partition)),
            (0, vec![])
        );
        let test = test.restart_after_kill().await;
        assert_eq!(stored_offsets(&test.open("t", &[])), [0, 1, 2]);
    });
}

#[test]
fn busy_partitions_write_each_byte_once() {
    TestWriter::run_buffered(async |test| {
        let configs = [("segment.bytes", "100000000")];
        let partitions = ["a", "b", "c", "d"].map(|name| test.open(name, &configs));
        for _ in 0..300 {
            for ack in partitions
                .each_ref()
                .map(|partition| test.produce(partition, 5_000))
            {
                ack.await.unwrap();
            }
        }
        let log_bytes: u64 = partitions
            .iter()
            .map(|partition| partition.replica().log().size_bytes())
            .sum();
        assert_eq!(test.metrics.counter(Counter::JournalWrites), 0);
        assert!((log_bytes * 9 / 10..=log_bytes).contains(&written_bytes(&test)));
    });
}

/// Produces `count` batches in each tick for 5 s, then nothing for 1 s. Asserts that each batch is synced within `flush.ms`, and returns how
/// many bytes were written more than once or as padding.
async fn rewritten_bytes(test: &TestWriter, count: usize, value_bytes: usize) -> u64 {
    let partition = test.open("t", &[("segment.bytes", "100000000")]);
    let mut ends = Vec::new();
    for tick in 0..62_usize {
        executor::sleep(Duration::from_millis(60)).await;
        if let Some(second_ago) = tick.checked_sub(10) {
            assert!(synced(&partition) >= ends[second_ago], "tick {tick}");
        }
        for _ in 0..if tick < 50 { count } else { 0 } {
            test.produce(&partition, value_bytes).await.unwrap();
        }
        ends.push(Offset((count * (tick + 1).min(50)) as i64));
        executor::sleep(Duration::from_millis(40)).await;
        test.writer.tick();
    }
    let segment_bytes = written_bytes(test) - test.metrics.counter(Counter::JournalWriteBytes);
    segment_bytes - partition.replica().log().marks().in_segment().position.0
}

#[test]
fn a_busy_partition_is_synced_within_flush_ms_without_padding_its_last_page() {
    for (count, value_bytes) in [(10, 1_000), (100, 1_000), (7, 16_000)] {
        TestWriter::run_buffered(async move |test| {
            let bytes = rewritten_bytes(&test, count, value_bytes).await;
            assert!(bytes < PAGE_BYTES as u64, "{bytes} bytes");
        });
    }
}

/// Produces 60 batches round robin, 10 ms apart. Asserts that they pass through the buffer, and returns how often it was full and the count
/// of disk writes.
async fn route_counts(test: &TestWriter, partition_count: usize, value_bytes: usize) -> [u64; 2] {
    let open = |index| test.open(&format!("t{index}"), &[("segment.bytes", "100000000")]);
    let partitions: Vec<_> = (0..partition_count).map(open).collect();
    for partition in partitions.iter().cycle().take(60) {
        test.produce(partition, value_bytes).await.unwrap();
        executor::sleep(Duration::from_millis(10)).await;
    }
    let count = |counter| test.metrics.counter(counter);
    // The write of a full chunk can overtake the first use of the buffer's pages, and the buffer then takes only the rest of that batch.
    assert!(count(Counter::AckBufferWriteBytes) > 45 * value_bytes as u64);
    [
        count(Counter::AckBufferFull),
        test.metrics.latency(Latency::DiskWrite).count(),
    ]
}

#[test]
fn a_busy_partition_takes_the_same_route_and_writes_full_chunks_with_any_number_of_shards() {
    for shard_count in [2, 15, 63] {
        for value_bytes in [30_000, 70_000, 100_000, 200_000, 260_000] {
            run_alone(async move |disk| {
                let size_bytes =
                    ack_buffers::size_bytes(Path::new(DATA), None, (shard_count, 3), u64::MAX);
                let test = TestWriter::start(disk, size_bytes).await;
                let chunk_count = (60 * (value_bytes + 100) / CHUNK_BYTES_MAX) as u64;
                let counts = route_counts(&test, 1, value_bytes).await;
                // Where a large block wraps around, an entry can reach the older half of a small buffer before its chunk is full.
                assert!(
                    counts == [0, chunk_count] || counts == [0, chunk_count + 1],
                    "{shard_count} shards, {value_bytes} bytes: {counts:?}"
                );
            });
        }
    }
}

#[test]
fn entries_of_almost_a_third_of_a_small_buffer_pass_through_it_and_survive_a_kill() {
    for (size_bytes, value_bytes) in [
        (256 << 10, 80_000),
        (520 << 10, 100_000),
        (1 << 20, 260_000),
    ] {
        for partition_count in [1, 5] {
            run_alone(async move |disk| {
                let test = TestWriter::start(disk, size_bytes).await;
                route_counts(&test, partition_count, value_bytes).await;
                test.pass(2).await;
                let test = test.restart_after_kill().await;
                for index in 0..partition_count {
                    let stored = stored_offsets(&test.open(&format!("t{index}"), &[]));
                    assert_eq!(stored.len(), 60 / partition_count);
                }
            });
        }
    }
}

#[test]
fn a_large_batch_goes_to_its_segment_and_only_its_last_page_to_the_buffer() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 300_000).await.unwrap();
        assert_eq!(test.metrics.counter(Counter::JournalWrites), 0);
        assert!(test.metrics.counter(Counter::AckBufferWriteBytes) <= 2 * PAGE_BYTES as u64);
        let test = test.restart_after_kill().await;
        assert_eq!(stored_offsets(&test.open("t", &[])), [0]);
    });
}

#[test]
fn within_flush_ms_a_trickle_is_synced_in_the_journal_and_more_in_its_segment() {
    TestWriter::run_buffered(async |test| {
        let (trickle, busy) = (test.open("a", &[]), test.open("b", &[]));
        test.produce(&trickle, 100).await.unwrap();
        test.produce(&busy, 30_000).await.unwrap();
        test.tick_for(700).await;
        assert_eq!(written_bytes(&test), 0);
        test.tick_for(300).await;
        assert_eq!([synced(&trickle), synced(&busy)], [Offset(1); 2]);
        assert_eq!(
            [stored_offsets(&trickle), stored_offsets(&busy)],
            [vec![], vec![0]]
        );
    });
}

#[test]
fn syncing_and_internal_topics_are_written_before_they_are_acknowledged() {
    TestWriter::run_buffered(async |test| {
        for (name, config) in [
            ("a", ("flush.messages", "1")),
            ("b", ("flush.ms", "200")),
            ("__consumer_offsets", ("flush.ms", "1000")),
        ] {
            test.produce(&test.open(name, &[config]), 100)
                .await
                .unwrap();
        }
        assert_eq!(test.metrics.counter(Counter::AckBufferWriteBytes), 0);
    });
}

#[test]
fn flush_messages_and_a_requested_sync_cover_the_buffered_batches() {
    TestWriter::run_buffered(async |test| {
        let counted = test.open("a", &[("flush.messages", "3")]);
        for _ in 0..3 {
            test.produce(&counted, 100).await.unwrap();
        }
        assert_eq!(synced(&counted), Offset(3));
        let requested = test.open("b", &[("flush.ms", &i64::MAX.to_string())]);
        test.produce(&requested, 100).await.unwrap();
        requested.writer.sync();
        test.tick_for(200).await;
        assert_eq!(synced(&requested), Offset(1));
    });
}

#[test]
fn a_shorter_flush_ms_applies_to_earlier_and_later_batches() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[("flush.ms", "3600000")]);
        test.produce(&partition, 100).await.unwrap();
        partition
            .writer
            .set_config(test.topic_config(&[("flush.ms", "1000")]));
        for end in 1..=2 {
            test.tick_for(1_100).await;
            assert_eq!(synced(&partition), Offset(end));
            test.produce(&partition, 100).await.unwrap();
        }
    });
}

#[test]
fn a_longer_flush_ms_does_not_postpone_earlier_batches() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 300_000).await.unwrap();
        test.tick_for(700).await;
        test.produce(&partition, 5_000).await.unwrap();
        partition
            .writer
            .set_config(test.topic_config(&[("flush.ms", "3600000")]));
        test.tick_for(1_000).await;
        assert_eq!(synced(&partition), Offset(2));
    });
}

#[test]
fn at_flush_ms_a_segment_that_needs_a_sync_also_takes_a_small_rest() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 300_000).await.unwrap();
        test.produce(&partition, 100).await.unwrap();
        test.tick_for(1_000).await;
        assert_eq!(synced(&partition), Offset(2));
        assert_eq!(test.metrics.counter(Counter::JournalWrites), 0);
    });
}

#[test]
fn enabling_write_caching_loses_no_batch_that_was_acknowledged_before() {
    TestWriter::run_buffered(async |test| {
        let (partition, other) = (test.open("a", &[]), test.open("b", &[]));
        test.produce(&partition, 100).await.unwrap();
        partition
            .writer
            .set_config(test.topic_config(&[("write.caching", "true")]));
        for _ in 0..3 {
            test.produce(&partition, 100).await.unwrap();
            test.produce(&other, 100).await.unwrap();
            test.pass(1).await;
        }
        let test = test.restart_after_kill().await;
        assert_eq!(stored_offsets(&test.open("a", &[])).first(), Some(&0));
    });
}

#[test]
fn acks_wait_while_buffered_bytes_are_older_than_flush_ms() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 30_000).await.unwrap();
        test.disk.set_faults(DiskFaults {
            hangs: true,
            ..DiskFaults::default()
        });
        test.tick_for(1_100).await;
        let mut ack = Box::pin(test.produce(&partition, 100));
        test.tick_for(1_000).await;
        assert!(future::poll_once(&mut ack).await.is_none());
        test.disk.set_faults(DiskFaults::default());
        assert_eq!(ack.await.unwrap(), Offset(1));
    });
}

#[test]
fn a_failed_store_is_not_acknowledged_and_a_failed_write_loses_no_buffered_batch() {
    for failing in ["Store of", "Write of"] {
        run_alone(async move |disk| {
            let test = TestWriter::start(disk, TestWriter::ACK_BUFFER_BYTES).await;
            let partition = test.open("t", &[]);
            test.produce(&partition, 30_000).await.unwrap();
            test.disk.set_faults(DiskFaults {
                fails_in: Some((failing, 1.0)),
                ..DiskFaults::default()
            });
            let _unanswered = Box::pin(test.produce(&partition, 100));
            test.tick_for(1_000).await;
            assert!(test.writer.context.log_dir().failure().is_some());
            let acknowledged = partition.replica().high_watermark().offset;
            assert_eq!(
                acknowledged,
                Offset(if failing == "Store of" { 1 } else { 2 })
            );
            test.disk.set_faults(DiskFaults::default());
            let test = test.restart_after_kill().await;
            assert!(stored_offsets(&test.open("t", &[])).len() as i64 >= acknowledged.0);
        });
    }
}

#[test]
fn a_clean_stop_leaves_nothing_in_the_buffer() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 100).await.unwrap();
        test.writer.begin_stop();
        test.writer.close_journal().await.unwrap();
        assert_eq!(stored_offsets(&partition), [0]);
        assert_eq!(
            StoredJournal::read(Path::new(DATA))
                .unwrap()
                .waiting_count(),
            0
        );
    });
}

#[test]
fn a_stale_or_missing_buffer_is_a_loss() {
    TestWriter::run_buffered(async |test| {
        let (partition, path) = (
            test.open("t", &[]),
            ack_buffers::path(Path::new(DATA), ShardId(0)),
        );
        let damage = || {
            let journal = StoredJournal::read(Path::new(DATA)).unwrap();
            journal
                .losses()
                .iter()
                .map(|loss| (loss.path.clone(), loss.damage))
                .collect::<Vec<_>>()
        };
        test.produce(&partition, 30_000).await.unwrap();
        let earlier = fs::read(&path).unwrap();
        test.produce(&partition, 30_000).await.unwrap();
        test.tick_for(100).await;
        executor::sleep(Duration::from_millis(1_100)).await;
        assert_eq!(damage(), []);
        fs::File::create(&path)
            .unwrap()
            .write_all_at(&earlier, 0)
            .unwrap();
        assert!(matches!(&damage()[..], [(lost, RingDamage::Hole(_))] if *lost == path));
        fs::remove_file(&path).unwrap();
        assert_eq!(damage(), [(path.clone(), RingDamage::Missing)]);
    });
}

/// The bytes of the ack buffer's file up to the last one that was ever stored.
fn touched_bytes() -> usize {
    let file = fs::read(ack_buffers::path(Path::new(DATA), ShardId(0))).unwrap();
    file.iter().rposition(|byte| *byte != 0).unwrap()
}

#[test]
fn a_low_rate_stays_in_the_start_of_the_file_and_a_kill_loses_nothing_at_any_point_of_a_lap() {
    for count in 200..216 {
        TestWriter::run_buffered(async move |test| {
            let partition = test.open("t", &[]);
            for _ in 0..count {
                test.tick_for(100).await;
                test.produce(&partition, 1_000).await.unwrap();
            }
            assert!(touched_bytes() < 160 * 1024, "{}", touched_bytes());
            assert_eq!(test.metrics.counter(Counter::AckBufferFull), 0);
            test.pass(1).await;
            let test = test.restart_after_kill().await;
            assert_eq!(
                stored_offsets(&test.open("t", &[])),
                Vec::from_iter(0..count)
            );
        });
    }
}

#[test]
fn a_burst_after_a_low_rate_gets_the_whole_file() {
    TestWriter::run_buffered(async |test| {
        let partition = test.open("t", &[("segment.bytes", "100000000")]);
        for _ in 0..100 {
            test.tick_for(100).await;
            test.produce(&partition, 1_000).await.unwrap();
        }
        for _ in 0..200 {
            test.produce(&partition, 16_000).await.unwrap();
        }
        assert!(touched_bytes() as u64 > TestWriter::ACK_BUFFER_BYTES * 9 / 10);
        assert!(test.metrics.counter(Counter::AckBufferFull) <= 1);
    });
}
