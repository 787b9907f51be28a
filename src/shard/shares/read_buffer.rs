//! The batches that a share partition has read and not yet delivered. One read thus serves several fetches, and the next read starts where
//! the previous one ended, so it can reuse an open download from the remote store.

use std::collections::VecDeque;
use std::ops::Range;

use crate::read_item::ReadDone;
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, IsolationLevel, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_storage::reading::byte_run::ByteRun;

/// The estimated size of a record, until the first read has measured it.
const ASSUMED_BYTES_PER_OFFSET: usize = 256;

/// A range of offsets: one batch, or a gap between batches.
pub struct Span {
    pub offsets: Range<Offset>,
    /// `None` if the offsets have nothing to deliver: a gap, a transaction marker, or an empty or aborted batch.
    pub batch: Option<ByteRun>,
}

#[derive(Default)]
pub struct ReadBuffer {
    /// Each begins where the previous one ends.
    spans: VecDeque<Span>,
    isolation: IsolationLevel,
    size_bytes: usize,
    bytes_per_offset: Option<usize>,
    read_end: Option<Offset>,
}

impl ReadBuffer {
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Estimates the size of `offset_count` records from the average of the last read.
    pub fn bytes_for(&self, offset_count: usize) -> usize {
        offset_count.saturating_mul(self.bytes_per_offset.unwrap_or(ASSUMED_BYTES_PER_OFFSET))
    }

    /// The offset after the last batch that was read.
    pub fn read_end(&self) -> Option<Offset> {
        self.read_end
    }

    pub fn clear(&mut self) {
        (self.spans, self.size_bytes) = (VecDeque::new(), 0);
    }

    /// Replaces the contents with the result of a read from `offset`.
    pub fn fill(&mut self, offset: Offset, isolation: IsolationLevel, done: ReadDone) {
        self.clear();
        let mut run = ByteRun::starting_at(FilePosition::ZERO);
        done.records.into_iter().for_each(|piece| run.push(piece));
        let (mut next, mut offset_count, mut bytes) = (offset, 0, [0; RECORD_BATCH_HEADER_BYTES]);
        while run.cursor().copy_at(run.start(), &mut bytes) {
            let header =
                RecordBatchHeader::from_array(&bytes).expect("a read returns whole batches");
            let batch = run.split_to(header.size_bytes());
            let is_aborted = header.attributes.is_transactional()
                && done.aborted.iter().any(|aborted| {
                    aborted.producer_id == header.producer_id
                        && (aborted.first_offset..aborted.marker_offset)
                            .contains(&header.base_offset)
                });
            if next < header.base_offset {
                self.spans.push_back(Span {
                    offsets: next..header.base_offset,
                    batch: None,
                });
            }
            let batch = (header.record_count > 0 && !header.attributes.is_control() && !is_aborted)
                .then_some(batch);
            self.size_bytes += batch.as_ref().map_or(0, ByteRun::len);
            next = header.next_offset();
            offset_count += next.since(header.base_offset) as usize;
            self.spans.push_back(Span {
                offsets: header.base_offset..next,
                batch,
            });
        }
        (self.isolation, self.read_end) = (isolation, Some(next));
        self.bytes_per_offset = done
            .records_bytes
            .checked_div(offset_count)
            .map(|bytes| bytes + 1)
            .or(self.bytes_per_offset);
    }

    /// The span with `offset`. Drops the spans before it.
    pub fn seek(&mut self, offset: Offset, isolation: IsolationLevel) -> Option<&Span> {
        let passed_count = self
            .spans
            .partition_point(|span| span.offsets.end <= offset);
        for span in self.spans.drain(..passed_count) {
            self.size_bytes -= span.batch.map_or(0, |batch| batch.len());
        }
        self.spans
            .front()
            .filter(|span| span.offsets.start <= offset && self.isolation == isolation)
    }
}
