//! Dead-letter topics (KIP-1191). `writer` is the task that finishes a share partition's archiving
//! records: it finds the `destination`, builds a `batch` with the `copies` of their keys and values,
//! and has it appended, at the pace that `retries` allows. `resume` starts that task where no member fetches.

mod batch;
mod copies;
mod destination;
pub mod resume;
mod retries;
pub mod writer;

use std::sync::Arc;

use crate::partition_error::PartitionError;

/// Why dead letters cannot be written now. Their records stay archiving, and the write is retried.
#[derive(Clone, Debug, thiserror::Error)]
enum Obstacle {
    #[error("the group has no dead-letter topic")]
    NotConfigured,
    #[error("the topic's name must start with errors.deadletterqueue.topic.name.prefix={0}")]
    WrongPrefix(Arc<str>),
    #[error(
        "the topic does not exist; create it with errors.deadletterqueue.group.enable=true, or set \
         errors.deadletterqueue.auto.create.topics.enable"
    )]
    Missing,
    #[error("the topic cannot be created: {0}")]
    NotCreated(String),
    #[error("the topic cannot be created now: {0}")]
    NotCreatedYet(String),
    #[error("the topic lacks errors.deadletterqueue.group.enable=true")]
    NotEnabled,
    #[error("the records to copy cannot be read: {0}")]
    Unreadable(PartitionError),
    #[error("the records to copy are not available yet")]
    NotReadYet,
    #[error("the batch exceeds the topic's max.message.bytes")]
    TooLarge,
    #[error("{0}")]
    NotAppended(String),
    #[error("{0}")]
    Refused(String),
}

impl Obstacle {
    /// Whether it lasts until an operator changes something.
    fn is_permanent(&self) -> bool {
        match self {
            Self::WrongPrefix(_)
            | Self::Missing
            | Self::NotCreated(_)
            | Self::NotEnabled
            | Self::TooLarge
            | Self::Refused(_) => true,
            Self::Unreadable(error) => {
                matches!(error, PartitionError::Read(read) if read.shortage().is_none())
            }
            Self::NotConfigured
            | Self::NotCreatedYet(_)
            | Self::NotReadYet
            | Self::NotAppended(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use corelog_controller::LayoutError;
    use corelog_io::disk::DiskError;
    use corelog_storage::reading::reader::ReadError;

    #[test]
    fn a_read_that_lacks_a_file_descriptor_is_no_permanent_obstacle() {
        let error = ReadError::Disk(DiskError::no_descriptor(Path::new("segment")));
        assert!(!Obstacle::Unreadable(PartitionError::Read(Arc::new(error))).is_permanent());
    }

    #[test]
    fn fenced_brokers_are_no_permanent_obstacle_to_creating_the_topic() {
        let is_permanent =
            |error: LayoutError| destination::obstacle_of(&error.into()).is_permanent();
        assert!(!is_permanent(LayoutError::AllFenced));
        assert!(is_permanent(LayoutError::TooManyPartitions));
    }
}
