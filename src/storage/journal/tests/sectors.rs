//! Destroys each sector of a journal in turn, and then replays and recovers partitions that have no other replica.

use std::ops::Range;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::directory::partition_files::PartitionFiles;
use crate::journal::block::CRC_BYTES;
use crate::journal::entry::ENTRY_HEAD_BYTES;
use crate::journal::recent_summaries::RecentSummaries;
use crate::journal::stored::ReplayTarget;
use crate::journal::summary::Checksummed;
use crate::recovery::recover::{Crash, Repair, recover_after};
use crate::recovery::rules::RecoveryRules;
use corelog_base::model::TimestampMs;
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::{RecordBatchHeader, header};

const SECTOR: usize = 512;
/// The last partition stays empty.
const PARTITION_COUNT: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    WithSummaries,
    /// Without block summaries, as releases up to 0.2.0 write the journal.
    Released,
}

#[derive(Clone, Copy, Debug)]
enum Fill {
    Zeros,
    Garbage,
    /// The bytes at the same position of another journal, which has the same layout but different records.
    Stale,
}

/// A batch with one record, and the positions in the journal ring file of the batch, its entry head and its block.
struct Batch {
    bytes: Vec<u8>,
    in_ring: Range<usize>,
    head: Range<usize>,
    block: usize,
}

#[derive(Default)]
struct WrittenLog {
    batches: Vec<Batch>,
    size_bytes: usize,
    /// The bytes that bypassed the journal and were written straight to the segment.
    segment: Vec<u8>,
}

/// A partition, its number of new batches, and whether their first sector bypasses the journal.
type Appended = (usize, usize, bool);

struct Journaled {
    data: Data,
    format: Format,
    summaries: RecentSummaries,
    logs: [WrittenLog; PARTITION_COUNT],
    blocks: Vec<Range<usize>>,
    sizes: StdRng,
    values: StdRng,
}

impl Journaled {
    fn new(format: Format, value_seed: u64) -> Self {
        Self {
            data: Data::new(),
            format,
            summaries: RecentSummaries::default(),
            logs: Default::default(),
            blocks: Vec::new(),
            sizes: StdRng::seed_from_u64(corelog_io::random::test_seed()),
            values: StdRng::seed_from_u64(value_seed),
        }
    }

    /// Builds a journal in which several partitions have the same offsets, and whose blocks wrap around the end of the ring file.
    fn mixed(format: Format, value_seed: u64) -> Self {
        let mut journal = Self::new(format, value_seed);
        for _ in 0..(RING_BYTES_MIN - HEADER_BYTES) / PAGE_BYTES as u64 - 7 {
            journal.data.write(appending(partition(3), 0, 0, "freed"));
            journal.data.free_all();
        }
        journal.write(&[(0, 12, false), (1, 12, false), (2, 12, false)]);
        journal.write(&[(0, 1, false)]);
        journal.write(&[(1, 1, false), (2, 1, false)]);
        journal.write(&[(2, 14, true), (0, 14, false), (1, 14, true)]);
        journal.write(&[(1, 1, false)]);
        journal.write(&[(0, 3, false)]);
        journal.store_header();
        journal
    }

    fn write(&mut self, entries: &[Appended]) {
        let (mut block, mut added) = (BlockBuilder::default(), Vec::new());
        for &(index, batch_count, bypasses) in entries {
            let log = &mut self.logs[index];
            let offsets = log.batches.len()..log.batches.len() + batch_count;
            let new_batch = |offset: usize| {
                let value_bytes = self.sizes.random_range(20..300);
                let value: Vec<u8> = (0..value_bytes).map(|_| self.values.random()).collect();
                let mut bytes = BatchBuilder::new()
                    .record(TimestampMs(1), None, Some(&value))
                    .build();
                header::stamp(
                    bytes.first_chunk_mut().unwrap(),
                    Offset(offset as i64),
                    LeaderEpoch(0),
                );
                bytes
            };
            let batches: Vec<_> = offsets.clone().map(new_batch).collect();
            let (all, mut start) = (batches.concat(), log.size_bytes);
            if bypasses {
                start = (start + 1).next_multiple_of(SECTOR);
                log.segment.resize(log.size_bytes, 0);
                log.segment.extend(&all[..start - log.size_bytes]);
            }
            let mut run = ByteRun::starting_at(FilePosition(start as u64));
            run.push(all[start - log.size_bytes..].to_vec().into());
            let head = block.size_bytes() - CRC_BYTES;
            let headers = batches
                .iter()
                .rev()
                .map(|bytes| RecordBatchHeader::parse(bytes).unwrap());
            block.append_batches(
                partition(index as i32),
                (Offset::ZERO, Offset(offsets.end as i64)),
                run,
                headers.map(|header| Checksummed::batch(&header)),
            );
            for bytes in batches {
                let in_block = [log.size_bytes, log.size_bytes + bytes.len()]
                    .map(|position| head + ENTRY_HEAD_BYTES + position.saturating_sub(start));
                log.size_bytes += bytes.len();
                added.push((index, bytes, head, in_block));
            }
        }
        let block = self.submit(block);
        for (index, bytes, head, [start, end]) in added {
            self.logs[index].batches.push(Batch {
                bytes,
                in_ring: block + start..block + end,
                head: block + head..block + head + ENTRY_HEAD_BYTES,
                block,
            });
        }
    }

    fn truncate_to_nothing(&mut self, index: usize) {
        let mut block = BlockBuilder::default();
        block.revoke(partition(index as i32));
        self.submit(block);
        self.logs[index] = WrittenLog::default();
    }

    fn submit(&mut self, mut block: BlockBuilder) -> usize {
        let (head, position) = match self.format {
            Format::WithSummaries => self.summaries.place(&mut block, self.data.ring()),
            Format::Released => self.data.ring().place(block.size_bytes()),
        };
        let mut bytes = block.encode(head, &ChunkPool::new(0)).bytes().to_vec();
        let start = position.0 as usize;
        self.blocks.push(start..start + bytes.len());
        bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
        overwrite(&self.data.ring_path(), position.0, &bytes);
        self.data.ring().on_written();
        start
    }

    fn store_header(&mut self) {
        let tail = self.data.ring().tail();
        let mut bytes = Vec::new();
        let position = self
            .summaries
            .put_header(self.data.ring(), tail, &mut bytes);
        overwrite(&self.data.ring_path(), position.0, &bytes);
    }

    fn sectors(&self, size_bytes: usize) -> Vec<Range<usize>> {
        let starts = self
            .blocks
            .iter()
            .flat_map(|block| block.clone().step_by(size_bytes));
        starts.map(|start| start..start + size_bytes).collect()
    }

    fn start_of_block(&self, index: usize, size_bytes: usize) -> Range<usize> {
        self.blocks[index].start..self.blocks[index].start + size_bytes
    }

    /// Replays and recovers partition `index`. Returns its non-empty batches and its log end offset.
    fn recover(&self, journal: &StoredJournal, index: usize) -> (Vec<Vec<u8>>, usize) {
        let partition = partition(index as i32);
        let dir = self.data.dir_of(partition);
        let _absent = fs::remove_dir_all(&dir);
        fs::create_dir(&dir).unwrap();
        if !self.logs[index].segment.is_empty() {
            fs::write(self.data.segment(partition, 0), &self.logs[index].segment).unwrap();
        }
        let target = ReplayTarget {
            partition,
            dir: dir.clone(),
            is_only_replica: true,
        };
        journal.replay_into(target).unwrap();
        let rules = RecoveryRules {
            index_interval_bytes: 4096,
            now_ns: 0,
            may_lack_synced: true,
        };
        let repair = Repair::Salvage {
            lost_entries: Some(journal.lost_entries(partition, Some(ShardId(0)))),
            remote_end: None,
        };
        let recovered = recover_after(Crash::Kill, &dir, partition, &rules, repair).unwrap();
        let mut batches = Vec::new();
        for segment in PartitionFiles::list(&dir).unwrap().segments.keys() {
            let mut bytes = fs::read(self.data.segment(partition, segment.0)).unwrap();
            while let Ok(header) = RecordBatchHeader::parse(&bytes) {
                let batch = bytes.drain(..header.size_bytes()).collect();
                batches.extend((header.record_count > 0).then_some(batch));
            }
        }
        (batches, recovered.log_end_offset.0 as usize)
    }

    /// Overwrites `sectors` of the ring file with `fill`, and checks the recovered logs. Returns how many intact batches were lost because their
    /// entry or block head was destroyed, and how many offsets were skipped needlessly.
    fn check(&mut self, sectors: &[Range<usize>], fill: Fill) -> (usize, usize) {
        let whole = fs::read(self.data.ring_path()).unwrap();
        let mut ring = whole.clone();
        for sector in sectors {
            let bytes = &mut ring[sector.clone()];
            match fill {
                Fill::Zeros => bytes.fill(0),
                Fill::Garbage => bytes.fill_with(|| self.values.random()),
                Fill::Stale => {
                    let other = Self::mixed(self.format, u64::MAX);
                    bytes.copy_from_slice(
                        &fs::read(other.data.ring_path()).unwrap()[sector.clone()],
                    );
                }
            }
        }
        fs::write(self.data.ring_path(), &ring).unwrap();
        let is_intact = |bytes: &Range<usize>| ring[bytes.clone()] == whole[bytes.clone()];
        let (journal, mut orphan_count, mut skipped_count) = (self.data.read(), 0, 0);
        for (index, log) in self.logs.iter().enumerate() {
            let case = format!(
                "partition {index}, {fill:?} in {sectors:?} of {:?}",
                self.blocks
            );
            let (kept, log_end) = self.recover(&journal, index);
            let is_own = |bytes: &Vec<u8>| log.batches.iter().any(|batch| batch.bytes == *bytes);
            assert!(kept.iter().all(is_own), "a foreign batch: {case}");
            assert!(
                log_end >= log.batches.len(),
                "offset {log_end} is assigned again: {case}"
            );
            skipped_count += log_end - log.batches.len();
            for (offset, batch) in log.batches.iter().enumerate() {
                if is_intact(&batch.in_ring) && !kept.contains(&batch.bytes) {
                    // If a block's head is destroyed and no block follows closely, its end is unknown, so its batches may be lost.
                    let is_followed = self.blocks.iter().any(|block| {
                        block.start > batch.block && block.start - batch.block <= 4 * PAGE_BYTES
                    });
                    let is_located = is_followed || is_intact(&(batch.block..batch.block + 48));
                    assert!(
                        !(is_intact(&batch.head) && is_located),
                        "offset {offset} is lost: {case}"
                    );
                    orphan_count += 1;
                }
            }
        }
        fs::write(self.data.ring_path(), whole).unwrap();
        (orphan_count, skipped_count)
    }
}

#[test]
fn a_lost_sector_costs_only_its_own_batches_and_no_offset_is_assigned_again() {
    let mut journal = Journaled::mixed(Format::WithSummaries, 0);
    for sector in [SECTOR, PAGE_BYTES]
        .map(|size_bytes| journal.sectors(size_bytes))
        .concat()
    {
        for fill in [Fill::Zeros, Fill::Garbage, Fill::Stale] {
            let sectors = [sector.clone()];
            assert_eq!(
                journal.check(&sectors, fill),
                (0, 0),
                "{fill:?} in {sectors:?}"
            );
        }
    }
}

#[test]
fn lost_sectors_in_several_blocks_cost_only_their_own_batches() {
    let mut journal = Journaled::mixed(Format::WithSummaries, 0);
    let all = [SECTOR, PAGE_BYTES]
        .map(|size_bytes| journal.sectors(size_bytes))
        .concat();
    for fill in [Fill::Zeros, Fill::Garbage].repeat(15) {
        let sectors = [(); 5].map(|()| all[journal.sizes.random_range(0..all.len())].clone());
        assert_eq!(
            journal.check(&sectors, fill),
            (0, 0),
            "{fill:?} in {sectors:?}"
        );
    }
}

#[test]
fn later_blocks_have_the_summary_that_the_header_lacks() {
    let mut journal = Journaled::new(Format::WithSummaries, 0);
    for index in 0..3 {
        journal.write(&[(index, 30, false)]);
    }
    let first_page = journal.start_of_block(0, PAGE_BYTES);
    let end = journal.blocks[0].end;
    let sectors = [
        first_page,
        end - SECTOR..end,
        journal.start_of_block(1, SECTOR),
    ];
    assert_eq!(journal.check(&sectors, Fill::Zeros), (0, 0));
}

#[test]
fn a_ring_without_its_header_keeps_the_batches_of_its_damaged_newest_blocks() {
    let mut journal = Journaled::new(Format::WithSummaries, 0);
    for index in 0..3 {
        journal.write(&[(index, 8, false)]);
    }
    let sectors = [
        0..HEADER_BYTES as usize,
        journal.start_of_block(1, SECTOR),
        journal.start_of_block(2, SECTOR),
    ];
    assert_eq!(journal.check(&sectors, Fill::Zeros), (0, 0));
}

#[test]
fn offsets_are_skipped_when_a_block_is_lost_with_all_its_summaries() {
    let mut journal = Journaled::new(Format::WithSummaries, 0);
    journal.write(&[(0, 2, false)]);
    for _ in 0..12 {
        journal.write(&[(1, 1, false)]);
    }
    let (_, skipped_count) =
        journal.check(&[journal.start_of_block(0, 12 * PAGE_BYTES)], Fill::Zeros);
    assert!(skipped_count > 0);
}

#[test]
fn a_released_journal_keeps_the_batches_of_intact_heads_and_no_offset_is_assigned_again() {
    let mut journal = Journaled::mixed(Format::Released, 0);
    for sector in [SECTOR, PAGE_BYTES]
        .map(|size_bytes| journal.sectors(size_bytes))
        .concat()
    {
        for fill in [Fill::Zeros, Fill::Garbage] {
            journal.check(std::slice::from_ref(&sector), fill);
        }
    }
}

#[test]
fn a_released_journal_keeps_the_batches_of_a_lost_head_that_a_later_entry_continues() {
    let mut journal = Journaled::new(Format::Released, 0);
    journal.write(&[(0, 50, false), (1, 50, false)]);
    journal.write(&[(0, 1, false), (1, 1, false)]);
    let between = journal.logs[1].batches[0].head.start;
    for size_bytes in [SECTOR, PAGE_BYTES] {
        for start in [journal.blocks[0].start, between - between % size_bytes] {
            for fill in [Fill::Zeros, Fill::Garbage] {
                let sector = start..start + size_bytes;
                let (orphan_count, _) = journal.check(&[sector], fill);
                assert_eq!(orphan_count, 0, "{fill:?} at {start}");
            }
        }
    }
}

#[test]
fn a_lost_revoke_entry_revives_no_truncated_record() {
    for (format, next_partition) in [
        (Format::WithSummaries, 1),
        (Format::WithSummaries, 0),
        (Format::Released, 0),
    ] {
        let mut journal = Journaled::new(format, 0);
        journal.write(&[(0, 10, false)]);
        journal.truncate_to_nothing(0);
        journal.write(&[(next_partition, 1, false)]);
        journal.check(&[journal.start_of_block(1, PAGE_BYTES)], Fill::Zeros);
    }
}

#[test]
fn a_last_batch_that_has_lost_only_its_base_offset_does_not_end_the_log_early() {
    for format in [Format::WithSummaries, Format::Released] {
        let mut journal = Journaled::new(format, 0);
        journal.write(&[(0, 10, false)]);
        journal.store_header();
        let end = journal.logs[0].batches[9].in_ring.start + size_of::<Offset>();
        for _ in 0..4 {
            let sector = end - SECTOR..end;
            let (_, skipped_count) = journal.check(&[sector], Fill::Garbage);
            assert!(skipped_count <= 8 * PAGE_BYTES);
        }
    }
}
