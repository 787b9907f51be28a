//! Logs with enough segments for a segment table. The tests corrupt an old segment's index, so a rebuilt index shows that it was opened.

use std::path::PathBuf;
use std::rc::Rc;

use crate::hosted::partition::HostedPartition;
use crate::partition_error::PartitionError;
use crate::test_shard::{TestShard, file_count, sequenced};
use crate::upkeep::segment_tables;
use corelog_base::model::{NodeId, Offset};
use corelog_io::{atomic_file, executor, fs};
use corelog_storage::checkpoint::CHECKPOINT_FILE;
use corelog_storage::directory::file_names::SEGMENT_TABLE_FILE;
use corelog_storage::leader_epochs::LEADER_EPOCHS_FILE;
use corelog_storage::recovery::long_scans::SHORT_SEGMENTS_MAX;

const WITNESS: &str = "00000000000000000003.index";

/// Appends one record of an idempotent producer for each sequence number, each to a segment of its own.
async fn append(shard: &TestShard, sequences: std::ops::Range<i32>, value_bytes: usize) {
    let partition = current(shard);
    for sequence in sequences {
        partition
            .writer()
            .roll_if(|| partition.replica().log().active().size().0 > 0)
            .await;
        let offset = shard
            .append(&partition, sequenced(sequence, value_bytes))
            .await;
        assert_eq!(offset.unwrap(), Offset(sequence.into()));
    }
    partition.checkpoint().await.unwrap();
}

async fn create_long(shard: &TestShard, count: i32) {
    let partition = shard.create("t", &[]).await;
    append(shard, 0..count, 10).await;
    segment_tables::renew(&partition).await;
    atomic_file::replace(&path(WITNESS), b"odd").unwrap();
}

fn current(shard: &TestShard) -> Rc<HostedPartition> {
    shard.parts.table.all().remove(0)
}

fn path(name: &str) -> PathBuf {
    PathBuf::from("/data/t-0").join(name)
}

fn is_witness_untouched() -> bool {
    fs::read(path(WITNESS)).unwrap() == b"odd"
}

async fn truncate(shard: &TestShard, to: i64) {
    let (partition, lock) = (current(shard), shard.parts.hosting.lock().await);
    shard
        .parts
        .roles
        .resign(&partition, &PartitionError::NotLeader);
    let truncated = shard
        .parts
        .truncator
        .truncate_to(&partition, Offset(to), &lock);
    assert_eq!(truncated.await.unwrap(), Offset(to));
}

async fn offsets(shard: &TestShard) -> Vec<i64> {
    shard.offsets(&current(shard), 0).await.unwrap()
}

#[test]
fn a_start_opens_no_old_segment_even_if_a_file_of_the_checkpoint_is_damaged() {
    for damaged in [
        "none",
        CHECKPOINT_FILE,
        LEADER_EPOCHS_FILE,
        "00000000000000000022.producers",
    ] {
        TestShard::run(async move |shard| {
            create_long(&shard, 20).await;
            append(&shard, 20..22, 10).await;
            let max_timestamp = current(&shard).replica().log().sealed().max_timestamp();
            shard.pass(1).await;
            atomic_file::replace(&path(damaged), b"damaged").unwrap();
            let shard = shard.restart_after_kill().await;
            assert!(is_witness_untouched(), "{damaged}");
            assert_eq!(
                current(&shard).replica().log().sealed().max_timestamp(),
                max_timestamp
            );
            let retried = shard.append(&current(&shard), sequenced(18, 10));
            assert_eq!(retried.await.unwrap(), Offset(18));
            assert_eq!(offsets(&shard).await, Vec::from_iter(0..22));
        });
    }
}

#[test]
fn a_damaged_table_is_written_again_from_the_segments() {
    TestShard::run(async |shard| {
        create_long(&shard, 20).await;
        atomic_file::replace(&path(SEGMENT_TABLE_FILE), b"damaged").unwrap();
        let shard = shard.restart().await;
        assert!(!is_witness_untouched());
        atomic_file::replace(&path(WITNESS), b"odd").unwrap();
        let shard = shard.restart().await;
        assert!(is_witness_untouched());
        assert_eq!(offsets(&shard).await, Vec::from_iter(0..20));
    });
}

#[test]
fn a_truncation_lists_no_directory_and_leaves_no_stale_row_in_the_table() {
    TestShard::run(async |shard| {
        create_long(&shard, 20).await;
        atomic_file::replace(&path("left.cleaned"), b"").unwrap();
        truncate(&shard, 17).await;
        assert!(is_witness_untouched());
        assert_eq!(file_count(&current(&shard), ".cleaned"), 1);
        append(&shard, 17..22, 500).await;
        shard.pass(1).await;
        let shard = shard.restart_after_kill().await;
        assert_eq!(offsets(&shard).await, Vec::from_iter(0..22));
    });
}

#[test]
fn a_truncation_of_uncommitted_records_writes_no_checkpoint_and_outlasts_a_kill() {
    for to in [20, 22] {
        TestShard::run(async move |shard| {
            create_long(&shard, 20).await;
            let partition = current(&shard);
            shard.add_silent_follower(&partition).await;
            let _unacknowledged = [20, 21, 22, 23]
                .map(|sequence| shard.append(&partition, sequenced(sequence, 5_000)));
            shard.pass(1).await;
            atomic_file::replace(&path("00000000000000000024.producers"), b"").unwrap();
            truncate(&shard, to.into()).await;
            assert_eq!(file_count(&partition, ".producers"), 2);
            shard
                .change_partition(&partition, |state| state.isr.truncate(1))
                .await;
            for sequence in [to - 1, to] {
                let offset = shard.append(&partition, sequenced(sequence, 10)).await;
                assert_eq!(offset.unwrap(), Offset(sequence.into()));
            }
            assert_eq!(offsets(&shard).await, Vec::from_iter(0..=to.into()));
            shard.pass(1).await;
            assert_eq!(
                offsets(&shard.restart_after_kill().await).await,
                Vec::from_iter(0..=to.into())
            );
        });
    }
}

#[test]
fn a_start_notices_a_missing_segment_of_an_only_replica() {
    TestShard::run(async |shard| {
        create_long(&shard, 20).await;
        fs::remove_file(path("00000000000000000009.log")).unwrap();
        let shard = shard.restart().await;
        assert_eq!(file_count(&current(&shard), ".loss"), 1);
        assert_eq!(offsets(&shard).await, Vec::from_iter((0..9).chain(10..20)));
    });
}

#[test]
fn a_salvage_without_a_checkpoint_keeps_the_segments_after_a_missing_one() {
    TestShard::run(async |shard| {
        create_long(&shard, 20).await;
        shard.pass(1).await;
        for name in ["00000000000000000009.log", CHECKPOINT_FILE] {
            fs::remove_file(path(name)).unwrap();
        }
        let shard = shard.restart_after_kill().await;
        assert_eq!(offsets(&shard).await, Vec::from_iter((0..9).chain(10..20)));
    });
}

#[test]
fn a_start_notices_a_missing_segment_without_a_segment_table() {
    for is_replicated in [false, true] {
        TestShard::run(async move |mut shard| {
            let partition = shard.create("t", &[]).await;
            append(&shard, 0..5, 10).await;
            if is_replicated {
                shard
                    .change_partition(&partition, |state| state.replicas.push(NodeId(2)))
                    .await;
            }
            for kind in ["log", "index", "timeindex"] {
                fs::remove_file(path(&format!("00000000000000000002.{kind}"))).unwrap();
            }
            for _ in 0..2 {
                shard = shard.restart().await;
                if is_replicated {
                    assert_eq!(current(&shard).damaged_ranges()[0].offsets.start, Offset(2));
                } else {
                    assert_eq!(file_count(&current(&shard), ".loss"), 1);
                    assert_eq!(offsets(&shard).await, [0, 1, 3, 4]);
                }
            }
        });
    }
}

#[test]
fn a_later_segment_table_does_not_hide_a_missing_segment() {
    TestShard::run(async |mut shard| {
        let partition = shard.create("t", &[]).await;
        append(&shard, 0..5, 10).await;
        shard
            .change_partition(&partition, |state| state.replicas.push(NodeId(2)))
            .await;
        fs::remove_file(path("00000000000000000002.log")).unwrap();
        shard = shard.restart().await;
        assert!(shard.offsets(&current(&shard), 1).await.is_err());
        append(&shard, 5..20, 10).await;
        segment_tables::renew(&current(&shard)).await;
        assert_eq!(file_count(&current(&shard), SEGMENT_TABLE_FILE), 1);
        for _ in 0..2 {
            shard = shard.restart().await;
            assert_eq!(current(&shard).damaged_ranges()[0].offsets.start, Offset(2));
        }
    });
}

#[test]
fn a_shortened_segment_is_salvaged_by_the_start_after_its_first_read() {
    TestShard::run(async |shard| {
        create_long(&shard, 20).await;
        atomic_file::replace(&path("00000000000000000009.log"), b"short").unwrap();
        let shard = shard.restart().await;
        assert!(shard.offsets(&current(&shard), 9).await.is_err());
        let shard = shard.restart().await;
        assert_eq!(offsets(&shard).await, Vec::from_iter((0..9).chain(10..20)));
    });
}

#[test]
fn every_start_finds_a_replicas_missing_segment_until_it_is_repaired() {
    TestShard::run(async |mut shard| {
        create_long(&shard, 20).await;
        shard
            .change_partition(&current(&shard), |state| state.replicas.push(NodeId(2)))
            .await;
        fs::remove_file(path("00000000000000000009.log")).unwrap();
        for _ in 0..2 {
            shard = shard.restart().await;
            assert_eq!(current(&shard).damaged_ranges()[0].offsets.start, Offset(9));
        }
    });
}

#[test]
fn a_long_recovery_runs_in_the_background_and_follows_the_metadata() {
    for is_deleted in [false, true] {
        TestShard::run(async move |shard| {
            let count = SHORT_SEGMENTS_MAX as i32 + 1;
            create_long(&shard, count).await;
            let before = current(&shard);
            shard.pass(1).await;
            for name in [CHECKPOINT_FILE, SEGMENT_TABLE_FILE] {
                fs::remove_file(path(name)).unwrap();
            }
            let shard = shard.restart_after_kill().await;
            executor::spawn_local(shard.parts.hosting.clone().run_long_recoveries()).detach();
            shard
                .configure(&before, &[("retention.ms", "1234567")])
                .await;
            assert_eq!(shard.parts.table.pending_count(), 1);
            if is_deleted {
                shard.delete(&before).await;
                shard.create("t", &[("retention.ms", "1234567")]).await;
            }
            shard.pass(60).await;
            assert_eq!(shard.parts.table.pending_count(), 0);
            assert_eq!(current(&shard).config().retention_ms, Some(1_234_567));
            assert_eq!(
                offsets(&shard).await.len(),
                if is_deleted { 0 } else { count as usize }
            );
        });
    }
}
