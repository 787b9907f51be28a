//! Reads a manifest, a manifest page or a segment index from the remote store. If the object is lost, rebuilds it in memory from other
//! objects. `tiering::manifests` later writes it back.

use std::time::Duration;

use bytes::Bytes;

use crate::context::ShardContext;
use crate::lost_objects::Derived;
use corelog_base::model::TopicPartition;
use corelog_metadata::{MetadataImage, RemotePointer};
use corelog_tiering::{
    Location, Manifest, Object, Page, PageEntry, Rebuild, SegmentEntry, SegmentIndex, Store,
    StoreError, TopicDescription,
};

/// If a rebuild fails because other objects are lost too, the pause before its retry is this multiple of the time that it took, clamped to
/// `PAUSE_MIN` and `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// How long a rebuilt object is kept, so that other tasks that miss the same object need not rebuild it.
const SHARED_FOR: Duration = Duration::from_secs(5);

pub struct Recovery<'a> {
    context: &'a ShardContext,
    objects: Rebuild<'a>,
}

pub struct Loaded<T> {
    pub value: T,
    /// Set if the object was missing or damaged in the remote store, and `value` was rebuilt.
    pub loss: Option<Loss>,
}

pub struct Loss {
    pub lost: Derived,
    pub error: StoreError,
    /// What the object should contain.
    pub content: Bytes,
}

impl<'a> Recovery<'a> {
    pub fn new(context: &'a ShardContext, store: &'a Store, location: Location) -> Self {
        let objects = Rebuild { store, location };
        Self { context, objects }
    }

    pub async fn manifest(&self, pointer: RemotePointer) -> Result<Loaded<Manifest>, StoreError> {
        let Rebuild { store, location } = self.objects;
        let recover = async || {
            let mirror = store
                .read_committed_manifest(location, Object::Mirror(pointer.manifest), pointer)
                .await;
            let topic = self
                .context
                .newest_image()
                .topic_by_id(location.partition.topic)
                .map(|topic| TopicDescription::of(topic));
            let manifest = match (mirror, topic) {
                (Err(error), Some(topic)) if error.is_lost() => {
                    let mut manifest = self.objects.manifest(pointer, topic).await?;
                    manifest.written_at = self.context.stamping_time();
                    manifest
                }
                (mirror, _) => mirror?,
            };
            let content = manifest.encode().into();
            Ok((manifest, content))
        };
        let read = store
            .read_committed_manifest(location, Object::Manifest(pointer.manifest), pointer)
            .await;
        self.or_recover(read, Derived::Manifest(pointer), recover)
            .await
    }

    pub async fn page(&self, entry: PageEntry) -> Result<Loaded<Page>, StoreError> {
        let recover = async || {
            let page = self.objects.page(entry).await?;
            let content = page.encode().into();
            Ok((page, content))
        };
        let read = self
            .objects
            .store
            .read_page(self.objects.location, entry)
            .await;
        self.or_recover(read, Derived::Page(entry), recover).await
    }

    pub async fn index(&self, segment: &SegmentEntry) -> Result<Loaded<SegmentIndex>, StoreError> {
        let read = self
            .objects
            .store
            .read_index(self.objects.location, segment)
            .await;
        self.or_recover(read, Derived::Index(*segment), async || {
            self.objects.index(segment).await
        })
        .await
    }

    /// Returns the loaded value. If it was rebuilt, queues the repair of the remote object, so that the reader does not wait for the upload.
    pub fn repair_later<T>(&self, loaded: Loaded<T>) -> T {
        if let Some(Loss { lost, error, .. }) = loaded.loss {
            tracing::warn!(%error, "recovered a lost object of the remote store in memory");
            self.context
                .lost_objects()
                .request_repair(self.objects.location.partition, lost);
        }
        loaded.value
    }

    /// Returns the result of `read`, or runs `recover` if the object is lost. Returns the error of `read` if the object cannot be rebuilt, or if it
    /// may have been deleted because a newer manifest no longer needs it.
    async fn or_recover<T: Clone + 'static>(
        &self,
        read: Result<T, StoreError>,
        lost: Derived,
        recover: impl AsyncFnOnce() -> Result<(T, Bytes), StoreError>,
    ) -> Result<Loaded<T>, StoreError> {
        let (partition, losses) = (self.objects.location.partition, self.context.lost_objects());
        let now = || self.context.clock().monotonic();
        let is_due = || {
            is_needed(&self.context.newest_image(), partition, &lost)
                && !losses.is_postponed(partition, lost.object(), now())
        };
        let error = match read {
            Err(error) if error.is_lost() && is_due() => error,
            read => return read.map(|value| Loaded { value, loss: None }),
        };
        let queue = losses.queue_of(partition);
        let _slot = queue.enter().await;
        let started_at = now();
        let recovered = match queue.shared::<(T, Bytes)>((partition, lost), started_at) {
            Some(shared) => Ok(shared),
            None if !is_due() => return Err(error),
            // Boxed, so that the future of every ordinary read stays small.
            None => Box::pin(recover()).await.inspect(|recovered| {
                queue.share((partition, lost), recovered.clone(), now() + SHARED_FOR);
            }),
        };
        match recovered {
            Ok((value, content)) => Ok(Loaded {
                value,
                loss: Some(Loss {
                    lost,
                    error,
                    content,
                }),
            }),
            Err(reason) if reason.is_lost() => {
                if is_due() {
                    tracing::warn!(%error, %reason, "cannot recover a lost object of the remote store from the others");
                    let pause =
                        (now().since(started_at) * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
                    losses.postpone(partition, lost.object(), now() + pause);
                }
                Err(error)
            }
            Err(outage) => Err(outage),
        }
    }
}

/// Whether the object is part of the remote log in `image`.
pub fn is_needed(image: &MetadataImage, partition: TopicPartition, object: &Derived) -> bool {
    let is_discarded = image
        .last_remote_discard(partition.topic)
        .is_some_and(|first| object.object().id().sequence < first);
    image
        .remote_pointer(partition)
        .is_some_and(|current| match object {
            Derived::Manifest(pointer) => pointer == current,
            Derived::Page(PageEntry { span, .. }) | Derived::Index(SegmentEntry { span, .. }) => {
                span.end > current.start && !is_discarded
            }
        })
}
