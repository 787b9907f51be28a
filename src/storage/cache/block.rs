//! A block of a segment that was read from disk or from the remote store, or is being read.

use std::cell::RefCell;
use std::ops::Range;

use bytes::Bytes;

use crate::segment::segment_key::SegmentKey;
use corelog_base::model::{FilePosition, Offset, TopicPartition};
use corelog_io::event::Event;

/// Names a data object in the remote store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemoteSegmentKey {
    pub partition: TopicPartition,
    pub start: Offset,
    /// The random part of the remote object's id.
    pub nonce: u64,
}

/// Identifies a cached block, from a local segment or from the remote store. A block has no fixed
/// size, so its end position identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CacheKey {
    Local(SegmentKey, FilePosition),
    Remote(RemoteSegmentKey, FilePosition),
}

/// Whether a block is worth keeping once its reader has passed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    Kept,
    Transient,
}

enum Content {
    Loading,
    Loaded(Bytes),
    Failed,
}

pub struct Block {
    key: CacheKey,
    /// The file range that this block holds.
    range: Range<FilePosition>,
    retention: Retention,
    content: RefCell<Content>,
    done: Event,
    /// The file range whose batches have passed their CRC check, so that later readers of this block can skip the check. Always within `range`.
    verified: RefCell<Range<FilePosition>>,
}

impl Block {
    pub fn loading(segment: SegmentKey, range: Range<FilePosition>, retention: Retention) -> Self {
        assert!(!range.is_empty(), "{range:?} of {segment:?} is empty");
        Self::new(CacheKey::Local(segment, range.end), range, retention)
    }

    pub fn downloading(segment: RemoteSegmentKey, range: Range<FilePosition>) -> Self {
        assert!(!range.is_empty(), "{range:?} of {segment:?} is empty");
        Self::new(CacheKey::Remote(segment, range.end), range, Retention::Kept)
    }

    fn new(key: CacheKey, range: Range<FilePosition>, retention: Retention) -> Self {
        Self {
            key,
            verified: RefCell::new(range.start..range.start),
            range,
            retention,
            content: RefCell::new(Content::Loading),
            done: Event::new(),
        }
    }

    /// The local segment. Panics for a block from the remote store.
    pub fn segment(&self) -> SegmentKey {
        match self.key {
            CacheKey::Local(segment, _) => segment,
            CacheKey::Remote(segment, _) => panic!("{segment:?} is not on the disk"),
        }
    }

    pub(super) fn cache_key(&self) -> CacheKey {
        self.key
    }

    pub fn start(&self) -> FilePosition {
        self.range.start
    }

    pub fn end(&self) -> FilePosition {
        self.range.end
    }

    pub fn len_bytes(&self) -> usize {
        (self.range.end.0 - self.range.start.0) as usize
    }

    pub fn retention(&self) -> Retention {
        self.retention
    }

    pub fn covers(&self, wanted: &Range<FilePosition>) -> bool {
        contains(&self.range, wanted)
    }

    pub fn is_loading(&self) -> bool {
        matches!(*self.content.borrow(), Content::Loading)
    }

    /// Completes the load. `bytes` is `None` if the read failed.
    pub fn end_loading(&self, bytes: Option<Bytes>) {
        assert!(self.is_loading(), "a block is loaded once");
        assert!(
            bytes
                .as_ref()
                .is_none_or(|bytes| bytes.len() == self.len_bytes())
        );
        self.content
            .replace(bytes.map_or(Content::Failed, Content::Loaded));
        self.done.notify();
    }

    /// Waits until the block is loaded, and returns the `wanted` range of it. `None`: the read failed.
    pub async fn bytes(&self, wanted: &Range<FilePosition>) -> Option<Bytes> {
        if self.is_loading() {
            self.done.wait().await;
        }
        let Content::Loaded(bytes) = &*self.content.borrow() else {
            return None;
        };
        let index = |position: FilePosition| (position.0 - self.range.start.0) as usize;
        Some(bytes.slice(index(wanted.start)..index(wanted.end)))
    }

    /// Whether this block's part of the byte range `batches` has already passed its CRC check.
    pub fn is_verified(&self, batches: &Range<FilePosition>) -> bool {
        let part = overlap(&self.range, batches);
        part.is_empty() || contains(&self.verified.borrow(), &part)
    }

    pub fn overlaps(&self, batches: &Range<FilePosition>) -> bool {
        !overlap(&self.range, batches).is_empty()
    }

    /// Records that `batches` have valid CRCs. If the new and the old verified range do not touch, the block keeps only the new range.
    pub(super) fn note_verified(&self, batches: &Range<FilePosition>) {
        let (part, mut verified) = (overlap(&self.range, batches), self.verified.borrow_mut());
        *verified = if part.start <= verified.end && verified.start <= part.end {
            part.start.min(verified.start)..part.end.max(verified.end)
        } else {
            part
        };
    }

    pub(super) fn is_read_to_its_end(&self) -> bool {
        self.verified.borrow().end == self.range.end
    }
}

fn overlap(one: &Range<FilePosition>, other: &Range<FilePosition>) -> Range<FilePosition> {
    one.start.max(other.start)..one.end.min(other.end)
}

fn contains(outer: &Range<FilePosition>, inner: &Range<FilePosition>) -> bool {
    outer.start <= inner.start && inner.end <= outer.end
}
