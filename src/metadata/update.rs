//! The message that a shard receives when the metadata changes.

use std::sync::Arc;

use super::delta::MetadataDelta;
use super::image::MetadataImage;

/// Counts the updates sent to the shards of one process. The image that the shards start with has version 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(pub u64);

impl MetadataVersion {
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A metadata image that is durable in the metadata log, and its differences from the image of the previous update.
#[derive(Clone, Debug)]
pub struct MetadataUpdate {
    pub version: MetadataVersion,
    pub image: Arc<MetadataImage>,
    pub delta: Arc<MetadataDelta>,
}
