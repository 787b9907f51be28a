//! Defines the requests between shards of different brokers: about transactions, share groups,
//! losses and repairs. The shard that has requests connects, and each message is one `Message` frame.
//!
//! ```text
//! caller -> owner   | frame header | Requests (rkyv)  |
//! owner -> caller   | frame header | Responses (rkyv) |
//! ```
//!
//! The owner (the shard that has the partition) starts the requests in order and answers each when
//! it is done. A message without items is a heartbeat. The rkyv layout of these types is the wire
//! format, so a new variant goes last, and is boxed if it would make its enum larger.

use super::refusal::Refusal;
use super::transaction_message::{
    MarkerResult, PADDING_BYTES_MAX, PARTITIONS_PER_REQUEST_MAX, RequestNumber, Verification,
    Verify, WriteMarkers, result_bytes,
};
use corelog_base::model::losses::{Losses, LostBatches, LostTail, ReplicaLosses};
use corelog_base::model::share_state::{
    ShareSnapshot, StateAction, StateRequest, StateResponse, StateRun,
};
use corelog_base::model::{ImageVersion, LeaderEpoch, Offset, TopicPartition};
use corelog_io::archive;

/// The longest id of a share group.
pub const GROUP_ID_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Requests {
    pub from_shard: u16,
    /// The number of this connection. It increases with each connection that the calling shard opens, until the process exits.
    pub connection: u64,
    pub items: Vec<(RequestNumber, Request)>,
}

pub type Responses = Vec<(RequestNumber, Response)>;

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Request {
    /// From a partition's leader to the transaction's coordinator: verify that the partition is in the transaction (KIP-890).
    Verify(Verify),
    /// From a transaction coordinator to the leader of the partitions.
    WriteMarkers(WriteMarkers),
    /// From a partition's leader to a share group's coordinator: read or write the group's state for the partition.
    ShareState(Box<ShareState>),
    /// Asks a partition's leader for its high watermark, to compute a share group's lag.
    HighWatermark(TopicPartition),
    /// From a coordinator to a partition's leader: report what the log has lost in crashes.
    Losses(TopicPartition),
    /// From a partition's leader to every transaction coordinator: abort the transaction that an operator wants to abort in the partition.
    ForcedAbort(Box<ForcedAbort>),
    /// From a damaged replica to any other replica: send stored batches.
    RepairRead(Box<RepairRead>),
    /// From a transaction coordinator to each in-sync replica, before a commit.
    CommitSync(Box<CommitSync>),
    /// From the leader of a share partition to the leader of its dead-letter topic: append a batch.
    DeadLetters(Box<BatchPiece>),
    /// From a share group's coordinator to a partition's leader: records wait for their dead letters.
    ResumeDeadLetters(Box<SharePartitionId>),
    /// Replaces `Losses` from cluster level 10.
    ReplicaLosses(TopicPartition),
}

/// The most bytes in one `BatchPiece` of a message, and in the whole batch.
pub const BATCH_PIECE_BYTES_MAX: usize = 60 * 1024;
pub const BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The longest text in `AppendOutcome::Failed`.
pub const REFUSAL_BYTES_MAX: usize = 1024;

/// A part of a batch. The parts follow each other on one connection, and the last causes the append.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct BatchPiece {
    pub partition: TopicPartition,
    pub position_bytes: u32,
    pub total_bytes: u32,
    pub bytes: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum AppendOutcome {
    /// The in-sync replicas have the batch.
    Replicated,
    /// The piece has not completed a batch.
    Incomplete,
    TooLarge {
        batch_bytes_max: u64,
    },
    /// The reason, for the log. The batch may or may not be appended.
    Failed(String),
    /// The topic's config does not admit the batch, so a retry fails too. From cluster level 10.
    Refused(String),
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct SharePartitionId {
    pub group: String,
    pub partition: TopicPartition,
}

/// Asks replicas to sync a transaction's batches, and leaders also to confirm that none is lost.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct CommitSync {
    pub producer_id: i64,
    pub started_in: ImageVersion,
    pub partitions: Vec<PartitionToSync>,
}

/// A partition as the coordinator's metadata shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct PartitionToSync {
    pub id: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    /// Lets the leader check that its whole ISR is asked.
    pub isr_hash: u64,
}

/// The outcome for several partitions is the greatest of theirs.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub enum SyncOutcome {
    Synced,
    Retry,
    /// A partition may have lost batches of the transaction.
    Incomplete,
}

/// The most bytes of batches in one `RepairPiece`.
pub const REPAIR_PIECE_BYTES_MAX: usize = 60 * 1024;

/// Asks for the batches from the one that holds `offset` on. A large batch takes several requests.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct RepairRead {
    pub partition: TopicPartition,
    pub offset: Offset,
    /// The leader epoch of `offset` in the damaged log. Two logs that agree on it have the same record there.
    pub epoch: Option<LeaderEpoch>,
    pub received_bytes: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum RepairPiece {
    Bytes {
        bytes: Vec<u8>,
        /// The size of all pieces together.
        total_bytes: u32,
        is_compacted: bool,
    },
    /// The replica does not have the record, or its copy is damaged too.
    Lacking,
    /// The replica has a committed record of another leader epoch there.
    Different,
    /// The replica cannot tell at the moment.
    Unavailable,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct ForcedAbort {
    /// The partition of `__transaction_state` that is asked.
    pub coordinator: TopicPartition,
    pub partition: TopicPartition,
    pub producer_id: i64,
    pub producer_epoch: i16,
}

/// What a coordinator knows about the transaction of a `ForcedAbort`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Tracking {
    Untracked,
    Aborting,
    Committing,
    CoordinatorUnavailable,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct ShareState {
    /// The partition of `__consumer_offsets` that holds the group.
    pub coordinator: TopicPartition,
    pub group: String,
    pub request: StateRequest,
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Response {
    Verify(Verification),
    /// One result for each partition, in the request's order.
    WriteMarkers(Vec<MarkerResult>),
    ShareState(Box<StateResponse>),
    /// The partition's high watermark. `None` if the shard does not lead the partition.
    HighWatermark(Option<Box<Offset>>),
    /// `None` if the shard does not lead the partition.
    Losses(Option<Box<Losses>>),
    ForcedAbort(Tracking),
    RepairRead(Box<RepairPiece>),
    CommitSync(SyncOutcome),
    DeadLetters(Box<AppendOutcome>),
    ResumeDeadLetters,
    /// `None` if the shard does not lead the partition.
    ReplicaLosses(Option<Box<ReplicaLosses>>),
}

impl Requests {
    pub fn decode(body: &[u8]) -> Result<Self, Refusal> {
        let requests: Self = archive::decode(body).map_err(Refusal::body)?;
        let is_valid = requests.items.iter().all(|(_, request)| request.is_valid());
        is_valid
            .then_some(requests)
            .ok_or_else(|| Refusal::body("a request of a shard is out of range"))
    }
}

impl ShareState {
    fn snapshot(&self) -> Option<&ShareSnapshot> {
        match &self.request.action {
            StateAction::Store { snapshot, .. } => Some(snapshot),
            StateAction::Load(_) | StateAction::Verify => None,
        }
    }
}

impl Request {
    /// Whether the request may be sent and executed. A valid request and its response each fit into a message.
    pub fn is_valid(&self) -> bool {
        match self {
            Self::Verify(verify) => verify.is_valid(),
            Self::WriteMarkers(markers) => markers.is_valid(),
            Self::CommitSync(sync) => sync.partitions.len() <= PARTITIONS_PER_REQUEST_MAX,
            Self::ShareState(state) => {
                state.group.len() <= GROUP_ID_BYTES_MAX
                    && state.snapshot().is_none_or(ShareSnapshot::is_valid)
            }
            Self::DeadLetters(piece) => {
                let end_bytes = piece.position_bytes as usize + piece.bytes.len();
                piece.bytes.len() <= BATCH_PIECE_BYTES_MAX
                    && (end_bytes..=BATCH_BYTES_MAX).contains(&(piece.total_bytes as usize))
            }
            Self::ResumeDeadLetters(id) => id.group.len() <= GROUP_ID_BYTES_MAX,
            Self::HighWatermark(_)
            | Self::Losses(_)
            | Self::ReplicaLosses(_)
            | Self::ForcedAbort(_)
            | Self::RepairRead(_) => true,
        }
    }

    /// The most bytes that the request adds to a message.
    pub fn size_bytes_max(&self) -> usize {
        item_bytes::<Self>()
            + match self {
                Self::Verify(verify) => verify.transactional_id.len(),
                Self::WriteMarkers(markers) => markers.list_bytes(),
                Self::ShareState(state) => {
                    item_bytes::<ShareState>()
                        + state.group.len()
                        + state.snapshot().map_or(0, snapshot_bytes)
                }
                Self::HighWatermark(_) | Self::Losses(_) | Self::ReplicaLosses(_) => 0,
                Self::ForcedAbort(_) => item_bytes::<ForcedAbort>(),
                Self::RepairRead(_) => item_bytes::<RepairRead>(),
                Self::DeadLetters(piece) => item_bytes::<BatchPiece>() + piece.bytes.len(),
                Self::ResumeDeadLetters(id) => item_bytes::<SharePartitionId>() + id.group.len(),
                Self::CommitSync(sync) => {
                    item_bytes::<CommitSync>()
                        + sync.partitions.len() * item_bytes::<PartitionToSync>()
                }
            }
    }
}

impl Response {
    /// The most bytes that the response adds to a message.
    pub fn size_bytes_max(&self) -> usize {
        item_bytes::<Self>()
            + match self {
                Self::Verify(_)
                | Self::ForcedAbort(_)
                | Self::CommitSync(_)
                | Self::ResumeDeadLetters => 0,
                Self::DeadLetters(_) => item_bytes::<AppendOutcome>() + REFUSAL_BYTES_MAX,
                Self::WriteMarkers(results) => result_bytes(results),
                Self::ShareState(response) => {
                    item_bytes::<StateResponse>()
                        + match &**response {
                            StateResponse::Loaded(Some(snapshot)) => snapshot_bytes(snapshot),
                            _ => 0,
                        }
                }
                Self::HighWatermark(_) => item_bytes::<Offset>(),
                Self::RepairRead(_) => item_bytes::<RepairPiece>() + REPAIR_PIECE_BYTES_MAX,
                Self::Losses(losses) => losses.as_deref().map_or(0, loss_bytes),
                Self::ReplicaLosses(losses) => losses.as_deref().map_or(0, |losses| {
                    item_bytes::<ReplicaLosses>()
                        + loss_bytes(&losses.of_log)
                        + losses.of_producers.len() * size_of::<rkyv::Archived<LostBatches>>()
                }),
            }
    }
}

/// An upper bound for the encoded size of one item of type `T`, with its `RequestNumber` and padding, but without the contents of its lists.
const fn item_bytes<T: rkyv::Archive>() -> usize {
    size_of::<rkyv::Archived<(RequestNumber, T)>>() + PADDING_BYTES_MAX
}

fn loss_bytes(losses: &Losses) -> usize {
    item_bytes::<Losses>() + losses.tails.len() * item_bytes::<LostTail>()
}

fn snapshot_bytes(snapshot: &ShareSnapshot) -> usize {
    item_bytes::<ShareSnapshot>() + snapshot.runs.len() * size_of::<rkyv::Archived<StateRun>>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transaction_message::ITEM_BYTES_PER_MESSAGE_MAX;
    use corelog_base::model::share_state::{LoadId, SHARE_WINDOW_OFFSETS_MAX};
    use corelog_base::model::{PartitionIndex, TopicId};

    const PARTITION: TopicPartition = TopicPartition {
        topic: TopicId::ZERO,
        partition: PartitionIndex(3),
    };

    #[test]
    fn the_largest_snapshot_fits_into_a_message() {
        let run = StateRun {
            offset_count: 1,
            delivery_count: 1,
            is_finished: false,
        };
        let snapshot = ShareSnapshot {
            runs: vec![run; SHARE_WINDOW_OFFSETS_MAX],
            ..ShareSnapshot::starting_at(Offset(1))
        };
        let response = Response::ShareState(Box::new(StateResponse::Loaded(Some(Box::new(
            snapshot.clone(),
        )))));
        let request = Request::ShareState(Box::new(ShareState {
            coordinator: PARTITION,
            group: "g".repeat(GROUP_ID_BYTES_MAX),
            request: StateRequest {
                partition: PARTITION,
                load: LoadId(1),
                action: StateAction::Store {
                    sequence: 1,
                    snapshot,
                },
            },
        }));
        assert!(request.is_valid());
        for (bytes, bytes_max) in [
            (archive::encode(&request).len(), request.size_bytes_max()),
            (archive::encode(&response).len(), response.size_bytes_max()),
        ] {
            assert!(bytes <= bytes_max && bytes_max <= ITEM_BYTES_PER_MESSAGE_MAX);
        }
    }
}
