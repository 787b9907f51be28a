//! The commands that a core sends to the shard that owns a partition, and their replies. They carry ids and record bytes, but no API
//! versions and no Kafka error codes.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;

use crate::call::{CallSlot, ReplyTo};
use crate::long_poll::LongPoll;
use crate::partition_error::PartitionError;
use crate::read_item::{ReadClient, ReadDone, ReadItem};
use crate::session_watch::Watch;
use crate::share_command::ShareCommand;
use corelog_base::model::losses::ReplicaLosses;
use corelog_base::model::mirror::MirrorState;
use corelog_base::model::{
    IsolationLevel, LeaderEpoch, Marker, Offset, TimestampMs, TopicPartition, TransactionFlow,
    TransactionalId,
};
use corelog_coordinator::group::{GroupAnswer, GroupError, GroupRequest};
pub use corelog_coordinator::transaction::TransactionReply;
use corelog_coordinator::transaction::TransactionRequest;
use corelog_io::clock::Monotonic;
use corelog_io::work_meter::WorkMeter;
use corelog_metadata::health::{DamagedRecords, UnavailableReplica};
use corelog_metadata::{MetadataImage, MetadataUpdate, MetadataVersion};
use corelog_partition::leader::Acks;
use corelog_peer::shard_call::{
    CommitSync, ForcedAbort, RepairPiece, RepairRead, SyncOutcome, Tracking,
};
use corelog_storage::producers::producer_state::ActiveProducer;

/// A message that a shard receives over the mesh (the queues between shards).
#[derive(Debug)]
pub enum Message {
    Command(Command),
    /// The reply to the call in this slot is ready.
    Wake(CallSlot),
    /// Startup is complete, so the shard may accept clients.
    Start,
    /// The shard has stopped, so its executor may exit.
    End,
}

#[derive(Debug)]
pub enum Command {
    Append(AppendRequest, ReplyTo<Vec<AppendReply>>),
    /// Appends transaction markers. Each item is answered when the whole ISR has its marker.
    WriteMarkers(Vec<MarkerItem>, ReplyTo<Vec<AppendReply>>),
    Read(ReadRequest, ReplyTo<Vec<ReadReply>>),
    AwaitData(Vec<ReadItem>, Weak<LongPoll>),
    /// Lets a fetch session watch idle partitions for changes. The reply says for each item whether the owning shard has registered the watch.
    Watch(Vec<WatchItem>, ReplyTo<Vec<bool>>),
    /// The duration is the request's own timeout for lookups in the remote store.
    ListOffsets(
        Vec<ListOffsetsItem>,
        Option<Duration>,
        ReplyTo<Vec<ListOffsetsReply>>,
    ),
    EpochEnds(Vec<EpochEndItem>, ReplyTo<Vec<EpochEndReply>>),
    DeleteRecords(
        Vec<(TopicPartition, DeleteBefore)>,
        ReplyTo<Vec<DeleteRecordsReply>>,
    ),
    LogSizes(ReplyTo<Vec<LogSize>>),
    Producers(Vec<TopicPartition>, ReplyTo<Vec<ProducersReply>>),
    Groups(Vec<GroupItem>, ReplyTo<Vec<GroupReply>>),
    Transactions(Vec<TransactionItem>, ReplyTo<Vec<TransactionReply>>),
    ApplyMetadata(MetadataUpdate, ReplyTo<MetadataApplied>),
    /// Applies the leader and follower roles of a newer metadata image now, before the full update for that image. The shard replies at once.
    PreviewMetadata(Arc<MetadataImage>, ReplyTo<()>),
    /// Controlled shutdown: transfers leadership to other brokers. The shard replies when the transfers are done or have timed out.
    TransferLeadership(ReplyTo<()>),
    /// Flushes and checkpoints all partitions. Nothing is appended afterwards.
    Stop(ReplyTo<Result<(), String>>),
    /// Lets a fetch session watch partitions for their next change. Unlike `Watch`, this needs no reply, because a read of them follows.
    WatchChanges(Vec<(ReadItem, Weak<Watch>)>),
    Share(Box<ShareCommand>),
    /// Asks what the logs have lost in crashes. A reply is `None` unless the shard leads the partition and knows its log end.
    Losses(Vec<TopicPartition>, ReplyTo<Vec<Option<ReplicaLosses>>>),
    /// Precedes an operator's markers. A reply is true if a coordinator has aborted the whole transaction, so the marker is not needed.
    AbortIfTracked(Vec<MarkerItem>, ReplyTo<Vec<Result<bool, PartitionError>>>),
    /// The part of `AbortIfTracked` that a transaction coordinator executes.
    ForcedAborts(Vec<ForcedAbort>, ReplyTo<Vec<Tracking>>),
    /// Asks which records the replicas of the shard cannot read.
    DamagedRecords(ReplyTo<Vec<DamagedRecords>>),
    /// Reads batches for the repair of another replica.
    RepairReads(Vec<RepairRead>, ReplyTo<Vec<RepairPiece>>),
    /// Syncs the batches of transactions that are about to commit.
    CommitSyncs(Vec<CommitSync>, ReplyTo<Vec<SyncOutcome>>),
    /// Appends the batches of a mirror. They wait for the whole ISR for at most this long.
    AppendCopies(Vec<CopyItem>, Duration, ReplyTo<Vec<AppendReply>>),
    /// Asks which replicas of the shard cannot serve requests, and why.
    UnavailableReplicas(ReplyTo<Vec<UnavailableReplica>>),
    /// A command of a client with a quota of request time. Its execution counts for this meter.
    Metered(WorkMeter, Box<Command>),
}

#[derive(Debug)]
pub struct AppendRequest {
    pub items: Vec<AppendItem>,
    /// Set if the request has a transactional id.
    pub transaction: Option<ProducerTransaction>,
    pub acks: Acks,
    /// How long to wait for followers.
    pub timeout: Duration,
    /// When the request was dispatched, on the monotonic clock that all cores share.
    pub sent_at: Monotonic,
}

#[derive(Clone, Debug)]
pub struct ProducerTransaction {
    pub id: TransactionalId,
    pub flow: TransactionFlow,
}

#[derive(Clone, Copy, Debug)]
pub struct MarkerItem {
    pub partition: TopicPartition,
    pub marker: Marker,
    /// The transaction protocol version. Under `V2` the marker's producer epoch must be above that of the open transaction (KIP-1228).
    pub flow: TransactionFlow,
    pub sender: MarkerSender,
}

#[derive(Clone, Copy, Debug)]
pub enum MarkerSender {
    Coordinator,
    /// An operator sent the marker in a WriteTxnMarkers request.
    Operator,
}

#[derive(Debug)]
pub struct AppendItem {
    pub partition: TopicPartition,
    /// The `records` field of the produce request, unchanged.
    pub records: Bytes,
    /// If set, the batch is refused unless the log ends at this offset when it is appended.
    pub expected_end: Option<Offset>,
}

#[derive(Debug)]
pub enum CopyItem {
    /// One whole batch, and its base offset.
    Batch(TopicPartition, Offset, Bytes),
    /// Asks for the log end offset of a partition that is in this state.
    Probe(TopicPartition, MirrorState),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendDone {
    pub base_offset: Offset,
    /// Set if the topic has `message.timestamp.type=LogAppendTime`.
    pub log_append_time: Option<TimestampMs>,
    pub log_start: Offset,
}

pub type AppendReply = Result<AppendDone, PartitionError>;

#[derive(Debug)]
pub struct ReadRequest {
    pub items: Vec<ReadItem>,
    pub bounds: ReadBounds,
    /// If the partitions have fewer bytes than this available, the shard only reports their sizes and reads no records. An error in any
    /// partition counts as reaching this minimum.
    pub min_bytes: u64,
    /// The most buffers that the response may consist of. At the limit, the response ends at a batch boundary.
    pub max_pieces: usize,
    /// When the request was dispatched.
    pub sent_at: Monotonic,
}

/// How a shard keeps a fetch within its `max_bytes`. Only the first partition that has records may exceed that limit (KIP-74).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadBounds {
    /// This shard owns all partitions of the fetch.
    Whole { max_bytes: usize },
    /// Other shards own some of the partitions. This shard reads its records only if they are certain to fit into `share_bytes`. Otherwise it
    /// only reports their size.
    Share { share_bytes: usize },
    /// The second round of a fetch over several shards. All have reported their available bytes, and each item's `max_bytes` is that
    /// partition's share of the response. If `first_may_exceed` is set, the first item may exceed its share.
    Granted { first_may_exceed: bool },
}

/// A partition that is idle in a fetch session: its fetch offset was at the high watermark.
#[derive(Debug)]
pub struct WatchItem {
    pub item: ReadItem,
    /// The log start offset that the session has seen.
    pub log_start: Offset,
    pub watch: Weak<Watch>,
}

pub type ReadReply = Result<ReadDone, PartitionError>;

#[derive(Clone, Copy, Debug)]
pub struct ListOffsetsItem {
    pub partition: TopicPartition,
    pub current_epoch: LeaderEpoch,
    pub at: OffsetAt,
    pub client: ReadClient,
    pub isolation: IsolationLevel,
}

/// Which offset ListOffsets asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAt {
    Earliest,
    Latest,
    MaxTimestamp,
    Timestamp(TimestampMs),
    /// Matches nothing: the lookup always answers that it has found no offset.
    Nowhere,
    /// The local log start offset (tiered storage): the first offset on the broker's disk.
    EarliestLocal,
    /// The last offset in the remote store.
    LatestTiered,
    /// The first offset that the remote store lacks.
    EarliestPendingUpload,
}

#[derive(Clone, Copy, Debug)]
pub struct ListedOffset {
    pub timestamp: TimestampMs,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

/// `Ok(None)` means that no record matches the timestamp.
pub type ListOffsetsReply = Result<Option<ListedOffset>, PartitionError>;

#[derive(Clone, Copy, Debug)]
pub struct EpochEndItem {
    pub partition: TopicPartition,
    pub current_epoch: LeaderEpoch,
    pub epoch: LeaderEpoch,
}

pub type EpochEndReply = Result<(LeaderEpoch, Offset), PartitionError>;

/// The offset below which DeleteRecords deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteBefore {
    Offset(Offset),
    HighWatermark,
}

/// The log start offset after the deletion.
pub type DeleteRecordsReply = Result<Offset, PartitionError>;

#[derive(Clone, Copy, Debug)]
pub struct LogSize {
    pub partition: TopicPartition,
    /// The size of the log on the local disk.
    pub size_bytes: u64,
    /// The sizes and offsets of tiered storage. `None` unless the topic has remote storage.
    pub tiers: Option<Tiers>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiers {
    pub remote_bytes: u64,
    /// The size of the sealed segments that are not completely uploaded to the remote store.
    pub upload_lag_bytes: u64,
    pub local_start: Offset,
    /// How long the partition's uploads have been stalled, if they are. Only a leader reports this.
    pub upload_stall: Option<Duration>,
}

/// A shard's report that it has applied a metadata update.
#[derive(Debug)]
pub struct MetadataApplied {
    pub version: MetadataVersion,
    pub unopened: Vec<UnopenedPartition>,
}

/// A new partition that could not be opened. The shard keeps retrying.
#[derive(Clone, Debug)]
pub struct UnopenedPartition {
    pub partition: TopicPartition,
    pub why: Arc<str>,
}

/// A request to a coordinator.
#[derive(Debug)]
pub struct CoordinatorItem<R> {
    /// The partition of the internal topic that the group id or transactional id hashes to.
    pub partition: TopicPartition,
    pub request: R,
}

pub type GroupItem = CoordinatorItem<GroupRequest>;

pub type TransactionItem = CoordinatorItem<TransactionRequest>;

/// An `Err` means that the request reached no coordinator.
pub type GroupReply = Result<GroupAnswer, GroupError>;

pub type ProducersReply = Result<Vec<ActiveProducer>, PartitionError>;
