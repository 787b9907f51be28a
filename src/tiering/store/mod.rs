//! Access to the object store. A call fails if it makes no progress. Dropping its future cancels it, but it may still take effect.

mod bucket;
mod check;
mod checksum;
mod client;
mod container_token;
mod directory;
mod objects;
mod progress;
mod redaction;
mod request;
mod retry;
mod schema_barrier;
mod signer;
#[cfg(any(test, feature = "simulation"))]
pub(crate) mod simulated;
mod standing;
#[cfg(test)]
mod tests;
mod threads;
mod transport;
mod uplink;
mod upload;

use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;

use corelog_base::config::StoreAddress;
use corelog_base::model::TimestampMs;

use crate::error::{Failure, OpenError, StoreError};
use crate::format::Damage;
use crate::key::Key;
pub use check::DamagedUpload;
use request::{Request, Response};
use retry::LongRetries;
pub use schema_barrier::{SchemaBarrier, SchemaWaiter};
pub use standing::{Access, Standing};
use threads::Threads;
pub use upload::Upload;

const MIB: u64 = 1024 * 1024;

/// The part size of multipart uploads. S3 needs at least 5 MiB in each part but the last.
const PART_BYTES: usize = 8 << 20;

/// The most parts of one upload that may be in flight at once.
const UPLOAD_PARTS_MAX: usize = 8;

/// The most segments in one manifest page. A page then has 34 KiB, and the manifest of a million segments at most 156 KiB.
const PAGE_SEGMENTS_MAX: usize = 512;

/// The most objects in one [`Listing`].
const LISTING_OBJECTS_MAX: usize = 5_000;

/// The size of a blocking pool if nothing limits the threads.
const BLOCKING_THREADS_MAX: usize = 64;

/// The threads and memory that the store's client may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreResources {
    pub thread_count: usize,
    /// The limit on the buffers that all uploads together hold. At the limit, [`Upload::write`] waits.
    pub upload_bytes: u64,
    /// The size of each thread's blocking pool, which does file I/O for a directory store, checksums and DNS lookups.
    pub blocking_count_max: usize,
}

impl StoreResources {
    pub const OF_TOOL: Self = Self {
        thread_count: 1,
        upload_bytes: 128 * MIB,
        blocking_count_max: BLOCKING_THREADS_MAX,
    };

    /// The file descriptors that a broker's store uses with all queues full.
    pub fn descriptor_count(shard_count: usize) -> u64 {
        threads::descriptor_count(Self::of_broker(shard_count, 0).thread_count)
    }

    /// The memory for the upload buffers, and for each thread's client and connections. Downloaded data counts against the shards' memory instead.
    pub fn memory_bytes(self) -> u64 {
        self.upload_bytes + self.thread_count as u64 * 8 * MIB
    }

    pub fn of_broker(shard_count: usize, memory_limit_bytes: u64) -> Self {
        let wanted_bytes = (shard_count as u64 * 64 * MIB).min(512 * MIB);
        Self {
            thread_count: shard_count.div_ceil(2).clamp(1, 8),
            blocking_count_max: BLOCKING_THREADS_MAX,
            upload_bytes: wanted_bytes
                .min(memory_limit_bytes / 32)
                .max(PART_BYTES as u64),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub key: Key,
    pub size_bytes: u64,
    /// The last modification time, by the store's clock.
    pub modified: TimestampMs,
}

/// Objects in the order of their keys, including unfinished uploads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    pub objects: Vec<Listed>,
    /// The key after which the next listing continues. `None` if this one reaches the end.
    pub next: Option<Key>,
}

impl Listing {
    fn of(objects: Vec<Listed>, count_max: usize) -> Self {
        let last = objects.last().filter(|_| objects.len() >= count_max);
        let next = last.map(|last| last.key.clone());
        Self { objects, next }
    }
}

/// A handle for any thread. The store's threads exit when the last clone is dropped, and nothing waits for them.
#[derive(Clone)]
pub struct Store(Arc<Shared>, Option<Arc<LongRetries>>);

struct Shared {
    url: String,
    standing: Standing,
    backend: Backend,
    sizes: Sizes,
    schema_barrier: SchemaBarrier,
    /// Limits the memory of all uploads. Each buffered part holds one permit.
    upload_memory: Arc<Semaphore>,
}

enum Backend {
    Threads(Threads),
    #[cfg(any(test, feature = "simulation"))]
    Simulated(simulated::SimulatedStore),
}

/// The store's size limits. The simulation sets tiny values, so that it reaches every limit.
#[derive(Clone, Copy)]
struct Sizes {
    part_bytes: usize,
    upload_parts_max: usize,
    page_segments_max: usize,
    listing_objects_max: usize,
}

type Call = Pin<Box<dyn Future<Output = Result<Response, Failure>> + 'static>>;

impl Store {
    /// Reads the credentials from the environment and starts the store's threads. They inherit the caller's CPU affinity, so it must not be pinned.
    pub fn open(address: &StoreAddress, resources: StoreResources) -> Result<Self, OpenError> {
        let threads = Threads::start(address, resources)?;
        let sizes = Sizes {
            part_bytes: PART_BYTES,
            upload_parts_max: UPLOAD_PARTS_MAX,
            page_segments_max: PAGE_SEGMENTS_MAX,
            listing_objects_max: LISTING_OBJECTS_MAX,
        };
        let part_count = resources.upload_bytes as usize / PART_BYTES;
        Ok(Self::new(
            address.to_string(),
            Backend::Threads(threads),
            sizes,
            part_count,
        ))
    }

    fn new(url: String, backend: Backend, sizes: Sizes, part_count: usize) -> Self {
        let shared = Shared {
            url,
            standing: Standing::default(),
            backend,
            sizes,
            schema_barrier: SchemaBarrier::default(),
            upload_memory: Arc::new(Semaphore::new(part_count.max(1))),
        };
        Self(Arc::new(shared), None)
    }

    /// A handle that retries each request for up to `time_max`, as long as its failures are transient. The simulated store never retries.
    pub fn retrying_for(&self, time_max: Duration) -> Self {
        Self(self.0.clone(), Some(Arc::new(LongRetries::new(time_max))))
    }

    /// The latest failure that would have ended a call without [`retrying_for`](Self::retrying_for).
    pub fn take_retried_error(&self) -> Option<StoreError> {
        let (key, failure) = self.1.as_ref()?.take_latest()?;
        Some(self.error("transfer", &key, failure))
    }

    /// Declares that the store has objects. From now on, a missing `file://` directory counts as an outage, and no write creates it.
    pub fn expect_objects(&self) {
        match &self.0.backend {
            Backend::Threads(threads) => threads.expect_objects(),
            #[cfg(any(test, feature = "simulation"))]
            Backend::Simulated(_) => {}
        }
    }

    /// Whether the broker may write to and delete from this store. `Store` does not enforce this; its callers must.
    pub fn standing(&self) -> &Standing {
        &self.0.standing
    }

    pub fn is_directory(&self) -> bool {
        self.0.url.starts_with("file:")
    }

    /// The URL of an object or folder, for log and error messages.
    pub fn url_of(&self, key: &Key) -> String {
        format!("{}{key}", self.0.url)
    }

    /// The part size of multipart uploads.
    pub fn part_bytes(&self) -> usize {
        self.0.sizes.part_bytes
    }

    /// The limit for [`Manifest::append`](crate::Manifest::append).
    pub fn page_segments_max(&self) -> usize {
        self.0.sizes.page_segments_max
    }

    /// Writes a small object. On success it is durable and visible to all readers.
    pub async fn put(&self, key: &Key, bytes: impl Into<Bytes>) -> Result<(), StoreError> {
        let request = Request::Put {
            buffers: vec![bytes.into()],
            memory: None,
        };
        self.call("write", key, request).await.map(drop)
    }

    /// Begins the upload of an object of any size.
    pub fn upload(&self, key: Key) -> Upload {
        Upload::new(self.clone(), key)
    }

    /// Reads a whole small object.
    pub async fn get(&self, key: &Key) -> Result<Bytes, StoreError> {
        let request = Request::Get {
            range: None,
            is_data: false,
        };
        Ok(self.call("read", key, request).await?.into_bytes())
    }

    /// Reads exactly `range` of a segment's data object. An object that ends before the range does is reported as damaged.
    pub async fn get_range(&self, key: &Key, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.read_range(key, range, true).await
    }

    async fn read_range(
        &self,
        key: &Key,
        range: Range<u64>,
        is_data: bool,
    ) -> Result<Bytes, StoreError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let request = Request::Get {
            range: Some(range.clone()),
            is_data,
        };
        let bytes = self.call("read", key, request).await?.into_bytes();
        if bytes.len() as u64 != range.end - range.start {
            let expected_bytes = range.end;
            return Err(self.error("read", key, Damage::TooShort { expected_bytes }.into()));
        }
        Ok(bytes)
    }

    /// The size of an object in bytes. An incomplete copy is reported as missing. So is a missing bucket, because a HEAD response has no body.
    pub async fn size_of(&self, key: &Key) -> Result<u64, StoreError> {
        match self.call("find", key, Request::Size).await? {
            Response::Size(size_bytes) => Ok(size_bytes),
            _ => unreachable!("the request is answered with a size"),
        }
    }

    /// The next objects in `folder` and its subfolders, after the key `after`.
    pub async fn list(&self, folder: &Key, after: Option<&Key>) -> Result<Listing, StoreError> {
        let count_max = self.0.sizes.listing_objects_max;
        let after = after.cloned();
        match self
            .call("list", folder, Request::List { after, count_max })
            .await?
        {
            Response::Objects(objects) => Ok(Listing::of(objects, count_max)),
            _ => unreachable!("a listing is answered with objects"),
        }
    }

    /// The direct subfolders of `folder`, in order.
    pub async fn folders(&self, folder: &Key) -> Result<Vec<Key>, StoreError> {
        match self.call("list", folder, Request::Folders).await? {
            Response::Folders(mut folders) => {
                folders.sort_unstable();
                Ok(folders)
            }
            _ => unreachable!("the request is answered with folders"),
        }
    }

    /// Deletes an object, or aborts the unfinished upload that was listed under `key`. It succeeds if there is neither.
    pub async fn delete(&self, key: &Key) -> Result<(), StoreError> {
        let operation = key
            .upload_target()
            .map_or("delete", |_| "abort the multipart upload");
        match self.call(operation, key, Request::Delete).await {
            Err(error) if !error.is_not_found() => Err(error),
            _ => Ok(()),
        }
    }

    /// Copies an object inside the store, without downloading it. On success the copy is complete, and has the size of its source.
    pub async fn copy(&self, from: &Key, to: &Key) -> Result<(), StoreError> {
        let to = to.clone();
        self.call("copy", from, Request::Copy { to })
            .await
            .map(drop)
    }

    async fn call(
        &self,
        operation: &'static str,
        key: &Key,
        request: Request,
    ) -> Result<Response, StoreError> {
        let response = self.submit(key.clone(), request).await;
        response.map_err(|failure| self.error(operation, key, failure))
    }

    /// A real request starts at once. A simulated one starts when the future is polled.
    fn submit(&self, key: Key, request: Request) -> Call {
        match &self.0.backend {
            Backend::Threads(threads) => threads.submit(key, request, self.1.clone()),
            #[cfg(any(test, feature = "simulation"))]
            Backend::Simulated(store) => Box::pin(store.clone().perform(key, request)),
        }
    }

    pub fn error(&self, operation: &'static str, key: &Key, failure: Failure) -> StoreError {
        StoreError {
            operation,
            object: self.url_of(key),
            failure,
        }
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({})", self.0.url)
    }
}
