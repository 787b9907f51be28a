//! The commands that share group requests (KIP-932) send to the shards that lead their partitions, and the replies.

use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;

use crate::call::ReplyTo;
use crate::long_poll::LongPoll;
use crate::partition_error::PartitionError;
use corelog_base::model::{Offset, TopicPartition};
use corelog_coordinator::group::GroupId;
pub use corelog_partition::share_window::{
    AcknowledgeError, Acknowledgement, Acquired, Demand, HolderId,
};

/// The identity under which a share session holds record locks. When the session drops it, the leaders release those records at their next tick.
#[derive(Debug)]
pub struct Holder {
    pub group: GroupId,
    pub id: HolderId,
}

#[derive(Debug)]
pub enum ShareCommand {
    /// Applies acknowledgements. An item succeeds once the group's coordinator has replicated the resulting state.
    Acknowledge(
        Arc<Holder>,
        Vec<AcknowledgeItem>,
        ReplyTo<Vec<Result<(), ShareError>>>,
    ),
    /// Releases the holder's records in these partitions now.
    Release(Arc<Holder>, Vec<TopicPartition>),
    Fetch(ShareFetch, ReplyTo<Vec<FetchReply>>),
    /// Asks the partitions' leaders, on any broker, for their high watermarks. `None` if a leader does not answer.
    HighWatermarks(Vec<TopicPartition>, ReplyTo<Vec<Option<Offset>>>),
    /// Starts loading the share partition, or keeps it loaded, so that it writes its dead letters.
    Load(GroupId, TopicPartition, ReplyTo<()>),
}

#[derive(Debug)]
pub struct AcknowledgeItem {
    pub partition: TopicPartition,
    /// The acknowledged offset ranges, in ascending order.
    pub ranges: Vec<(Range<Offset>, Acknowledgement)>,
}

#[derive(Debug)]
pub struct ShareFetch {
    pub holder: Weak<Holder>,
    pub items: Vec<FetchItem>,
    pub mode: FetchMode,
    /// The request's long poll. If no item has records, it is woken when one may have some.
    pub poll: Weak<LongPoll>,
}

#[derive(Clone, Copy, Debug)]
pub struct FetchItem {
    pub partition: TopicPartition,
    /// A number that changes each time the session adds the partition. The leader then checks whether the group was reset or deleted.
    pub addition: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum FetchMode {
    /// Acquires nothing, and only counts the items' available bytes and records towards the long poll.
    Count,
    /// Reports which items have records, without acquiring any.
    Look,
    Acquire(FetchBudget),
}

/// What is left of one fetch's limits, for all its partitions.
#[derive(Clone, Copy, Debug)]
pub struct FetchBudget {
    pub demand: Demand,
    /// The fetch takes no further batch once it has this many records.
    pub wanted_count: usize,
    /// The client's BatchSize: a range of acquired offsets ends with the batch that brings it to this many records.
    pub range_count: usize,
    /// The bytes that the response may still take. The first batch of a fetch may exceed them.
    pub left_bytes: usize,
}

impl FetchBudget {
    pub fn is_used_up(&self) -> bool {
        self.demand.count >= self.wanted_count.min(self.demand.count_max)
            || self.left_bytes == 0 && self.demand.count > 0
    }
}

pub type FetchReply = Result<Fetched, ShareError>;

#[derive(Debug)]
pub enum Fetched {
    Nothing,
    /// The answer to `Look`.
    Available,
    Records(Box<Delivery>),
}

#[derive(Debug)]
pub struct Delivery {
    /// Whole batches. The client skips the records that it has not acquired.
    pub pieces: Vec<Bytes>,
    pub acquired: Vec<Acquired>,
    /// What is left of the fetch's limits after this delivery.
    pub budget: FetchBudget,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum ShareError {
    #[error("{0}")]
    Partition(#[from] PartitionError),
    #[error("{0}")]
    Acknowledge(#[from] AcknowledgeError),
    #[error("the group config share.renew.acknowledge.enable is false")]
    RenewalDisabled,
    #[error("no share group has this id")]
    UnknownGroup,
    #[error("another leader has loaded the partition's state, or the group was reset")]
    Fenced,
    #[error(
        "the group's coordinator has not stored the acknowledgement in time; it may still take effect"
    )]
    NotStored,
    #[error("the shard has the state of too many share partitions")]
    TooManyPartitions,
}
