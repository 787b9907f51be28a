//! Typed reads and writes of a partition's remote objects: manifests, pages and indexes. Each of those is validated when it is read.

use bytes::Bytes;

use corelog_metadata::RemotePointer;

use super::Store;
use crate::error::StoreError;
use crate::format::{Damage, Manifest, Page, PageEntry, SegmentEntry, SegmentIndex};
use crate::key::{Key, Location, Object, ObjectId};

impl Store {
    pub async fn read_manifest(
        &self,
        location: Location,
        id: ObjectId,
    ) -> Result<Manifest, StoreError> {
        let key = location.key(Object::Manifest(id));
        self.checked(&key, Manifest::decode(&self.get(&key).await?, id))
    }

    pub async fn read_mirror(
        &self,
        location: Location,
        id: ObjectId,
    ) -> Result<Manifest, StoreError> {
        let key = location.key(Object::Mirror(id));
        self.checked(&key, Manifest::decode(&self.get(&key).await?, id))
    }

    /// Reads `object`, which is the manifest of `pointer` or its mirror. It is damaged if it describes another log than `pointer` does.
    pub async fn read_committed_manifest(
        &self,
        location: Location,
        object: Object,
        pointer: RemotePointer,
    ) -> Result<Manifest, StoreError> {
        let key = location.key(object);
        let manifest = self.checked(
            &key,
            Manifest::decode(&self.get(&key).await?, pointer.manifest),
        )?;
        if !manifest.matches(pointer) {
            return self.checked(&key, Err(Damage::OtherObject));
        }
        Ok(manifest)
    }

    pub async fn read_page(
        &self,
        location: Location,
        entry: PageEntry,
    ) -> Result<Page, StoreError> {
        let key = location.key(entry.object());
        self.checked(&key, Page::decode(&self.get(&key).await?, &entry))
    }

    pub async fn read_index(
        &self,
        location: Location,
        segment: &SegmentEntry,
    ) -> Result<SegmentIndex, StoreError> {
        let key = location.key(segment.index());
        let frame = self
            .read_range(&key, 0..segment.index_bytes.into(), false)
            .await?;
        self.checked(&key, SegmentIndex::decode(&frame, segment))
    }

    /// Reads the encoded producer snapshot as of the segment's end. Empty if there are no producers. The checksum is verified only on decoding.
    pub async fn read_producers(
        &self,
        location: Location,
        segment: &SegmentEntry,
    ) -> Result<Bytes, StoreError> {
        let start = u64::from(segment.index_bytes);
        let range = start..start + u64::from(segment.producers_bytes);
        self.read_range(&location.key(segment.index()), range, false)
            .await
    }

    pub async fn write_manifest(
        &self,
        location: Location,
        manifest: &Manifest,
    ) -> Result<(), StoreError> {
        self.put(
            &location.key(Object::Manifest(manifest.id)),
            manifest.encode(),
        )
        .await
    }

    pub async fn write_page(&self, location: Location, page: &Page) -> Result<(), StoreError> {
        self.put(&location.key(Object::Page(page.id())), page.encode())
            .await
    }

    fn checked<T>(&self, key: &Key, decoded: Result<T, Damage>) -> Result<T, StoreError> {
        decoded.map_err(|damage| self.error("read", key, damage.into()))
    }
}
