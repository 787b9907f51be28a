//! A sealed segment has been rolled and trimmed of its preallocated space, and is never written again. Its indexes are loaded on demand.

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use crate::index::offset_index::SegmentEnd;
use crate::index::segment_indexes::SegmentIndexes;
use crate::segment::segment_key::{LogId, SegmentKey};
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_base::model::{FilePosition, Offset, TimestampMs};
use corelog_io::file_error::FileError;
use corelog_io::{blocking, executor};

pub struct SealedSegment {
    base_offset: Offset,
    next_offset: Offset,
    size: FilePosition,
    max_timestamp: TimestampMs,
    written_at: TimestampMs,
    directory: Rc<Path>,
    /// Built at its first use. Most segments of a long log never need it.
    path: OnceCell<PathBuf>,
    index_interval_bytes: u64,
    generation: u32,
    indexes: RefCell<Option<Rc<SegmentIndexes>>>,
    /// Whether the indexes are in their files. False if the disk was full, or if the segment was just rolled and is not sealed yet.
    are_indexes_stored: Cell<bool>,
    /// Each load of the index files holds a clone on its blocking thread, which continues even if the reader is cancelled.
    loads: Arc<()>,
    /// Whether a different segment, such as the result of a compaction, now has or is about to get the paths of this segment's files.
    is_replaced: Cell<bool>,
}

impl SealedSegment {
    /// Creates the segment. If `indexes` are given, they count as only in memory until [`note_indexes_stored`](Self::note_indexes_stored) is called.
    pub fn new(
        directory: &Path,
        base_offset: Offset,
        next_offset: Offset,
        size: FilePosition,
        max_timestamp: TimestampMs,
        index_interval_bytes: u64,
        indexes: Option<SegmentIndexes>,
    ) -> Self {
        Self::in_directory(
            directory.into(),
            base_offset..next_offset,
            size,
            max_timestamp,
            index_interval_bytes,
            indexes.map(Rc::new),
        )
    }

    /// The same segment in a log that was reopened in `directory`.
    pub(crate) fn reopened(&self, directory: Rc<Path>) -> Self {
        let offsets = self.base_offset..self.next_offset;
        Self::in_directory(
            directory,
            offsets,
            self.size,
            self.max_timestamp,
            self.index_interval_bytes,
            self.unstored_indexes(),
        )
        .written_at(self.written_at)
    }

    pub(crate) fn in_directory(
        directory: Rc<Path>,
        offsets: Range<Offset>,
        size: FilePosition,
        max_timestamp: TimestampMs,
        index_interval_bytes: u64,
        indexes: Option<Rc<SegmentIndexes>>,
    ) -> Self {
        Self {
            base_offset: offsets.start,
            next_offset: offsets.end,
            size,
            max_timestamp,
            written_at: TimestampMs::NONE,
            index_interval_bytes,
            directory,
            path: OnceCell::new(),
            generation: 0,
            are_indexes_stored: Cell::new(indexes.is_none()),
            indexes: RefCell::new(indexes),
            loads: Arc::default(),
            is_replaced: Cell::new(false),
        }
    }

    /// Sets the generation, which counts how many times compaction has replaced the files with this name.
    pub fn of_generation(self, generation: u32) -> Self {
        Self { generation, ..self }
    }

    pub fn key(&self, log: LogId) -> SegmentKey {
        SegmentKey {
            log,
            segment: self.base_offset,
            generation: self.generation,
        }
    }

    /// Sets the wall-clock time of the segment's last write.
    pub fn written_at(self, written_at: TimestampMs) -> Self {
        Self { written_at, ..self }
    }

    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// The offset after the segment's last record.
    pub fn next_offset(&self) -> Offset {
        self.next_offset
    }

    pub fn size(&self) -> FilePosition {
        self.size
    }

    pub fn max_timestamp(&self) -> TimestampMs {
        self.max_timestamp
    }

    /// The timestamp from which the segment's age is measured: its largest timestamp, or its write time if no record has one (Kafka's rule).
    pub fn newest(&self) -> TimestampMs {
        match self.max_timestamp {
            TimestampMs::NONE => self.written_at,
            newest => newest,
        }
    }

    pub(crate) fn last_write(&self) -> TimestampMs {
        self.written_at
    }

    pub fn path(&self) -> &Path {
        let name = SegmentFileName::new(self.base_offset, SegmentFileKind::Log);
        self.path
            .get_or_init(|| self.directory.join(name.to_string()))
    }

    /// The segment's indexes, if they are in memory.
    pub fn indexes_in_memory(&self) -> Option<Rc<SegmentIndexes>> {
        self.indexes.borrow().clone()
    }

    /// The segment's indexes. Loads them from their files if they are not in memory.
    pub async fn indexes(&self) -> Result<Rc<SegmentIndexes>, FileError> {
        if let Some(indexes) = &*self.indexes.borrow() {
            return Ok(indexes.clone());
        }
        let directory = self.directory.to_path_buf();
        let (base_offset, interval_bytes) = (self.base_offset, self.index_interval_bytes);
        let end = SegmentEnd {
            offset: self.next_offset,
            position: self.size,
        };
        if self.is_replaced.get() {
            return Err(FileError {
                operation: "read the replaced indexes of",
                path: self.path().to_owned(),
                source: std::io::ErrorKind::NotFound.into(),
            });
        }
        let loads = self.loads.clone();
        let load = blocking::run(move || {
            let _in_flight = loads;
            SegmentIndexes::load(&directory, base_offset, end, interval_bytes)
        });
        let (indexes, is_stored) = load.await?;
        self.are_indexes_stored.set(is_stored);
        let indexes = Rc::new(indexes);
        *self.indexes.borrow_mut() = Some(indexes.clone());
        Ok(indexes)
    }

    /// Stops further loads and rebuilds of the index files. Completes when no load is in flight, after which the files may be replaced. A
    /// reader that still needs to load the indexes gets an error, and looks for the segment that has replaced this segment.
    pub async fn retire(&self) {
        self.is_replaced.set(true);
        while Arc::strong_count(&self.loads) > 1 {
            executor::next_tick().await;
        }
    }

    /// Frees the in-memory indexes, unless they could not be written to the index files and so exist only in memory.
    pub fn release_indexes(&self) {
        if self.are_indexes_stored.get() {
            *self.indexes.borrow_mut() = None;
        }
    }

    /// Drops some entries from the in-memory indexes, to save memory. Does nothing unless the complete indexes are stored in the index files.
    pub(crate) fn thin_indexes(&self) {
        if self.are_indexes_stored.get()
            && let Some(indexes) = &mut *self.indexes.borrow_mut()
        {
            *indexes = Rc::new(indexes.thinned());
        }
    }

    /// The indexes, if they exist only in memory.
    pub fn unstored_indexes(&self) -> Option<Rc<SegmentIndexes>> {
        let is_stored = self.are_indexes_stored.get();
        self.indexes_in_memory().filter(|_| !is_stored)
    }

    /// Records that the indexes are in their files.
    pub fn note_indexes_stored(&self) {
        self.are_indexes_stored.set(true);
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_segment_retires_after_a_reader_was_cancelled_while_it_loaded_the_indexes() {
        let directory = tempfile::tempdir().unwrap();
        let (base, size) = (Offset::ZERO, FilePosition::ZERO);
        let segment = SealedSegment::new(
            directory.path(),
            base,
            base,
            size,
            TimestampMs::NONE,
            4096,
            None,
        );
        executor::block_on(async {
            let mut load = Box::pin(segment.indexes());
            drop(load.as_mut().poll(&mut Context::from_waker(Waker::noop())));
            drop(load);
            let retired = executor::timeout(Duration::from_secs(60), segment.retire());
            assert!(retired.await.is_ok());
        });
    }
}
