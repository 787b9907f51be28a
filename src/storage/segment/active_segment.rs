//! The active segment: the only file of a log that is appended to.

use std::cell::OnceCell;
use std::path::{Path, PathBuf};

use crate::index::index_builder::{IndexBuilder, IndexLengths};
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use crate::segment::segment_times::SegmentTimes;
use crate::segment::space::PreparedSpace;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{FilePosition, Offset, TimestampMs};
use corelog_base::record::header::RecordBatchHeader;
use corelog_io::bad_sectors;
use corelog_io::file_error::FileError;
use corelog_io::random;

/// The topic configs that decide when the log rolls to a new segment.
#[derive(Clone, Copy, Debug)]
pub struct RollRules {
    pub segment_bytes: u64,
    pub segment_ms: u64,
    /// `segment.jitter.ms`
    pub jitter_ms: u64,
    /// `segment.index.bytes`, in entries.
    pub index_entries_max: usize,
}

impl RollRules {
    /// The exclusive upper bound on the roll jitter, which is subtracted from `segment.ms`. It is capped at 2^31, as in Kafka.
    fn jitter_bound_ms(self) -> u64 {
        self.jitter_ms.min(self.segment_ms).min(1 << 31)
    }
}

pub struct ActiveSegment {
    base_offset: Offset,
    path: PathBuf,
    size: FilePosition,
    indexes: IndexBuilder,
    /// How many index entries are in the index files.
    saved: IndexLengths,
    times: SegmentTimes,
    /// The random number for this segment's roll jitter. It is drawn once, and taken modulo the topic's current jitter limit at each use.
    jitter_draw: OnceCell<u64>,
    pub space: PreparedSpace,
}

impl ActiveSegment {
    /// Continues a segment that holds `size` bytes, or starts an empty one.
    pub fn new(
        directory: &Path,
        base_offset: Offset,
        size: FilePosition,
        indexes: IndexBuilder,
        saved: IndexLengths,
        space: PreparedSpace,
    ) -> Self {
        Self {
            base_offset,
            path: directory
                .join(SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string()),
            size,
            indexes,
            saved,
            times: SegmentTimes::EMPTY,
            jitter_draw: OnceCell::new(),
            space,
        }
    }

    /// Sets the times that decide the segment's age for `segment.ms`, as recovery has read them from the segment's file.
    pub fn with_times(self, times: SegmentTimes) -> Self {
        Self { times, ..self }
    }

    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn size(&self) -> FilePosition {
        self.size
    }

    pub fn max_timestamp(&self) -> TimestampMs {
        self.indexes
            .latest()
            .map_or(TimestampMs::NONE, |latest| latest.timestamp)
    }

    /// When the last batch was appended, by the wall clock.
    pub fn last_append(&self) -> TimestampMs {
        self.times.last_append()
    }

    /// Whether the segment's first batch was appended longer ago than `segment.ms`, less the jitter.
    pub fn is_aged(&self, rules: RollRules, now: TimestampMs) -> bool {
        u64::try_from(self.times.age_ms(now)).is_ok_and(|age| age > self.roll_ms(rules))
    }

    /// `segment_ms` minus this segment's jitter.
    fn roll_ms(&self, rules: RollRules) -> u64 {
        match rules.jitter_bound_ms() {
            0 => rules.segment_ms,
            bound_ms => {
                let draw = self.jitter_draw.get_or_init(|| random::up_to(1 << 48));
                rules.segment_ms - draw % bound_ms
            }
        }
    }

    pub fn saved(&self) -> IndexLengths {
        self.saved
    }

    pub fn set_saved(&mut self, saved: IndexLengths) {
        self.saved = saved;
    }

    pub fn indexes(&self) -> &IndexBuilder {
        &self.indexes
    }

    pub(crate) fn thin_indexes(&mut self, spacing_bytes: u64) {
        self.indexes.thin(spacing_bytes, self.saved);
    }

    /// Whether a batch of `batch_bytes` with this largest timestamp, which would end at `last_offset`, belongs in the next segment.
    pub fn must_roll(
        &self,
        rules: RollRules,
        batch_bytes: u64,
        max_timestamp: TimestampMs,
        last_offset: Offset,
        now: TimestampMs,
    ) -> bool {
        if self.size == FilePosition::ZERO {
            return false;
        }
        let span_ms = self.times.span_ms(max_timestamp, now);
        let aged = u64::try_from(span_ms).is_ok_and(|span| span > self.roll_ms(rules));
        self.size.0 + batch_bytes > rules.segment_bytes.min(i32::MAX as u64)
            || aged
            || last_offset.since(self.base_offset) >= i64::from(i32::MAX)
            || self.indexes.lengths().offset_entries as usize >= rules.index_entries_max
    }

    /// Records a batch that is appended to this segment.
    pub fn on_append(&mut self, header: &RecordBatchHeader, now: TimestampMs) {
        let size_bytes = header.size_bytes() as u64;
        self.indexes
            .on_batch(header.last_offset(), header.newest_record(), self.size);
        self.size = self.size.plus(size_bytes);
        self.times.on_append(header.max_timestamp, now);
    }

    pub fn into_indexes(self) -> IndexBuilder {
        self.indexes
    }
}

/// Reads the partial last page of an active segment of `size_bytes`. The next write rewrites that page. Does blocking I/O.
pub fn read_tail_page(path: &Path, size_bytes: u64) -> Result<Box<[u8]>, FileError> {
    let mut page = vec![0; size_bytes as usize % PAGE_BYTES].into_boxed_slice();
    if !page.is_empty() {
        let file = bad_sectors::open(path).map_err(FileError::of("open", path))?;
        let position = size_bytes - page.len() as u64;
        file.read_exact_at(&mut page, position)
            .map_err(FileError::of("read", path))?;
    }
    Ok(page)
}
