//! Salvages the intact batches from the damaged blocks of a journal ring file.
//!
//! | What is known of the block | Its batches | The offsets of its lost batches |
//! |---|---|---|
//! | Its summary (`summarized`) | Each is checked against the summary. | The summary has each log's end. |
//! | Its head, or only its place between other blocks (`search`) | They are searched for. Those whose entry head is lost need proof of their partition (`orphans`). | [`LostBytes`] bounds them. |
//!
//! Owns: which bytes of a damaged block belong to which partition.
//! Must never know: the segments.
//! Runs on: blocking threads.
//! After a crash: it changes no file.

pub mod orphans;
pub(super) mod salvaged;
mod search;
mod summarized;

use std::collections::BTreeMap;
use std::ops::Range;

use super::block::{Block, CRC_BYTES, HEAD_BYTES, MAGIC};
use super::damaged_block::DamagedBlock;
use super::read_bytes::InRing;
use super::recent_summaries::REPEATS_MAX;
use super::ring::{BlockSequence, HEADER_BYTES, RingHeader};
use super::summary::Summary;
use super::window::Window;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};
use corelog_io::file_error::FileError;
use salvaged::{LostBytes, Salvaged};
use search::{BlockEnd, Search};

/// A range of consecutive journal blocks, and their positions in the ring file.
#[derive(Clone, Debug)]
pub struct Span {
    pub blocks: Range<BlockSequence>,
    /// The end is below the start if the span wraps around the end of the file.
    pub positions: Range<u64>,
}

impl Span {
    pub fn of_block(sequence: BlockSequence, positions: Range<u64>) -> Self {
        let blocks = sequence..BlockSequence(sequence.0.saturating_add(1));
        Self { blocks, positions }
    }

    fn start(&self) -> InRing {
        InRing {
            block: self.blocks.start,
            position: FilePosition(self.positions.start),
        }
    }
}

/// A range of acknowledged journal blocks that the scan has not found.
struct Gap {
    span: Span,
    /// No known block follows, so the span's end is only an upper limit.
    is_last: bool,
}

pub struct DamagedRing<'a> {
    pub window: &'a mut Window,
    pub header: RingHeader,
    pub is_ack_buffer: bool,
    /// Whether the file's header is valid, so that the oldest block still needed (the tail) is known. If not, a missing block may just have been
    /// freed, and need not be a loss.
    pub is_tail_known: bool,
    pub promised_below: BlockSequence,
    /// The blocks that are already found or salvaged and need no further search, keyed by the first sequence number of each span.
    pub known: BTreeMap<BlockSequence, Span>,
}

impl DamagedRing<'_> {
    /// Salvages the ring's damaged and missing blocks. `heads` are the damaged blocks that the scan has recognized by their block head.
    pub fn salvage(mut self, heads: &[Span]) -> Result<Salvaged, FileError> {
        let mut out = Salvaged::default();
        for (sequence, summary) in self.summaries()? {
            let span = Span::of_block(sequence, summary.positions);
            let bytes = self.window.at(span.positions.start)?;
            summarized::salvage(bytes, span.start(), summary.entries, &mut out);
            self.known.insert(sequence, span);
        }
        for head in heads {
            let (sequence, start) = (head.blocks.start, head.positions.start);
            if self.is_missing(sequence)
                && let Some(block) = DamagedBlock::at(self.window.at(start)?, self.header.id)
            {
                let end = BlockEnd::At(block.length);
                Search::new(block.bytes, head.start(), end, &mut out).run(HEAD_BYTES);
                let size_bytes = (block.length + CRC_BYTES).next_multiple_of(PAGE_BYTES);
                let span = Span::of_block(sequence, start..start + size_bytes as u64);
                self.known.insert(sequence, span);
            }
        }
        for gap in self.gaps() {
            self.search_gap(&gap, &mut out)?;
        }
        out.lost.retain(|lost| lost.block < self.promised_below);
        out.entries.sort_by_key(|(place, _)| *place);
        Ok(out)
    }

    fn is_missing(&self, sequence: BlockSequence) -> bool {
        let before = self.known.range(..=sequence).next_back();
        sequence >= self.header.tail.sequence
            && before.is_none_or(|(_, span)| span.blocks.end <= sequence)
    }

    /// Finds the summaries (lists of partitions and batches) of the missing blocks. Copies of them may be in the file's header, in the blocks
    /// after each gap, and in the gaps themselves.
    fn summaries(&mut self) -> Result<BTreeMap<BlockSequence, Summary>, FileError> {
        const STEP_BYTES: usize = CHUNK_BYTES_MAX / 2;
        let after_gaps = self.known.values().map(|Span { positions, .. }| {
            let repeats_end = positions.start + (REPEATS_MAX * CHUNK_BYTES_MAX) as u64;
            positions.start..positions.end.min(repeats_end)
        });
        let mut areas: Vec<_> = std::iter::once(0..HEADER_BYTES).chain(after_gaps).collect();
        areas.extend(self.gaps().iter().flat_map(|gap| self.areas_of(gap)));
        if !self.is_tail_known {
            // Search the whole file: without the header, nothing shows where the gaps are, or how many blocks follow the last known one.
            areas.clear();
            areas.push(0..self.window.size_bytes);
        }
        let mut summaries = BTreeMap::new();
        for area in areas {
            // Read the area in overlapping windows, so that each summary lies wholly within one window.
            for start in (area.start..area.end.min(self.window.size_bytes)).step_by(STEP_BYTES) {
                let bytes = self.window.up_to_a_block(start..area.end)?;
                let found: Vec<_> = Summary::find_all(bytes, self.header.id).collect();
                let found = found.into_iter().map(|summary| (summary.sequence, summary));
                summaries.extend(found.filter(|(sequence, _)| self.is_missing(*sequence)));
            }
        }
        Ok(summaries)
    }

    fn gaps(&self) -> Vec<Gap> {
        let (tail, mut gaps) = (self.header.tail, Vec::new());
        let (mut sequence, mut position) = (tail.sequence, self.header.position_of(tail).0);
        for next in self.known.values().map(Some).chain([None]) {
            let next_sequence = next.map_or(self.promised_below, |next| next.blocks.start);
            let blocks = sequence..next_sequence.min(self.promised_below);
            if self.is_tail_known && !blocks.is_empty() {
                let bytes_max = (blocks.end.0 - sequence.0).saturating_mul(CHUNK_BYTES_MAX as u64);
                let end_max = position.saturating_add(bytes_max);
                let positions = position..next.map_or(end_max, |next| next.positions.start);
                gaps.push(Gap {
                    span: Span { blocks, positions },
                    is_last: next.is_none(),
                });
            }
            if let Some(next) = next {
                (sequence, position) = (next.blocks.end, next.positions.end);
            }
        }
        gaps
    }

    /// The file ranges that a gap covers. The second range is empty unless the gap wraps around the end of the file.
    fn areas_of(&self, gap: &Gap) -> [Range<u64>; 2] {
        let Range { start, end } = gap.span.positions;
        if start <= end {
            [start..end, 0..0]
        } else {
            [
                start..self.header.size_bytes.max(start),
                HEADER_BYTES..end.max(HEADER_BYTES),
            ]
        }
    }

    /// Whether the missing block after `position` may have gone to the start of the file instead.
    fn may_have_wrapped(&mut self, position: u64) -> Result<bool, FileError> {
        let left_bytes = self.header.size_bytes.saturating_sub(position);
        if !self.is_ack_buffer {
            return Ok(left_bytes < self.header.block_bytes_max() as u64);
        }
        // An ack buffer can wrap anywhere, but then the damaged block is the first in the file.
        let is_first_intact = Block::decode(self.window.at(HEADER_BYTES)?, |_| true).is_some();
        Ok(left_bytes < self.header.ack_buffer_block_bytes_max() as u64
            || position > HEADER_BYTES && !is_first_intact)
    }

    /// Searches a gap for entries, but only where its blocks must have been. Other space holds stale entries from earlier laps of the ring.
    fn search_gap(&mut self, gap: &Gap, out: &mut Salvaged) -> Result<(), FileError> {
        let Span { blocks, positions } = &gap.span;
        let [first, wrapped] = self.areas_of(gap);
        out.lost.push(LostBytes {
            block: BlockSequence(blocks.end.0 - 1),
            partition: None,
            size_bytes: (first.end - first.start) + (wrapped.end - wrapped.start),
        });
        let (mut area, end) = if !wrapped.is_empty() {
            (wrapped, BlockEnd::Within)
        } else if gap.is_last && self.may_have_wrapped(first.start)? {
            return Ok(());
        } else if gap.is_last || positions.end < positions.start {
            (first, BlockEnd::Unknown)
        } else {
            (first, BlockEnd::Within)
        };
        while !area.is_empty() {
            let bytes = self.window.up_to_a_block(area.clone())?;
            if bytes.is_empty() || Block::decode(bytes, |_| true).is_some() {
                break;
            }
            // If a block header is here, it belongs to some other block, which means that the disk has returned a stale page.
            let is_stale = bytes.starts_with(&MAGIC);
            if is_stale && end == BlockEnd::Unknown {
                break;
            }
            let place = InRing {
                block: blocks.start,
                position: FilePosition(area.start),
            };
            let from = if is_stale { PAGE_BYTES } else { HEAD_BYTES };
            area.start += Search::new(bytes, place, end, out).run(from) as u64;
            if end == BlockEnd::Unknown {
                break;
            }
        }
        Ok(())
    }
}
