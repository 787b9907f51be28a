//! Copies a partition's objects. No answer of the store is trusted: an object counts as copied once it has been read back and verified.

use std::time::Duration;

use bytes::Bytes;

use corelog_base::model::TimestampMs;

use super::partition::{Missing, PartitionRestore};
use crate::error::{Failure, StoreError, unless_lost};
use crate::format::{Damage, SegmentEntry, SegmentIndex, SegmentIndexBuilder, TopicDescription};
use crate::key::{Key, Location, Object, ObjectId, fresh_id};
use crate::rebuild::Rebuild;
use crate::store::Store;

/// The size of one ranged read when an object is copied between two stores.
const DOWNLOAD_BYTES: u64 = 8 << 20;

/// How long a copy between two stores retries one request before it abandons the partial upload.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

pub struct Stores {
    pub source: Store,
    /// `None` if the new cluster uses the same store as the source. Objects are then copied on the server side.
    pub other_target: Option<Store>,
}

impl Stores {
    pub fn target(&self) -> &Store {
        self.other_target.as_ref().unwrap_or(&self.source)
    }

    /// Copies a segment's index and data, unless an earlier attempt has left them intact. Returns any damage in the source that
    /// [`Missing::Allow`] has tolerated.
    ///
    /// A copy that does not verify fails with [`Failure::Other`], and the caller repeats the call.
    pub async fn copy_segment(
        &self,
        plan: &PartitionRestore,
        target: Location,
        (segment, size_bytes): (SegmentEntry, u64),
    ) -> Result<Option<StoreError>, StoreError> {
        let source = Rebuild {
            store: &self.source,
            location: plan.source,
        };
        let target = Rebuild {
            store: self.target(),
            location: target,
        };
        let is_allowed = |error: &StoreError| error.is_lost() && plan.missing == Missing::Allow;
        let (index, index_damage) = match source.intact_index(&segment).await {
            Ok((index, mut object)) => {
                // Drop the producer snapshot from the last index.
                // Otherwise a rebuild of the new topic's manifest would find the old cluster's producers.
                if plan.manifest.last_segment() == Some(&segment) {
                    object.truncate(segment.index_bytes as usize);
                }
                self.write(&target.location.key(segment.index()), object)
                    .await?;
                (Some(index), None)
            }
            Err(error) if is_allowed(&error) => (None, Some(error)),
            Err(error) => return Err(error),
        };
        let verify =
            async |objects| verify_data(objects, &segment, size_bytes, index.as_ref()).await;
        if unless_lost(verify(target).await)?.is_some() {
            return Ok(index_damage);
        }
        let [from, to] = [source, target].map(|objects| objects.location.key(segment.data()));
        let copied = async {
            self.copy(&from, &to, size_bytes).await?;
            verify(target).await
        };
        let failure = match copied.await {
            Err(error) if error.is_lost() => error.failure,
            copied => return copied.map(|()| index_damage),
        };
        match verify(source).await {
            Err(error) if !is_allowed(&error) => Err(error),
            Err(error)
                if error.is_not_found() || self.are_equal(&from, &to, size_bytes).await? =>
            {
                Ok(Some(error))
            }
            _ => Err(self.failed_copy(&to, &failure)),
        }
    }

    /// Writes the new topic's pages and manifest, after all segments are copied.
    pub async fn write_manifest(
        &self,
        plan: &PartitionRestore,
        target: Location,
        topic: &TopicDescription,
        now: TimestampMs,
    ) -> Result<ObjectId, StoreError> {
        for page in &plan.pages {
            self.write(&target.key(Object::Page(page.id())), page.encode().into())
                .await?;
        }
        let mut manifest = plan.manifest.clone();
        // Keep the sequence number, so that the sweep for unreferenced objects treats the copied objects like the topic's own.
        manifest.id = fresh_id(manifest.id.epoch, manifest.id.sequence);
        (manifest.topic, manifest.written_at) = (topic.clone(), now);
        manifest.forget_producers();
        self.write(
            &target.key(Object::Manifest(manifest.id)),
            manifest.encode().into(),
        )
        .await?;
        Ok(manifest.id)
    }

    /// Writes a small object and reads it back. Does nothing if the target already has the same bytes.
    async fn write(&self, key: &Key, bytes: Bytes) -> Result<(), StoreError> {
        let read = async || unless_lost(self.target().get(key).await);
        if read().await?.as_ref() == Some(&bytes) {
            return Ok(());
        }
        self.target().put(key, bytes.clone()).await?;
        match read().await? {
            Some(stored) if stored == bytes => Ok(()),
            Some(_) => Err(self.failed_copy(key, &Damage::OtherObject.into())),
            None => Err(self.failed_copy(key, &Failure::NotFound)),
        }
    }

    async fn copy(&self, from: &Key, to: &Key, size_bytes: u64) -> Result<(), StoreError> {
        let Some(target) = &self.other_target else {
            return self.source.copy(from, to).await;
        };
        let source = self.source.retrying_for(OUTAGE_MAX);
        let mut upload = target.retrying_for(OUTAGE_MAX).upload(to.clone());
        for range in ranges(size_bytes) {
            upload.write(source.get_range(from, range).await?).await?;
        }
        upload.finish().await
    }

    async fn are_equal(&self, from: &Key, to: &Key, size_bytes: u64) -> Result<bool, StoreError> {
        for range in ranges(size_bytes) {
            let copy = unless_lost(self.target().get_range(to, range.clone()).await)?;
            if copy != Some(self.source.get_range(from, range).await?) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn failed_copy(&self, key: &Key, failure: &Failure) -> StoreError {
        let failure = Failure::Other(format!("the store has accepted the copy, but {failure}"));
        self.target().error("verify", key, failure)
    }
}

fn ranges(size_bytes: u64) -> impl Iterator<Item = std::ops::Range<u64>> {
    let starts = (0..size_bytes).step_by(DOWNLOAD_BYTES as usize);
    starts.map(move |start| start..size_bytes.min(start + DOWNLOAD_BYTES))
}

/// Checks the size and every batch of a data object, and that the batches agree with the segment's manifest entry and its index.
async fn verify_data(
    objects: Rebuild<'_>,
    segment: &SegmentEntry,
    size_bytes: u64,
    index: Option<&SegmentIndex>,
) -> Result<(), StoreError> {
    let (key, expected) = (objects.location.key(segment.data()), segment.span);
    let mut builder = SegmentIndexBuilder::new(segment.id, expected.start);
    objects
        .add_batches(&mut builder, expected.size_bytes, |_, _| {})
        .await?;
    let found = builder.span();
    if (found.end, found.max_timestamp) != (expected.end, expected.max_timestamp)
        || index.is_some_and(|index| !builder.agrees_with(index))
        || objects.store.size_of(&key).await? != size_bytes
    {
        return Err(objects
            .store
            .error("read", &key, Damage::OtherObject.into()));
    }
    Ok(())
}
