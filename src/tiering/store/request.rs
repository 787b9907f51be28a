//! The requests that every kind of store performs. Each is for one key.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::OwnedSemaphorePermit;

use super::Listed;
use crate::key::Key;

/// The deadline of a request that moves no data.
const DEADLINE: Duration = Duration::from_secs(15);

/// A transfer gets one more second for each this many bytes.
const SLOWEST_BYTES_PER_SECOND: u64 = 512 * 1024;

/// The deadline of a request for which the store may process a whole segment, or many keys.
const LONG_DEADLINE: Duration = Duration::from_secs(120);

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
        /// The upload memory that the buffers of a data object use.
        memory: Option<OwnedSemaphorePermit>,
    },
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
    },
    Copy {
        to: Key,
    },
    Delete,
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

/// Each class has its own queue and its own limit of requests in flight, so no class can starve another.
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
            Self::Get { .. } | Self::Size | Self::Put { memory: None, .. } => Class::Metadata,
            Self::Delete | Self::List { .. } | Self::Folders => Class::Cleanup,
            Self::Put { .. }
            | Self::Begin { .. }
            | Self::Part { .. }
            | Self::Complete { .. }
            | Self::Copy { .. } => Class::Upload,
        }
    }

    /// It counts from the moment when the request leaves its queue, and includes retries.
    pub fn deadline(&self) -> Duration {
        let size_bytes = match self {
            Self::Get { range, .. } => range.as_ref().map_or(0, |range| range.end - range.start),
            Self::Put { buffers, .. } | Self::Part { buffers, .. } => {
                buffers.iter().map(|buffer| buffer.len() as u64).sum()
            }
            Self::Size | Self::Begin { .. } | Self::Delete => 0,
            Self::List { .. } | Self::Folders => return 2 * DEADLINE,
            Self::Complete { .. } | Self::Copy { .. } => return LONG_DEADLINE,
        };
        DEADLINE + Duration::from_secs(size_bytes / SLOWEST_BYTES_PER_SECOND)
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
