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
    /// They get an entry without objects, so reads of them fail.
    Keep,
}

impl Rebuild<'_> {
    /// Gives `head` the segments from its log start to `end`. Also returns all pages, including the lost ones.
    pub(crate) async fn fill(
        self,
        mut head: Manifest,
        mut end: Offset,
        mut inventory: Inventory,
        gaps: Gaps,
    ) -> Result<(Manifest, Vec<Page>), StoreError> {
        inventory.keep_up_to(head.id);
        // The manifest's own segments, and then those of each page. A page has the id of the segment that follows it.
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

    /// The segments before `end`, back to a page or to the log start, but no more than a page holds.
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

    /// Prefers an upload with an index, because one without was probably abandoned.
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

    /// Reads the index, and the batches after its last point.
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

    /// `None` if the segment has transactions: with both its entry and its index lost, nothing says how many were aborted.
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

    /// The index, with the lengths of its frame and of the producer snapshot.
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

    /// Epochs only rise, so a bisection reads few indexes for each of them.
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

/// Its sizes are not 0, so that a read asks for the objects and fails, instead of skipping the offsets.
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
