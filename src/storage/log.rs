//! Combines the parts of one partition's log and enforces the invariants between them. Nothing here awaits.
//!
//! The invariants, most of which `invariants.rs` checks. "Durable" means safe from a process kill, except with `write.caching`:
//! - Only this module assigns offsets. Consecutive batches get consecutive offsets, without gaps.
//! - `log start <= planned start <= durable <= end`, and none of them ever decreases. [`LogMarks`] orders the write progress. A truncation
//!   closes this `Log` and opens a new one.
//! - The first segment begins at or below the log start offset, unless the records in between were evicted to the remote store.
//! - A batch is appended only into preallocated space, so on a full disk the batch is rejected before it gets an offset.
//! - The active segment ends at the log end.
//! - Only followers may read bytes above `durable`.
//! - A segment is sealed once every write to it has completed.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::appender::Appender;
use crate::cache::TailCache;
use crate::cleaner::cleaned_file::CleanedSegment;
use crate::cleaner::segment_group::SegmentGroup;
use crate::extent::Extent;
use crate::index::index_builder::{IndexBuilder, IndexLengths};
use crate::index::index_files::IndexTail;
use crate::index::segment_indexes::SegmentIndexes;
use crate::leader_epochs::LeaderEpochs;
use crate::marks::LogMarks;
use crate::producers::roll_snapshot::RollSnapshot;
use crate::recovery::recovered::FoundLog;
use crate::replicated_run::ReplicatedRun;
use crate::segment::active_segment::{ActiveSegment, RollRules};
use crate::segment::sealed_segment::SealedSegment;
use crate::segment::sealed_segments::{SealedSegments, ToSeal};
use crate::segment::segment_key::{LogId, SegmentKey};
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use crate::segment::space::PreparedSpace;
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, LeaderEpoch, LogMark, Offset, TimestampMs};
use corelog_base::record::header::RecordBatchHeader;
use corelog_base::record::validate::ValidBatch;
use corelog_io::chunk::ChunkPool;

mod between;
mod buffering;
mod history;
mod invariants;
mod newest_batches;
mod read_plan;
mod time_plan;
mod writes;

use newest_batches::NewestBatches;
pub use read_plan::{
    Ahead, BatchPlace, Floor, ReadPlace, ReadPlan, Readable, SegmentRead, Shortcut,
};
pub use time_plan::{NewestOf, SegmentView};
pub use writes::{JournalPart, appended_end, last_page};

/// The topic configs that a log needs.
#[derive(Clone, Copy, Debug)]
pub struct LogSettings {
    pub roll: RollRules,
    pub index_interval_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: Offset,
    pub last_offset: Offset,
}

/// Whether a batch may be appended now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Now,
    /// The batch must wait until more space is preallocated in the active segment.
    AfterSpace,
    /// The batch must wait until the log has rolled to a new segment.
    AfterRoll,
}

pub struct Log {
    id: LogId,
    directory: PathBuf,
    settings: LogSettings,
    start: Offset,
    /// The log start offset that the next checkpoint stores. Never below `start`.
    planned_start: Offset,
    sealed: SealedSegments,
    active: ActiveSegment,
    appender: Appender,
    /// The partial last page of each rolled segment that is not sealed yet, by its base offset.
    rolled_pages: Vec<(Offset, Box<[u8]>)>,
    newest_batches: NewestBatches,
    tail: TailCache,
    epochs: LeaderEpochs,
    marks: LogMarks,
    /// The log end when the log was opened. The bytes below it were read from disk, even those that are now in memory.
    opened_at: LogMark,
}

impl Log {
    /// Opens the log from the results of recovery.
    pub fn open(
        id: LogId,
        directory: PathBuf,
        settings: LogSettings,
        pool: ChunkPool,
        found: FoundLog,
    ) -> Self {
        let sealed = history::of_recovered(found.sealed, &directory, settings);
        let active = found.active;
        let size = FilePosition(active.size_bytes);
        let end = LogMark {
            segment: active.base_offset,
            position: size,
            offset: found.end,
        };
        let space = PreparedSpace::new(settings.roll.segment_bytes, size);
        let appender = Appender::new(pool, end, found.tail_page);
        let log = Self {
            id,
            settings,
            start: found.start,
            planned_start: found.start,
            sealed,
            active: ActiveSegment::new(
                &directory,
                active.base_offset,
                size,
                active.indexes,
                active.saved,
                space,
            )
            .with_times(found.active_times),
            marks: LogMarks::new(appender.end()),
            opened_at: end,
            appender,
            rolled_pages: Vec::new(),
            newest_batches: NewestBatches::default(),
            tail: TailCache::default(),
            epochs: found.epochs,
            directory,
        };
        log.assert_invariants();
        log
    }

    pub fn id(&self) -> LogId {
        self.id
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn set_settings(&mut self, settings: LogSettings) {
        self.settings = settings;
    }

    /// The first offset that a reader may ask for.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The first offset that can be read from the segments. The records from `start` up to here are only in the remote store.
    pub fn local_start(&self) -> Offset {
        self.start.max(self.base())
    }

    /// The base offset of the oldest local segment, which is at or below `local_start`.
    pub fn base(&self) -> Offset {
        self.sealed
            .iter()
            .next()
            .map_or(self.active.base_offset(), |it| it.base_offset())
    }

    /// The log end offset, which is the next offset to be assigned.
    pub fn end(&self) -> LogMark {
        self.appender.end().mark
    }

    pub fn marks(&self) -> &LogMarks {
        &self.marks
    }

    /// The end of the records that may be acknowledged and read. They survive a process kill, unless the topic has `write.caching`.
    pub fn durable(&self) -> LogMark {
        self.marks.durable()
    }

    pub fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    pub fn active(&self) -> &ActiveSegment {
        &self.active
    }

    pub fn active_key(&self) -> SegmentKey {
        SegmentKey::appended(self.id, self.active.base_offset())
    }

    /// The tail cache: the log's recently written chunks (write buffers) that are still in memory.
    pub fn tail(&self) -> &TailCache {
        &self.tail
    }

    pub fn segment_path(&self, base_offset: Offset) -> PathBuf {
        self.directory
            .join(SegmentFileName::new(base_offset, SegmentFileKind::Log).to_string())
    }

    pub fn is_all_durable(&self) -> bool {
        self.durable().offset == self.end().offset
    }

    pub fn is_all_in_segment(&self) -> bool {
        self.appender.is_all_in_segment()
    }

    /// The total size of all segments.
    pub fn size_bytes(&self) -> u64 {
        self.sealed.size_bytes() + self.active.size().0
    }

    /// The total size of the segments that hold `offset` or any later offset.
    pub fn bytes_from(&self, offset: Offset) -> u64 {
        let sealed = self.sealed.iter_from(offset);
        sealed.map(|segment| segment.size().0).sum::<u64>() + self.active.size().0
    }

    /// The base offsets of all segments, in order.
    pub fn base_offsets(&self) -> impl Iterator<Item = Offset> {
        let sealed = self.sealed.iter().map(|segment| segment.base_offset());
        sealed.chain([self.active.base_offset()])
    }

    pub fn segment_count(&self) -> usize {
        self.sealed.len() + 1
    }

    // ---- appending batches and rolling segments

    pub fn admission(&self, extent: Extent, now: TimestampMs) -> Admission {
        let batch_bytes = extent.size_bytes;
        let last_offset = self.end().offset.plus(extent.offset_count - 1);
        if self.active.must_roll(
            self.settings.roll,
            batch_bytes,
            extent.timestamp,
            last_offset,
            now,
        ) {
            Admission::AfterRoll
        } else if self
            .active
            .space
            .holds(self.active.size().plus(batch_bytes))
        {
            Admission::Now
        } else {
            Admission::AfterSpace
        }
    }

    /// Appends one valid batch: assigns its offsets, writes them and the leader epoch into its header, and copies it. `batch` is the whole
    /// batch as the producer sent it. `admission` must have returned `Now`.
    pub fn append(
        &mut self,
        valid: &ValidBatch,
        batch: &[u8],
        epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Appended {
        let base_offset = self.end().offset;
        let header = valid.stored_header(base_offset, epoch);
        assert_eq!(
            header.size_bytes(),
            batch.len(),
            "a validated batch has the length in its header"
        );
        assert!(
            self.active
                .space
                .holds(self.active.size().plus(batch.len() as u64)),
            "a batch was appended into space that is not prepared, in {}",
            self.active.path().display()
        );
        self.epochs.assign(epoch, base_offset);
        self.active.on_append(&header, now);
        self.newest_batches
            .append(&[header], self.uncovered_bytes());
        self.appender.append(
            &header.to_array(),
            &batch[RECORD_BATCH_HEADER_BYTES..],
            header.next_offset(),
        );
        self.assert_invariants();
        Appended {
            base_offset,
            last_offset: header.last_offset(),
        }
    }

    /// Appends replicated batches, which already have offsets and epochs and start at the log end. `admission` must have returned `Now`.
    pub fn append_replicated(
        &mut self,
        run: ReplicatedRun,
        now: TimestampMs,
        mut on_batch: impl FnMut(&RecordBatchHeader, LogMark),
    ) {
        let mut end = self.end();
        for header in &run.headers {
            assert_eq!(
                header.base_offset, end.offset,
                "replicated batches start at the log end offset"
            );
            self.epochs.assign(header.leader_epoch, header.base_offset);
            self.active.on_append(header, now);
            (end.position, end.offset) = (self.active.size(), header.next_offset());
            on_batch(header, end);
        }
        self.newest_batches
            .append(&run.headers, self.uncovered_bytes());
        self.appender.adopt(&run.head, run.chunks, end.offset);
        assert_eq!(
            self.end(),
            end,
            "a run has the total length in its batch headers"
        );
        self.assert_invariants();
    }

    /// Rolls to a new segment that starts at the log end offset and has `prepared` bytes preallocated.
    pub fn roll(&mut self, prepared: FilePosition) {
        let base_offset = self.end().offset;
        assert!(
            base_offset > self.active.base_offset(),
            "an empty segment is not rolled"
        );
        let space = PreparedSpace::following(self.settings.roll.segment_bytes, prepared);
        let indexes = IndexBuilder::new(base_offset, self.settings.index_interval_bytes);
        let saved = IndexLengths::default();
        let next = ActiveSegment::new(
            &self.directory,
            base_offset,
            FilePosition::ZERO,
            indexes,
            saved,
            space,
        );
        let full = std::mem::replace(&mut self.active, next);
        let key = SegmentKey::appended(self.id, full.base_offset());
        let (path, size, max_timestamp) =
            (full.path().to_owned(), full.size(), full.max_timestamp());
        let (saved, written_at) = (full.saved(), full.last_append());
        let mut indexes = full.into_indexes();
        indexes.seal();
        let index_tail = IndexTail::of(&indexes, saved);
        let segment = SealedSegment::new(
            &self.directory,
            key.segment,
            base_offset,
            size,
            max_timestamp,
            self.settings.index_interval_bytes,
            Some(SegmentIndexes::from(indexes)),
        )
        .written_at(written_at);
        let to_seal = ToSeal {
            key,
            path,
            size,
            index_tail,
            producers: None,
        };
        self.sealed.push_rolled(segment, to_seal);
        (self.rolled_pages).push((key.segment, self.appender.last_page().into()));
        self.appender.start_segment();
        if self.appender.is_all_in_segment() {
            self.marks.on_in_segment(self.appender.end());
        }
        self.assert_invariants();
    }

    /// Attaches a producer snapshot, for tiered storage, to the segment that was just rolled. Sealing the segment writes it to a `.roll` file.
    pub fn keep_roll_snapshot(&mut self, snapshot: RollSnapshot) {
        self.sealed.keep_roll_snapshot(snapshot);
    }

    pub fn space(&mut self) -> &mut PreparedSpace {
        &mut self.active.space
    }

    // ---- sealing: truncating a rolled segment to its exact length and storing its indexes

    /// Takes the rolled segments that have become ready to seal since the last call, because all their writes have completed.
    pub fn take_to_seal(&mut self) -> Vec<ToSeal> {
        let written = self.marks.in_segment().segment;
        self.sealed.take_to_seal(written)
    }

    /// Records that a rolled segment is now sealed; see [`SealedSegments::on_sealed`].
    pub fn on_sealed(&mut self, base_offset: Offset, are_indexes_stored: bool) {
        self.sealed.on_sealed(base_offset, are_indexes_stored);
        (self.rolled_pages).retain(|(segment, _)| *segment != base_offset);
        self.assert_invariants();
    }

    /// Whether every rolled segment is sealed; see [`SealedSegments::is_sealed_up`].
    pub fn is_sealed_up(&self) -> bool {
        self.sealed.is_sealed_up()
    }

    /// Whether index entries that were captured while `segment` was active may still be written to its index files. False once the segment
    /// has been sealed or deleted.
    pub fn may_save_indexes(&self, segment: Offset) -> bool {
        self.active.base_offset() == segment || self.sealed.awaits_seal(segment)
    }

    /// Records how many entries the index files of `segment` hold. Does nothing if `segment` is no longer the active segment.
    pub fn on_indexes_saved(&mut self, segment: Offset, saved: IndexLengths) {
        if self.active.base_offset() == segment {
            self.active.set_saved(saved);
        }
    }

    // ---- compaction: replacing segments with their cleaned version

    /// Whether this segment file is still part of the log, so that reads are directed to it.
    pub fn has_segment(&self, key: SegmentKey) -> bool {
        let sealed = self.sealed.find(key.segment);
        key == self.active_key() || sealed.is_some_and(|it| it.key(self.id) == key)
    }

    /// Whether the active segment has records, all of them durable, and is older than `segment.ms` or, in a compacted topic,
    /// `max.compaction.lag.ms`. Compaction cannot reach those records until the log rolls.
    pub fn is_active_aged(&self, now: TimestampMs) -> bool {
        let has_records = self.active.size() > FilePosition::ZERO && self.is_all_durable();
        has_records && self.active.is_aged(self.settings.roll, now)
    }

    /// Begins compaction's swap of the segments in `group`. Returns false if one of them has left the log; see [`SealedSegments::begin_swap`].
    pub fn begin_swap(&mut self, group: &SegmentGroup) -> bool {
        self.sealed.begin_swap(group)
    }

    /// Ends compaction's swap of the segments in `group`. If `cleaned` is given, that compacted segment has replaced them on disk.
    pub fn end_swap(&mut self, group: &SegmentGroup, cleaned: Option<CleanedSegment>) {
        let cleaned = cleaned.map(|cleaned| {
            let latest = cleaned.indexes.latest();
            SealedSegment::new(
                &self.directory,
                group.base_offset(),
                group.next_offset(),
                cleaned.size,
                latest.map_or(TimestampMs::NONE, |latest| latest.timestamp),
                self.settings.index_interval_bytes,
                Some(SegmentIndexes::from(cleaned.indexes)),
            )
            .of_generation(group.cleaned_key(self.id).generation)
            .written_at(group.newest())
        });
        if let Some(cleaned) = &cleaned {
            cleaned.note_indexes_stored();
        }
        self.sealed.end_swap(group, cleaned);
        self.assert_invariants();
    }

    // ---- the largest timestamp, and freeing memory

    /// The largest timestamp in the log, over all its segments.
    pub fn max_timestamp(&self) -> TimestampMs {
        self.sealed.max_timestamp().max(self.active.max_timestamp())
    }

    /// Frees an idle log's memory, other than its cached recent writes. Does nothing unless all bytes are written to their segments.
    pub fn release_memory(&mut self) {
        if self.is_all_in_segment() {
            self.appender.forget_chunk_size();
            self.sealed.release_indexes();
        }
    }

    /// Drops entries from the active segment's indexes to save memory; see [`IndexBuilder::thin`]. No checkpoint may be in flight.
    pub fn thin_active_indexes(&mut self, spacing_bytes: u64) {
        self.active.thin_indexes(spacing_bytes);
    }

    // ---- deleting the oldest segments

    /// The segments that are not appended to any more, oldest first.
    pub fn sealed(&self) -> &SealedSegments {
        &self.sealed
    }

    /// Makes the next checkpoint store `to` as the log start offset. Clients see the new offset only after `raise_start`, which the caller delays
    /// until the offset is durable, so the log start offset that they see never decreases.
    pub fn plan_start(&mut self, to: Offset) {
        assert!(
            to <= self.durable().offset,
            "the log start offset must not exceed the written end offset"
        );
        self.planned_start = self.planned_start.max(to);
        self.assert_invariants();
    }

    /// The log start offset that the next checkpoint stores.
    pub fn planned_start(&self) -> Offset {
        self.planned_start
    }

    /// Raises the log start offset to `to`, never lowering it. `plan_start` must have requested `to`, and a checkpoint or the metadata must store it.
    pub fn raise_start(&mut self, to: Offset) {
        assert!(
            to <= self.planned_start,
            "the log start offset is checkpointed first"
        );
        self.start = self.start.max(to);
        self.assert_invariants();
    }

    /// Raises the log start offset as [`raise_start`](Self::raise_start) does, and removes and returns the sealed segments that lie entirely
    /// below `to`, which a checkpoint must store. The caller must delete their files.
    pub fn drop_below(&mut self, to: Offset) -> Vec<Rc<SealedSegment>> {
        self.raise_start(to);
        // The metadata may have raised the log start offset further. Recovery reads only the
        // checkpoint, and would report the segments in between as lost.
        let dropped = self.sealed.drop_below(to);
        if !dropped.is_empty() {
            self.epochs.truncate_from_start(to);
        }
        self.assert_invariants();
        dropped
    }

    /// Removes and returns the sealed segments below `to`, which the remote store has. The log start offset does not change. The new local start
    /// offset must already be on disk. The caller must delete the segments' files.
    pub fn evict_below(&mut self, to: Offset) -> Vec<Rc<SealedSegment>> {
        self.epochs.truncate_from_start(self.start);
        let evicted = self.sealed.drop_below(to);
        self.assert_invariants();
        evicted
    }
}
