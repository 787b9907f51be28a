//! Finds the segments of a remote log, from its end to its start.

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{Offset, TimestampMs};
use corelog_storage::leader_epochs::LeaderEpochs;

use super::Rebuild;
use super::inventory::{Candidate, Inventory};
use crate::error::{StoreError, unless_lost};
use crate::format::{
    Manifest, Page, PageEntry, SegmentEntry, SegmentIndex, SegmentIndexBuilder, Span,
};
use crate::key::{Object, ObjectId, fresh_id};

/// What to do about offsets for which no segment is found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gaps {
    Fail,
    /// Those offsets get a manifest entry that refers to no existing object, so reads of them fail.
    Keep,
}

impl Rebuild<'_> {
    /// Completes the manifest `head` with the segments from its log start offset to `end`. Also returns all its pages, both intact and rebuilt.
    pub(crate) async fn fill(
        self,
        mut head: Manifest,
        mut end: Offset,
        mut inventory: Inventory,
        gaps: Gaps,
    ) -> Result<(Manifest, Vec<Page>), StoreError> {
        inventory.keep_up_to(head.id);
        // The segment lists, newest first: the one in the manifest itself, and then that of each page. A page has the id of the segment after it.
        let mut runs: Vec<Vec<SegmentEntry>> = Vec::new();
        while end > head.log_start {
            let page = runs.last().map(|following| following[0].id);
            let mut run = match self.stored_run(page, end).await? {
                Some(run) => run,
                None => self.find_run(&head, end, &mut inventory, gaps).await?,
            };
            run.retain(|segment| segment.span.end > head.log_start);
            end = run[0].span.start;
            runs.push(run);
        }
        runs.reverse();
        head.epochs = self
            .epochs_of(&runs.iter().flatten().collect::<Vec<_>>(), gaps)
            .await?;
        head.epochs.truncate_from_start(head.log_start);
        let pairs = runs.windows(2);
        let entries: Vec<_> = pairs
            .map(|pair| PageEntry::of(pair[1][0].id, &pair[0]))
            .collect();
        let recent = runs.pop().unwrap_or_default();
        let pages = entries
            .iter()
            .zip(runs)
            .map(|(entry, run)| Page::new(entry.id, run))
            .collect();
        let object = Object::Manifest(head.id);
        let manifest = head
            .with_segments(entries, recent)
            .map_err(|damage| self.damage(object, damage))?;
        Ok((manifest, pages))
    }

    /// The segments of a page, if it is intact and ends at `end`.
    async fn stored_run(
        self,
        page: Option<ObjectId>,
        end: Offset,
    ) -> Result<Option<Vec<SegmentEntry>>, StoreError> {
        let Some(id) = page else {
            return Ok(None);
        };
        let object = unless_lost(self.store.get(&self.location.key(Object::Page(id))).await)?;
        let run = object.and_then(|object| Page::decode_segments(&object, id).ok());
        Ok(run.filter(|run| run.last().is_some_and(|last| last.span.end == end)))
    }

    /// Finds the segments before `end`, going back until it reaches a stored page or the log start offset. Returns at most one page's worth.
    async fn find_run(
        self,
        head: &Manifest,
        mut end: Offset,
        inventory: &mut Inventory,
        gaps: Gaps,
    ) -> Result<Vec<SegmentEntry>, StoreError> {
        let mut run = Vec::new();
        while end > head.log_start && run.len() < self.store.page_segments_max() {
            let segment = match self.segment_ending_at(end, inventory).await {
                Err(error) if error.is_lost() && gaps == Gaps::Keep => {
                    let uploads = inventory.last_below(end);
                    let earlier = unless_lost(self.first_intact(&uploads, end).await)?;
                    let start = earlier
                        .map(|earlier| earlier.span.end)
                        .filter(|start| *start < end);
                    let start = start.or(uploads.first().map(|upload| upload.start));
                    without_objects(head.id, start.unwrap_or(head.log_start), end)
                }
                segment => segment?,
            };
            end = segment.span.start;
            run.push(segment);
            if inventory.has_page(segment.id) {
                break;
            }
        }
        run.reverse();
        Ok(run)
    }

    pub(super) async fn segment_ending_at(
        self,
        end: Offset,
        inventory: &mut Inventory,
    ) -> Result<SegmentEntry, StoreError> {
        let segment = self.first_intact(&inventory.last_below(end), end).await?;
        if segment.span.end != end {
            return Err(self.gap(end));
        }
        Ok(segment)
    }

    /// The end of the last intact segment.
    pub(crate) async fn last_end(
        self,
        mut inventory: Inventory,
    ) -> Result<Option<Offset>, StoreError> {
        let mut below = Offset(i64::MAX);
        while let uploads @ [first, ..] = &inventory.last_below(below)[..] {
            if let Some(segment) = unless_lost(self.first_intact(uploads, below).await)? {
                return Ok(Some(segment.span.end));
            }
            below = first.start;
        }
        Ok(None)
    }

    /// The manifest entry of the first intact one of `uploads`. Prefers an upload with an index, because one without was probably abandoned.
    async fn first_intact(
        self,
        uploads: &[Candidate],
        below: Offset,
    ) -> Result<SegmentEntry, StoreError> {
        let with_data = || uploads.iter().filter(|upload| upload.size_bytes > 0);
        let mut failure = self.gap(below);
        for upload in with_data() {
            match self.entry_from_index(upload).await {
                Err(error) if error.is_lost() => failure = error,
                entry => return entry,
            }
        }
        for upload in with_data() {
            if let Some(entry) = unless_lost(self.entry_from_batches(upload).await)?.flatten() {
                return Ok(entry);
            }
        }
        Err(failure)
    }

    /// Rebuilds a segment's manifest entry from its index, and from the batches after the last indexed position.
    async fn entry_from_index(self, upload: &Candidate) -> Result<SegmentEntry, StoreError> {
        let (index, [index_bytes, producers_bytes]) = self.index_of(upload).await?;
        let mut builder = SegmentIndexBuilder::at_last_point(upload.id, index);
        self.add_batches(&mut builder, upload.size_bytes, |_, _| {})
            .await?;
        let end = builder.span().end;
        let (entry, _) = builder.finish(end, &[], &[], upload.modified);
        Ok(SegmentEntry {
            index_bytes,
            producers_bytes,
            ..entry
        })
    }

    /// Rebuilds a segment's manifest entry from its batches alone.
    /// `None` if it has transactions: without the index, nothing says how many were aborted.
    async fn entry_from_batches(
        self,
        upload: &Candidate,
    ) -> Result<Option<SegmentEntry>, StoreError> {
        let (mut builder, mut has_transactions) =
            (SegmentIndexBuilder::new(upload.id, upload.start), false);
        self.add_batches(&mut builder, upload.size_bytes, |header, _| {
            has_transactions |= header.attributes.is_transactional()
        })
        .await?;
        let end = builder.span().end;
        Ok((!has_transactions).then(|| builder.finish(end, &[], &[], upload.modified).0))
    }

    /// Reads an upload's index. Also returns the sizes of the two parts of the index object: the index and the producer snapshot.
    pub(super) async fn index_of(
        self,
        upload: &Candidate,
    ) -> Result<(SegmentIndex, [u32; 2]), StoreError> {
        let (start, id) = (upload.start, upload.id);
        let object = Object::Index { start, id };
        let bytes = self.store.get(&self.location.key(object)).await?;
        SegmentIndex::decode_without_entry(&bytes, id, start, upload.size_bytes)
            .map_err(|damage| self.damage(object, damage))
    }

    /// Collects the leader epochs from the segments' indexes. Epochs only rise, so a binary search finds each new epoch with few reads.
    async fn epochs_of(
        self,
        mut segments: &[&SegmentEntry],
        gaps: Gaps,
    ) -> Result<LeaderEpochs, StoreError> {
        let read = async |segment: &SegmentEntry| match self.intact_index(segment).await {
            Err(error) if error.is_lost() && gaps == Gaps::Keep => Ok(LeaderEpochs::default()),
            index => Ok::<_, StoreError>(index?.0.epochs().clone()),
        };
        let latest = |epochs: &LeaderEpochs| epochs.latest().map(|latest| latest.epoch);
        let mut epochs = LeaderEpochs::default();
        while let Some(first) = segments.first() {
            for entry in read(first).await?.entries() {
                epochs.assign(entry.epoch, entry.start_offset);
            }
            let (mut low, mut high) = (1, segments.len());
            while low < high {
                let middle = usize::midpoint(low, high);
                let epoch = latest(&read(segments[middle]).await?);
                if epoch.is_some() && epoch <= latest(&epochs) {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            segments = &segments[low..];
        }
        Ok(epochs)
    }
}

/// A placeholder entry for lost offsets. Its sizes are not 0, so that a read asks for the missing objects and fails, instead of skipping the offsets.
fn without_objects(manifest: ObjectId, start: Offset, end: Offset) -> SegmentEntry {
    SegmentEntry {
        id: fresh_id(manifest.epoch, manifest.sequence),
        span: Span {
            start,
            end,
            size_bytes: RECORD_BATCH_HEADER_BYTES as u64,
            max_timestamp: TimestampMs::NONE,
            newest: TimestampMs::NONE,
        },
        index_bytes: 1,
        producers_bytes: 0,
    }
}
