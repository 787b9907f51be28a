//! Derives a lost manifest, page or index from a partition's other objects. It only reads. `README.md` in this folder has the rules.

mod batches;
mod chain;
mod index;
mod inventory;
#[cfg(test)]
mod tests;

use corelog_base::model::{Offset, TimestampMs};
use corelog_metadata::RemotePointer;

use crate::error::StoreError;
use crate::format::{Damage, Manifest, Page, PageEntry, TopicDescription};
use crate::key::{Location, Object};
use crate::store::Store;
pub(crate) use chain::Gaps;
pub(crate) use inventory::Inventory;

/// Rebuilds lost objects of one partition from its other objects in `store`.
#[derive(Clone, Copy)]
pub struct Rebuild<'a> {
    pub store: &'a Store,
    pub location: Location,
}

impl Rebuild<'_> {
    /// Rebuilds the manifest. Fails unless the objects add up to exactly the remote log that `pointer`, from the cluster metadata, describes.
    pub async fn manifest(
        self,
        pointer: RemotePointer,
        topic: TopicDescription,
    ) -> Result<Manifest, StoreError> {
        let head = Manifest::new(pointer.manifest, topic, pointer.start);
        if pointer.is_empty() {
            return Ok(head);
        }
        let inventory = Inventory::of_partition(self).await?;
        let (manifest, _) = self.fill(head, pointer.end, inventory, Gaps::Fail).await?;
        let mut rebuilt = manifest.pointer();
        if !pointer.last_epoch.is_known() {
            rebuilt.last_epoch = pointer.last_epoch;
        }
        if rebuilt != pointer {
            return Err(self.damage(Object::Manifest(pointer.manifest), Damage::OtherSegments));
        }
        Ok(manifest)
    }

    /// Rebuilds a page of a manifest. Fails unless the objects add up to exactly the segments that `entry` summarizes.
    pub async fn page(self, entry: PageEntry) -> Result<Page, StoreError> {
        let mut inventory = Inventory::of_offsets(self, entry.span.start..entry.span.end).await?;
        inventory.keep_up_to(entry.id);
        let (mut segments, mut end) = (Vec::new(), entry.span.end);
        while end > entry.span.start {
            let mut segment = self.segment_ending_at(end, &mut inventory).await?;
            if segment.span.max_timestamp == TimestampMs::NONE {
                segment.span.newest = entry.span.newest;
            }
            end = segment.span.start;
            segments.push(segment);
        }
        segments.reverse();
        if PageEntry::of(entry.id, &segments) != entry {
            return Err(self.damage(entry.object(), Damage::OtherSegments));
        }
        Ok(Page::new(entry.id, segments))
    }

    fn damage(self, object: Object, damage: Damage) -> StoreError {
        self.store
            .error("read", &self.location.key(object), damage.into())
    }

    fn gap(self, end: Offset) -> StoreError {
        self.store.error(
            "read",
            &self.location.segments_folder(),
            Damage::Gap { end }.into(),
        )
    }
}
