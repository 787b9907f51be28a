use std::fs;

use super::*;
use crate::checkpoint::{CHECKPOINT_FILE, CheckpointDamage};
use crate::journal::overlay::PartitionOverlay;
use crate::problem::Fault as VerifyFault;
use crate::recovery::recover::Recovered;
use crate::recovery::rules::RecoveryRules;
use crate::recovery::{truncation, truncation_error};
use crate::segment::segment_name::log_path;
use crate::shorthands::recover;
use crate::verify::verify_partition;
use corelog_base::model::{
    LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TimestampMs, TopicId,
};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::fault_point::planned::{self, Fault};

const PARTITION: TopicPartition = TopicPartition {
    topic: TopicId(uuid::Uuid::from_u128(7)),
    partition: PartitionIndex(0),
};

const RULES: RecoveryRules = RecoveryRules {
    index_interval_bytes: 100,
    now_ns: 0,
    may_lack_synced: true,
};

const END: i64 = 4;

/// The batch at `offset`. Each offset has its own leader epoch and its own producer.
fn batch(offset: i64) -> Vec<u8> {
    BatchBuilder::new()
        .base_offset(Offset(offset))
        .leader_epoch(LeaderEpoch(offset as i32))
        .producer(ProducerId(offset), ProducerEpoch(0), Sequence(0))
        .record(TimestampMs(1), None, Some(b"value"))
        .build()
}

/// A checkpointed log with one segment for each offset.
fn log() -> tempfile::TempDir {
    let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let dir = dir.unwrap();
    for offset in 0..END {
        fs::write(log_path(dir.path(), Offset(offset)), batch(offset)).unwrap();
    }
    recovered(dir.path());
    dir
}

fn start_at(offset: i64) -> LocalStart {
    let (mut epochs, mut producers) = (LeaderEpochs::default(), ProducerState::default());
    for below in 0..offset {
        let header = RecordBatchHeader::parse(&batch(below)).unwrap();
        epochs.assign(header.leader_epoch, header.base_offset);
        producers.record_replayed(&header, 0);
    }
    LocalStart {
        partition: PARTITION,
        log_start: Offset(0),
        offset: Offset(offset),
        epochs,
        producers: producer_snapshot::encode(&producers, Offset(offset)),
    }
}

fn recovered(dir: &Path) -> Recovered {
    recover(dir, PARTITION, &RULES).unwrap()
}

/// Recovers the log and returns the offsets in its local segments. Asserts that it starts at 0, is undamaged, and knows all its leader
/// epochs and producers.
fn local_offsets(dir: &Path) -> Range<i64> {
    let log = recovered(dir);
    let end = log.log_end_offset.0;
    assert_eq!(log.log_start_offset, Offset(0));
    assert!(!log.may_have_lost(), "{:?}", log.truncations);
    assert_eq!(log.leader_epochs.entries().len(), end as usize);
    assert_eq!(log.producers.len(), end as usize);
    let first = log.sealed.first().map(|segment| segment.base_offset);
    first.unwrap_or(log.active.base_offset).0..end
}

fn faults_found(dir: &Path) -> Vec<VerifyFault> {
    let found = verify_partition(dir, PartitionOverlay::default(), true).unwrap();
    found
        .problems
        .into_iter()
        .map(|found| found.fault)
        .collect()
}

#[test]
fn recovery_finishes_an_eviction_which_is_no_damage() {
    let dir = log();
    start_at(2).write(dir.path()).unwrap();
    assert_eq!(local_offsets(dir.path()), 2..END);
    assert!(faults_found(dir.path()).is_empty());
    for name in [CHECKPOINT_FILE, crate::leader_epochs::LEADER_EPOCHS_FILE] {
        fs::remove_file(dir.path().join(name)).unwrap();
        assert_eq!(local_offsets(dir.path()), 2..END);
    }
}

#[test]
fn a_segment_that_is_lost_after_the_evicted_ones_is_damage_unless_the_store_has_it() {
    for (remote_end, damaged_from) in [(2, Some(Offset(2))), (3, None)] {
        let dir = log();
        start_at(2).write(dir.path()).unwrap();
        recovered(dir.path());
        fs::remove_file(log_path(dir.path(), Offset(2))).unwrap();
        let faults = faults_found(dir.path());
        assert!(
            matches!(
                faults[..],
                [VerifyFault::Gap {
                    next_segment: Offset(3)
                }]
            ),
            "{faults:?}"
        );
        cover_lost_prefix(dir.path(), PARTITION, Offset(0)..Offset(remote_end), false).unwrap();
        assert_eq!(recovered(dir.path()).damaged_from(), damaged_from);
    }
}

#[test]
fn a_damaged_local_start_checkpoint_is_reported_and_replaced() {
    let dir = log();
    start_at(2).write(dir.path()).unwrap();
    recovered(dir.path());
    fs::write(dir.path().join(LOCAL_START_FILE), [0; 64]).unwrap();
    assert!(matches!(
        faults_found(dir.path())[0],
        VerifyFault::Checkpoint(CheckpointDamage::Frame(_))
    ));
    cover_lost_prefix(dir.path(), PARTITION, Offset(0)..Offset(3), false).unwrap();
    assert_eq!(local_offsets(dir.path()), 2..END);
    assert!(faults_found(dir.path()).is_empty());
}

#[test]
fn an_interrupted_reset_leaves_a_prefix_of_the_log_or_is_complete() {
    for fault in [Fault::Dies, Fault::DiskFull] {
        planned::for_each_change(|at| {
            let dir = log();
            start_at(1).write(dir.path()).unwrap();
            recovered(dir.path());
            let reset = || {
                truncation::reset(dir.path(), &start_at(9))?;
                Ok::<_, truncation_error::TruncationError>(
                    recover(dir.path(), PARTITION, &RULES).is_ok(),
                )
            };
            let (result, has_met) = planned::with(at, fault, reset);
            let local = local_offsets(dir.path());
            let is_prefix = result.is_err() && local.start == 1 && local.end <= END;
            assert!(is_prefix || local == (9..9), "{fault:?} at {at}: {local:?}");
            has_met
        });
    }
}

#[test]
fn a_repair_keeps_the_state_of_the_evicted_records_and_a_new_log_does_not() {
    let dir = log();
    start_at(2).write(dir.path()).unwrap();
    truncation::remove_local_records(dir.path(), PARTITION, Offset(0)).unwrap();
    assert_eq!(local_offsets(dir.path()), 2..2);
    truncation::start_over(dir.path(), PARTITION, Offset(0)).unwrap();
    assert_eq!(local_offsets(dir.path()), 0..0);
}

#[test]
fn a_roll_snapshot_from_before_a_truncation_is_not_used() {
    let (dir, start) = (log(), start_at(2));
    let snapshot =
        roll_snapshot::RollSnapshot::take(&start.producer_state(0), start.offset, &start.epochs);
    snapshot.write(dir.path()).unwrap();
    let read = |epochs| roll_snapshot::read(dir.path(), start.offset, epochs).unwrap();
    assert_eq!(read(&start.epochs), Some(start.producers.clone()));
    assert_eq!(read(&start_at(1).epochs), None);
}
