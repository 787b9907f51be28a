//! Finds a partition's remote log in the metadata.

use corelog_base::model::{Offset, TopicPartition};
use corelog_metadata::{MetadataImage, RemotePointer};

/// The state of the partition's remote log, if the remote store has any of its records.
pub fn remote_log(image: &MetadataImage, id: TopicPartition) -> Option<RemotePointer> {
    let pointer = image.remote_pointer(id).copied();
    pointer.filter(|pointer| !pointer.is_empty())
}

/// The state of the partition's remote log, if the remote store has `offset`.
pub fn remote_log_with(
    image: &MetadataImage,
    id: TopicPartition,
    offset: Offset,
) -> Option<RemotePointer> {
    remote_log(image, id).filter(|pointer| (pointer.start..pointer.end).contains(&offset))
}
