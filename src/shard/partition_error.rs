//! Why a shard refuses or fails a command for a partition.

use std::sync::Arc;

use crate::verification::VerifyRefusal;
use corelog_base::model::{LeaderEpoch, Offset, TopicPartition};
use corelog_base::record::InvalidBatch;
use corelog_io::disk::DiskError;
use corelog_io::file_error::FileError;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_partition::replica::NotLeader;
use corelog_storage::reading::reader::ReadError;
use corelog_tiering::StoreError;
use corelog_writer::disk_guard::Room;

/// Why the shard that owns a partition rejects a request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum PartitionError {
    #[error("this broker does not host partition {0}")]
    Unknown(TopicPartition),
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    #[error("the partition is not open yet: {0}")]
    NotOpened(Arc<str>),
    #[error("leader epoch {given} is older than the current epoch {current}")]
    FencedLeaderEpoch {
        given: LeaderEpoch,
        current: LeaderEpoch,
    },
    #[error("leader epoch {given} is newer than the current epoch {current}")]
    UnknownLeaderEpoch {
        given: LeaderEpoch,
        current: LeaderEpoch,
    },
    #[error("offset {offset} is outside the range {start}..{end}")]
    OffsetOutOfRange {
        offset: Offset,
        start: Offset,
        end: Offset,
    },
    #[error("{0}")]
    InvalidBatch(InvalidBatch),
    #[error("{0}")]
    Producer(ProducerRefusal),
    #[error("{0}")]
    Unverified(VerifyRefusal),
    #[error("the ISR size is {in_sync_count}, below min.insync.replicas={needed_count}")]
    NotEnoughReplicas {
        in_sync_count: usize,
        needed_count: usize,
    },
    #[error("the records were appended, but the ISR has since shrunk below min.insync.replicas")]
    NotEnoughReplicasAfterAppend,
    #[error("the records were not acknowledged before the timeout; they may still be committed")]
    TimedOut,
    #[error("the high watermark of this new leader or follower may be behind the partition's")]
    OffsetNotAvailable,
    #[error("disk usage has reached {}: writes are rejected until space is freed", .0.setting())]
    NoRoom(Room),
    #[error("the disk is full: {0}")]
    DiskFull(Arc<DiskError>),
    /// The process is temporarily out of file descriptors or kernel memory.
    #[error("the system is out of resources: {0}")]
    Shortage(Arc<DiskError>),
    #[error("the log directory is offline: {0}")]
    LogDirOffline(Arc<str>),
    #[error("records cannot be deleted from a topic with cleanup.policy=compact")]
    OnlyCompacted,
    #[error("{0}")]
    Read(Arc<ReadError>),
    #[error("{0}")]
    Remote(Arc<StoreError>),
    #[error("cannot write the checkpoint: {0}")]
    Checkpoint(Arc<FileError>),
    #[error("the broker is shutting down")]
    Stopping,
    #[error("the topic is a read-only mirror; open it with `corelog mirror promote`")]
    MirrorReadOnly,
    #[error("the topic is not a mirror of this source, or it is being promoted")]
    MirrorMismatch,
    /// `indexes` lists every rejected record of the batch, including those that lack a key.
    #[error("{first}")]
    InvalidTimestamps {
        first: Box<InvalidBatch>,
        indexes: Vec<i32>,
    },
}

impl From<NotLeader> for PartitionError {
    fn from(_: NotLeader) -> Self {
        Self::NotLeader
    }
}
