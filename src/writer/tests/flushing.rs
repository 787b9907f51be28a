//! Tests of the paths that appended bytes take to the disk: the journal, the journal bypass, write-back and write caching.

use std::time::Duration;

use crate::disk_share::DiskShare;
use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use crate::route::{Rings, Route};
use crate::tests::fixture::{TestWriter, stored_offsets};
use crate::write_back::WriteBack;
use corelog_base::metrics::Counter;
use corelog_base::model::Offset;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::simulation::DiskFaults;
use corelog_storage::appender::Urgency;

#[test]
fn the_batches_of_one_iteration_share_a_write() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 10).await.unwrap();
        let before = test.metrics.counter(Counter::DiskWriteBytes);
        for ack in [10; 5].map(|bytes| test.produce(&partition, bytes)) {
            ack.await.unwrap();
        }
        assert_eq!(
            test.metrics.counter(Counter::DiskWriteBytes) - before,
            PAGE_BYTES as u64
        );
    });
}

#[test]
fn a_failed_write_is_not_acknowledged_and_takes_the_log_directory_offline() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 10).await.unwrap();
        test.disk.set_faults(DiskFaults {
            fails: 1.0,
            ..DiskFaults::default()
        });
        assert!(test.produce(&partition, 10).await.is_err());
        assert!(test.writer.context.log_dir().failure().is_some());
        assert_eq!(partition.replica().high_watermark().offset, Offset(1));
    });
}

fn in_segment(partition: &OpenPartition) -> i64 {
    let replica = partition.replica();
    replica.log().marks().in_segment().offset.0
}

#[test]
fn small_batches_of_many_partitions_share_one_write_and_survive_a_kill() {
    TestWriter::run(async |test| {
        let mut partitions = Vec::new();
        for name in ["a", "b", "c"] {
            let partition = test.open(name, &[]);
            test.produce(&partition, 10).await.unwrap();
            partitions.push(partition);
        }
        let before = test.metrics.counter(Counter::DiskWriteBytes);
        let acks: Vec<_> = partitions
            .iter()
            .map(|partition| test.produce(partition, 10))
            .collect();
        for ack in acks {
            ack.await.unwrap();
        }
        let written_bytes = test.metrics.counter(Counter::DiskWriteBytes) - before;
        assert_eq!(written_bytes, PAGE_BYTES as u64);
        assert!(
            partitions
                .iter()
                .all(|partition| in_segment(partition) == 0)
        );
        let _restarted = test.restart_after_kill().await;
        for partition in &partitions {
            assert_eq!(stored_offsets(partition), [0, 1]);
        }
    });
}

#[test]
fn a_large_batch_is_written_once() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 600_000).await.unwrap();
        let written_bytes = test.metrics.counter(Counter::DiskWriteBytes);
        assert!((600_000..600_000 + 3 * PAGE_BYTES as u64).contains(&written_bytes));
    });
}

#[test]
fn the_ring_is_reused_for_many_laps_and_a_kill_loses_nothing() {
    TestWriter::run(async |test| {
        let (idle, busy) = (test.open("a", &[]), test.open("b", &[]));
        test.produce(&idle, 10).await.unwrap();
        let count = 4 * TestWriter::RING_BYTES as i64 / 20_000;
        for _ in 0..count {
            test.produce(&busy, 20_000).await.unwrap();
        }
        assert!(test.metrics.counter(Counter::JournalWriteBytes) > 3 * TestWriter::RING_BYTES);
        test.pass(5).await;
        let _restarted = test.restart_after_kill().await;
        assert_eq!(stored_offsets(&idle), [0]);
        let all: Vec<_> = (0..count).collect();
        assert_eq!(stored_offsets(&busy), all);
    });
}

#[test]
fn write_caching_acknowledges_without_a_write_and_writes_within_flush_ms() {
    TestWriter::run(async |test| {
        let configs = [("write.caching", "true"), ("flush.ms", "5000")];
        let partition = test.open("t", &configs);
        test.produce(&partition, 10).await.unwrap();
        test.pass(3).await;
        let before = test.metrics.counter(Counter::DiskWriteBytes);
        test.produce(&partition, 10).await.unwrap();
        assert_eq!(partition.replica().high_watermark().offset, Offset(2));
        assert_eq!(test.metrics.counter(Counter::DiskWriteBytes), before);
        for (wait_s, expected) in [(3, 0), (1, 2)] {
            test.pass(wait_s).await;
            test.writer.caching.write_due_partitions();
            test.pass(1).await;
            assert_eq!(in_segment(&partition), expected);
        }
    });
}

#[test]
fn write_caching_does_not_apply_to_paced_catch_up() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[("write.caching", "true")]);
        test.produce(&partition, 10).await.unwrap();
        test.pass(1).await;
        let route = || Route::of(&partition, &test.writer.context, Rings::Journal);
        assert_eq!(route(), Route::Memory);
        partition.set_paced(true);
        assert_ne!(route(), Route::Memory);
    });
}

#[test]
fn flush_messages_overrides_write_caching() {
    TestWriter::run(async |test| {
        for flush_messages in ["1", "2"] {
            let configs = [
                ("write.caching", "true"),
                ("flush.messages", flush_messages),
            ];
            let partition = test.open(flush_messages, &configs);
            for _ in 0..4 {
                test.produce(&partition, 10).await.unwrap();
                test.pass(1).await;
            }
            let synced = partition.replica().log().marks().durable_synced();
            assert_eq!(synced.offset, Offset(4));
        }
    });
}

#[test]
fn write_caching_stops_acknowledging_at_the_memory_limit() {
    TestWriter::run(async |test| {
        let configs = [("write.caching", "true"), ("segment.bytes", "1073741824")];
        let partition = test.open("t", &configs);
        // First grow the segment's preallocated space, so that later only the writes stall, and no allocation.
        let mut count = 0;
        while partition.preallocated_bytes() < 20 << 20 {
            test.produce(&partition, 1_000_000).await.unwrap();
            count += 1;
        }
        test.pass(1).await;
        test.disk.set_faults(DiskFaults {
            stalls: 1.0,
            stall: Duration::from_secs(20),
            ..DiskFaults::default()
        });
        let mut acknowledged = 0;
        for _ in 0..18 {
            let ack = test.produce(&partition, 1_000_000);
            if executor::timeout(Duration::from_millis(100), ack)
                .await
                .is_ok()
            {
                acknowledged += 1;
            }
        }
        let limit_bytes = TestWriter::MEMORY_BYTES;
        assert!((1..=limit_bytes / 1_000_000 + 1).contains(&acknowledged));
        let next_write = partition.replica().log().next_urgency();
        assert_eq!(
            next_write,
            Some(Urgency::Background),
            "acks wait for memory, not for the whole backlog"
        );
        // Even with unlimited write-back memory, the backlog of unwritten chunks stops acks from memory.
        let roomy = WriteBack::new(usize::MAX);
        test.writer.write_back.forget(&partition);
        roomy.recount(&partition);
        assert!(!roomy.may_cache(&DiskShare::new(8, Monotonic::ZERO)));
        assert!(roomy.has_memory(), "other topics still use the journal");
        roomy.forget(&partition);
        assert!(roomy.may_cache(&DiskShare::new(8, Monotonic::ZERO)));
        test.writer.write_back.recount(&partition);
        test.disk.set_faults(DiskFaults::default());
        assert_eq!(
            test.produce(&partition, 10).await.unwrap(),
            Offset(count + 18)
        );
    });
}

#[test]
fn a_shard_syncs_rarely_only_while_its_writes_stall() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        for (stalls, interval_bytes) in [(0.0, 2 << 20), (1.0, 32 << 20), (0.0, 2 << 20)] {
            let stall = Duration::from_millis(200);
            test.disk.set_faults(DiskFaults {
                stalls,
                stall,
                ..DiskFaults::default()
            });
            for _ in 0..if stalls > 0.0 { 30 } else { 300 } {
                test.produce(&partition, 10).await.unwrap();
                executor::sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(test.writer.syncer.ahead_bytes(), interval_bytes);
        }
    });
}

async fn stall_until_limited(test: &TestWriter) {
    let partition = test.open("stalled", &[]);
    test.disk.set_faults(DiskFaults {
        stalls: 1.0,
        stall: Duration::from_millis(200),
        ..DiskFaults::default()
    });
    for _ in 0..10 {
        test.produce(&partition, 10).await.unwrap();
    }
    test.disk.set_faults(DiskFaults::default());
    test.pass(3).await;
    assert!(test.writer.context.disk().is_limited());
}

#[test]
fn only_a_limited_disk_spreads_write_back_and_never_that_of_cached_bytes() {
    for (is_limited, caching, is_spread) in [
        (false, "false", false),
        (true, "false", true),
        (true, "true", false),
    ] {
        TestWriter::run(async move |test| {
            if is_limited {
                stall_until_limited(&test).await;
            }
            let mut partitions = Vec::new();
            for index in 0..28 {
                let configs = [("write.caching", caching)];
                let partition = test.open(&format!("t{index}"), &configs);
                test.produce(&partition, 10).await.unwrap();
                test.pass(1).await;
                test.produce(&partition, 10).await.unwrap();
                partitions.push(partition);
            }
            for partition in &partitions {
                let mut replica = partition.replica_mut();
                replica.log_mut().write_back(Urgency::Background);
                drop(replica);
                test.writer.flusher.mark_dirty(partition);
            }
            let is_all_written = || {
                partitions
                    .iter()
                    .all(|partition| in_segment(partition) == 2)
            };
            executor::sleep(Duration::from_millis(70)).await;
            assert_eq!(is_all_written(), !is_spread);
            test.pass(1).await;
            assert!(is_all_written(), "no further append is needed");
        });
    }
}

#[test]
fn on_a_limited_disk_acks_never_wait_for_delayed_work_and_a_kill_loses_nothing() {
    TestWriter::run(async |test| {
        stall_until_limited(&test).await;
        let (partition, clock) = (test.open("t", &[]), test.writer.context.clock());
        let count = 4 * TestWriter::RING_BYTES as i64 / 20_000;
        for _ in 0..count {
            let sent = clock.monotonic();
            test.produce(&partition, 20_000).await.unwrap();
            assert!(clock.monotonic().since(sent) < Duration::from_millis(100));
        }
        test.pass(5).await;
        let _restarted = test.restart_after_kill().await;
        let all: Vec<_> = (0..count).collect();
        assert_eq!(stored_offsets(&partition), all);
    });
}

#[test]
fn on_a_limited_disk_flush_ms_ends_early_at_a_full_second() {
    TestWriter::run(async |test| {
        stall_until_limited(&test).await;
        let partition = test.open("t", &[("flush.ms", "1000")]);
        test.produce(&partition, 10).await.unwrap();
        let due = partition.places().due(Deadline::Sync).unwrap();
        assert_eq!(due.as_ns() % 1_000_000_000, 0);
        assert!(due <= test.writer.context.clock().monotonic() + Duration::from_secs(1));
    });
}

#[test]
fn with_flush_messages_1_larger_batches_use_the_journal() {
    TestWriter::run(async |test| {
        let unsynced = test.open("unsynced", &[]);
        let synced = test.open("synced", &[("flush.messages", "1")]);
        for (partition, is_journaled) in [(unsynced, false), (synced, true)] {
            let before = test.metrics.counter(Counter::JournalWriteBytes);
            test.produce(&partition, 40_000).await.unwrap();
            let journal_bytes = test.metrics.counter(Counter::JournalWriteBytes) - before;
            assert_eq!(journal_bytes > 40_000, is_journaled);
        }
    });
}

#[test]
fn a_syncfs_advances_the_synced_marks_only_if_it_succeeds() {
    for sync_fails in [0.0, 1.0] {
        TestWriter::run(async move |test| {
            let mut ends = Vec::new();
            for index in 0..TestWriter::SYNCFS_PARTITION_COUNT {
                let partition = test.open(&format!("t{index}"), &[]);
                test.produce(&partition, 10).await.unwrap();
                partition
                    .replica_mut()
                    .log_mut()
                    .write_back(Urgency::Awaited);
                test.writer.flusher.mark_dirty(&partition);
                partition.until_in_segment(Offset(1)).await.unwrap();
                ends.push((partition.writer.partition.clone(), Offset(1)));
            }
            test.disk.set_faults(DiskFaults {
                sync_fails,
                ..DiskFaults::default()
            });
            test.writer.syncer.sync_many_segments(&ends).await;
            let is_offline = test.writer.context.log_dir().failure().is_some();
            assert_eq!(is_offline, sync_fails > 0.0);
            for (partition, end) in ends {
                let synced = partition.replica().log().marks().segment_synced();
                assert_eq!(synced.offset == end, !is_offline);
            }
        });
    }
}
