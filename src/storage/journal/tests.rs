//! One test for each case of the recovery table in `journal/mod.rs`. Replay does not interpret bytes, so the segments hold plain letters.

mod damage;
mod faults;
mod overlay;
mod sectors;
mod space;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::block::BlockBuilder;
use super::manifest::{HELD_PARTITIONS_MAX, Manifest};
use super::prepared_ring::PreparedRing;
use super::ring::{BlockSequence, HEADER_BYTES, RING_BYTES_MIN, Ring, RingPlace};
use super::rings::{self, ring_path};
use super::slots::ACK_BUFFER_VERSION;
use super::stored::{JournalError, StoredJournal};
use super::synced_ends::SyncedEndsFile;
use super::{RingDamage, guard};
use crate::checkpoint::{PartitionCheckpoint, RecoveryPoint};
use crate::cleaner;
use crate::reading::byte_run::ByteRun;
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_base::model::limits::{PAGE_BYTES, SECTOR_BYTES};
use corelog_base::model::{
    FilePosition, LeaderEpoch, Offset, PartitionIndex, ShardId, TopicId, TopicPartition,
};
use corelog_io::checksum_frame::NumberedFrame;
use corelog_io::chunk::ChunkPool;

const A: TopicPartition = partition(0);
const B: TopicPartition = partition(1);

const fn partition(index: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(7)),
        partition: PartitionIndex(index),
    }
}

/// A data directory with two journal ring files, and an empty first segment for partitions `A` and `B`. Blocks go to the first ring file.
struct Data {
    dir: tempfile::TempDir,
    rings: Vec<PreparedRing>,
}

impl Data {
    fn without_journal() -> Self {
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        let data = Self {
            dir: dir.unwrap(),
            rings: Vec::new(),
        };
        fs::write(data.path().join(guard::META_PROPERTIES), "node.id=1\n").unwrap();
        for partition in [A, B] {
            fs::create_dir(data.dir_of(partition)).unwrap();
            fs::write(data.segment(partition, 0), "").unwrap();
        }
        data
    }

    fn new() -> Self {
        let mut data = Self::without_journal();
        data.prepare();
        data
    }

    fn prepare(&mut self) {
        self.rings = crate::shorthands::prepare(self.path(), 2, RING_BYTES_MIN).unwrap();
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    fn dir_of(&self, partition: TopicPartition) -> PathBuf {
        self.path().join(format!("t-{}", partition.partition))
    }

    fn segment(&self, partition: TopicPartition, base_offset: i64) -> PathBuf {
        let name = SegmentFileName::new(Offset(base_offset), SegmentFileKind::Log);
        self.dir_of(partition).join(name.to_string())
    }

    /// The content of a segment file as text, without the zero padding at its end.
    fn text(&self, partition: TopicPartition, base_offset: i64) -> String {
        let text = fs::read_to_string(self.segment(partition, base_offset)).unwrap();
        text.trim_end_matches('\0').to_owned()
    }

    fn ring(&mut self) -> &mut Ring {
        &mut self.rings[0].ring
    }

    fn ring_path(&self) -> PathBuf {
        ring_path(self.path(), ShardId(0))
    }

    /// Writes the block to the file, without reporting the write's completion to the ring.
    fn submit(&mut self, block: BlockBuilder) -> FilePosition {
        let (head, position) = self.ring().place(block.size_bytes());
        let chunk = block.encode(head, &ChunkPool::new(0));
        overwrite(&self.ring_path(), position.0, chunk.bytes());
        position
    }

    fn write(&mut self, block: BlockBuilder) -> FilePosition {
        let position = self.submit(block);
        self.ring().on_written();
        position
    }

    /// Appends `letters` to the first segment of partition `A` through the journal, one block for each letter. Returns the blocks' positions.
    fn write_letters(&mut self, letters: &str) -> Vec<FilePosition> {
        let write = |at: usize| self.write(appending(A, 0, at as u64, &letters[at..=at]));
        (0..letters.len()).map(write).collect()
    }

    fn store_header(&mut self, tail: RingPlace) -> FilePosition {
        let (position, bytes) = self.ring().next_header(tail);
        overwrite(&self.ring_path(), position.0, &bytes);
        self.ring().on_freed(tail);
        position
    }

    fn free_all(&mut self) {
        let head = self.ring().head();
        self.store_header(head);
    }

    fn damage(&self, position: FilePosition) {
        overwrite(&self.ring_path(), position.0 + 50, b"damage");
    }

    fn reboot(&self) {
        let mut manifest = Manifest::read(self.path()).unwrap().unwrap().unwrap();
        manifest.boot_id ^= 1;
        manifest.create(self.path()).unwrap();
    }

    fn checkpoint(&self, segment: i64, position: u64) {
        let recovery_point = RecoveryPoint {
            position: FilePosition(position),
            ..RecoveryPoint::segment_start(Offset(segment), LeaderEpoch(0))
        };
        let checkpoint = PartitionCheckpoint {
            partition: A,
            log_start_offset: Offset::ZERO,
            recovery_point,
            high_watermark: recovery_point.mark(),
        };
        checkpoint.write(&self.dir_of(A)).unwrap();
    }

    fn read(&self) -> StoredJournal {
        StoredJournal::read(self.path()).unwrap()
    }

    /// Replays the journal into partitions `A` and `B`, and returns the journal damage that was found.
    fn replay(&self) -> Vec<RingDamage> {
        let journal = self.read();
        for partition in [A, B] {
            journal.replay(partition, &self.dir_of(partition)).unwrap();
        }
        journal.losses().iter().map(|loss| loss.damage).collect()
    }

    fn is_guarded(&self) -> bool {
        guard::is_set(self.path()).unwrap()
    }
}

fn overwrite(path: &Path, position: u64, bytes: &[u8]) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(bytes, position).unwrap();
}

fn run(position: u64, text: &str) -> ByteRun {
    let mut run = ByteRun::starting_at(FilePosition(position));
    run.push(Bytes::copy_from_slice(text.as_bytes()));
    run
}

fn appending(partition: TopicPartition, segment: i64, position: u64, text: &str) -> BlockBuilder {
    let mut block = BlockBuilder::default();
    block.append(partition, Offset(segment), run(position, text));
    block
}

fn hole(sequence: u64) -> RingDamage {
    RingDamage::Hole(BlockSequence(sequence))
}

#[test]
fn case_01_the_rings_are_not_read_after_the_last_shard_has_stopped() {
    let mut data = Data::new();
    data.write_letters("ab");
    data.rings.pop().unwrap().in_use.end().unwrap();
    assert!(data.is_guarded() && data.read().waiting_count() == 1);
    data.rings.pop().unwrap().in_use.end().unwrap();
    fs::remove_file(ring_path(data.path(), ShardId(1))).unwrap();
    assert!(!data.is_guarded());
    assert_eq!(data.replay(), []);
    assert_eq!(data.text(A, 0), "");
}

#[test]
fn case_02_consecutive_blocks_are_replayed_from_the_tail_also_across_the_end_of_the_file() {
    let mut data = Data::new();
    for _ in 0..(RING_BYTES_MIN - HEADER_BYTES) / PAGE_BYTES as u64 - 2 {
        data.write(appending(B, 0, 0, "freed"));
        data.free_all();
    }
    let long = "c".repeat(PAGE_BYTES);
    let mut both = appending(A, 0, 0, "ab");
    both.append(B, Offset(0), run(0, "x"));
    data.write(both);
    assert_eq!(data.write(appending(A, 0, 2, &long)).0, HEADER_BYTES);
    assert_eq!(data.replay(), []);
    assert_eq!(data.text(A, 0), format!("ab{long}"));
    assert_eq!(data.text(B, 0), "x");
}

#[test]
fn case_03_a_torn_block_that_was_in_flight_ends_the_replay_without_a_loss() {
    let mut data = Data::new();
    data.write_letters("a");
    let torn = data.submit(appending(A, 0, 1, "b"));
    data.submit(appending(B, 0, 0, "x"));
    data.damage(torn);
    assert_eq!(data.replay(), []);
    assert_eq!([data.text(A, 0), data.text(B, 0)], ["a", ""]);
}

#[test]
fn case_04_a_power_loss_may_drop_only_a_block_that_was_not_synced() {
    for (synced_below, damage, of_b) in [(1, None, ""), (2, Some(hole(1)), "x")] {
        let mut data = Data::new();
        let blocks = data.write_letters("ab");
        data.ring().on_synced(BlockSequence(synced_below));
        data.write(appending(B, 0, 0, "x"));
        data.damage(blocks[1]);
        data.reboot();
        assert_eq!(data.replay(), damage.as_slice());
        assert_eq!([data.text(A, 0), data.text(B, 0)], ["a", of_b]);
    }
}

#[test]
fn case_05_a_block_that_a_later_block_reports_is_a_loss_and_the_rest_is_replayed() {
    let mut data = Data::new();
    let blocks = data.write_letters("ab");
    data.write(appending(B, 0, 0, "x"));
    data.damage(blocks[1]);
    assert_eq!(data.replay(), [hole(1)]);
    assert_eq!([data.text(A, 0), data.text(B, 0)], ["a", "x"]);
}

#[test]
fn case_05_the_last_block_is_a_loss_once_the_header_reports_it() {
    let mut data = Data::new();
    let blocks = data.write_letters("ab");
    data.store_header(RingPlace::default());
    data.damage(blocks[1]);
    assert_eq!(data.replay(), [hole(1)]);
}

#[test]
fn case_06_an_unusable_ring_is_a_loss_of_that_ring_only() {
    let shortened = RingDamage::Size {
        found_bytes: HEADER_BYTES,
        expected_bytes: RING_BYTES_MIN,
    };
    type Harm = fn(&Data, &Path);
    let cases: [(RingDamage, Harm); 6] = [
        (RingDamage::Missing, |_, ring| {
            fs::remove_file(ring).unwrap();
        }),
        (RingDamage::Header, |_, ring| fs::write(ring, "").unwrap()),
        (RingDamage::Header, |_, ring| {
            overwrite(ring, 0, &[1; HEADER_BYTES as usize]);
        }),
        (RingDamage::Foreign, |data, ring| {
            fs::copy(data.ring_path(), ring).unwrap();
        }),
        (RingDamage::Foreign, |_, ring| {
            fs::copy(ring_path(Data::new().path(), ShardId(1)), ring).unwrap();
        }),
        (shortened, |_, ring| {
            fs::write(ring, &fs::read(ring).unwrap()[..HEADER_BYTES as usize]).unwrap();
        }),
    ];
    for (damage, apply) in cases {
        let mut data = Data::new();
        data.write_letters("a");
        apply(&data, &ring_path(data.path(), ShardId(1)));
        assert_eq!(data.replay(), [damage]);
        assert_eq!(data.read().losses()[0].ring, Some((ShardId(1), 2)));
        assert_eq!(data.text(A, 0), "a");
    }
}

#[test]
fn a_torn_header_leaves_the_previous_one() {
    let mut data = Data::new();
    data.write_letters("ab");
    let head = data.ring().head();
    let header = data.store_header(head);
    data.damage(header);
    assert_eq!(data.replay(), []);
    assert_eq!(data.text(A, 0), "ab");
}

#[test]
fn case_07_a_damaged_or_missing_manifest_is_a_loss_of_all_rings_until_a_start_completes() {
    for damage in [RingDamage::Manifest, RingDamage::ManifestMissing] {
        let data = Data::new();
        let path = Manifest::path(data.path());
        if damage == RingDamage::Manifest {
            fs::write(path, "damage").unwrap();
        } else {
            fs::remove_file(path).unwrap();
        }
        assert_eq!(data.replay(), [damage]);
        let journal = data.read();
        assert!(journal.losses()[0].ring.is_none() && journal.may_cover(A));
        journal.hold_only(&BTreeSet::new()).unwrap();
        assert_eq!(data.replay(), []);
    }
}

#[test]
fn case_08_blocks_of_an_earlier_lap_or_process_are_ignored() {
    let mut data = Data::new();
    data.write_letters("old");
    data.read().hold_only(&BTreeSet::new()).unwrap();
    data.prepare();
    data.write_letters("n");
    assert_eq!(data.replay(), []);
    assert_eq!(data.text(A, 0), "n");

    for _ in 0..2 * RING_BYTES_MIN / PAGE_BYTES as u64 {
        data.write(appending(B, 0, 0, "freed"));
        data.free_all();
    }
    data.write(appending(A, 0, 1, "ew"));
    assert_eq!(data.replay(), []);
    assert_eq!([data.text(A, 0), data.text(B, 0)], ["new", ""]);
}

#[test]
fn case_09_a_revoke_voids_the_earlier_entries_of_its_partition_only() {
    let mut data = Data::new();
    data.write_letters("old");
    let mut block = appending(B, 0, 0, "x");
    block.revoke(A);
    data.write(block);
    data.write_letters("n");
    assert_eq!(data.replay(), []);
    assert_eq!([data.text(A, 0), data.text(B, 0)], ["n", "x"]);
}

/// A data directory in which segment 0 of partition `A` was compacted to the text `-` after its journal entries were written.
fn with_a_compacted_segment() -> Data {
    let mut data = Data::new();
    data.write_letters("ab");
    data.write(appending(A, 2, 0, "c"));
    data.write(appending(A, 2, 1, "d"));
    fs::write(data.segment(A, 0), "-").unwrap();
    fs::write(data.segment(A, 2), "C").unwrap();
    data
}

#[test]
fn case_10_entries_below_the_recovery_point_are_ignored() {
    let data = with_a_compacted_segment();
    data.checkpoint(2, 1);
    assert_eq!(data.replay(), []);
    assert_eq!([data.text(A, 0), data.text(A, 2)], ["-", "Cd"]);
}

#[test]
fn case_10_a_compacted_log_without_a_recovery_point_replays_only_its_last_segment() {
    let data = with_a_compacted_segment();
    cleaner::checkpoint::mark_compacted(&data.dir_of(A)).unwrap();
    assert_eq!(data.replay(), []);
    assert_eq!([data.text(A, 0), data.text(A, 2)], ["-", "cd"]);
}

#[test]
fn case_11_only_a_missing_newest_segment_is_created() {
    let mut data = Data::new();
    data.write(appending(A, 0, 0, "deleted"));
    data.write(appending(A, 9, 0, "newest"));
    data.write(appending(B, 0, 0, "first"));
    fs::rename(data.segment(A, 0), data.segment(A, 5)).unwrap();
    fs::remove_file(data.segment(B, 0)).unwrap();
    assert_eq!(data.replay(), []);
    assert_eq!([data.text(A, 9), data.text(B, 0)], ["newest", "first"]);
    assert!(!data.segment(A, 0).exists());
}

#[test]
fn case_12_an_entry_after_the_end_of_its_segment_is_ignored() {
    let mut data = Data::new();
    data.write_letters("a");
    data.write(appending(A, 0, 2, "c"));
    data.write(appending(B, 4, 1, "y"));
    assert_eq!(data.replay(), []);
    assert_eq!(data.text(A, 0), "a");
    assert!(!data.segment(B, 4).exists());
}

#[test]
fn case_13_entries_of_a_deleted_topic_are_dropped_and_do_not_reach_its_successor() {
    let mut data = Data::new();
    let deleted = TopicPartition {
        topic: TopicId(uuid::Uuid::from_u128(8)),
        ..A
    };
    data.write(appending(deleted, 0, 0, "old"));
    assert_eq!(data.replay(), []);
    assert_eq!(data.text(A, 0), "");
    data.read().hold_only(&BTreeSet::new()).unwrap();
    assert_eq!(data.read().waiting_count(), 0);
    assert!(!data.is_guarded() && !Manifest::path(data.path()).exists());
}

#[test]
fn case_14_entries_of_an_unopened_partition_stay_guarded_until_it_is_released() {
    let mut data = Data::new();
    data.write_letters("a");
    data.write(appending(B, 0, 0, "x"));
    data.read().hold_only(&[B].into()).unwrap();
    assert_eq!(data.replay(), []);
    assert_eq!([data.text(A, 0), data.text(B, 0)], ["", "x"]);

    let journal = data.read();
    assert!(data.is_guarded() && journal.may_cover(B) && !journal.may_cover(A));
    fs::write(data.path().join(guard::META_PROPERTIES), "node.id=1\n").unwrap();
    journal.hold_only(&[B].into()).unwrap();
    journal.release(&[A].into()).unwrap();
    assert!(data.is_guarded(), "a lost guard is set again");
    journal.release(&[B].into()).unwrap();
    assert!(!data.is_guarded() && !Manifest::path(data.path()).exists());
}

#[test]
fn case_14_the_manifest_holds_more_partitions_than_it_can_list() {
    let mut data = Data::new();
    let mut unopened: BTreeSet<_> = (0..HELD_PARTITIONS_MAX as i32 + 2).map(partition).collect();
    for some in Vec::from_iter(unopened.clone()).chunks(200) {
        let mut block = BlockBuilder::default();
        for partition in some {
            block.append(*partition, Offset(0), run(0, "a"));
        }
        data.write(block);
    }
    unopened.remove(&A);
    data.read().hold_only(&unopened).unwrap();
    let journal = data.read();
    assert_eq!(journal.waiting_count(), HELD_PARTITIONS_MAX + 1);
    assert!(journal.losses().is_empty() && !journal.has_entries(A));
    journal.release(&[B].into()).unwrap();
    assert_eq!(data.read().waiting_count(), HELD_PARTITIONS_MAX);
}

#[test]
fn case_16_a_newer_format_version_is_an_error() {
    let data = Data::new();
    let frame = NumberedFrame {
        version: ACK_BUFFER_VERSION + 1,
        sequence: 2,
        body: b"new",
    };
    overwrite(&Manifest::path(data.path()), 0, &frame.encode());
    let error = StoredJournal::read(data.path()).unwrap_err().to_string();
    assert!(error.ends_with("needs a newer release"), "{error}");
}

#[test]
fn replay_extends_a_segment_to_whole_sectors_so_that_it_does_not_look_sealed() {
    for (stored, size_bytes) in [("", SECTOR_BYTES), ("ab", SECTOR_BYTES), ("abcd", 4)] {
        let mut data = Data::new();
        data.write(appending(A, 0, 0, "abcd"));
        fs::write(data.segment(A, 0), stored).unwrap();
        data.replay();
        assert_eq!(data.text(A, 0), "abcd");
        assert_eq!(fs::metadata(data.segment(A, 0)).unwrap().len(), size_bytes);
    }
}

#[test]
fn case_17_a_synced_end_reaches_the_next_start_until_the_journal_is_invalidated() {
    for held in [vec![], vec![B]] {
        let mut data = Data::new();
        data.write(appending(B, 0, 0, "x"));
        let ends = [(A, Offset(5))].into();
        let file = SyncedEndsFile::of(&data.rings[0]);
        file.write(&ends, true).unwrap();
        let start = || StoredJournal::read(data.path()).unwrap();
        assert!(start().outlives_restart(A), "after a kill");
        data.reboot();
        let journal = start();
        assert_eq!(journal.crash_of(A).synced_end(), Offset(5));
        journal.forget_synced_end(A);
        assert_eq!(journal.crash_of(A).synced_end(), Offset::ZERO);
        assert!(journal.outlives_restart(A));
        journal.hold_only(&BTreeSet::from_iter(held)).unwrap();
        assert!(!journal.outlives_restart(A));
        assert_eq!(start().crash_of(A).synced_end(), Offset::ZERO);
    }
}
