//! Chooses the manifest from which one partition is restored, and copies its objects.

use std::collections::BTreeMap;

use corelog_base::model::TimestampMs;

use super::catalogue::Manifests;
use super::for_each_listed;
use crate::error::{Failure, StoreError};
use crate::format::{Damage, Manifest, SegmentEntry, TopicDescription};
use crate::key::{Location, Object, ObjectId, fresh_id};
use crate::store::Store;

/// One read of a copy between two stores.
const DOWNLOAD_BYTES: u64 = 8 << 20;

/// What a restore does about a damaged manifest, or a segment whose objects are missing or too short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    Fail,
    /// Reads of such a segment fail in the restored topic.
    Allow,
}

pub struct Stores {
    pub source: Store,
    /// `None` if the new cluster uses the source's store, which then copies the objects itself.
    pub other_target: Option<Store>,
}

impl Stores {
    pub fn target(&self) -> &Store {
        self.other_target.as_ref().unwrap_or(&self.source)
    }

    pub async fn copy(
        &self,
        from: Location,
        to: Location,
        (object, size_bytes): (Object, u64),
    ) -> Result<(), StoreError> {
        let (from, to) = (from.key(object), to.key(object));
        let Some(target) = &self.other_target else {
            return self.source.copy(&from, &to).await;
        };
        let mut upload = target.upload(to);
        for start in (0..size_bytes).step_by(DOWNLOAD_BYTES as usize) {
            let range = start..size_bytes.min(start + DOWNLOAD_BYTES);
            upload
                .write(self.source.get_range(&from, range).await?)
                .await?;
        }
        upload.finish().await
    }
}

/// The size of each whole object in a partition's folder.
type Sizes = BTreeMap<Object, u64>;

async fn sizes_in(store: &Store, location: Location) -> Result<Sizes, StoreError> {
    let mut sizes = Sizes::new();
    for_each_listed(store, &location.folder(), |listed| {
        let whole = listed.key.parse().filter(|key| !key.is_unfinished);
        sizes.extend(whole.map(|key| (key.object, listed.size_bytes)));
    })
    .await?;
    Ok(sizes)
}

pub struct PartitionRestore {
    pub source: Location,
    pub manifest: Manifest,
    /// The first problem that was passed over: in a newer manifest, or with [`Missing::Allow`].
    pub warning: Option<StoreError>,
    /// The manifest's pages, data and indexes.
    objects: Vec<(Object, u64)>,
}

impl PartitionRestore {
    /// Chooses the newest manifest whose objects all exist. `None` if the partition has never committed a manifest.
    pub async fn plan(
        store: &Store,
        source: Location,
        missing: Missing,
    ) -> Result<Option<Self>, StoreError> {
        let Manifests { readable, damage } = Manifests::read(store, source).await?;
        // An older manifest could revive the records that the damaged one has deleted.
        if let Some(damage) = damage
            .clone()
            .filter(|_| missing == Missing::Fail || readable.is_empty())
        {
            return Err(damage);
        }
        let sizes = sizes_in(store, source).await?;
        let Some(log_start) = readable.iter().map(|manifest| manifest.log_start).max() else {
            // All objects of the first commit have one sequence number. Another number proves that there was a manifest.
            let sequences = || sizes.keys().map(|object| object.id().sequence);
            if sequences().min() == sequences().max() || missing == Missing::Allow {
                return Ok(None);
            }
            return Err(store.error(
                "find a manifest in",
                &source.manifests_folder(),
                Failure::NotFound,
            ));
        };
        let mut newest: Option<Result<Self, StoreError>> = None;
        for mut manifest in readable {
            let checked = match manifest
                .drop_below(log_start, async |page| store.read_page(source, page).await)
                .await
            {
                Ok(_) => Self::check(store, source, manifest, &sizes).await,
                Err(error) => Err(error),
            };
            match checked {
                Ok(plan) if plan.warning.is_none() => {
                    let skipped =
                        newest.and_then(|newest| newest.map_or_else(Some, |newest| newest.warning));
                    return Ok(Some(Self {
                        warning: damage.or(skipped),
                        ..plan
                    }));
                }
                Err(error) if !error.is_not_found() && !error.is_damage() => return Err(error),
                incomplete => newest = newest.or(Some(incomplete)),
            }
        }
        match newest.transpose()? {
            Some(Self {
                warning: Some(error),
                ..
            }) if missing == Missing::Fail => Err(error),
            plan => Ok(plan),
        }
    }

    /// Finds the manifest's objects among `sizes`. The warning names the first that is missing.
    async fn check(
        store: &Store,
        source: Location,
        manifest: Manifest,
        sizes: &Sizes,
    ) -> Result<Self, StoreError> {
        let (mut objects, mut warning) = (Vec::new(), None);
        let mut expect = |object: Object, expected_bytes: u64| {
            let found = sizes.get(&object).copied();
            objects.extend(found.map(|size_bytes| (object, size_bytes)));
            let failure = match found {
                None => Failure::NotFound,
                Some(size_bytes) if size_bytes < expected_bytes => {
                    Damage::TooShort { expected_bytes }.into()
                }
                Some(_) => return,
            };
            warning.get_or_insert_with(|| store.error("restore", &source.key(object), failure));
        };
        let objects_of = |segment: &SegmentEntry| {
            [
                (segment.data(), segment.span.size_bytes),
                (segment.index(), segment.index_bytes.into()),
            ]
        };
        for entry in manifest.pages() {
            let page = store.read_page(source, *entry).await?;
            expect(entry.object(), 0);
            for (object, size_bytes) in page.segments(entry).iter().flat_map(objects_of) {
                expect(object, size_bytes);
            }
        }
        for (object, size_bytes) in manifest.recent_segments().iter().flat_map(objects_of) {
            expect(object, size_bytes);
        }
        Ok(Self {
            source,
            manifest,
            warning,
            objects,
        })
    }

    /// The objects, with their sizes, that no earlier attempt has copied to `target`.
    pub async fn uncopied(
        &self,
        store: &Store,
        target: Location,
    ) -> Result<Vec<(Object, u64)>, StoreError> {
        let copied = sizes_in(store, target).await?;
        let is_uncopied =
            |(object, size_bytes): &&(Object, u64)| copied.get(object) != Some(size_bytes);
        Ok(self.objects.iter().filter(is_uncopied).copied().collect())
    }

    /// Writes the new topic's manifest, after all objects are copied.
    pub async fn write_manifest(
        &self,
        store: &Store,
        target: Location,
        topic: &TopicDescription,
        now: TimestampMs,
    ) -> Result<ObjectId, StoreError> {
        let mut manifest = self.manifest.clone();
        // The sequence number stays, so that a sweep treats the copied objects as it treats the topic's own.
        manifest.id = fresh_id(manifest.id.epoch, manifest.id.sequence);
        (manifest.topic, manifest.written_at) = (topic.clone(), now);
        manifest.forget_producers();
        store.write_manifest(target, &manifest).await?;
        Ok(manifest.id)
    }
}
