//! One attempt to upload segments and commit the partition's next manifest (its list of remote segments). Tracks the manifest's sequence
//! number, the objects written, and the failures.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use crate::tiering::led_log::LedLog;
use crate::tiering::store_access::StoreAccess;
use crate::upkeep::sealed_state::StateError;
use corelog_base::metrics::Counter;
use corelog_base::model::Offset;
use corelog_io::executor;
use corelog_metadata::{ManifestId, RemotePointer};
use corelog_tiering::{Key, Object, ObjectId, StoreError, fresh_id};

/// How long an attempt keeps its uploaded data and retries while the remote store fails. The partition's retention waits meanwhile.
pub const OUTAGE_MAX: Duration = Duration::from_secs(300);

/// How often an attempt that waits for the store checks whether it may continue.
pub const WATCH_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The leadership, the topic, the log or this broker's permission to write to the store has changed. This does not count as a failed upload.
    #[error("the attempt is out of date")]
    Stale,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the local log is damaged at offset {0}")]
    Damaged(Offset),
    #[error(transparent)]
    State(#[from] StateError),
}

impl UploadError {
    pub fn is_stale(&self) -> bool {
        matches!(
            self,
            Self::Stale | Self::State(StateError::Deleted(_) | StateError::Partition(_))
        )
    }
}

pub struct Attempt {
    pub access: Rc<StoreAccess>,
    pub log: Rc<LedLog>,
    /// The pointer to the current manifest, on which this attempt builds.
    pub previous: Option<RemotePointer>,
    pub sequence: u64,
    /// The objects that this attempt has written. It includes writes that failed, because those may still take effect.
    written: RefCell<Vec<Object>>,
    has_failed_upload: Cell<bool>,
    has_segment_to_commit: Cell<bool>,
    failure_count: Cell<u32>,
}

impl Attempt {
    pub fn new(access: &Rc<StoreAccess>, log: &Rc<LedLog>) -> Rc<Self> {
        let image = access.context.newest_image();
        Rc::new(Self {
            access: access.clone(),
            log: log.clone(),
            previous: log.pointer(),
            sequence: image.next_remote_sequence(log.partition.id()),
            written: RefCell::default(),
            has_failed_upload: Cell::new(false),
            has_segment_to_commit: Cell::new(false),
            failure_count: Cell::new(0),
        })
    }

    pub fn fresh_id(&self) -> ObjectId {
        fresh_id(self.log.epoch, self.sequence)
    }

    /// Whether the cluster metadata still allows this attempt to commit its manifest.
    pub fn is_allowed(&self) -> bool {
        let context = &self.access.context;
        let manifest = ManifestId {
            sequence: self.sequence,
            epoch: self.log.epoch,
            nonce: 0,
        };
        context
            .newest_image()
            .may_commit_remote(self.log.partition.id(), context.me(), manifest)
    }

    pub fn check(&self) -> Result<(), UploadError> {
        (self.log.is_led() && self.is_allowed() && self.access.store.standing().may_write())
            .then_some(())
            .ok_or(UploadError::Stale)
    }

    /// Waits up to `OUTAGE_MAX` until the periodic check that the store belongs to this cluster allows writes. An outage also fails that check,
    /// and should only pause the uploads instead of discarding them.
    pub async fn await_right_to_write(&self) -> Result<(), UploadError> {
        let mut waited = Duration::ZERO;
        while self.check().is_err() && self.log.is_led() && self.is_allowed() && waited < OUTAGE_MAX
        {
            executor::sleep(WATCH_INTERVAL).await;
            waited += WATCH_INTERVAL;
        }
        self.check()
    }

    /// For a store that is a local directory, checks that the written pages and manifests and the `committed` segments' objects exist. If its
    /// mount was missing for a moment, objects may have gone to the directory underneath the mount point.
    pub async fn find_objects(&self, committed: &[Object]) -> Result<(), UploadError> {
        if !self.access.store.is_directory() {
            return Ok(());
        }
        let mut objects = self.written.borrow().clone();
        objects.retain(|object| !matches!(object, Object::Data { .. } | Object::Index { .. }));
        for object in objects.iter().chain(committed) {
            let key = self.log.location.key(*object);
            self.access.store.size_of(&key).await?;
        }
        Ok(())
    }

    /// Records that `object` is about to be written, and returns its key.
    pub fn begin_object(&self, object: Object) -> Key {
        self.written.borrow_mut().push(object);
        self.log.location.key(object)
    }

    pub fn take_written(&self) -> Vec<Object> {
        self.written.take()
    }

    pub fn on_segment_ready(&self) {
        self.has_segment_to_commit.set(true);
    }

    pub fn on_failed_upload(&self) {
        self.has_failed_upload.set(true);
    }

    pub fn has_failed_upload(&self) -> bool {
        self.has_failed_upload.get()
    }

    pub fn report(&self, error: &UploadError) {
        if error.is_stale() {
            return;
        }
        self.log.partition.uploads().on_failure();
        self.access
            .context
            .metrics()
            .count(Counter::RemoteUploadErrors, 1);
        let (topic, index) = (
            self.log.partition.topic(),
            self.log.partition.id().partition,
        );
        tracing::warn!(%topic, partition = %index, %error, "cannot update the remote log; segments stay on disk, retrying");
    }

    /// Repeats `call` until it succeeds or the attempt is out of date, so that one failure does not waste the segments already uploaded. If no
    /// segment is uploaded yet, the first error is returned, so that the uploader's next round can apply retention.
    pub async fn persist<T>(
        &self,
        call: impl AsyncFn() -> Result<T, StoreError>,
    ) -> Result<T, UploadError> {
        loop {
            if self.has_segment_to_commit.get() {
                self.await_right_to_write().await?;
            }
            self.check()?;
            match call().await {
                Ok(value) => return Ok(value),
                Err(error) if !self.has_segment_to_commit.get() => return Err(error.into()),
                Err(error) => self.report(&error.into()),
            }
            // A write that failed may have left an unfinished upload in the store, which a sweep for unreferenced objects will delete.
            self.log.request_sweep();
            self.failure_count.update(|count| count.saturating_add(1));
            executor::sleep(self.access.backoff(self.failure_count.get())).await;
        }
    }
}
