//! Walks through the records of one partition, forward or backward.
//!
//! A fetch only reads forward, and offsets do not count records: compaction, transaction markers and aborted transactions leave gaps of any
//! length. So a backward step guesses a start offset, and uses the response only if it extends up to the records that were already read. The
//! guess moves further back while responses are small. After a response that ends too early, the next fetch starts halfway through the gap.

use std::collections::VecDeque;
use std::ops::{ControlFlow, Range};

use super::budget::Budget;
use super::kept::KeptRecord;
use super::leaders::{FETCH_BYTES, Fetched, Source};
use super::selection::{Direction, Selection};
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::record::records::{Record, RecordReader};
use corelog_base::record::{DecompressionLimits, RecordBatchHeader};

/// The memory limit for the decompression window, and separately for one decompressed record. A batch that needs more is skipped and reported.
const DECOMPRESSION_MEMORY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The bytes charged to the page's `Budget` per record, in addition to its fields, so that many tiny records cannot use much CPU.
const RECORD_COST_BYTES: usize = 16;

const SPAN_GROWTH: usize = 4;

pub struct Cursor<'a> {
    selection: &'a Selection,
    partition: i32,
    /// The readable offsets: from the log start offset to the last stable offset.
    log: Range<i64>,
    /// The boundary between read and unread offsets. Going forward, this is the next offset to read. Going backward, the offsets below it are unread.
    edge: i64,
    /// Records that were decoded but not yet taken for the page, in reading order.
    ahead: VecDeque<KeptRecord>,
    /// How far below `edge` the next backward fetch starts.
    span: i64,
    /// When reading backward, the end offset of the last fetch response that ended before `edge` and so could not be used.
    short_end: Option<i64>,
    /// One offset range that covers all batches that could not be decoded, and the first error.
    skipped: Option<(Range<i64>, String)>,
    failure: Option<String>,
}

struct Batch<'a> {
    header: RecordBatchHeader,
    bytes: &'a [u8],
    /// Whether the batch is a transaction marker or part of an aborted transaction, so that its records are not shown.
    is_hidden: bool,
}

impl<'a> Cursor<'a> {
    pub fn new(selection: &'a Selection, partition: i32, log: Range<i64>, offset: i64) -> Self {
        Self {
            selection,
            partition,
            edge: offset.min(log.end).max(log.start),
            log,
            ahead: VecDeque::new(),
            span: 1,
            short_end: None,
            skipped: None,
            failure: None,
        }
    }

    /// The offset from which a new cursor returns the records that were not taken from this one.
    pub fn position(&self) -> i64 {
        match (self.ahead.front(), self.selection.direction) {
            (None, _) => self.edge,
            (Some(record), Direction::Forward) => record.offset,
            (Some(record), Direction::Backward) => record.offset + 1,
        }
    }

    pub fn peek(&self) -> Option<&KeptRecord> {
        self.ahead.front()
    }

    pub fn take(&mut self) -> Option<KeptRecord> {
        self.ahead.pop_front()
    }

    pub fn failure(&self) -> Option<String> {
        self.failure.clone()
    }

    pub fn skipped(&self) -> Option<String> {
        let (offsets, reason) = self.skipped.as_ref()?;
        let (first, last) = (offsets.start, offsets.end - 1);
        Some(format!("records from offset {first} to {last}: {reason}"))
    }

    /// False once there is a record to take, the log has ended or a fetch has failed.
    pub fn needs_fetch(&self) -> bool {
        let last_edge = match self.selection.direction {
            Direction::Forward => self.log.end,
            Direction::Backward => self.log.start,
        };
        self.ahead.is_empty() && self.failure.is_none() && self.edge != last_edge
    }

    pub fn fetch(&mut self, source: &mut impl Source, budget: &mut Budget) {
        self.failure = self.step(source, budget).err();
    }

    fn step(&mut self, source: &mut impl Source, budget: &mut Budget) -> Result<(), String> {
        let from = match (self.selection.direction, self.short_end) {
            (Direction::Forward, _) => self.edge,
            (Direction::Backward, Some(end)) if end < self.edge => end + (self.edge - end) / 2,
            (Direction::Backward, _) => (self.edge - self.span).max(self.log.start),
        };
        let fetched = source.fetch(self.partition, from)?;
        budget.add_fetched(fetched.batches.len());
        let batches = whole_batches(&fetched)?;
        // Treat a response without a batch as an error, not as a gap in the offsets: even a gap at the end of the log has an empty batch.
        let end = batches
            .last()
            .map_or(from, |last| last.header.next_offset().0);
        if end <= from {
            return Err(format!("the leader sent no records for offset {from}"));
        }
        match self.selection.direction {
            Direction::Forward => self.read_forward(&batches, budget),
            Direction::Backward if end < self.edge => {
                (self.short_end, self.span) = (Some(end), end - from);
            }
            Direction::Backward => self.read_backward(&batches, from, budget),
        }
        Ok(())
    }

    fn read_forward(&mut self, batches: &[Batch<'_>], budget: &mut Budget) {
        for batch in batches {
            let records = self.decode(batch, self.edge..self.log.end, budget);
            self.ahead.extend(records);
            let read_end = match self.ahead.back() {
                Some(last) if self.room_count() == 0 => last.offset + 1,
                _ => batch.header.next_offset().0,
            };
            self.edge = read_end.max(self.edge).min(self.log.end);
            if self.room_count() == 0 || budget.reached_limit().is_some() {
                return;
            }
        }
    }

    /// Decodes `batches` from newest to oldest into `ahead`, and moves `edge` down. `batches` must hold all records from `from` up to `edge`.
    fn read_backward(&mut self, batches: &[Batch<'_>], from: i64, budget: &mut Budget) {
        let unread = &batches[..batches.partition_point(|batch| batch.base_offset() < self.edge)];
        let size_bytes: usize = unread.iter().map(|batch| batch.bytes.len()).sum();
        if size_bytes * SPAN_GROWTH < FETCH_BYTES {
            self.span = self.span.saturating_mul(SPAN_GROWTH as i64);
        }
        for batch in unread.iter().rev() {
            // The first batch may begin before `from`. Use those earlier records too if `ahead` has space, which saves fetches.
            let wanted = from.min(self.edge - self.room_count() as i64);
            let start = wanted.max(batch.base_offset()).max(self.log.start);
            let records = self.decode(batch, start..self.edge, budget);
            self.ahead.extend(records.into_iter().rev());
            self.edge = match self.ahead.back() {
                Some(last) if self.room_count() == 0 => last.offset,
                _ => start,
            };
            if self.room_count() == 0 || budget.reached_limit().is_some() {
                return;
            }
        }
        self.edge = self.edge.min(from);
    }

    fn room_count(&self) -> usize {
        self.selection.ahead_count_max() - self.ahead.len()
    }

    /// Returns the batch's records within `offsets`, oldest first. If `ahead` lacks space for all, it keeps those that come first in reading order.
    fn decode(
        &mut self,
        batch: &Batch<'_>,
        offsets: Range<i64>,
        budget: &mut Budget,
    ) -> VecDeque<KeptRecord> {
        let mut kept = VecDeque::new();
        if batch.is_hidden || batch.base_offset() >= offsets.end {
            return kept;
        }
        let (room_count, bytes_max) = (self.room_count(), self.selection.record_bytes_max());
        let result = batch.each_record(|record| {
            budget.add_decompressed(cost_bytes(record));
            let is_full = kept.len() == room_count;
            let is_forward = self.selection.direction == Direction::Forward;
            if record.offset.0 >= offsets.end || (is_full && is_forward) {
                return ControlFlow::Break(());
            }
            if record.offset.0 >= offsets.start && self.selection.admits_key(record.key) {
                if is_full {
                    kept.pop_front();
                }
                kept.push_back(KeptRecord::of(
                    self.partition,
                    &batch.header,
                    record,
                    bytes_max,
                ));
            }
            ControlFlow::Continue(())
        });
        if let Err(reason) = result {
            budget.add_decompressed(DECOMPRESSION_MEMORY_BYTES_MAX);
            let (start, end) = (batch.base_offset(), batch.header.next_offset().0);
            let (skipped, _) = self.skipped.get_or_insert((start..end, reason));
            *skipped = skipped.start.min(start)..skipped.end.max(end);
        }
        kept
    }
}

impl Batch<'_> {
    fn base_offset(&self) -> i64 {
        self.header.base_offset.0
    }

    fn each_record(
        &self,
        mut visit: impl FnMut(&Record<'_>) -> ControlFlow<()>,
    ) -> Result<(), String> {
        if !self.header.crc_fits(self.bytes) {
            return Err("the batch fails its checksum".to_owned());
        }
        let bounds = DecompressionLimits::holding(DECOMPRESSION_MEMORY_BYTES_MAX);
        let mut reader =
            RecordReader::new(self.bytes, bounds).map_err(|error| error.to_string())?;
        while let Some(record) = reader.next_record().map_err(|error| error.to_string())? {
            if visit(&record).is_break() {
                break;
            }
        }
        Ok(())
    }
}

fn whole_batches(fetched: &Fetched) -> Result<Vec<Batch<'_>>, String> {
    let (mut batches, mut filter) = (Vec::new(), fetched.filter.clone());
    let mut rest: &[u8] = &fetched.batches;
    while rest.len() >= RECORD_BATCH_HEADER_BYTES {
        let header = RecordBatchHeader::parse(rest).map_err(|error| error.to_string())?;
        let Some((bytes, after)) = rest.split_at_checked(header.size_bytes()) else {
            break;
        };
        batches.push(Batch {
            header,
            bytes,
            is_hidden: filter.hides(&header),
        });
        rest = after;
    }
    Ok(batches)
}

fn cost_bytes(record: &Record<'_>) -> usize {
    let size_bytes = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers = record.headers.iter();
    let header_bytes: usize = headers
        .map(|(key, value)| 2 + key.len() + size_bytes(value))
        .sum();
    RECORD_COST_BYTES + size_bytes(record.key) + size_bytes(record.value) + header_bytes
}
