//! The requests that every kind of store performs. Each is for one key.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use super::Listed;
use crate::key::Key;

/// A request that has moved no bytes for this long has timed out.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(15);

/// Like `IDLE_MAX`, for a copy or the completion of a multipart upload, during which the store may process a whole segment.
pub(super) const LONG_IDLE_MAX: Duration = Duration::from_secs(120);

/// A multipart upload that has begun.
#[derive(Clone, Debug)]
pub(super) struct Multipart {
    /// The key under which listings show the upload until it is complete.
    pub marker: Key,
    /// The store's own name for the upload.
    pub id: String,
}

pub(super) enum Request {
    Get {
        range: Option<Range<u64>>,
        is_data: bool,
    },
    Size,
    Put {
        buffers: Vec<Bytes>,
        /// The permit for the upload memory that `buffers` use. Set only for a segment's data object.
        memory: Option<OwnedSemaphorePermit>,
    },
    /// Writes a few bytes that do not match their checksum, to test the store. A `file://` store has no checksums, and cannot reject them.
    PutDamaged,
    Begin {
        marker: Key,
    },
    Part {
        upload: Multipart,
        index: usize,
        position: u64,
        buffers: Vec<Bytes>,
        _memory: OwnedSemaphorePermit,
    },
    Complete {
        upload: Multipart,
        parts: Vec<String>,
        size_bytes: u64,
    },
    Copy {
        to: Key,
    },
    Delete,
    DeleteWithoutAbort,
    List {
        after: Option<Key>,
        count_max: usize,
    },
    Folders,
}

pub(super) enum Response {
    Done,
    Bytes(Bytes),
    Size(u64),
    /// The store's name for an upload or a part.
    Id(String),
    Objects(Vec<Listed>),
    Folders(Vec<Key>),
}

/// The class of a request. Each class has its own queue and its own limit of requests in flight, so no class can starve another.
#[derive(Clone, Copy)]
pub(super) enum Class {
    Download,
    Upload,
    /// Reads and writes of manifests, pages and indexes.
    Metadata,
    /// Listings and deletions.
    Cleanup,
}

impl Request {
    pub fn class(&self) -> Class {
        match self {
            Self::Get { is_data: true, .. } => Class::Download,
            Self::Get { .. } | Self::Size | Self::PutDamaged | Self::Put { memory: None, .. } => {
                Class::Metadata
            }
            Self::Delete | Self::DeleteWithoutAbort | Self::List { .. } | Self::Folders => {
                Class::Cleanup
            }
            Self::Put { .. }
            | Self::Begin { .. }
            | Self::Part { .. }
            | Self::Complete { .. }
            | Self::Copy { .. } => Class::Upload,
        }
    }

    pub fn body_bytes(&self) -> u64 {
        match self {
            Self::Put { buffers, .. } | Self::Part { buffers, .. } => {
                buffers.iter().map(|buffer| buffer.len() as u64).sum()
            }
            _ => 0,
        }
    }

    /// How long the request may move no bytes before it times out. For large writes to a bucket, `Uplink` sets the timeout instead.
    pub fn idle_max(&self) -> Duration {
        match self {
            Self::Complete { .. } | Self::Copy { .. } => LONG_IDLE_MAX,
            Self::List { .. }
            | Self::Folders
            | Self::Part { .. }
            | Self::Put {
                memory: Some(_), ..
            } => 2 * IDLE_MAX,
            _ => IDLE_MAX,
        }
    }
}

impl Response {
    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Bytes(bytes) => bytes,
            _ => unreachable!("a read is answered with bytes"),
        }
    }

    pub fn into_id(self) -> String {
        match self {
            Self::Id(id) => id,
            _ => unreachable!("the beginning and the parts of an upload are answered with ids"),
        }
    }
}
