//! Chooses the manifest from which one partition is restored, and recovers it and its pages if they are lost.

use std::collections::BTreeMap;

use super::catalogue::Manifests;
use super::for_each_listed;
use super::lost_manifest::LostManifest;
use crate::error::{Failure, StoreError};
use crate::format::{Damage, Manifest, Page, PageEntry, SegmentEntry};
use crate::key::{Location, Object};
use crate::rebuild::{Inventory, Rebuild};
use crate::store::Store;

/// What a restore does about a missing or damaged segment, and about a manifest whose log start offset is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    Fail,
    /// Reads of such a segment fail in the restored topic.
    Allow,
}

/// What the operator should know about the source of a restore.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Remark {
    #[error("a lost object was recovered from the others: {0}")]
    Recovered(StoreError),
    #[error(
        "the manifest was rebuilt without its log start offset, so deleted records that were still in the store are restored too: {0}"
    )]
    UnknownStart(StoreError),
    #[error(
        "it starts empty, because its first upload seems unfinished (--allow-missing restores that upload): {0}"
    )]
    Uncommitted(StoreError),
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
    /// The first problem that the restore has tolerated: one that made it skip a newer manifest, or one that [`Missing::Allow`] permits.
    pub warning: Option<StoreError>,
    pub remarks: Vec<Remark>,
    pub(super) missing: Missing,
    /// The manifest's pages, except those that are lost for good.
    pub(super) pages: Vec<Page>,
    /// The segments whose data object exists, with its size.
    segments: Vec<(SegmentEntry, u64)>,
}

impl PartitionRestore {
    /// Chooses the newest manifest whose segments all exist. `None` if the partition has neither a manifest nor a segment.
    pub async fn plan(
        store: &Store,
        source: Location,
        missing: Missing,
    ) -> Result<Option<Self>, StoreError> {
        let objects = Rebuild {
            store,
            location: source,
        };
        // List the segments before reading the manifests, so that the new commits of a running cluster do not look like lost manifests.
        let inventory = Inventory::of_partition(objects).await?;
        let Manifests {
            mut readable,
            lost,
            mirrored,
        } = Manifests::read(store, source).await?;
        let (mut remarks, mut pages) =
            (Vec::from_iter(mirrored.map(Remark::Recovered)), Vec::new());
        // A segment with sequence number n proves that commit n - 1 has happened. If the newest readable manifest is older, a manifest is missing.
        let is_newer = |lost: &LostManifest| {
            readable
                .first()
                .is_none_or(|newest| newest.id.sequence + 1 < lost.id.sequence)
        };
        if let Some(lost) =
            lost.or_else(|| LostManifest::missing(objects, &inventory).filter(is_newer))
        {
            if lost.error.is_not_found()
                && !inventory.has_several_commits()
                && missing == Missing::Fail
            {
                readable = vec![lost.head(source)];
                remarks.push(Remark::Uncommitted(lost.error));
            } else {
                let replacement = lost
                    .replace(objects, inventory, readable.first(), missing)
                    .await?;
                let remark = if replacement.is_exact {
                    Remark::Recovered
                } else {
                    Remark::UnknownStart
                };
                remarks.push(remark(lost.error));
                readable.insert(0, replacement.manifest);
                pages = replacement.pages;
            }
        }
        let plan = Self::choose(objects, readable, &pages, missing).await?;
        Ok(plan.map(|mut plan| {
            plan.remarks.extend(remarks);
            plan
        }))
    }

    /// Chooses the first of `manifests` (newest first) whose segments all exist. `rebuilt` has the pages of the newest, if that one was rebuilt.
    async fn choose(
        objects: Rebuild<'_>,
        manifests: Vec<Manifest>,
        mut rebuilt: &[Page],
        missing: Missing,
    ) -> Result<Option<Self>, StoreError> {
        let sizes = sizes_in(objects.store, objects.location).await?;
        let log_start = manifests
            .iter()
            .map(|manifest| manifest.log_start)
            .max()
            .unwrap_or_default();
        let mut newest: Option<Self> = None;
        for mut manifest in manifests {
            let mut plan = Self {
                source: objects.location,
                manifest: manifest.clone(),
                warning: None,
                remarks: Vec::new(),
                missing,
                pages: Vec::new(),
                segments: Vec::new(),
            };
            match manifest
                .drop_below(log_start, async |entry| {
                    plan.load(objects, entry, rebuilt).await
                })
                .await
            {
                Err(error) if !error.is_lost() => return Err(error),
                _ => manifest.log_start = log_start,
            }
            plan.manifest = manifest;
            plan.find_segments(objects, &sizes, std::mem::take(&mut rebuilt))
                .await?;
            if plan.warning.is_none() {
                plan.warning = newest.and_then(|skipped| skipped.warning);
                return Ok(Some(plan));
            }
            newest.get_or_insert(plan);
        }
        match newest {
            Some(Self {
                warning: Some(error),
                ..
            }) if missing == Missing::Fail => Err(error),
            plan => Ok(plan),
        }
    }

    async fn load(
        &mut self,
        objects: Rebuild<'_>,
        entry: PageEntry,
        rebuilt: &[Page],
    ) -> Result<Page, StoreError> {
        if let Some(page) = rebuilt.iter().find(|page| page.id() == entry.id) {
            return Ok(page.clone());
        }
        match objects.store.read_page(self.source, entry).await {
            Err(error) if error.is_lost() => {
                let page = objects.page(entry).await?;
                self.remarks.push(Remark::Recovered(error));
                self.remarks.dedup();
                Ok(page)
            }
            page => page,
        }
    }

    /// Collects the manifest's pages and segments, and sets `warning` for the first that is missing or too short. Indexes are not checked, because
    /// a lost index is rebuilt when it is copied.
    async fn find_segments(
        &mut self,
        objects: Rebuild<'_>,
        sizes: &Sizes,
        rebuilt: &[Page],
    ) -> Result<(), StoreError> {
        let (mut segments, manifest) = (Vec::<SegmentEntry>::new(), self.manifest.clone());
        for entry in manifest.pages() {
            match self.load(objects, *entry, rebuilt).await {
                Ok(page) => {
                    segments.extend(page.segments(entry));
                    self.pages.push(page);
                }
                Err(error) if error.is_lost() => self.warning = self.warning.take().or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        for segment in segments.iter().chain(manifest.recent_segments()) {
            let (found, expected_bytes) =
                (sizes.get(&segment.data()).copied(), segment.span.size_bytes);
            self.segments
                .extend(found.map(|size_bytes| (*segment, size_bytes)));
            let failure = match found {
                None => Failure::NotFound,
                Some(size_bytes) if size_bytes < expected_bytes => {
                    Damage::TooShort { expected_bytes }.into()
                }
                Some(_) => continue,
            };
            let key = self.source.key(segment.data());
            self.warning
                .get_or_insert_with(|| objects.store.error("restore", &key, failure));
        }
        Ok(())
    }

    /// The segments to copy, each with the size of its data object.
    pub fn segments(&self) -> &[(SegmentEntry, u64)] {
        &self.segments
    }
}
