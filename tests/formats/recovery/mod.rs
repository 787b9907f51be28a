//! Checks the recovery of one partition against a model. After any crash, the recovered log is an exact prefix of the appended batches and reaches at
//! least the recovery point. All state derived from the batches matches them.
//!
//! `CORELOG_TEST_SEED` runs one seed.

mod abandoned;
mod crash;
mod epochs;
mod verify;
mod writer;

use corelog_base::model::{FilePosition, LeaderEpoch, Offset, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_storage::checkpoint::{
    CHECKPOINT_FILE, CheckpointDamage, PartitionCheckpoint, RecoveryPoint,
};
use corelog_storage::index::index_files;
use corelog_storage::index::offset_index::{IndexDamage, SegmentEnd};
use corelog_storage::leader_epochs::LEADER_EPOCHS_FILE;
use corelog_storage::producers::producer_snapshot;
use corelog_storage::recovery::Distrust;
use corelog_storage::recovery::recover::{Recovered, RecoveryError, TruncationReason};
use corelog_storage::recovery::scan::BadBatch;
use corelog_storage::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_storage::shorthands::recover;
use crash::Crash;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use writer::{RULES, Writer, partition};

const SEEDS: u64 = 30;
const CRASHES_PER_SEED: u64 = 8;

/// Runs a test body with many seeds, and prints the seed that fails.
fn for_each_seed(body: impl Fn(&mut StdRng)) {
    let chosen = std::env::var("CORELOG_TEST_SEED")
        .ok()
        .map(|seed| seed.parse().expect("CORELOG_TEST_SEED is a number"));
    for seed in chosen.map_or(0..SEEDS, |seed| seed..seed + 1) {
        println!("CORELOG_TEST_SEED={seed}");
        body(&mut StdRng::seed_from_u64(seed));
    }
}

/// Asserts that all state derived from the batches is the same as right after they were appended.
fn assert_fits(recovered: &Recovered, writer: &Writer) {
    assert_eq!(recovered.log_end_offset, writer.log_end_offset());
    for segment in &writer.segments {
        let file = std::fs::read(writer.dir().join(writer::log_name(segment.base_offset)))
            .unwrap_or_default();
        let sizes = (file.len(), segment.bytes.len());
        let mut pairs = file.iter().zip(&segment.bytes);
        assert!(
            file == segment.bytes,
            "segment {}: sizes {sizes:?}, differs at {:?}",
            segment.base_offset,
            pairs.position(|(file, written)| file != written)
        );
    }
    assert_eq!(
        writer.log_files(),
        recovered.sealed.len() + usize::from(recovered.active.size_bytes > 0),
        "no other file is left"
    );
    let offset = recovered.log_end_offset;
    let snapshot = producer_snapshot::encode(&writer.producers, offset);
    assert!(
        producer_snapshot::encode(&recovered.producers, offset) == snapshot,
        "the producers"
    );
    assert_eq!(recovered.active.base_offset, writer.active().base_offset);
    assert_eq!(
        recovered.active.size_bytes,
        writer.active().bytes.len() as u64
    );
    assert_eq!(
        recovered.active.indexes.offsets(),
        writer.active().indexes.offsets()
    );
    assert_eq!(
        recovered.active.indexes.latest(),
        writer.active().indexes.latest()
    );
    assert_eq!(recovered.sealed.len(), writer.segments.len() - 1);
    for (info, segment) in recovered.sealed.iter().zip(&writer.segments) {
        assert_eq!(
            (info.base_offset, info.size_bytes),
            (segment.base_offset, segment.bytes.len() as u64)
        );
        assert_eq!(info.latest, segment.indexes.latest(), "{info:?}");
        let end = SegmentEnd {
            position: FilePosition(info.size_bytes),
            offset: info.end_offset,
        };
        let (offsets, times) = index_files::load_sealed(
            writer.dir(),
            info.base_offset,
            end,
            RULES.index_interval_bytes,
        )
        .unwrap()
        .expect("the index of a sealed segment is whole");
        assert_eq!(&offsets, segment.indexes.offsets());
        assert_eq!(&times, segment.indexes.times());
    }
}

#[test]
fn a_crash_leaves_a_prefix_that_reaches_the_recovery_point() {
    for_each_seed(|random| {
        let mut writer = Writer::new(random);
        for _ in 0..CRASHES_PER_SEED {
            writer.append_some(random);
            let point = writer.recovery_point;
            let crash = Crash::after_recovery_point(&writer, random);
            crash.write(&writer);
            let kept = crash.intact_batches(&writer);
            let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
            writer.truncate_to(kept);
            println!(
                "  {} of {} bytes, cuts {:?}",
                writer.log_bytes().len(),
                crash.bytes(),
                recovered.truncations
            );
            assert!(recovered.log_end_offset >= point.offset);
            assert_eq!(recovered.distrust, None);
            assert_eq!(recovered.damaged, []);
            assert_fits(&recovered, &writer);
            // The epoch cache may keep an epoch whose batches never reached the disk.
            let mut epochs = recovered.leader_epochs.clone();
            epochs.truncate_from_end(recovered.log_end_offset);
            assert_eq!(epochs, writer.epochs);

            let again = recover(writer.dir(), partition(), &RULES).unwrap();
            assert_eq!(again.truncations, [], "nothing is left to cut");
            assert_fits(&again, &writer);
            writer.resume_from(again);
        }
    });
}

#[test]
fn a_lost_or_damaged_state_file_costs_time_and_no_record() {
    for_each_seed(|random| {
        let mut writer = Writer::new(random);
        for _ in 0..CRASHES_PER_SEED {
            writer.append_some(random);
            writer.write_all();
            let damaged = writer.damage_state_files(random);
            println!("  damaged {damaged:?}");
            let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
            assert_eq!(
                (
                    recovered.truncations.as_slice(),
                    recovered.damaged.as_slice()
                ),
                ([].as_slice(), [].as_slice())
            );
            assert_fits(&recovered, &writer);
            assert_eq!(recovered.leader_epochs.latest(), writer.epochs.latest());
            writer.resume_from(recovered);
        }
    });
}

#[test]
fn after_a_clean_stop_nothing_is_read_and_nothing_is_written() {
    for_each_seed(|random| {
        let mut writer = Writer::new(random);
        writer.append_some(random);
        writer.write_all();
        writer.checkpoint();
        let before = writer.file_times();
        let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
        assert_eq!(recovered.bytes_scanned, 0);
        assert_eq!(recovered.recovery_point.offset, recovered.log_end_offset);
        assert_fits(&recovered, &writer);
        assert_eq!(writer.file_times(), before);
    });
}

#[test]
fn a_new_partition_is_empty_and_needs_no_file() {
    let dir = writer::temp_dir();
    let recovered = recover(dir.path(), partition(), &RULES).unwrap();
    assert_eq!(
        (recovered.log_start_offset, recovered.log_end_offset),
        (Offset(0), Offset(0))
    );
    assert_eq!(
        (
            recovered.sealed.len(),
            recovered.truncations.len(),
            recovered.distrust
        ),
        (0, 0, None)
    );
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn a_log_that_never_had_a_checkpoint_is_recovered_without_writing_files() {
    let random = &mut StdRng::seed_from_u64(1);
    let young = std::iter::repeat_with(|| {
        let mut writer = Writer::new(random);
        writer.append_some(random);
        writer
    });
    let is_young = |it: &Writer| it.segments.len() == 1 && it.active().base_offset == Offset::ZERO;
    let writer = young.take(100).find(is_young).unwrap();
    for file in std::fs::read_dir(writer.dir()).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }
    writer.write_all();
    for _start in 0..2 {
        let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
        assert_eq!(recovered.log_end_offset, writer.log_end_offset());
        assert_eq!(recovered.recovery_point.offset, Offset::ZERO);
        assert!(recovered.is_unsynced && !recovered.leader_epochs.entries().is_empty());
        assert_eq!(std::fs::read_dir(writer.dir()).unwrap().count(), 1);
    }
}

#[test]
fn another_partitions_directory_is_refused() {
    let random = &mut StdRng::seed_from_u64(1);
    let mut writer = Writer::new(random);
    writer.append_some(random);
    writer.write_all();
    writer.checkpoint();
    let mut other = partition();
    other.partition.0 += 1;
    let error = recover(writer.dir(), other, &RULES).unwrap_err();
    assert!(
        matches!(error, RecoveryError::OtherPartition { .. }),
        "{error}"
    );
}

#[test]
fn damage_below_the_recovery_point_truncates_the_log_there() {
    let random = &mut StdRng::seed_from_u64(2);
    let mut writer = Writer::new(random);
    while writer.segments.len() < 3 {
        writer.append_some(random);
    }
    writer.write_all();
    writer.checkpoint();
    // Recovery trusts the segments if there is a checkpoint, and scans them all otherwise.
    let second = writer.segments[1].base_offset;
    let path = writer
        .dir()
        .join(SegmentFileName::new(second, SegmentFileKind::Log).to_string());
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    assert_eq!(
        recover(writer.dir(), partition(), &RULES)
            .unwrap()
            .truncations,
        []
    );

    std::fs::remove_file(writer.dir().join(CHECKPOINT_FILE)).unwrap();
    let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
    assert_eq!(
        recovered.distrust,
        Some(Distrust::Checkpoint(CheckpointDamage::Missing))
    );
    let first = &recovered.truncations[0];
    assert_eq!(
        (&first.path, first.position.0, first.offset),
        (&path, 0, second)
    );
    assert!(
        matches!(
            first.reason,
            TruncationReason::BadBatch(BadBatch::Crc { .. })
        ),
        "{first:?}"
    );
    assert!(matches!(
        recovered.truncations[1].reason,
        TruncationReason::NotContinuous { .. }
    ));
    assert_eq!(recovered.log_end_offset, second);
    let kept = writer
        .batches
        .iter()
        .take_while(|batch| batch.segment == 0)
        .count();
    writer.truncate_to(kept);
    assert_fits(&recovered, &writer);
}

#[test]
fn a_log_that_lost_its_files_continues_after_its_old_end_offset() {
    let random = &mut StdRng::seed_from_u64(3);
    let mut writer = Writer::new(random);
    while writer.segments.len() < 2 {
        writer.append_some(random);
    }
    writer.write_all();
    writer.checkpoint();
    let end = writer.log_end_offset();
    writer.remove_segments(0..writer.segments.len());
    let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
    assert!(matches!(
        recovered.distrust,
        Some(Distrust::SegmentMissing { .. })
    ));
    assert_eq!(
        (recovered.log_start_offset, recovered.log_end_offset),
        (end, end)
    );
    assert_eq!(
        recovered.truncations[0].reason,
        TruncationReason::Missing {
            expected: Offset(0)
        }
    );
    let again = recover(writer.dir(), partition(), &RULES).unwrap();
    assert_eq!(
        (
            again.log_end_offset,
            again.truncations.len(),
            again.distrust
        ),
        (end, 0, None)
    );
}

#[test]
fn a_full_scan_keeps_a_compacted_segment_although_the_empty_active_segment_has_no_file() {
    // The missing producer snapshot forces the full scan.
    expect_compacted_segment_to_stay(RecoveryPoint {
        producer_count: 1,
        ..RecoveryPoint::segment_start(Offset(5), LeaderEpoch::UNKNOWN)
    });
}

#[test]
fn the_loss_of_the_active_segment_spares_the_compacted_segment_before_it() {
    expect_compacted_segment_to_stay(RecoveryPoint {
        offset: Offset(6),
        position: FilePosition(80),
        ..RecoveryPoint::segment_start(Offset(5), LeaderEpoch::UNKNOWN)
    });
}

/// The only file has gaps, and ends at offset 5.
fn expect_compacted_segment_to_stay(recovery_point: RecoveryPoint) {
    let dir = tempfile::tempdir().unwrap();
    let batches = [1, 4].map(|offset| {
        let mut builder = BatchBuilder::new().base_offset(Offset(offset));
        builder.push(TimestampMs(1), Some(b"key"), Some(b"value"), &[]);
        builder.build()
    });
    let segment = dir.path().join(writer::log_name(Offset(0)));
    std::fs::write(&segment, batches.concat()).unwrap();
    let checkpoint = PartitionCheckpoint {
        partition: partition(),
        log_start_offset: Offset(0),
        recovery_point,
        high_watermark: recovery_point.mark(),
    };
    checkpoint.write(dir.path()).unwrap();
    for is_first in [true, false] {
        let recovered = recover(dir.path(), partition(), &RULES).unwrap();
        assert_eq!(recovered.distrust.is_some(), is_first);
        assert_eq!(recovered.log_end_offset, Offset(5));
        assert_eq!(std::fs::read(&segment).unwrap(), batches.concat());
    }
}

#[test]
fn segments_below_the_log_start_are_removed_and_the_start_stays() {
    let random = &mut StdRng::seed_from_u64(4);
    let mut writer = Writer::new(random);
    while writer.segments.len() < 4 {
        writer.append_some(random);
    }
    writer.log_start_offset = writer.segments[2].base_offset.plus(1);
    writer.write_all();
    writer.checkpoint();
    let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
    assert_eq!(recovered.log_start_offset, writer.log_start_offset);
    assert_eq!(
        recovered.sealed[0].base_offset,
        writer.segments[2].base_offset
    );
    assert!(recovered.truncations.is_empty());
    assert_eq!(
        recovered.leader_epochs.entries()[0].start_offset,
        writer.log_start_offset
    );
}

#[test]
fn a_log_that_ends_below_its_start_continues_empty_at_its_start() {
    let random = &mut StdRng::seed_from_u64(5);
    let mut writer = Writer::new(random);
    writer.append_some(random);
    // DeleteRecords moved the log start offset to the log end, and then a power loss dropped the unsynced records.
    writer.log_start_offset = writer.log_end_offset();
    writer.write_checkpoint_only();
    writer.truncate_to(writer.batches.len() - 1);
    writer.write_all();
    let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
    assert_eq!(
        (recovered.log_start_offset, recovered.log_end_offset),
        (writer.log_start_offset, writer.log_start_offset)
    );
    assert!(matches!(
        recovered.truncations.last().unwrap().reason,
        TruncationReason::BelowLogStart { .. }
    ));
    assert_eq!(recovered.active.base_offset, writer.log_start_offset);
    let again = recover(writer.dir(), partition(), &RULES).unwrap();
    assert_eq!(
        (again.log_end_offset, again.truncations.len()),
        (writer.log_start_offset, 0)
    );
}

#[test]
fn an_epoch_without_a_batch_survives_and_a_truncated_epoch_does_not() {
    let random = &mut StdRng::seed_from_u64(6);
    let mut writer = Writer::new(random);
    writer.append_some(random);
    let end = writer.log_end_offset();
    let next = LeaderEpoch(writer.epochs.latest().unwrap().epoch.0 + 1);
    writer.epochs.assign(next, end);
    writer.epochs.write(writer.dir()).unwrap();
    writer.write_all();
    writer.checkpoint();
    let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
    assert_eq!(recovered.leader_epochs.latest().unwrap().epoch, next);

    let path = writer
        .dir()
        .join(SegmentFileName::new(writer.active().base_offset, SegmentFileKind::Log).to_string());
    let mut bytes = std::fs::read(&path).unwrap();
    bytes.extend_from_slice(b"no batch at all");
    std::fs::write(&path, bytes).unwrap();
    let recovered = recover(writer.dir(), partition(), &RULES).unwrap();
    assert_eq!(recovered.log_end_offset, end);
    assert!(recovered.leader_epochs.latest().unwrap().epoch < next);
    let text = std::fs::read_to_string(writer.dir().join(LEADER_EPOCHS_FILE)).unwrap();
    assert_eq!(text, recovered.leader_epochs.encode());
}

#[test]
fn an_index_that_lost_its_end_is_found_when_it_is_used() {
    let random = &mut StdRng::seed_from_u64(7);
    let mut writer = Writer::new(random);
    while writer.segments.len() < 3 {
        writer.append_some(random);
    }
    writer.write_all();
    let segment = &writer.segments[1];
    let end = SegmentEnd {
        position: FilePosition(segment.bytes.len() as u64),
        offset: writer.segments[2].base_offset,
    };
    let load = || {
        index_files::load_sealed(
            writer.dir(),
            segment.base_offset,
            end,
            RULES.index_interval_bytes,
        )
        .unwrap()
    };
    let path = |kind| {
        let name = SegmentFileName::new(segment.base_offset, kind);
        writer.dir().join(name.to_string())
    };
    let offsets = segment.indexes.offsets().encode_from(0);
    let times = segment.indexes.times().encode_from(0);
    assert!(load().is_ok());

    let write_offsets =
        |bytes: &[u8]| std::fs::write(path(SegmentFileKind::OffsetIndex), bytes).unwrap();
    for lost_entries in [1, 2, segment.indexes.offsets().len()] {
        write_offsets(&offsets[..offsets.len() - lost_entries * 8]);
        assert_eq!(load().unwrap_err(), IndexDamage::EndLost);
    }
    let mut wrong = offsets.clone();
    *wrong.last_mut().unwrap() ^= 1;
    write_offsets(&wrong);
    assert!(matches!(load(), Err(IndexDamage::NoBatch { .. })));
    write_offsets(&offsets);
    std::fs::write(path(SegmentFileKind::TimeIndex), b"").unwrap();
    assert_eq!(load().unwrap_err(), IndexDamage::EndLost);

    let index_files::Rebuilt {
        indexes: rebuilt,
        scanned,
        is_stored,
    } = index_files::rebuild_sealed(
        writer.dir(),
        segment.base_offset,
        end,
        RULES.index_interval_bytes,
    )
    .unwrap();
    assert_eq!(
        (scanned.position, scanned.next_offset),
        (end.position, end.offset)
    );
    assert_eq!((&rebuilt, is_stored), (&segment.indexes, true));
    assert_eq!(
        std::fs::read(path(SegmentFileKind::TimeIndex)).unwrap(),
        times
    );
    assert!(load().is_ok());
}

#[test]
fn a_file_with_an_impossible_base_offset_is_not_a_segment() {
    let dir = writer::temp_dir();
    let last = i64::MAX - 1;
    let batch = BatchBuilder::new().base_offset(Offset(last));
    let batch = batch.record(TimestampMs(1), None, Some(b"value")).build();
    std::fs::write(dir.path().join(format!("{last:020}.log")), batch).unwrap();
    let recovered = recover(dir.path(), partition(), &RULES).unwrap();
    assert_eq!(recovered.log_end_offset, Offset::ZERO);
}

/// Recovers files of random bytes, as a fuzzer would, but from fixed seeds.
#[test]
fn any_bytes_at_all_recover_without_a_panic() {
    for_each_seed(|random| {
        let dir = writer::temp_dir();
        let names = [
            "00000000000000000000.log",
            "00000000000000000000.index",
            "00000000000000000000.timeindex",
            "00000000000000000007.log",
            "09223372036854775806.log",
            "00000000000000000000.producers",
            CHECKPOINT_FILE,
            LEADER_EPOCHS_FILE,
        ];
        for name in names {
            let mut bytes = vec![0; random.random_range(0..300)];
            if random.random_bool(0.7) {
                random.fill(&mut bytes[..]);
            }
            if random.random_bool(0.8) {
                std::fs::write(dir.path().join(name), bytes).unwrap();
            }
        }
        let recovered = recover(dir.path(), partition(), &RULES).unwrap();
        let again = recover(dir.path(), partition(), &RULES).unwrap();
        assert_eq!(again.log_end_offset, recovered.log_end_offset);
    });
}
