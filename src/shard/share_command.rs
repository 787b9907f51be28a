//! The commands of share groups to the shards that lead their partitions, and the replies.

use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;

use crate::call::ReplyTo;
use crate::command::PartitionError;
use crate::long_poll::LongPoll;
use corelog_base::model::{Offset, TopicPartition};
use corelog_coordinator::group::GroupId;
pub use corelog_partition::share_window::{
    AcknowledgeError, Acknowledgement, Acquired, Demand, HolderId,
};

/// What a share session holds its locks as. The session owns it. When it is dropped, the leaders release those records at their next tick.
#[derive(Debug)]
pub struct Holder {
    pub group: GroupId,
    pub id: HolderId,
}

#[derive(Debug)]
pub enum ShareCommand {
    /// Each item is answered when its result is replicated.
    Acknowledge(
        Arc<Holder>,
        Vec<AcknowledgeItem>,
        ReplyTo<Vec<Result<(), ShareError>>>,
    ),
    /// Releases the holder's records in these partitions now.
    Release(Arc<Holder>, Vec<TopicPartition>),
    Fetch(ShareFetch, ReplyTo<Vec<FetchReply>>),
    /// Asks the leaders, on any broker. `None` if a leader does not answer.
    HighWatermarks(Vec<TopicPartition>, ReplyTo<Vec<Option<Offset>>>),
}

#[derive(Debug)]
pub struct AcknowledgeItem {
    pub partition: TopicPartition,
    /// They ascend.
    pub ranges: Vec<(Range<Offset>, Acknowledgement)>,
}

#[derive(Debug)]
pub struct ShareFetch {
    pub holder: Weak<Holder>,
    pub items: Vec<FetchItem>,
    pub mode: FetchMode,
    /// If no item has records, the poll is woken when one may have.
    pub poll: Weak<LongPoll>,
}

#[derive(Clone, Copy, Debug)]
pub struct FetchItem {
    pub partition: TopicPartition,
    /// Changes each time that the session adds the partition. The leader then checks whether the group was reset or deleted.
    pub addition: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum FetchMode {
    /// Counts the items' bytes towards the poll, even if they have records.
    Count,
    /// Reports which items have records.
    Look,
    Acquire(FetchBudget),
}

/// What is left of one fetch's limits, for all its partitions.
#[derive(Clone, Copy, Debug)]
pub struct FetchBudget {
    pub demand: Demand,
    /// No further batch is begun once the fetch has this many records.
    pub wanted_count: usize,
    /// The first batch of a fetch may be larger.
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
    /// After this delivery.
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
