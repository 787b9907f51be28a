//! Samples: the state of a shard's topics, replicas and groups, which the shard collects only when another thread asks for it.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use crate::model::{Offset, TopicId, TopicName, TopicPartition};

/// The most sample requests that may wait for one shard. Further requests are rejected, so they cannot pile up on a stuck shard.
const REQUESTS_MAX: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardSample {
    /// The client traffic of each topic that still exists and has had a replica on this shard since the process started.
    pub traffic: Vec<(TopicId, Traffic)>,
    /// The open replicas.
    pub replicas: Vec<ReplicaSample>,
    /// The tiered partitions that the shard leads.
    pub tiered: Vec<TieredSample>,
    /// The groups that the shard coordinates.
    pub groups: Vec<GroupSample>,
}

/// Client traffic since the process started. Replication is not included.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub bytes_in: u64,
    pub records_in: u64,
    pub bytes_out: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaSample {
    pub partition: TopicPartition,
    pub size_bytes: u64,
    /// `None` unless this replica is the leader.
    pub leader: Option<LeaderSample>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderSample {
    pub log_start: Offset,
    /// `None` while the value could appear to move backwards, because another leader may have reported a higher high watermark: the previous
    /// leader, or a newer one that this broker does not know of yet.
    pub high_watermark: Option<Offset>,
    pub is_under_replicated: bool,
    pub is_under_min_isr: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieredSample {
    pub topic: TopicId,
    pub remote_bytes: u64,
    pub remote_segment_count: u64,
    pub upload_lag_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSample {
    pub id: Arc<str>,
    pub member_count: usize,
    pub is_share_group: bool,
    /// The topics that members subscribe to, as far as they are known. A topic may repeat.
    pub subscribed: Vec<TopicName>,
    pub offsets: Vec<(TopicPartition, GroupOffset)>,
    /// Up to five members that a rebalance waits for, each by its instance id or else its member id.
    pub blocking_members: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    /// The committed offset, or a share group's start offset.
    pub offset: Offset,
    /// The offsets after it that a share group has finished.
    pub finished_count: i64,
}

/// A callback that receives a shard's sample (its topic, replica and group state). It runs on the shard's thread, so it must do no real work.
pub type SampleReply = Box<dyn FnOnce(Arc<ShardSample>) + Send>;

/// The queue through which other threads ask a shard for a sample of its topic, replica and group state.
#[derive(Default)]
pub(super) struct SampleRequests(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    replies: Vec<SampleReply>,
    /// Whether the shard has checked this queue for sample requests at least once. Until then it is still recovering its logs.
    is_served: bool,
    shard: Option<Waker>,
}

impl SampleRequests {
    pub(super) fn push(&self, reply: SampleReply) {
        let mut queue = self.lock();
        if !queue.is_served || queue.replies.len() >= REQUESTS_MAX {
            return;
        }
        queue.replies.push(reply);
        let shard = queue.shard.take();
        drop(queue);
        if let Some(shard) = shard {
            shard.wake();
        }
    }

    pub(super) fn poll_take(&self, context: &Context<'_>) -> Poll<Vec<SampleReply>> {
        let mut queue = self.lock();
        queue.is_served = true;
        if queue.replies.is_empty() {
            queue.shard = Some(context.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(std::mem::take(&mut queue.replies))
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for SampleRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SampleRequests").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_count(requests: &SampleRequests) -> Poll<usize> {
        let taken = requests.poll_take(&Context::from_waker(Waker::noop()));
        taken.map(|replies| replies.len())
    }

    #[test]
    fn requests_are_refused_before_the_shard_runs_and_beyond_the_limit() {
        let requests = SampleRequests::default();
        requests.push(Box::new(drop));
        assert_eq!(take_count(&requests), Poll::Pending);
        for _ in 0..2 * REQUESTS_MAX {
            requests.push(Box::new(drop));
        }
        assert_eq!(take_count(&requests), Poll::Ready(REQUESTS_MAX));
        assert_eq!(take_count(&requests), Poll::Pending);
    }
}
