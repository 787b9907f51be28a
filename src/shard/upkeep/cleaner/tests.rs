use super::*;
use crate::test_shard::{TestShard, granted};
use corelog_base::model::NodeId;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::fs;
use corelog_metadata::RequestedChange;
use corelog_storage::leader_epochs::LEADER_EPOCHS_FILE;

const COMPACT: &[(&str, &str)] = &[("cleanup.policy", "compact")];

#[test]
fn a_round_cleans_every_dirty_log_once_and_no_other() {
    TestShard::run(async |shard| {
        let mut partitions = Vec::new();
        for (name, settings) in [("a", COMPACT), ("b", COMPACT), ("kept", &[])] {
            let partition = shard.create(name, settings).await;
            shard.fill_segments(&partition, 3).await;
            partitions.push(partition);
        }
        shard.parts.cleaner.round().await;
        shard.parts.cleaner.round().await;
        assert_eq!(shard.metrics.counter(Counter::CleanerRuns), 2);
        assert_eq!(shard.offsets(&partitions[0], 0).await.unwrap(), [1, 2]);
        assert_eq!(shard.offsets(&partitions[2], 0).await.unwrap(), [0, 1, 2]);
        shard.delete(&partitions[0]).await;
        shard.parts.cleaner.round().await;
        assert_eq!(shard.parts.cleaner.states.borrow().len(), 1);
    });
}

#[test]
fn a_cleaning_that_finds_no_room_leaves_the_log_whole_and_is_tried_later() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", COMPACT).await;
        shard.fill_segments(&partition, 3).await;
        shard.disk.set_full(true);
        shard.parts.cleaner.round().await;
        shard.disk.set_full(false);
        assert!(shard.parts.cleaner.due_logs().await.is_empty());
        assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [0, 1, 2]);
        shard.pass(20).await;
        shard.parts.cleaner.round().await;
        assert_eq!(shard.metrics.counter(Counter::CleanerRuns), 1);
    });
}

/// A log with a value at offset 0, its tombstone at offset 1, and another key at offset 2. Each has its own leader epoch, and all are in
/// sealed segments.
async fn with_tombstone(shard: &TestShard) -> Rc<HostedPartition> {
    let settings = [
        COMPACT[0],
        ("delete.retention.ms", "5000"),
        ("segment.ms", "1000"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    let partition = shard.create("t", &settings).await;
    for (key, value) in [(b"k", Some(&b"v"[..])), (b"k", None), (b"l", Some(b"v"))] {
        let now = shard.parts.context.clock().now();
        let batch = BatchBuilder::new().record(now, Some(key), value).build();
        shard.append(&partition, batch.into()).await.unwrap();
        shard.elect(&partition, Some(TestShard::NODE)).await;
    }
    // Run two rounds: the first one rolls the active segment, which may then not be synced yet.
    for _ in 0..2 {
        shard.pass(2).await;
        shard.parts.cleaner.round().await;
    }
    assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [1, 2]);
    partition
}

#[test]
fn an_idle_log_loses_its_tombstones_in_one_extra_pass_also_after_a_restart() {
    TestShard::run(async |shard| {
        let partition = with_tombstone(&shard).await;
        let shard = shard.restart().await;
        for expected in [&[1, 2][..], &[2], &[2]] {
            shard.parts.cleaner.round().await;
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), expected);
            shard.pass(6).await;
        }
        assert_eq!(shard.metrics.counter(Counter::CleanerRuns), 1);
    });
}

#[test]
fn a_tombstone_stays_until_all_replicas_are_in_sync_and_have_compacted_past_it() {
    TestShard::run(async |shard| {
        let partition = with_tombstone(&shard).await;
        shard.pass(6).await;
        shard.parts.context.grant_lease();
        let (id, both) = (partition.id(), [TestShard::NODE, NodeId(2)]);
        for (compacted_end, isr_count, expected) in
            [(1, 2, &[1, 2][..]), (2, 1, &[1, 2]), (2, 2, &[2])]
        {
            let mut state = shard.parts.context.image().partition(id).unwrap().clone();
            (state.replicas, state.isr) = (both.into(), both[..isr_count].into());
            let change = RequestedChange::RaiseCompactedEnd(Offset(compacted_end));
            shard.set_partition(id, &granted(id, state, change)).await;
            shard.parts.cleaner.round().await;
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), expected);
        }
    });
}

#[test]
fn a_lost_leader_epoch_checkpoint_is_rebuilt_exactly_after_compaction() {
    TestShard::run(async |shard| {
        let partition = with_tombstone(&shard).await;
        shard.pass(6).await;
        shard.parts.cleaner.round().await;
        assert_eq!(shard.offsets(&partition, 0).await.unwrap(), [2]);
        let before = partition.replica().log().epochs().clone();
        assert_eq!(before.entries().len(), 3);
        fs::remove_file(partition.directory().path().join(LEADER_EPOCHS_FILE)).unwrap();
        let shard = shard.restart_after_kill().await;
        let reopened = shard.parts.table.get(partition.id()).unwrap();
        assert_eq!(reopened.replica().log().epochs(), &before);
    });
}

#[test]
fn a_cleaning_that_a_policy_change_interrupts_has_marked_the_log_as_compacted() {
    TestShard::run(async |shard| {
        let partition = shard.create("t", COMPACT).await;
        shard.fill_segments(&partition, 8).await;
        let size_bytes = || partition.replica().log().size_bytes();
        let (before_bytes, cleaner) = (size_bytes(), shard.parts.cleaner.clone());
        let round = executor::spawn_local(async move { cleaner.round().await });
        partition
            .until(|_| size_bytes() < before_bytes)
            .await
            .unwrap();
        shard.configure(&partition, &[]).await;
        round.await;
        assert_eq!(shard.metrics.counter(Counter::CleanerRuns), 0);
        let stored = checkpoint::read(partition.directory().path()).unwrap();
        assert_eq!(stored, Some(Ok(Offset::ZERO)));
    });
}

#[test]
fn the_last_batch_of_an_idle_log_keeps_its_tombstone_until_another_batch_follows() {
    TestShard::run(async |shard| {
        let partition = with_tombstone(&shard).await;
        for (key, value, expected) in [(b"l", None, [3]), (b"m", Some(&b"v"[..]), [4])] {
            let now = shard.parts.context.clock().now();
            let batch = BatchBuilder::new().record(now, Some(key), value).build();
            shard.append(&partition, batch.into()).await.unwrap();
            for _ in 0..6 {
                shard.pass(6).await;
                shard.parts.cleaner.round().await;
            }
            assert_eq!(shard.offsets(&partition, 0).await.unwrap(), expected);
        }
    });
}
