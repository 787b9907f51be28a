//! Tests of checkpoints and of idle partitions.

use std::rc::Rc;

use super::fixture::{Configs, TestWriter, batch, stored_offsets};
use super::owner::TestPartition;
use crate::checkpoint_turns::TURNS_PER_INTERVAL;
use crate::error::WriteError;
use crate::partition::CachingMark;
use corelog_base::model::Offset;
use corelog_io::fs;

#[test]
fn a_checkpoint_on_a_full_disk_backs_off_and_succeeds_later() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 100).await.unwrap();
        let checkpoint = || test.writer.checkpointer.checkpoint(&partition);
        test.disk.set_full(true);
        assert!(matches!(checkpoint().await, Err(WriteError::Checkpoint(_))));
        assert!(
            !partition
                .checkpoints()
                .may_begin(test.writer.context.clock().monotonic())
        );
        test.disk.set_full(false);
        checkpoint().await.unwrap();
        assert!(!partition.needs_checkpoint());
    });
}

#[test]
fn an_idle_partition_is_checkpointed_and_releases_its_space_and_files() {
    TestWriter::run(async |test| {
        let (partition, _untouched) = (test.open("t", &[]), test.open("u", &[]));
        let activity = &test.writer.activity;
        test.produce(&partition, 100).await.unwrap();
        activity.maintain().await;
        assert_eq!(activity.unreleased().len(), 1);
        for _ in 0..2 {
            test.pass(40).await;
            activity.maintain().await;
        }
        assert!(activity.unreleased().is_empty() && !partition.needs_checkpoint());
        assert!(test.writer.context.files().is_empty());
        let path = partition.replica().log().segment_path(Offset(0));
        assert_eq!(
            fs::metadata(path).unwrap().size_bytes(),
            batch(100).len() as u64
        );
        test.produce(&partition, 100).await.unwrap();
    });
}

const QUIET_COUNT: usize = 24;

async fn open_quiet(test: &TestWriter, configs: Configs<'_>) -> Vec<Rc<TestPartition>> {
    let open = |index| test.open(&format!("q{index}"), configs);
    let partitions: Vec<_> = (0..QUIET_COUNT).map(open).collect();
    produce_to_each(test, &partitions).await;
    partitions
}

async fn produce_to_each(test: &TestWriter, partitions: &[Rc<TestPartition>]) {
    for partition in partitions {
        test.produce(partition, 100).await.unwrap();
    }
}

async fn maintain_for(test: &TestWriter, seconds: u64) {
    for _ in 0..2 * seconds {
        test.tick_for(500).await;
        test.writer.maintain().await;
    }
}

fn checkpointed_count(partitions: &[Rc<TestPartition>]) -> usize {
    let points = partitions
        .iter()
        .map(|partition| partition.checkpoints().last().offset);
    points.filter(|point| *point > Offset::ZERO).count()
}

#[test]
fn quiet_partitions_share_a_few_checkpoints_per_interval_and_all_get_one_in_the_end() {
    TestWriter::run_buffered(async |test| {
        let partitions = open_quiet(&test, &[]).await;
        for _ in 0..4 {
            maintain_for(&test, 12).await;
            produce_to_each(&test, &partitions).await;
        }
        let turn_count = TURNS_PER_INTERVAL as usize;
        assert!((turn_count..2 * turn_count).contains(&checkpointed_count(&partitions)));
        maintain_for(&test, 300).await;
        assert!(
            partitions
                .iter()
                .all(|partition| !partition.needs_checkpoint())
        );
        assert!(test.writer.activity.unreleased().is_empty());
    });
}

#[test]
fn a_kill_loses_no_record_of_a_partition_that_waits_for_its_checkpoint() {
    TestWriter::run_buffered(async |test| {
        let partitions = open_quiet(&test, &[]).await;
        maintain_for(&test, 15).await;
        assert!(partitions[QUIET_COUNT - 1].places().awaits_checkpoint());
        assert!(!test.writer.is_active());
        let test = test.restart_after_kill().await;
        for index in 0..QUIET_COUNT {
            assert_eq!(stored_offsets(&test.open(&format!("q{index}"), &[])), [0]);
        }
    });
}

#[test]
fn a_busy_partition_waits_for_no_quiet_one() {
    TestWriter::run_buffered(async |test| {
        let busy = test.open("busy", &[("segment.bytes", "100000000")]);
        let quiet = open_quiet(&test, &[]).await;
        maintain_for(&test, 15).await;
        for _ in 0..8 {
            test.produce(&busy, TestWriter::LARGE_BYTES).await.unwrap();
        }
        maintain_for(&test, 50).await;
        assert!(!busy.needs_checkpoint() && busy.preallocated_bytes() == 0);
        assert!(checkpointed_count(&quiet) < QUIET_COUNT);
    });
}

#[test]
fn an_idle_partition_loses_its_caching_mark_without_a_checkpoint() {
    TestWriter::run(async |test| {
        let configs = [("write.caching", "true"), ("flush.ms", "3600000")];
        let partitions = open_quiet(&test, &configs).await;
        maintain_for(&test, 1).await;
        produce_to_each(&test, &partitions).await;
        let last = &partitions[QUIET_COUNT - 1];
        assert!(last.replica().log().marks().has_cached_writes());
        maintain_for(&test, 13).await;
        assert!(last.needs_checkpoint());
        assert_eq!(
            (last.caching_mark(), stored_offsets(last)),
            (CachingMark::Absent, vec![0, 1])
        );
    });
}

#[test]
fn a_waiting_partition_is_released_once_its_owner_has_checkpointed_it() {
    TestWriter::run_buffered(async |test| {
        let partitions = open_quiet(&test, &[]).await;
        maintain_for(&test, 15).await;
        let last = &partitions[QUIET_COUNT - 1];
        assert!(last.preallocated_bytes() > 0);
        last.writer.checkpoint().await.unwrap();
        maintain_for(&test, 1).await;
        assert_eq!(last.preallocated_bytes(), 0);
    });
}
