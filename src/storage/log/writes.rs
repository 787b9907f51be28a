//! The write side of a log: what to write to the journal (the shard's write-ahead log) and to the segments, and what to sync. Completed
//! writes and syncs advance the log's `LogMarks`.

use std::path::PathBuf;

use crate::appender::{TailWrite, Urgency, WriteId};
use crate::journal::block::BlockBuilder;
use crate::marks::{JournalRange, Reach, SyncPlan};
use crate::reading::byte_run::ByteRun;
use crate::segment::segment_key::SegmentKey;
use corelog_base::model::{FilePosition, Offset, TopicPartition};
use corelog_io::reached::Reached;

use super::Log;

/// The bytes of a log for one journal entry.
pub struct JournalPart {
    pub segment: Offset,
    pub bytes: ByteRun,
    /// Pass this to [`Log::on_journaled`] once the entry is written.
    pub range: JournalRange,
}

/// The end of the log, with the count of the bytes that were appended since it was opened.
#[inline]
pub fn appended_end(log: &Log) -> Reach {
    log.appender.end()
}

/// The partial last page of the active segment, or of a rolled one that is not sealed yet.
pub fn last_page(log: &Log, base_offset: Offset) -> Option<&[u8]> {
    if base_offset == log.active.base_offset() {
        return Some(log.appender.last_page());
    }
    let mut pages = log.rolled_pages.iter();
    pages.find_map(|(segment, page)| (*segment == base_offset).then_some(&**page))
}

impl Log {
    /// How many bytes at the log end are not yet assigned to a journal write or a segment write.
    pub fn uncovered_bytes(&self) -> u64 {
        self.appender.uncovered_bytes()
    }

    /// The memory of the chunks (write buffers) that are not written to their segments yet.
    pub fn held_bytes(&self) -> usize {
        self.appender.held_bytes()
    }

    /// The bytes in full write buffers that wait for their segment write, if `write.caching` has acknowledged bytes from memory. Otherwise 0.
    pub fn cached_backlog_bytes(&self) -> usize {
        if self.marks().has_cached_writes() {
            self.appender.backlog_bytes()
        } else {
            0
        }
    }

    pub fn bypass_full_chunks(&mut self, threshold_bytes: u64) {
        self.appender.bypass_full_chunks(threshold_bytes);
        self.assert_invariants();
    }

    /// Takes the bytes for the log's next journal entry, which is shorter than `threshold_bytes` plus one sector.
    pub fn take_for_journal(&mut self, threshold_bytes: u64) -> Option<JournalPart> {
        let range = self.appender.take_for_journal(threshold_bytes)?;
        let (end, len_bytes) = (range.end.mark, range.end.bytes - range.start_bytes);
        let start = FilePosition(end.position.0 - len_bytes);
        let bytes = self.unwritten(end.segment, start..end.position);
        assert_eq!(bytes.end(), end.position, "uncovered bytes are in memory");
        self.assert_invariants();
        Some(JournalPart {
            segment: end.segment,
            bytes,
            range,
        })
    }

    /// Adds the log's next journal entry (see [`Self::take_for_journal`]) to the journal write `block`, along with its batches' sizes and CRCs.
    pub fn add_to_block(
        &mut self,
        block: &mut BlockBuilder,
        partition: TopicPartition,
        threshold_bytes: u64,
    ) -> Option<JournalRange> {
        let part = self.take_for_journal(threshold_bytes)?;
        let offsets = (part.segment, self.end().offset);
        block.append_batches(
            partition,
            offsets,
            part.bytes,
            self.newest_batches.newest_first(),
        );
        Some(part.range)
    }

    pub fn on_journaled(&mut self, range: JournalRange) {
        self.marks.on_journaled(range);
        self.assert_invariants();
    }

    /// For `write.caching`: counts everything that was appended as durable, so that it can be acknowledged while it is only in memory.
    pub fn cache_writes(&mut self) {
        Reached::WriteCached.count();
        self.appender.skip_journal();
        self.marks.on_durable_without_journal(self.appender.end());
        self.assert_invariants();
    }

    /// Makes `next_write` return everything that was appended so far.
    pub fn write_back(&mut self, urgency: Urgency) {
        self.appender.write_back(urgency);
        self.assert_invariants();
    }

    /// The urgency of the segment write that may start now, if any.
    pub fn next_urgency(&self) -> Option<Urgency> {
        self.appender.next_urgency()
    }

    pub fn next_write(&mut self) -> Option<TailWrite> {
        let write = self.appender.next_write()?;
        self.assert_invariants();
        Some(write)
    }

    /// Records that segment write `id` has completed with its full length.
    pub fn on_written(&mut self, id: WriteId) {
        let tail = &self.tail;
        if let Some(end) = self.appender.on_written(id, |frozen| tail.push(frozen)) {
            self.marks.on_in_segment(end);
        }
        self.assert_invariants();
    }

    /// The segment files that must be synced to carry out `plan`.
    pub fn files_to_sync(&self, plan: SyncPlan) -> Vec<(SegmentKey, PathBuf)> {
        let Some(end) = plan.segments.map(|end| end.mark) else {
            return Vec::new();
        };
        let synced = self.marks.segment_synced().offset;
        let unsynced = self.sealed.iter_from(synced);
        let sealed = unsynced.take_while(|segment| segment.base_offset() <= end.segment);
        let mut files: Vec<_> = sealed
            .map(|segment| (segment.key(self.id), segment.path().to_owned()))
            .collect();
        if end.segment == self.active.base_offset() && end.position > FilePosition::ZERO {
            files.push((self.active_key(), self.active.path().to_owned()));
        }
        files
    }

    pub fn on_synced(&mut self, plan: SyncPlan) {
        self.marks.on_synced(plan);
        self.assert_invariants();
    }
}
