//! Tests every operation that changes more than one file in a partition's directory, by injecting a fault at each of its changes. After any
//! fault, recovery must find every synced record and the state derived from the records.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use corelog_base::model::{
    FilePosition, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TimestampMs, TopicId, TopicPartition,
};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;

use super::checkpoint::{CHECKPOINT_FILE, PartitionCheckpoint, RecoveryPoint};
use super::cleaner::swap::{self, Swap};
use super::directory::partition_files;
use super::index::index_builder::{IndexBuilder, IndexLengths};
use super::index::index_files::{self, IndexTail};
use super::index::offset_index::SegmentEnd;
use super::index::segment_indexes::SegmentIndexes;
use super::leader_epochs::{LEADER_EPOCHS_FILE, LeaderEpochs};
use super::producers::producer_snapshot;
use super::producers::producer_state::ProducerState;
use super::recovery::recover::Recovered;
use super::recovery::truncation::TruncationRules;
use super::segment::segment_name::{CLEANED_SUFFIX, SegmentFileKind, SegmentFileName, spare_file};
use super::shorthands::recover;
use super::shorthands::truncate_to;
use super::snapshot::Snapshot;
use crate::producers::stored_batches::ProducerBatch;
use crate::recovery::rules::RecoveryRules;
use crate::recovery::truncation_error::TruncationError;
use corelog_io::atomic_file;
use corelog_io::fault_point::planned::{self, Fault};

const RULES: RecoveryRules = RecoveryRules {
    index_interval_bytes: 100,
    now_ns: 0,
    may_lack_synced: true,
};

const TRUNCATION_RULES: TruncationRules = TruncationRules {
    index_interval_bytes: RULES.index_interval_bytes,
    is_compacted: false,
    verified_from: None,
};

const FAULTS: [Fault; 5] = [
    Fault::Fails(ErrorKind::StorageFull),
    Fault::Fails(ErrorKind::Other),
    Fault::FailsAfter(ErrorKind::Other),
    Fault::DiskFull,
    Fault::Dies,
];

/// A function that prepares a test case by damaging a partition's directory.
type Prepare<'a> = &'a dyn Fn(&Path);

const SEGMENTS: [i64; 3] = [0, 30, 60];
const END: i64 = 90;

fn partition() -> TopicPartition {
    TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(7)),
        partition: PartitionIndex(0),
    }
}

fn batch(base_offset: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new()
        .base_offset(Offset(base_offset))
        .leader_epoch(LeaderEpoch((base_offset / 40) as i32))
        .producer(
            ProducerId(5),
            ProducerEpoch(0),
            Sequence(base_offset as i32),
        );
    for _ in 0..10 {
        builder.push(TimestampMs(base_offset), None, Some(&[7; 50]), &[]);
    }
    builder.build()
}

fn path(dir: &Path, base_offset: i64, kind: SegmentFileKind) -> std::path::PathBuf {
    dir.join(SegmentFileName::new(Offset(base_offset), kind).to_string())
}

/// The state derived from a log's batches up to an offset.
struct State {
    indexes: IndexBuilder,
    epochs: LeaderEpochs,
    producers: ProducerState,
    position: FilePosition,
}

/// The state at offset `end`. All segments but the last are sealed, and their files are written to `dir` if it is given.
fn state_at(end: i64, dir: Option<&Path>) -> State {
    let mut state = State {
        indexes: IndexBuilder::new(Offset(0), RULES.index_interval_bytes),
        epochs: LeaderEpochs::default(),
        producers: ProducerState::default(),
        position: FilePosition::ZERO,
    };
    let mut bytes = Vec::new();
    let mut segment = 0;
    for base_offset in (0..end).step_by(10) {
        if base_offset > 0 && SEGMENTS.contains(&base_offset) {
            state.indexes.seal();
            if let Some(dir) = dir {
                fs::write(path(dir, segment, SegmentFileKind::Log), &bytes).unwrap();
                let tail = IndexTail::of(&state.indexes, IndexLengths::default());
                tail.write(dir).unwrap();
            }
            segment = base_offset;
            bytes.clear();
            state.indexes = IndexBuilder::new(Offset(segment), RULES.index_interval_bytes);
        }
        let batch = batch(base_offset);
        let header = RecordBatchHeader::parse(&batch).unwrap();
        let position = FilePosition(bytes.len() as u64);
        let last_offset = header.last_offset();
        state
            .indexes
            .on_batch(last_offset, header.max_timestamp, position);
        state.epochs.assign(header.leader_epoch, header.base_offset);
        let of_producer = ProducerBatch::of(&header).unwrap();
        let timestamp = header.max_timestamp;
        state
            .producers
            .record(&of_producer, header.base_offset, last_offset, timestamp, 0);
        bytes.extend(batch);
    }
    if let Some(dir) = dir {
        fs::write(path(dir, segment, SegmentFileKind::Log), &bytes).unwrap();
    }
    state.position = FilePosition(bytes.len() as u64);
    state
}

/// A checkpoint at `end`.
fn snapshot(end: i64, log_start: i64) -> Snapshot {
    let state = state_at(end, None);
    let recovery_point = RecoveryPoint {
        offset: Offset(end),
        segment: state.indexes.base_offset(),
        position: state.position,
        leader_epoch: state.epochs.latest().unwrap().epoch,
        index_lengths: state.indexes.lengths(),
        latest: state.indexes.latest(),
        producer_count: 1,
    };
    Snapshot::of_parts(
        PartitionCheckpoint {
            partition: partition(),
            log_start_offset: Offset(log_start),
            recovery_point,
            high_watermark: recovery_point.mark(),
        },
        IndexTail::of(&state.indexes, IndexLengths::default()),
        state.epochs,
        Some(producer_snapshot::encode(&state.producers, Offset(end))),
    )
}

/// A partition of three segments, all of it synced, with a checkpoint at 70.
fn partition_directory() -> tempfile::TempDir {
    let dir = tempfile::tempdir_in("/dev/shm")
        .or_else(|_| tempfile::tempdir())
        .unwrap();
    state_at(END, Some(dir.path()));
    snapshot(70, 0).write(dir.path(), Offset(0)).unwrap();
    dir
}

/// Asserts that recovery found every record from `log_start` on, and that the derived state matches the records.
fn assert_whole(recovered: &Recovered, dir: &Path, log_start: i64, what: &str) {
    assert_eq!(recovered.truncations, [], "{what}");
    assert_eq!(recovered.damaged, [], "{what}");
    assert_eq!(recovered.log_start_offset, Offset(log_start), "{what}");
    assert_eq!(recovered.log_end_offset, Offset(END), "{what}");
    let state = state_at(END, None);
    let producers = producer_snapshot::encode(&recovered.producers, Offset(END));
    assert_eq!(
        producers,
        producer_snapshot::encode(&state.producers, Offset(END)),
        "{what}"
    );
    let epochs = &recovered.leader_epochs;
    assert_eq!(epochs.latest(), state.epochs.latest(), "{what}");
    assert_eq!(recovered.active.base_offset, Offset(60), "{what}");
    assert_eq!(recovered.active.indexes, state.indexes, "{what}");
    let mut found = Vec::new();
    for sealed in &recovered.sealed {
        let end = SegmentEnd {
            position: FilePosition(sealed.size_bytes),
            offset: sealed.end_offset,
        };
        let interval_bytes = RULES.index_interval_bytes;
        let loaded = SegmentIndexes::load(dir, sealed.base_offset, end, interval_bytes);
        assert!(loaded.unwrap().0.floor(sealed.base_offset) == FilePosition::ZERO);
        found.extend(fs::read(path(dir, sealed.base_offset.0, SegmentFileKind::Log)).unwrap());
    }
    found.extend(fs::read(path(dir, 60, SegmentFileKind::Log)).unwrap());
    let first = recovered.sealed.first().map_or(60, |it| it.base_offset.0);
    let written: Vec<u8> = (first..END).step_by(10).flat_map(batch).collect();
    assert!(found == written, "{what}: other records");
}

/// Runs `step` on a fresh directory once for each fault at each of its file changes, and checks the result of recovery. `may_fail` says
/// whether the step may return an error under a fault.
fn sweep(
    log_start: i64,
    prepare: impl Fn(&Path),
    may_fail: impl Fn(Fault) -> bool,
    step: impl Fn(&Path) -> Result<(), String>,
) {
    for fault in FAULTS {
        let changes = planned::for_each_change(|at| {
            let dir = partition_directory();
            prepare(dir.path());
            let (result, has_met) = planned::with(at, fault, || step(dir.path()));
            let what = format!("{fault:?} at change {at}: {result:?}");
            assert!(result.is_ok() || may_fail(fault), "{what}");
            // Recover first while the disk is still full, and then again with free space.
            if fault == Fault::DiskFull {
                let (recovered, _) =
                    planned::with(0, fault, || recover(dir.path(), partition(), &RULES));
                let recovered = recovered.unwrap_or_else(|error| panic!("{what}, then {error}"));
                assert_whole(&recovered, dir.path(), log_start, &what);
            }
            for _ in 0..2 {
                let recovered = recover(dir.path(), partition(), &RULES).unwrap();
                assert_whole(&recovered, dir.path(), log_start, &what);
            }
            has_met
        });
        assert!(changes > 0, "the step changes something");
    }
}

fn as_text<E: std::fmt::Display>(error: E) -> String {
    error.to_string()
}

#[test]
fn an_interrupted_checkpoint_leaves_the_previous_checkpoint_or_a_complete_new_one() {
    let write = |dir: &Path| snapshot(END, 0).write(dir, Offset(70)).map_err(as_text);
    sweep(0, |_| {}, |_| true, write);
}

#[test]
fn the_indexes_of_a_sealed_segment_are_complete_or_rebuilt() {
    let prepare = |dir: &Path| {
        fs::remove_file(path(dir, 30, SegmentFileKind::TimeIndex)).unwrap();
        fs::write(path(dir, 30, SegmentFileKind::OffsetIndex), [0; 3]).unwrap();
    };
    let seal = |dir: &Path| {
        let mut indexes = IndexBuilder::new(Offset(30), RULES.index_interval_bytes);
        let mut position = FilePosition::ZERO;
        for base_offset in (30..60).step_by(10) {
            let batch = batch(base_offset);
            indexes.on_batch(Offset(base_offset + 9), TimestampMs(base_offset), position);
            position = position.plus(batch.len() as u64);
        }
        indexes.seal();
        let tail = IndexTail::of(&indexes, IndexLengths::default());
        let stored = tail.write_if_there_is_space(dir).map_err(as_text)?;
        let is_there = path(dir, 30, SegmentFileKind::OffsetIndex).exists();
        assert_eq!(stored, is_there);
        Ok(())
    };
    sweep(0, prepare, |fault| fault != Fault::DiskFull, seal);
}

#[test]
fn interrupted_retention_leaves_the_log_at_its_new_start() {
    let prepare = |dir: &Path| snapshot(END, 60).write(dir, Offset(70)).unwrap();
    let delete = |dir: &Path| {
        [0, 30].into_iter().try_for_each(|base_offset| {
            match partition_files::rename_deleted(dir, Offset(base_offset)) {
                Err(error) if error.is_disk_full() => {
                    partition_files::remove_segment(dir, Offset(base_offset))
                }
                renamed => renamed,
            }
            .map_err(as_text)
        })
    };
    sweep(60, prepare, |fault| fault != Fault::DiskFull, delete);
    let remove = |dir: &Path| partition_files::remove_deleted(dir, Offset(0)).map_err(as_text);
    let delete_first = |dir: &Path| {
        prepare(dir);
        delete(dir).unwrap();
    };
    sweep(60, delete_first, |fault| fault != Fault::DiskFull, remove);
}

#[test]
fn an_interrupted_recovery_can_be_repeated_and_needs_no_disk_space() {
    let lose = |name: &'static str| move |dir: &Path| fs::remove_file(dir.join(name)).unwrap();
    let zero_tail = |dir: &Path| {
        let mut bytes = fs::read(path(dir, 60, SegmentFileKind::Log)).unwrap();
        bytes.resize(bytes.len() + 5_000, 0);
        fs::write(path(dir, 60, SegmentFileKind::Log), bytes).unwrap();
    };
    let prepares: [(&str, Prepare<'_>); 8] = [
        ("no checkpoint", &lose(CHECKPOINT_FILE)),
        ("no epochs", &lose(LEADER_EPOCHS_FILE)),
        ("no producers", &lose("00000000000000000070.producers")),
        ("no active index", &lose("00000000000000000060.index")),
        ("no sealed index", &lose("00000000000000000030.timeindex")),
        ("space ahead", &zero_tail),
        ("an abandoned segment", &|dir| {
            fs::write(path(dir, 80, SegmentFileKind::Log), [0; 100]).unwrap();
            fs::write(path(dir, 40, SegmentFileKind::Log), []).unwrap();
        }),
        ("leftovers and no index", &|dir| {
            fs::write(dir.join(spare_file()), [0; 9_000]).unwrap();
            fs::write(dir.join("00000000000000000000.log.deleted"), [0; 9]).unwrap();
            fs::remove_file(path(dir, 0, SegmentFileKind::OffsetIndex)).unwrap();
        }),
    ];
    for (name, prepare) in prepares {
        println!("{name}");
        let start = |dir: &Path| {
            let recovered = recover(dir, partition(), &RULES).map_err(as_text)?;
            assert_eq!(recovered.log_end_offset, Offset(END));
            assert_eq!(recovered.truncations, []);
            Ok(())
        };
        sweep(0, prepare, |fault| fault != Fault::DiskFull, start);
    }
}

#[test]
fn an_interrupted_swap_leaves_the_old_segments_or_the_cleaned_segment() {
    let write_cleaned = |dir: &Path| {
        let mut indexes = IndexBuilder::new(Offset(0), RULES.index_interval_bytes);
        let mut bytes = Vec::new();
        for base_offset in (0..60).step_by(10) {
            let position = FilePosition(bytes.len() as u64);
            indexes.on_batch(Offset(base_offset + 9), TimestampMs(base_offset), position);
            bytes.extend(batch(base_offset));
        }
        indexes.seal();
        fs::write(swap::cleaned_log_path(dir, Offset(0)), bytes).unwrap();
        let tail = IndexTail::of(&indexes, IndexLengths::default());
        tail.write_with_suffix(dir, CLEANED_SUFFIX).unwrap();
    };
    let run = |dir: &Path| {
        Swap::new(dir, &[Offset(0), Offset(30)])
            .run()
            .map_err(as_text)
    };
    sweep(0, write_cleaned, |_| true, run);
    // After its commit point, the swap needs no more disk space.
    let decide = |dir: &Path| {
        write_cleaned(dir);
        let swap = Swap::new(dir, &[Offset(0), Offset(30)]);
        swap.run_on(&mut 0, Swap::DECIDING_STEPS).unwrap();
    };
    let go_on = |dir: &Path| {
        let swap = Swap::new(dir, &[Offset(0), Offset(30)]);
        let (mut taken, all) = (Swap::DECIDING_STEPS, swap.steps().len());
        swap.run_on(&mut taken, all).map_err(as_text)
    };
    sweep(0, decide, |fault| fault != Fault::DiskFull, go_on);
}

#[test]
fn a_swap_that_found_no_room_has_changed_nothing() {
    let dir = partition_directory();
    fs::write(swap::cleaned_log_path(dir.path(), Offset(0)), batch(0)).unwrap();
    let mut taken = 0;
    let swap = Swap::new(dir.path(), &[Offset(0), Offset(30)]);
    let (decided, _) = planned::with(0, Fault::DiskFull, || {
        swap.run_on(&mut taken, Swap::DECIDING_STEPS)
    });
    assert!(decided.unwrap_err().is_disk_full());
    assert!(Swap::is_undecided(taken));
    swap::remove_cleaned(dir.path(), Offset(0)).unwrap();
    let recovered = recover(dir.path(), partition(), &RULES).unwrap();
    assert_whole(&recovered, dir.path(), 0, "given up");
    assert_eq!(recovered.sealed.len(), 2);
}

/// The log ends below its recovery point, and the disk has no room for another checkpoint file.
#[test]
fn a_recovery_point_beyond_the_log_end_is_lowered_even_on_a_full_disk() {
    let dir = partition_directory();
    snapshot(END, 0).write(dir.path(), Offset(70)).unwrap();
    let path = path(dir.path(), 60, SegmentFileKind::Log);
    let kept_bytes = batch(60).len() as u64;
    fs::File::options()
        .write(true)
        .open(path)
        .unwrap()
        .set_len(kept_bytes + 5)
        .unwrap();
    let (recovered, _) = planned::with(0, Fault::DiskFull, || {
        recover(dir.path(), partition(), &RULES)
    });
    let recovered = recovered.unwrap();
    assert_eq!(recovered.log_end_offset, Offset(70));
    let stored = PartitionCheckpoint::read(dir.path()).unwrap().unwrap();
    assert_eq!(stored.recovery_point.offset, Offset(70));
    assert_eq!(recovered.recovery_point.offset, Offset(70));
    let again = recover(dir.path(), partition(), &RULES).unwrap();
    assert_eq!(
        (again.log_end_offset, again.truncations),
        (Offset(70), vec![])
    );
}

#[test]
fn an_interrupted_replacement_leaves_the_old_or_the_new_file() {
    for fault in FAULTS {
        let changes = planned::for_each_change(|at| {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("state");
            atomic_file::replace(&path, b"before").unwrap();
            let (replaced, has_met) =
                planned::with(at, fault, || atomic_file::replace(&path, b"behind"));
            let found = fs::read(&path).unwrap();
            assert!(found == b"before" || found == b"behind", "{fault:?} {at}");
            if replaced.is_ok() {
                assert_eq!(found, b"behind");
            } else if fault != Fault::Dies {
                assert_eq!(
                    fs::read_dir(dir.path()).unwrap().count(),
                    1,
                    "{fault:?} {at}"
                );
            }
            has_met
        });
        assert!(changes >= 5);
    }
}

#[test]
fn indexes_that_a_full_disk_has_no_room_for_are_kept_in_memory() {
    let dir = partition_directory();
    for base_offset in [0, 30] {
        fs::remove_file(path(dir.path(), base_offset, SegmentFileKind::OffsetIndex)).unwrap();
    }
    let (recovered, _) = planned::with(0, Fault::DiskFull, || {
        recover(dir.path(), partition(), &RULES)
    });
    let recovered = recovered.unwrap();
    for sealed in &recovered.sealed {
        let indexes = sealed.unstored_indexes.as_ref().unwrap();
        assert!(indexes.offsets().len() > 1);
        let end = SegmentEnd {
            position: FilePosition(sealed.size_bytes),
            offset: sealed.end_offset,
        };
        let (rebuilt, _) = planned::with(0, Fault::DiskFull, || {
            index_files::rebuild_sealed(
                dir.path(),
                sealed.base_offset,
                end,
                RULES.index_interval_bytes,
            )
        });
        let rebuilt = rebuilt.unwrap();
        assert_eq!((&rebuilt.indexes, rebuilt.is_stored), (indexes, false));
    }
}

/// An interrupted truncation to offset 55 leaves a prefix of the log that is at least as long as the result of a completed truncation.
#[test]
fn an_interrupted_truncation_leaves_a_prefix_and_can_be_repeated() {
    let truncate = |dir: &Path| {
        let producers = state_at(END, None).producers;
        truncate_to(dir, Offset(55), producers, TRUNCATION_RULES)
    };
    let log_of = |dir: &Path, recovered: &Recovered| {
        let sealed = recovered.sealed.iter().map(|it| it.base_offset.0);
        let segments = sealed.chain([recovered.active.base_offset.0]);
        let bytes = segments.flat_map(|it| fs::read(path(dir, it, SegmentFileKind::Log)).unwrap());
        bytes.collect::<Vec<u8>>()
    };
    let whole: Vec<u8> = (0..END).step_by(10).flat_map(batch).collect();
    for fault in FAULTS {
        let changes = planned::for_each_change(|at| {
            let dir = partition_directory();
            let (result, has_met) = planned::with(at, fault, || truncate(dir.path()));
            let what = format!("{fault:?} at change {at}: {result:?}");
            let recovered = recover(dir.path(), partition(), &RULES).unwrap();
            assert_eq!(recovered.truncations, [], "{what}");
            assert!(recovered.log_end_offset >= Offset(50), "{what}");
            assert!(whole.starts_with(&log_of(dir.path(), &recovered)), "{what}");
            for sealed in &recovered.sealed {
                let latest = sealed.latest.map(|it| it.offset.plus(1));
                assert_eq!(latest, Some(sealed.end_offset), "{what}");
            }
            assert_eq!(truncate(dir.path()).unwrap(), Offset(50), "{what}");
            for _ in 0..2 {
                let recovered = recover(dir.path(), partition(), &RULES).unwrap();
                assert_eq!(recovered.truncations, [], "{what}");
                assert_eq!(recovered.log_end_offset, Offset(50), "{what}");
                assert_eq!(recovered.active.base_offset, Offset(30), "{what}");
                let state = state_at(50, None);
                assert_eq!(recovered.active.indexes, state.indexes, "{what}");
                assert_eq!(recovered.leader_epochs, state.epochs, "{what}");
                let kept: Vec<u8> = (0..50).step_by(10).flat_map(batch).collect();
                assert!(log_of(dir.path(), &recovered) == kept, "{what}");
                let last_of_producers = recovered.producers.last_offsets();
                assert_eq!(last_of_producers, state.producers.last_offsets(), "{what}");
            }
            has_met
        });
        assert!(changes > 5, "a truncation takes several steps");
    }
}

#[test]
fn a_log_is_not_truncated_below_its_start() {
    let dir = partition_directory();
    snapshot(END, 60).write(dir.path(), Offset(70)).unwrap();
    let producers = ProducerState::default();
    let refused = truncate_to(dir.path(), Offset(50), producers, TRUNCATION_RULES);
    assert!(matches!(refused, Err(TruncationError::BelowStart { .. })));
    let recovered = recover(dir.path(), partition(), &RULES).unwrap();
    assert_eq!(recovered.log_end_offset, Offset(END));
}

#[test]
fn a_truncated_log_equals_a_log_that_never_grew_further_and_opens_without_a_scan() {
    for to in 0..END {
        let dir = partition_directory();
        snapshot(END, 0).write(dir.path(), Offset(70)).unwrap();
        let producers = state_at(END, None).producers;
        let end = truncate_to(dir.path(), Offset(to), producers, TRUNCATION_RULES).unwrap();
        assert_eq!(end, Offset(to / 10 * 10));
        let recovered = recover(dir.path(), partition(), &RULES).unwrap();
        let state = state_at(end.0, None);
        assert_eq!(
            (recovered.log_end_offset, recovered.high_watermark.offset),
            (end, end)
        );
        assert_eq!(
            (recovered.bytes_scanned, recovered.distrust),
            (0, None),
            "{to}"
        );
        assert_eq!(recovered.leader_epochs, state.epochs, "{to}");
        if !SEGMENTS.contains(&end.0) {
            assert_eq!(recovered.active.indexes, state.indexes, "{to}");
        }
    }
}

#[test]
fn truncation_removes_a_whole_cleaned_segment_and_later_records_are_dirty() {
    use super::cleaner::checkpoint as cleaned;
    let dir = partition_directory();
    cleaned::write(dir.path(), Offset(60)).unwrap();
    truncate_to(
        dir.path(),
        Offset(50),
        ProducerState::default(),
        TRUNCATION_RULES,
    )
    .unwrap();
    let recovered = recover(dir.path(), partition(), &RULES).unwrap();
    assert_eq!(recovered.log_end_offset, Offset(30));
    assert_eq!(cleaned::read(dir.path()).unwrap(), Some(Ok(Offset(30))));
}

#[test]
fn a_recovery_point_that_contradicts_itself_causes_a_full_scan() {
    let changes: [fn(&mut RecoveryPoint); 4] = [
        |point| point.latest.as_mut().unwrap().offset = Offset(1 << 40),
        |point| point.offset = Offset(1 << 40),
        |point| (point.offset, point.latest) = (point.segment, None),
        |point| (point.offset, point.latest) = (Offset(5), None),
    ];
    for change in changes {
        let dir = partition_directory();
        let mut checkpoint = PartitionCheckpoint::read(dir.path()).unwrap().unwrap();
        let point = &mut checkpoint.recovery_point;
        (point.producer_count, point.index_lengths) = Default::default();
        change(point);
        checkpoint.write(dir.path()).unwrap();
        let recovered = recover(dir.path(), partition(), &RULES).unwrap();
        assert!(recovered.distrust.is_some(), "{checkpoint:?}");
        assert_eq!(recovered.log_end_offset, Offset(END));
    }
}
