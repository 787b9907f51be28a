//! The read of one partition, and its result.

use bytes::Bytes;
use smallvec::SmallVec;

use corelog_base::model::{IsolationLevel, LeaderEpoch, NodeId, Offset, TopicPartition};
use corelog_metadata::LogEnd;
use corelog_storage::transactions::aborted_transaction::AbortedTransaction;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadItem {
    pub partition: TopicPartition,
    pub offset: Offset,
    pub max_bytes: usize,
    /// The client's current leader epoch, if the client sent one (KIP-320).
    pub current_epoch: LeaderEpoch,
    /// The leader epoch of the last record that the client has read, if the client sent one (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    pub client: ReadClient,
    pub isolation: IsolationLevel,
}

/// Whether a partition with `available_bytes` fills its `max_bytes`. Its fetch then responds even
/// without `min_bytes`: each wait would limit the partition to one response per `max_wait_ms`.
#[inline]
pub fn fills(available_bytes: u64, max_bytes: usize) -> bool {
    available_bytes >= max_bytes.max(1) as u64
}

/// Which replicas may answer a client (KIP-392).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReadClient {
    #[default]
    LeaderOnly,
    /// A consumer that may read from any replica.
    AnyReplica,
    /// Like `AnyReplica`, but a leader redirects the consumer to an in-sync follower that is in the same rack as the given broker.
    InRackOf(NodeId),
    /// A tool that inspects replicas (replica id -2). A follower answers it even while the follower is out of sync.
    Debugging,
}

#[derive(Debug)]
pub struct ReadDone {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start: Offset,
    /// For a `read_committed` consumer: the aborted transactions that overlap `records`.
    pub aborted: Vec<AbortedTransaction>,
    /// Whole batches, as shared buffers (zero-copy).
    pub records: SmallVec<Bytes, 1>,
    pub records_bytes: usize,
    /// The bytes that are available, if the shard only reported their size and did not read them. `records` is empty in that case.
    pub unread: Unread,
    /// Set if the client has read records that this log lacks: the fetch response's `DivergingEpoch` (KIP-595). `records` is empty in that case.
    pub diverging_epoch: Option<LogEnd>,
    /// The follower from which the client should fetch instead. `records` is empty in that case.
    pub preferred_replica: Option<NodeId>,
}

/// Describes the records that a partition could return for a fetch, when the shard has only measured them and not read them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unread {
    /// The available bytes: at most the item's `max_bytes`, but at least 1 if any record is available.
    pub bytes: u64,
    /// The size of the first batch, or 0 if it is unknown.
    pub first_batch_bytes: usize,
    /// The most bytes that one read can return. A read from disk returns less than a read from memory.
    pub at_once_bytes: usize,
    /// The records are in the remote store, and their download has delivered nothing yet.
    pub is_downloading: bool,
}
