//! What a shard is sent when the metadata changes.

use std::sync::Arc;

use super::delta::MetadataDelta;
use super::image::MetadataImage;

/// Counts the updates that the shards of one process were sent. The image that they start with has version 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(pub u64);

impl MetadataVersion {
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// An image that is durable, and how it differs from that of the version before.
#[derive(Clone, Debug)]
pub struct MetadataUpdate {
    pub version: MetadataVersion,
    pub image: Arc<MetadataImage>,
    pub delta: Arc<MetadataDelta>,
}
