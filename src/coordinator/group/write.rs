//! The records that a group coordinator asks its host (the shard that runs it) to append to `__consumer_offsets`.

use bytes::Bytes;

use super::answer::{GroupAnswer, GroupError};
use super::job::Job;
pub use crate::WriteRefused;
use corelog_base::model::TopicId;

/// Identifies one write of a coordinator. Later writes have higher numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupWriteId(pub u64);

/// A record of `__consumer_offsets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRecord {
    pub key: Bytes,
    /// `None`: a tombstone.
    pub value: Option<Bytes>,
    /// The topic id of a committed offset whose value version has no topic id field. It is stored in a record header instead.
    pub topic_id: Option<TopicId>,
}

/// Records that are appended to the log together, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupWrite {
    pub id: GroupWriteId,
    pub records: Vec<GroupRecord>,
}

impl WriteRefused {
    /// The error for a request that waited for a write of group metadata.
    pub fn error(self) -> GroupError {
        match self {
            Self::Unavailable => GroupError::CoordinatorNotAvailable,
            Self::NotCoordinator => GroupError::NotCoordinator,
            Self::TooLarge => GroupError::GroupTooLarge,
        }
    }

    /// The error for a request that waited for a write of offsets.
    pub fn commit_error(self) -> GroupError {
        match self {
            Self::TooLarge => GroupError::CommitTooLarge,
            Self::Unavailable | Self::NotCoordinator => self.error(),
        }
    }
}

/// The results of one call to the coordinator: responses to send, records to write, and counts for the metrics.
#[derive(Debug)]
pub struct Effects<T> {
    pub answers: Vec<(T, GroupAnswer)>,
    /// The caller must append these writes to `__consumer_offsets` in order, each one atomically.
    pub writes: Vec<GroupWrite>,
    /// The number of rebalances, for the metrics: new non-empty generations of classic groups, plus new target assignments of consumer groups.
    pub generation_count: u64,
    pub jobs: Vec<Job>,
}

impl<T> Default for Effects<T> {
    fn default() -> Self {
        Self {
            answers: Vec::new(),
            writes: Vec::new(),
            generation_count: 0,
            jobs: Vec::new(),
        }
    }
}
