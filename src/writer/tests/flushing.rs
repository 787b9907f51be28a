use std::time::Duration;

use crate::command::PartitionError;
use crate::hosted::partition::HostedPartition;
use crate::hosted::places::Deadline;
use crate::test_shard::TestShard;
use crate::write::caching::Caching;
use crate::write::queue::WriteQueue;
use crate::write::write_back::WriteBack;
use corelog_base::metrics::Counter;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{Offset, TimestampMs};
use corelog_io::executor;
use corelog_io::simulation::DiskFaults;
use corelog_storage::appender::Urgency;

#[test]
fn the_batches_of_one_turn_share_a_write() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 10).await.unwrap();
        let before = shard.figures.counter(Counter::DiskWriteBytes);
        for ack in [10; 5].map(|bytes| shard.produce(&partition, bytes)) {
            ack.await.unwrap();
        }
        assert_eq!(
            shard.figures.counter(Counter::DiskWriteBytes) - before,
            PAGE_BYTES as u64
        );
    });
}

#[test]
fn a_failed_write_is_not_confirmed_and_takes_the_log_directory_offline() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.disk.set_faults(DiskFaults {
            fails: 1.0,
            ..DiskFaults::default()
        });
        assert!(shard.produce(&partition, 10).await.is_err());
        assert!(shard.parts.context.log_dir().failure().is_some());
        assert_eq!(partition.replica().high_watermark(), Offset(1));
    });
}

#[test]
fn a_write_outlasts_a_shortage_of_descriptors() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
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

fn in_segment(partition: &HostedPartition) -> i64 {
    let replica = partition.replica();
    replica.log().marks().in_segment().offset.0
}

#[test]
fn small_batches_of_many_partitions_share_one_write_and_survive_a_kill() {
    TestShard::run(async |shard| {
        let mut partitions = Vec::new();
        for name in ["a", "b", "c"] {
            let partition = shard.create(name, &[]).await;
            shard.produce(&partition, 10).await.unwrap();
            partitions.push(partition);
        }
        let before = shard.figures.counter(Counter::DiskWriteBytes);
        let acks: Vec<_> = partitions.iter().map(|it| shard.produce(it, 10)).collect();
        for ack in acks {
            ack.await.unwrap();
        }
        let written_bytes = shard.figures.counter(Counter::DiskWriteBytes) - before;
        assert_eq!(written_bytes, PAGE_BYTES as u64);
        assert!(partitions.iter().all(|it| in_segment(it) == 0));
        let shard = shard.restart_after_kill().await;
        for partition in &partitions {
            assert_eq!(shard.offsets(partition, 0).await.unwrap(), [0, 1]);
        }
    });
}

#[test]
fn a_large_batch_is_written_once() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 600_000).await.unwrap();
        let written_bytes = shard.figures.counter(Counter::DiskWriteBytes);
        assert!((600_000..600_000 + 3 * PAGE_BYTES as u64).contains(&written_bytes));
    });
}

#[test]
fn a_batch_that_is_partly_evicted_and_partly_unwritten_is_read_whole() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 100_000).await.unwrap();
        shard.produce(&partition, 100).await.unwrap();
        partition.leave_cache(&shard.parts.context);
        assert_eq!(in_segment(&partition), 0);
        assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
    });
}

#[test]
fn the_ring_is_reused_for_many_laps_and_a_kill_loses_nothing() {
    TestShard::run(async |shard| {
        let (idle, busy) = (shard.create("a", &[]).await, shard.create("b", &[]).await);
        shard.produce(&idle, 10).await.unwrap();
        let count = 4 * TestShard::RING_BYTES as i64 / 20_000;
        for _ in 0..count {
            shard.produce(&busy, 20_000).await.unwrap();
        }
        assert!(shard.figures.counter(Counter::JournalWriteBytes) > 3 * TestShard::RING_BYTES);
        shard.pass(5).await;
        let shard = shard.restart_after_kill().await;
        assert_eq!(shard.offsets(&idle, 0).await.unwrap(), [0]);
        let all: Vec<_> = (0..count).collect();
        assert_eq!(shard.offsets(&busy, 0).await.unwrap(), all);
    });
}

#[test]
fn write_caching_acknowledges_without_a_write_and_writes_within_flush_ms() {
    TestShard::run(async |shard| {
        let configs = [("write.caching", "true"), ("flush.ms", "5000")];
        let partition = shard.create("t", &configs).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.pass(3).await;
        let before = shard.figures.counter(Counter::DiskWriteBytes);
        shard.produce(&partition, 10).await.unwrap();
        assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1]);
        assert_eq!(shard.figures.counter(Counter::DiskWriteBytes), before);
        for (wait_s, expected) in [(3, 0), (1, 2)] {
            shard.pass(wait_s).await;
            shard.parts.caching.write_what_is_due();
            shard.pass(1).await;
            assert_eq!(in_segment(&partition), expected);
        }
    });
}

#[test]
fn write_caching_does_not_apply_to_paced_catch_up() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[("write.caching", "true")]).await;
        shard.produce(&partition, 10).await.unwrap();
        shard.pass(1).await;
        let caching = Caching::new(&shard.parts.context, &WriteQueue::new());
        assert!(caching.applies_to(&partition));
        partition.appends().set_paced(true);
        assert!(!caching.applies_to(&partition));
    });
}

#[test]
fn flush_messages_overrides_write_caching() {
    TestShard::run(async |shard| {
        for flush_messages in ["1", "2"] {
            let configs = [
                ("write.caching", "true"),
                ("flush.messages", flush_messages),
            ];
            let partition = shard.create(flush_messages, &configs).await;
            for _ in 0..4 {
                shard.produce(&partition, 10).await.unwrap();
                shard.pass(1).await;
            }
            let synced = partition.replica().log().marks().durable_synced();
            assert_eq!(synced.offset, Offset(4));
        }
    });
}

#[test]
fn write_caching_stops_acknowledging_at_the_memory_limit() {
    TestShard::run(async |shard| {
        let configs = [("write.caching", "true"), ("segment.bytes", "1073741824")];
        let partition = shard.create("t", &configs).await;
        // The segment's space is allocated ahead, so that only the writes stall.
        let mut count = 0;
        while partition.preallocated_bytes() < 20 << 20 {
            shard.produce(&partition, 1_000_000).await.unwrap();
            count += 1;
        }
        shard.pass(1).await;
        shard.disk.set_faults(DiskFaults {
            stalls: 1.0,
            stall: Duration::from_secs(20),
            ..DiskFaults::default()
        });
        let mut acknowledged = 0;
        for _ in 0..18 {
            let ack = shard.produce(&partition, 1_000_000);
            if executor::timeout(Duration::from_millis(100), ack)
                .await
                .is_ok()
            {
                acknowledged += 1;
            }
        }
        let limit_bytes = shard.parts.context.memory().write_back_bytes;
        assert!((1..=limit_bytes / 1_000_000 + 1).contains(&acknowledged));
        let next_write = partition.replica().log().next_urgency();
        assert_eq!(
            next_write,
            Some(Urgency::Background),
            "acks wait for memory, not for the whole backlog"
        );
        // With memory to spare, the backlog alone stops the acks.
        let roomy = WriteBack::new(usize::MAX, 8);
        shard.parts.write_back.forget(&partition);
        roomy.recount(&partition);
        assert!(!roomy.may_cache());
        assert!(roomy.has_memory(), "other topics still use the journal");
        roomy.forget(&partition);
        assert!(roomy.may_cache());
        shard.parts.write_back.recount(&partition);
        shard.disk.set_faults(DiskFaults::default());
        assert_eq!(
            shard.produce(&partition, 10).await.unwrap(),
            Offset(count + 18)
        );
    });
}

#[test]
fn a_shard_syncs_rarely_only_while_its_writes_stall() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        for (stalls, interval_bytes) in [(0.0, 2 << 20), (1.0, 32 << 20), (0.0, 2 << 20)] {
            let stall = Duration::from_millis(200);
            shard.disk.set_faults(DiskFaults {
                stalls,
                stall,
                ..DiskFaults::default()
            });
            for _ in 0..if stalls > 0.0 { 30 } else { 300 } {
                shard.produce(&partition, 10).await.unwrap();
                executor::sleep(Duration::from_millis(10)).await;
            }
            assert_eq!(shard.parts.syncer.ahead_bytes(), interval_bytes);
        }
    });
}

async fn stall_until_limited(shard: &TestShard) {
    let partition = shard.create("stalled", &[]).await;
    shard.disk.set_faults(DiskFaults {
        stalls: 1.0,
        stall: Duration::from_millis(200),
        ..DiskFaults::default()
    });
    for _ in 0..10 {
        shard.produce(&partition, 10).await.unwrap();
    }
    shard.disk.set_faults(DiskFaults::default());
    shard.pass(3).await;
    assert!(shard.parts.context.disk().is_limited());
}

#[test]
fn only_a_limited_disk_spreads_write_back_and_never_that_of_cached_bytes() {
    for (is_limited, caching, is_spread) in [
        (false, "false", false),
        (true, "false", true),
        (true, "true", false),
    ] {
        TestShard::run(async move |shard| {
            if is_limited {
                stall_until_limited(&shard).await;
            }
            let mut partitions = Vec::new();
            for index in 0..28 {
                let configs = [("write.caching", caching)];
                let partition = shard.create(&format!("t{index}"), &configs).await;
                shard.produce(&partition, 10).await.unwrap();
                shard.pass(1).await;
                shard.produce(&partition, 10).await.unwrap();
                partitions.push(partition);
            }
            for partition in &partitions {
                let mut replica = partition.replica_mut();
                replica.log_mut().write_back(Urgency::Background);
                drop(replica);
                shard.parts.flusher.mark_dirty(partition);
            }
            let is_all_written = || partitions.iter().all(|it| in_segment(it) == 2);
            executor::sleep(Duration::from_millis(70)).await;
            assert_eq!(is_all_written(), !is_spread);
            shard.pass(1).await;
            assert!(is_all_written(), "no further append is needed");
        });
    }
}

#[test]
fn on_a_limited_disk_acks_never_wait_for_delayed_work_and_a_kill_loses_nothing() {
    TestShard::run(async |shard| {
        stall_until_limited(&shard).await;
        let (partition, clock) = (shard.create("t", &[]).await, shard.parts.context.clock());
        let count = 4 * TestShard::RING_BYTES as i64 / 20_000;
        for _ in 0..count {
            let sent = clock.monotonic();
            shard.produce(&partition, 20_000).await.unwrap();
            assert!(clock.monotonic().since(sent) < Duration::from_millis(100));
        }
        shard.pass(5).await;
        let shard = shard.restart_after_kill().await;
        let all: Vec<_> = (0..count).collect();
        assert_eq!(shard.offsets(&partition, 0).await.unwrap(), all);
    });
}

#[test]
fn on_a_limited_disk_flush_ms_ends_early_at_a_full_second() {
    TestShard::run(async |shard| {
        stall_until_limited(&shard).await;
        let partition = shard.create("t", &[("flush.ms", "1000")]).await;
        shard.produce(&partition, 10).await.unwrap();
        let due = partition.places().due(Deadline::Sync).unwrap();
        assert_eq!(due.as_ns() % 1_000_000_000, 0);
        assert!(due <= shard.parts.context.clock().monotonic() + Duration::from_secs(1));
    });
}

#[test]
fn a_lookup_by_time_does_not_read_a_batch_whose_last_page_is_not_durable() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", &[]).await;
        shard.produce(&partition, 100_000).await.unwrap();
        let _ack = shard.produce(&partition, 10_000);
        let views = {
            // The whole pages complete, and the journal entry of the last page does not.
            let mut replica = partition.replica_mut();
            let (end, log) = (replica.confirmed_end(), replica.log_mut());
            log.take_for_journal(8192).unwrap();
            let write = log.next_write().unwrap();
            log.on_written(write.id);
            assert!(log.durable().position > end.position);
            log.plan_time_lookup(TimestampMs(0), end)
        };
        let end = partition.replica().confirmed_end().position;
        assert_eq!(views.last().unwrap().readable.end(), end);
    });
}

#[test]
fn with_flush_messages_1_larger_batches_use_the_journal() {
    TestShard::run(async |shard| {
        let unsynced = shard.create("unsynced", &[]).await;
        let synced = shard.create("synced", &[("flush.messages", "1")]).await;
        for (partition, is_journaled) in [(unsynced, false), (synced, true)] {
            let before = shard.figures.counter(Counter::JournalWriteBytes);
            shard.produce(&partition, 40_000).await.unwrap();
            let journal_bytes = shard.figures.counter(Counter::JournalWriteBytes) - before;
            assert_eq!(journal_bytes > 40_000, is_journaled);
        }
    });
}

#[test]
fn a_syncfs_advances_the_synced_marks_only_if_it_succeeds() {
    for sync_fails in [0.0, 1.0] {
        TestShard::run(async move |shard| {
            let mut ends = Vec::new();
            for index in 0..TestShard::SYNCFS_PARTITION_COUNT {
                let partition = shard.create(&format!("t{index}"), &[]).await;
                shard.produce(&partition, 10).await.unwrap();
                partition
                    .replica_mut()
                    .log_mut()
                    .write_back(Urgency::Awaited);
                shard.parts.flusher.mark_dirty(&partition);
                partition.until_in_segment(Offset(1)).await.unwrap();
                ends.push((partition, Offset(1)));
            }
            shard.disk.set_faults(DiskFaults {
                sync_fails,
                ..DiskFaults::default()
            });
            shard.parts.syncer.sync_many_segments(&ends).await;
            let is_offline = shard.parts.context.log_dir().failure().is_some();
            assert_eq!(is_offline, sync_fails > 0.0);
            for (partition, end) in ends {
                let synced = partition.replica().log().marks().segment_synced();
                assert_eq!(synced.offset == end, !is_offline);
            }
        });
    }
}
