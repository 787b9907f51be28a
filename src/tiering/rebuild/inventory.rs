//! Lists a partition's uploaded segments, to rebuild a lost manifest or index. Tells committed uploads from abandoned ones by their keys.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use corelog_base::model::{LeaderEpoch, Offset, TimestampMs};

use super::Rebuild;
use crate::error::StoreError;
use crate::key::{Key, Object, ObjectId};
use crate::store::Listed;

/// An upload of a segment, of which at least one object exists.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub id: ObjectId,
    pub start: Offset,
    /// 0 if the data object is missing.
    pub size_bytes: u64,
    pub modified: TimestampMs,
}

/// An upload's commit sequence number, writer's leader epoch and start offset. Along a remote log, none of them decreases.
type Place = (u64, LeaderEpoch, Offset);

#[derive(Clone, Default)]
pub(crate) struct Inventory {
    /// Several uploads have the same `Place` if a leader has retried an upload. They hold the same records.
    uploads: BTreeMap<Place, Vec<Candidate>>,
    pages: BTreeSet<ObjectId>,
    /// The highest leader epoch that wrote under each sequence number. Writes by lower epochs under that number were never committed, because a
    /// leader knows its predecessors' commits and would have used the next number.
    writers: BTreeMap<u64, LeaderEpoch>,
}

impl Inventory {
    pub async fn of_partition(objects: Rebuild<'_>) -> Result<Self, StoreError> {
        Self::list(objects, &objects.location.folder(), None, None).await
    }

    /// Lists only the segments that start in `offsets`.
    pub(super) async fn of_offsets(
        objects: Rebuild<'_>,
        offsets: Range<Offset>,
    ) -> Result<Self, StoreError> {
        let folder = objects.location.segments_folder();
        let key_of = |offset: Offset| Some(folder.join(format_args!("{:020}", offset.0)));
        Self::list(objects, &folder, key_of(offsets.start), key_of(offsets.end)).await
    }

    async fn list(
        objects: Rebuild<'_>,
        folder: &Key,
        mut after: Option<Key>,
        before: Option<Key>,
    ) -> Result<Self, StoreError> {
        let is_wanted = |key: &Key| before.as_ref().is_none_or(|before| key < before);
        let mut inventory = Self::default();
        loop {
            let listing = objects.store.list(folder, after.as_ref()).await?;
            for listed in listing
                .objects
                .iter()
                .filter(|listed| is_wanted(&listed.key))
            {
                inventory.add(listed);
            }
            after = listing.next.filter(is_wanted);
            if after.is_none() {
                return Ok(inventory);
            }
        }
    }

    fn add(&mut self, listed: &Listed) {
        let Some(found) = listed.key.parse().filter(|found| !found.is_unfinished) else {
            return;
        };
        let id = found.object.id();
        let writer = self.writers.entry(id.sequence).or_insert(id.epoch);
        *writer = id.epoch.max(*writer);
        let (start, size_bytes) = match found.object {
            Object::Data { start, .. } => (start, listed.size_bytes),
            Object::Index { start, .. } => (start, 0),
            Object::Page(_) => return self.pages.extend([id]),
            Object::Manifest(_) | Object::Mirror(_) => return,
        };
        let uploads = self
            .uploads
            .entry((id.sequence, id.epoch, start))
            .or_default();
        // Keep one entry per upload. The data object is listed after its index object, so the entry with the data size wins.
        uploads.retain(|upload| upload.id != id);
        uploads.reserve_exact(1);
        let modified = listed.modified;
        uploads.push(Candidate {
            id,
            start,
            size_bytes,
            modified,
        });
    }

    /// Forgets the uploads that follow the commit for which `id` was written, and those of deposed leaders.
    pub fn keep_up_to(&mut self, id: ObjectId) {
        self.writers.insert(id.sequence, id.epoch);
        self.uploads.retain(|(sequence, epoch, _), _| {
            *sequence <= id.sequence && *epoch <= id.epoch && self.writers[sequence] == *epoch
        });
    }

    /// The uploads of the last segment that starts below `end`, the latest first. Forgets all uploads that follow them. The last segment is the right
    /// one, because a leader continues at the committed end offset: it uploads an offset again only if no earlier upload of it was committed.
    pub(super) fn last_below(&mut self, end: Offset) -> Vec<Candidate> {
        while let Some(last) = self.uploads.last_entry() {
            let (_, _, start) = *last.key();
            if start < end {
                let mut uploads = last.get().clone();
                uploads.sort_by_key(|upload| std::cmp::Reverse(upload.modified));
                return uploads;
            }
            last.remove();
        }
        Vec::new()
    }

    pub(super) fn has_page(&self, id: ObjectId) -> bool {
        self.pages.contains(&id)
    }

    pub fn start(&self) -> Option<Offset> {
        self.uploads.keys().map(|(_, _, start)| *start).min()
    }

    pub fn newest_id(&self) -> Option<ObjectId> {
        Some(self.uploads.values().next_back()?.first()?.id)
    }

    pub fn has_several_commits(&self) -> bool {
        self.writers.len() > 1
    }

    /// The total size of the data objects, including those of abandoned uploads.
    pub fn size_bytes(&self) -> u64 {
        self.uploads
            .values()
            .flatten()
            .map(|upload| upload.size_bytes)
            .sum()
    }
}
