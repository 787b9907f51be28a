//! The manifest: the object that lists a partition's remote segments, directly or through pages (objects that list older segments). Each change
//! to the remote log writes a new manifest, and is committed by recording that manifest in the cluster metadata.

use std::borrow::Borrow;

use bytes::{Buf, BufMut};

use corelog_base::config::Overrides;
use corelog_base::model::{LeaderEpoch, Offset, TimestampMs, TopicName};
use corelog_io::checksum_frame::{ChecksumFrame, FrameDamage};
use corelog_metadata::{RemotePointer, Topic};
use corelog_storage::leader_epochs::LeaderEpochs;

use super::fields::{
    Damage, expect_id, put_epochs, put_id, put_list, put_text, take_epochs, take_list, take_offset,
    take_text,
};
use super::page::{Page, PageEntry, SegmentEntry, Span};
use crate::key::ObjectId;

pub(super) const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLRM",
    version: 1,
};

/// What a restore needs to create the topic again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    pub name: TopicName,
    pub partition_count: i32,
    pub replication_factor: i16,
    pub configs: Overrides,
}

impl TopicDescription {
    pub fn of(topic: &Topic) -> Self {
        Self {
            name: topic.name.clone(),
            partition_count: topic.partition_count(),
            replication_factor: topic.replication_factor(),
            configs: topic.overrides.clone(),
        }
    }

    /// Adds the configs that delete records, where the topic has no value of its own. A restored
    /// topic must not take them from its new brokers. `None` means no limit.
    pub fn inherit_retention(&mut self, deletes: bool, ms: Option<u64>, bytes: Option<u64>) {
        let text = |limit: Option<u64>| limit.map_or("-1".to_owned(), |limit| limit.to_string());
        for (name, value) in [
            ("cleanup.policy", if deletes { "delete" } else { "" }),
            ("retention.bytes", &text(bytes)),
            ("retention.ms", &text(ms)),
        ] {
            if self.configs.get(name).is_none() {
                self.configs.set(name, value);
            }
        }
    }
}

/// ```text
/// | checksum frame "CLRM", 16 bytes | id | written at i64 |
/// | topic name | partition count i32 | replication factor i16 | list of (config name, value) |
/// | log start i64 | end i64 | leader epochs | list of page entries | list of segment entries |
/// ```
///
/// A commit clones the previous manifest, changes it and gives it a fresh id. The invariants, which all builds check before a commit:
/// - The pages and then the segments are adjacent and not empty, and the last one ends at `end`.
/// - If there are pages, there are also segments, so the last segment is always in the manifest itself.
/// - A commit keeps every record of the previous commit from the log start on.
///
/// A stored or rebuilt manifest that breaks one of the first two is damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    pub id: ObjectId,
    pub written_at: TimestampMs,
    pub topic: TopicDescription,
    /// The log start offset. It may lie inside the first segment, or above `end`.
    pub log_start: Offset,
    /// The leader epoch history from the log start offset to `end`.
    pub epochs: LeaderEpochs,
    end: Offset,
    pub(super) pages: Vec<PageEntry>,
    pub(super) segments: Vec<SegmentEntry>,
}

/// The objects that a manifest no longer refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    /// Whole pages. Their segments are dropped too, but are not in `segments`.
    pub pages: Vec<PageEntry>,
    pub segments: Vec<SegmentEntry>,
}

impl Manifest {
    /// A manifest without segments, which starts and ends at `log_start`.
    pub fn new(id: ObjectId, topic: TopicDescription, log_start: Offset) -> Self {
        Self {
            id,
            written_at: TimestampMs::NONE,
            topic,
            log_start,
            epochs: LeaderEpochs::default(),
            end: log_start,
            pages: Vec::new(),
            segments: Vec::new(),
        }
    }

    /// Replaces all entries. Fails if they break an invariant.
    pub(crate) fn with_segments(
        self,
        pages: Vec<PageEntry>,
        segments: Vec<SegmentEntry>,
    ) -> Result<Self, Damage> {
        let end = segments.last().map_or(self.log_start, |last| last.span.end);
        let manifest = Self {
            end,
            pages,
            segments,
            ..self
        };
        manifest.check_entries()?;
        Ok(manifest)
    }

    /// Where the first segment begins, or the end if there is none.
    pub fn start(&self) -> Offset {
        self.spans().next().map_or(self.end, |span| span.start)
    }

    /// The offset after the last remote segment.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The leader epoch of the last remote record, or `UNKNOWN` if `epochs` lacks it.
    pub fn last_epoch(&self) -> LeaderEpoch {
        let epoch = self.epochs.epoch_of(self.end.plus(-1));
        epoch.unwrap_or(LeaderEpoch::UNKNOWN)
    }

    pub fn size_bytes(&self) -> u64 {
        Span::of_all(self.spans()).map_or(0, |all| all.size_bytes)
    }

    pub fn max_timestamp(&self) -> TimestampMs {
        Span::of_all(self.spans()).map_or(TimestampMs::NONE, |all| all.max_timestamp)
    }

    pub fn segment_count(&self) -> u64 {
        let paged = self.pages.iter().map(|page| u64::from(page.segment_count));
        paged.sum::<u64>() + self.segments.len() as u64
    }

    /// The id and summary of this manifest, as the cluster metadata stores them.
    pub fn pointer(&self) -> RemotePointer {
        RemotePointer {
            manifest: self.id,
            start: self.log_start.max(self.start()),
            end: self.end,
            last_epoch: self.last_epoch(),
            size_bytes: self.size_bytes(),
            segment_count: self.segment_count(),
            max_timestamp: self.max_timestamp(),
        }
    }

    pub fn pages(&self) -> &[PageEntry] {
        &self.pages
    }

    /// The newest segments, which the manifest lists itself. Older segments are listed in the pages.
    pub fn recent_segments(&self) -> &[SegmentEntry] {
        &self.segments
    }

    pub fn last_segment(&self) -> Option<&SegmentEntry> {
        self.segments.last()
    }

    pub fn memory_bytes(&self) -> usize {
        let configs = self.topic.configs.iter();
        size_of::<Self>()
            + self.pages.capacity() * size_of::<PageEntry>()
            + self.segments.capacity() * size_of::<SegmentEntry>()
            + size_of_val(self.epochs.entries())
            + configs
                .map(|(name, value)| 64 + name.len() + value.len())
                .sum::<usize>()
    }

    fn spans(&self) -> impl Iterator<Item = Span> {
        let segments = self.segments.iter().map(|segment| segment.span);
        self.pages.iter().map(|page| page.span).chain(segments)
    }

    /// Adds a segment at the end. If the manifest already lists `page_segments_max` segments itself, they move into a new page, which must
    /// be stored before the manifest. The page takes the new segment's id.
    ///
    /// Panics unless the segment begins at the end. The first segment of an empty manifest may begin anywhere.
    #[must_use = "the page must be stored"]
    pub fn append(&mut self, segment: SegmentEntry, page_segments_max: usize) -> Option<Page> {
        let span = segment.span;
        assert!(
            span.start < span.end && (self.segments.is_empty() || span.start == self.end),
            "segment {span:?} does not continue the remote log at {}",
            self.end
        );
        let page = (self.segments.len() >= page_segments_max).then(|| Page {
            id: segment.id,
            segments: std::mem::take(&mut self.segments),
        });
        let entry = page
            .as_ref()
            .map(|page| PageEntry::of(page.id, &page.segments));
        self.pages.extend(entry);
        self.segments.push(segment);
        self.end = span.end;
        page
    }

    /// Raises the log start offset, and drops the segments wholly below it and the leader epochs that only they had. The end offset is unchanged.
    /// Loads at most one page, and changes nothing if that load fails.
    pub async fn drop_below<P: Borrow<Page>, E>(
        &mut self,
        log_start: Offset,
        mut load: impl AsyncFnMut(PageEntry) -> Result<P, E>,
    ) -> Result<Dropped, E> {
        let log_start = log_start.max(self.log_start);
        let is_below = |segment: &SegmentEntry| segment.span.end <= log_start;
        let page_count = self
            .pages
            .partition_point(|page| page.span.end <= log_start);
        let mut dropped = Dropped::default();
        if let Some(entry) = self.pages.get_mut(page_count)
            && entry.span.start < log_start
        {
            let page = load(*entry).await?;
            let segments = page.borrow().segments(entry);
            let (below, kept) = segments.split_at(segments.partition_point(is_below));
            dropped.segments.extend(below);
            *entry = PageEntry::of(entry.id, kept);
        }
        dropped.pages.extend(self.pages.drain(..page_count));
        let segment_count = self.segments.partition_point(is_below);
        dropped
            .segments
            .extend(self.segments.drain(..segment_count));
        self.log_start = log_start;
        // The epoch of the last record stays, because replicas compare their logs with it.
        self.epochs
            .truncate_from_start(log_start.min(self.end.plus(-1)));
        if cfg!(debug_assertions) {
            self.assert_invariants(None);
        }
        Ok(dropped)
    }

    /// Drops the last segment's producer snapshot, for a restore: the old cluster's producer ids and open transactions are invalid in the new one.
    pub fn forget_producers(&mut self) {
        if let Some(last) = self.segments.last_mut() {
            last.producers_bytes = 0;
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        put_id(&mut body, self.id);
        body.put_i64_le(self.written_at.0);
        put_text(&mut body, self.topic.name.as_str());
        body.put_i32_le(self.topic.partition_count);
        body.put_i16_le(self.topic.replication_factor);
        let configs: Vec<_> = self.topic.configs.iter().collect();
        put_list(&mut body, &configs, |(name, value), body| {
            put_text(body, name);
            put_text(body, value);
        });
        body.put_i64_le(self.log_start.0);
        body.put_i64_le(self.end.0);
        put_epochs(&mut body, &self.epochs);
        put_list(&mut body, &self.pages, PageEntry::put);
        put_list(&mut body, &self.segments, SegmentEntry::put);
        FRAME.wrap(&body)
    }

    /// Decodes the manifest's head: the fields before the leader epochs.
    pub(super) fn take_head(body: &mut &[u8], id: ObjectId) -> Result<Self, Damage> {
        expect_id(body, id)?;
        let take_config = |body: &mut &[u8]| Ok((take_text(body)?, take_text(body)?));
        let head = Self {
            id,
            written_at: TimestampMs(body.try_get_i64_le()?),
            topic: TopicDescription {
                name: TopicName::new(&take_text(body)?).map_err(|_| FrameDamage::Body)?,
                partition_count: body.try_get_i32_le()?,
                replication_factor: body.try_get_i16_le()?,
                configs: take_list(body, take_config)?.into_iter().collect(),
            },
            log_start: take_offset(body)?,
            end: take_offset(body)?,
            epochs: LeaderEpochs::default(),
            pages: Vec::new(),
            segments: Vec::new(),
        };
        if head.end.min(head.log_start) < Offset::ZERO {
            return Err(Damage::Order);
        }
        Ok(head)
    }

    pub fn decode(object: &[u8], id: ObjectId) -> Result<Self, Damage> {
        let body = FRAME.unwrap(object)?;
        let body = &mut body.as_slice();
        let head = Self::take_head(body, id)?;
        let manifest = Self {
            epochs: take_epochs(body)?,
            pages: take_list(body, PageEntry::take)?,
            segments: take_list(body, SegmentEntry::take)?,
            ..head
        };
        manifest.check_entries()?;
        Ok(manifest)
    }

    fn check_entries(&self) -> Result<(), Damage> {
        let end = Span::check_adjacent(self.spans())?;
        let has_last_segment = self.pages.is_empty() || !self.segments.is_empty();
        if end.is_some_and(|end| end != self.end) || !has_last_segment {
            return Err(Damage::Order);
        }
        Ok(())
    }

    /// Panics unless this manifest may be committed after `previous`.
    pub fn assert_invariants(&self, previous: Option<RemotePointer>) {
        assert!(
            self.check_entries().is_ok(),
            "the segments of a remote log are adjacent up to its end: {self:?}"
        );
        if let Some(previous) = previous.filter(|previous| !previous.is_empty()) {
            let kept = previous.start.max(self.log_start)..previous.end;
            assert!(
                kept.is_empty() || self.start() <= kept.start && kept.end <= self.end,
                "a commit keeps the records {kept:?}: {self:?}"
            );
        }
    }

    /// Whether this manifest has the offsets and the size that the metadata has recorded for it.
    pub(crate) fn matches(&self, pointer: RemotePointer) -> bool {
        let extent = |pointer: RemotePointer| {
            (!pointer.is_empty()).then_some((pointer.start, pointer.end, pointer.size_bytes))
        };
        extent(self.pointer()) == extent(pointer)
    }
}
