//! Searches a damaged journal block for entry headers (heads) and intact batches, when no summary of the block's contents has survived. The
//! heads have no checksum of their own.

use std::cell::Cell;
use std::ops::Range;

use super::salvaged::{Append, LostBytes, Salvaged, Unowned};
use crate::journal::block::{CRC_BYTES, take_append};
use crate::journal::entry::{ENTRY_HEAD_BYTES, Entry};
use crate::journal::read_bytes::{InRing, Trust};
use crate::journal::summary::NO_PARTITION;
use corelog_base::model::limits::{PAGE_BYTES, RECORD_BATCH_HEADER_BYTES, SECTOR_BYTES};
use corelog_base::model::{Offset, TopicPartition};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::header::CRC_COVERS_FROM;

/// Bounds the CRC work of a search, because record bytes can imitate thousands of batch headers. Once this many bytes have failed their
/// CRC, a batch larger than a page is checked only at the start of an entry or right after an intact batch.
const FAILED_CRC_BYTES_MAX: usize = 32 * 1024 * 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockEnd {
    /// The block ends at this length, which comes from its head. The file may end earlier.
    At(usize),
    /// The block's end is unknown, but all the searched bytes belong to this block or to later blocks.
    Within,
    /// The block's end is unknown, and any later page may be stale data from before the circular journal file last wrapped around.
    Unknown,
}

/// Adjacent intact batches with consecutive offsets.
struct Batches {
    bytes: Range<usize>,
    offsets: Range<Offset>,
}

impl Batches {
    /// Whether the offsets of these batches can be trusted. No CRC covers a base offset, so a lost sector that ends within the first bytes of
    /// a batch header changes the offsets of a batch that still passes its CRC.
    fn has_reliable_offsets(&self, segment: Offset, entry_start: usize) -> bool {
        let to_sector_end_bytes =
            self.bytes.start.next_multiple_of(SECTOR_BYTES as usize) - self.bytes.start;
        let is_header_split = (1..CRC_COVERS_FROM).contains(&to_sector_end_bytes);
        (self.bytes.start == entry_start || !is_header_split)
            && (0..=i32::MAX.into()).contains(&self.offsets.end.0.saturating_sub(segment.0))
    }
}

pub(super) struct Search<'a> {
    bytes: &'a [u8],
    start: InRing,
    end: BlockEnd,
    failed_crc_bytes: Cell<usize>,
    out: &'a mut Salvaged,
}

impl<'a> Search<'a> {
    pub fn new(bytes: &'a [u8], start: InRing, end: BlockEnd, out: &'a mut Salvaged) -> Self {
        Self {
            bytes,
            start,
            end,
            failed_crc_bytes: Cell::new(0),
            out,
        }
    }

    /// Searches the block from byte `from` on, and adds what it finds to `out`. Returns the block's size including its padding.
    pub fn run(mut self, from: usize) -> usize {
        let mut at = from;
        while at < self.bytes.len() && (at == from || !self.is_block_end(at)) {
            at = match self.append_at(at) {
                Some((append, bytes)) if append.partition == NO_PARTITION => bytes.end,
                Some((append, bytes)) => self.salvage_append(append, bytes),
                None => self.pass_lost_head(at),
            };
        }
        (at + CRC_BYTES)
            .min(self.bytes.len())
            .next_multiple_of(PAGE_BYTES)
    }

    /// Skips an entry whose head at `from` is lost, and records its bytes as having no known partition. Returns where the next entry starts.
    fn pass_lost_head(&mut self, from: usize) -> usize {
        let all_bytes = self.bytes.len();
        let limit = match self.end {
            BlockEnd::Unknown => all_bytes.min((from + 1).next_multiple_of(PAGE_BYTES)),
            BlockEnd::At(_) | BlockEnd::Within => all_bytes,
        };
        let (mut at, mut orphans) = (from + 1, None);
        while at < limit && orphans.is_none() && !self.is_corroborated_head(at) {
            let found = self.search_batches_at(at..all_bytes);
            at = found.as_ref().map_or(at + 1, |found| found.bytes.end);
            orphans = found.filter(|found| self.is_entry_end(found.bytes.end));
        }
        if at >= limit && orphans.is_none() {
            at = all_bytes;
        }
        self.out.unowned.push(Unowned {
            place: self.start.plus(from),
            size_bytes: at - from,
            orphans: orphans.map(|found| (found.bytes.len(), found.offsets.end)),
        });
        self.report_lost(None, at - from);
        at
    }

    /// Salvages an append entry whose header is readable. `declared` is the byte range that the header claims. Returns where the next entry starts.
    fn salvage_append(&mut self, append: Append, declared: Range<usize>) -> usize {
        let (found, end) = self.batches_in(declared.clone());
        let (start, present_end) = (declared.start, end.min(self.bytes.len()));
        let last = found.last().filter(|last| {
            last.bytes.end == end && last.has_reliable_offsets(append.segment, start)
        });
        let mut pieces = Vec::new();
        if found.first().is_none_or(|first| first.bytes.start > start) {
            let lead_end = if may_start_inside_batch(append) {
                present_end
            } else {
                start
            };
            pieces.push((start..lead_end, Trust::Continuation));
        }
        let (mut kept_end, mut next_offset) = (start, None);
        for batches in &found {
            // Keep batches in the middle of the entry only if their offsets are in order. Other intact batches are stale, or are part of the value
            // of a damaged record.
            let is_in_order = (next_offset.is_some() || last.is_some())
                && next_offset.is_none_or(|offset| offset < batches.offsets.start)
                && last.is_none_or(|last| batches.offsets.end < last.offsets.start)
                && self.is_continued(batches);
            if batches.bytes.start == start || batches.bytes.end == end || is_in_order {
                pieces.extend(self.damaged_batch(kept_end..batches.bytes.start));
                pieces.push((batches.bytes.clone(), Trust::Unverified));
                (kept_end, next_offset) = (batches.bytes.end, Some(batches.offsets.end));
            }
        }
        pieces.extend(self.damaged_batch(kept_end..present_end));
        for (bytes, trust) in pieces {
            self.out
                .keep(append, bytes.start - start..bytes.end - start, trust, None);
        }
        let log_end = last.map(|last| last.offsets.end);
        self.out
            .keep(append, end - start..end - start, Trust::Unverified, log_end);
        if log_end.is_none() {
            self.report_lost(Some(append.partition), end - start);
        }
        end
    }

    /// Returns the intact batches of an append entry, and where the entry ends. If the `declared` end is no entry boundary, the search stops
    /// at the next entry head, because a damaged length would otherwise include the batches of the next entry.
    fn batches_in(&self, declared: Range<usize>) -> (Vec<Batches>, usize) {
        let (is_delimited, end) = (
            self.is_entry_end(declared.end),
            declared.end.min(self.bytes.len()),
        );
        let mut found = Vec::from_iter(self.batches_at(declared.start..end));
        let mut at = found.last().map_or(declared.start, |first| first.bytes.end);
        while at < end {
            if !is_delimited && self.is_corroborated_head(at) {
                return (found, at);
            }
            let batches = self.search_batches_at(at..end);
            at = batches.as_ref().map_or(at + 1, |batches| batches.bytes.end);
            found.extend(batches);
        }
        (found, declared.end)
    }

    /// The part of a damaged batch that recovery can use: its header, or all its remaining bytes if the ring file ends inside the batch.
    fn damaged_batch(&self, bytes: Range<usize>) -> Option<(Range<usize>, Trust)> {
        let header = RecordBatchHeader::parse(&self.bytes[bytes.clone()]).ok();
        let is_cut_short =
            bytes.start + header.filter(has_all_records)?.size_bytes() > self.bytes.len();
        let end = if is_cut_short {
            bytes.end
        } else {
            bytes.start + RECORD_BATCH_HEADER_BYTES
        };
        Some((bytes.start..end, Trust::Unverified))
    }

    /// Whether `batches` are followed by the base offset that the next batch must have. Only bytes up to the end of the sector are compared.
    fn is_continued(&self, batches: &Batches) -> bool {
        let (end, next) = (batches.bytes.end, batches.offsets.end.0.to_be_bytes());
        let in_sector_bytes = end.next_multiple_of(SECTOR_BYTES as usize) - end;
        self.bytes[end..].starts_with(&next[..in_sector_bytes.min(next.len())])
    }

    fn search_batches_at(&self, within: Range<usize>) -> Option<Batches> {
        let header = RecordBatchHeader::parse(&self.bytes[within.clone()]).ok()?;
        let is_affordable =
            self.failed_crc_bytes.get() < FAILED_CRC_BYTES_MAX || header.size_bytes() <= PAGE_BYTES;
        is_affordable.then(|| self.batches_at(within))?
    }

    fn batches_at(&self, within: Range<usize>) -> Option<Batches> {
        let (mut at, mut offsets) = (within.start, None::<Range<Offset>>);
        while let Ok(header) = RecordBatchHeader::parse(&self.bytes[at..within.end])
            && header.counts_fit()
            && offsets
                .as_ref()
                .is_none_or(|before| before.end == header.base_offset)
            && let Some(batch) = self.bytes[at..within.end].get(..header.size_bytes())
        {
            if !header.crc_fits(batch) {
                self.failed_crc_bytes.update(|bytes| bytes + batch.len());
                break;
            }
            let first = offsets.map_or(header.base_offset, |before| before.start);
            (at, offsets) = (at + batch.len(), Some(first..header.next_offset()));
        }
        Some(Batches {
            bytes: within.start..at,
            offsets: offsets?,
        })
    }

    /// Whether a plausible entry head is at `at`: its length must lead to an entry boundary, or its data must start with an intact batch.
    fn is_corroborated_head(&self, at: usize) -> bool {
        self.append_at(at).is_some_and(|(append, bytes)| {
            let present = bytes.start..bytes.end.min(self.bytes.len());
            append.partition != NO_PARTITION
                && (self.is_entry_end(bytes.end) || self.search_batches_at(present).is_some())
        })
    }

    fn is_entry_end(&self, at: usize) -> bool {
        self.append_at(at).is_some() || self.is_block_end(at)
    }

    fn is_block_end(&self, at: usize) -> bool {
        if let BlockEnd::At(length) = self.end {
            return at == length;
        }
        let end = at + CRC_BYTES;
        let padding = self.bytes.get(end..end.next_multiple_of(PAGE_BYTES));
        self.append_at(at).is_none()
            && padding.is_some_and(|padding| padding.iter().all(|byte| *byte == 0))
    }

    /// Decodes the append entry whose head is at `at`, and returns it with the range of its bytes. `None` if that range exceeds the block.
    fn append_at(&self, at: usize) -> Option<(Append, Range<usize>)> {
        let Entry::Append {
            partition,
            segment,
            position,
            bytes: len_bytes,
        } = take_append(&mut self.bytes.get(at..)?)?
        else {
            return None;
        };
        let length = match self.end {
            BlockEnd::At(length) => length,
            BlockEnd::Within | BlockEnd::Unknown => self.bytes.len(),
        };
        let start = at + ENTRY_HEAD_BYTES;
        let append = Append {
            partition,
            segment,
            position,
            place: self.start.plus(start),
        };
        (len_bytes > 0 && start + len_bytes <= length).then_some((append, start..start + len_bytes))
    }

    /// Records `size_bytes` of this block as lost. Does nothing if the block's header is lost too: `search_gap` reports such a block as lost in full.
    fn report_lost(&mut self, partition: Option<TopicPartition>, size_bytes: usize) {
        if matches!(self.end, BlockEnd::At(_)) {
            self.out.lost.push(LostBytes {
                block: self.start.block,
                partition,
                size_bytes: size_bytes as u64,
            });
        }
    }
}

/// Whether the record count, which is the header's last field, agrees with the last offset delta.
pub(super) fn has_all_records(header: &RecordBatchHeader) -> bool {
    header.record_count.checked_sub(1) == Some(header.last_offset_delta)
}

fn may_start_inside_batch(append: Append) -> bool {
    append.position.0 > 0 && append.position.0.is_multiple_of(SECTOR_BYTES)
}
