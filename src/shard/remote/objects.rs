//! Loads the manifests, manifest pages and segment indexes of the shard's tiered partitions from the remote store, each when it is first needed.

use std::any::Any;
use std::rc::Rc;
use std::sync::Arc;

use super::failure_log::FailureLog;
use super::object_cache::ObjectCache;
use super::recovery::{Loaded, Recovery};
use crate::context::ShardContext;
use crate::hosted::remote_log::remote_log;
use crate::partition_error::PartitionError;
use corelog_base::metrics::Counter;
use corelog_base::model::{Offset, TopicPartition};
use corelog_metadata::RemotePointer;
use corelog_tiering::{
    Failure, Location, Manifest, Object, Page, PageEntry, SegmentEntry, SegmentIndex, Store,
    StoreError,
};

/// The most entries that [`RemoteObjects::segments_from`] copies out of a manifest.
const LISTED_SEGMENTS_MAX: usize = 64;

pub struct RemoteObjects {
    context: Rc<ShardContext>,
    cache: ObjectCache,
    failures: FailureLog,
}

impl RemoteObjects {
    pub fn new(context: &Rc<ShardContext>) -> Rc<Self> {
        let limit_bytes = context.cache_loans().remote_index_bytes;
        Rc::new(Self {
            context: context.clone(),
            cache: ObjectCache::new(limit_bytes, context.metrics().clone()),
            failures: FailureLog::default(),
        })
    }

    pub(super) fn context(&self) -> &Rc<ShardContext> {
        &self.context
    }

    /// The metadata's pointer to the partition's current manifest (its list of remote segments). `None` if the remote store has none of its records.
    pub fn pointer(&self, partition: TopicPartition) -> Option<RemotePointer> {
        remote_log(&self.context.newest_image(), partition)
    }

    /// Whether the store has this offset, according to the newest metadata.
    fn has(&self, partition: TopicPartition, offset: Offset) -> bool {
        let pointer = self.pointer(partition);
        pointer.is_some_and(|pointer| (pointer.start..pointer.end).contains(&offset))
    }

    async fn manifest(
        &self,
        partition: TopicPartition,
        pointer: RemotePointer,
    ) -> Result<Rc<Manifest>, StoreError> {
        let read = async move |recovery: &Recovery<'_>| recovery.manifest(pointer).await;
        self.get(
            partition,
            Object::Manifest(pointer.manifest),
            read,
            Manifest::memory_bytes,
        )
        .await
    }

    pub async fn page(
        &self,
        partition: TopicPartition,
        entry: PageEntry,
    ) -> Result<Rc<Page>, StoreError> {
        let read = async move |recovery: &Recovery<'_>| recovery.page(entry).await;
        self.get(partition, entry.object(), read, Page::memory_bytes)
            .await
    }

    pub async fn index(
        &self,
        partition: TopicPartition,
        segment: &SegmentEntry,
    ) -> Result<Rc<SegmentIndex>, StoreError> {
        let segment = *segment;
        let read = async move |recovery: &Recovery<'_>| recovery.index(&segment).await;
        self.get(partition, segment.index(), read, SegmentIndex::memory_bytes)
            .await
    }

    /// Runs `search` on the newest manifest. After publishing a new manifest, the leader may delete the earlier one and its pages. So if an object
    /// is missing and the manifest pointer has changed, the search starts again. `None` if the store has no records of the partition.
    pub async fn search<T>(
        &self,
        partition: TopicPartition,
        search: impl AsyncFn(&Manifest) -> Result<Option<T>, StoreError>,
    ) -> Result<Option<T>, StoreError> {
        while let Some(pointer) = self.pointer(partition) {
            let found = match self.manifest(partition, pointer).await {
                Ok(manifest) => search(&manifest).await,
                Err(error) => Err(error),
            };
            match found {
                Err(error) if error.is_lost() && self.pointer(partition) != Some(pointer) => {}
                found => return found,
            }
        }
        Ok(None)
    }

    /// The segment that contains `offset`, and some that follow it. Empty if the store lacks the offset.
    pub(super) async fn segments_from(
        &self,
        partition: TopicPartition,
        offset: Offset,
    ) -> Result<Vec<SegmentEntry>, StoreError> {
        let listed = |segments: &[SegmentEntry]| {
            let rest = &segments[segments.partition_point(|segment| segment.span.end <= offset)..];
            rest[..rest.len().min(LISTED_SEGMENTS_MAX)].to_vec()
        };
        let search = async |manifest: &Manifest| {
            if offset < manifest.start() {
                return Ok(None);
            }
            let pages = manifest.pages();
            Ok(Some(
                match pages.get(pages.partition_point(|page| page.span.end <= offset)) {
                    Some(entry) => listed(self.page(partition, *entry).await?.segments(entry)),
                    None => listed(manifest.recent_segments()),
                },
            ))
        };
        Ok(self.search(partition, search).await?.unwrap_or_default())
    }

    /// Counts and logs a failed read of `offset`, unless retention or a deletion explains it. Returns the error for the client.
    pub fn report(
        &self,
        partition: TopicPartition,
        offset: Offset,
        error: StoreError,
    ) -> PartitionError {
        if !self.has(partition, offset) {
            return PartitionError::OffsetNotAvailable;
        }
        self.context.metrics().count(Counter::RemoteReadErrors, 1);
        if self
            .failures
            .is_due(&error, self.context.clock().monotonic())
        {
            let image = self.context.newest_image();
            let topic = image
                .topic_by_id(partition.topic)
                .map(|topic| topic.name.as_str());
            let (topic, partition) = (topic.unwrap_or_default(), partition.partition);
            if error.is_not_found() || error.is_damage() {
                tracing::error!(topic, %partition, %offset, %error, "an object in the remote store is missing or damaged; consumers cannot pass it until it is restored or its records are deleted");
            } else {
                tracing::warn!(topic, %partition, %offset, %error, "reads from the remote store fail; clients retry");
            }
        }
        PartitionError::Remote(Arc::new(error))
    }

    pub(super) fn store_for(
        &self,
        partition: TopicPartition,
        object: Object,
    ) -> Result<(Store, Location), StoreError> {
        let location = self.context.store_location(partition);
        let store = self.context.store().ok_or_else(|| StoreError {
            operation: "read",
            object: location.key(object).to_string(),
            failure: Failure::Other(
                "this broker has remote.log.storage.system.enable=false".to_owned(),
            ),
        })?;
        Ok((store.clone(), location))
    }

    async fn get<T: 'static>(
        &self,
        partition: TopicPartition,
        object: Object,
        read: impl AsyncFnOnce(&Recovery<'_>) -> Result<Loaded<T>, StoreError> + 'static,
        memory_bytes: fn(&T) -> usize,
    ) -> Result<Rc<T>, StoreError> {
        let (store, location) = self.store_for(partition, object)?;
        let context = self.context.clone();
        let load = async move {
            context.metrics().count(Counter::RemoteDownloadRequests, 1);
            let recovery = Recovery::new(&context, &store, location);
            let value = recovery.repair_later(read(&recovery).await?);
            let size_bytes = memory_bytes(&value);
            Ok((Rc::new(value) as Rc<dyn Any>, size_bytes))
        };
        self.cache.get((partition, object), load).await
    }
}
