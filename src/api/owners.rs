//! Splits a request by the shards (per-core threads) that own its partitions, and reassembles the results in request order.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use smallvec::SmallVec;

use crate::context::ApiContext;
use crate::error_code;
use corelog_base::model::PartitionIndex;
use corelog_metadata::Topic;

use corelog_base::model::{ShardId, TopicPartition};
use corelog_shard::call::Call;
use corelog_shard::countdown::{self, Joined};
use corelog_shard::partition_error::PartitionError;
use corelog_shard::router::Router;

/// A list that needs no allocation for a request with one topic or partition.
pub(crate) type Few<T> = SmallVec<T, 1>;

/// A request has at most `REQUEST_ELEMENTS_MAX` items, and a session is limited by its memory.
type Indexes = SmallVec<u32, 12>;

/// The items of a request, grouped by owning shard. Each group keeps the request's order.
pub struct ByOwner<T> {
    groups: Few<(ShardId, Indexes, Vec<T>)>,
    /// The capacity of a new group.
    group_capacity: usize,
}

impl<T> Default for ByOwner<T> {
    fn default() -> Self {
        Self {
            groups: Few::new(),
            group_capacity: 1,
        }
    }
}

impl<T> ByOwner<T> {
    /// For `item_count` items, which the shards probably share about evenly.
    pub fn expecting(item_count: usize, router: &Router) -> Self {
        let shard_count = usize::from(router.shard_count());
        Self {
            groups: Few::with_capacity(item_count.min(shard_count)),
            group_capacity: item_count.min((item_count * 3 / 2).div_ceil(shard_count)),
        }
    }

    /// Adds `item` to the group of the shard that owns `partition`. `index` is the item's position in the request.
    pub fn push(&mut self, router: &Router, partition: TopicPartition, index: usize, item: T) {
        let owner = router.owner_of(partition);
        let found = self.groups.iter().position(|(shard, ..)| *shard == owner);
        let group = found.unwrap_or_else(|| {
            let capacity = self.group_capacity;
            (self.groups).push((
                owner,
                Indexes::with_capacity(capacity),
                Vec::with_capacity(capacity),
            ));
            self.groups.len() - 1
        });
        let (_, indexes, items) = &mut self.groups[group];
        indexes.push(index.try_into().expect("the items are limited"));
        items.push(item);
    }

    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    /// Calls `tell` once per shard with that shard's items. Use this to send commands that have no reply.
    pub(crate) fn tell(self, mut tell: impl FnMut(ShardId, Vec<T>)) {
        for (owner, _, items) in self.groups {
            tell(owner, items);
        }
    }

    /// Sends each shard its items immediately. Use the returned value to collect the results.
    pub fn ask<R>(self, mut ask: impl FnMut(ShardId, Vec<T>) -> Call<Vec<R>>) -> Asked<R> {
        let calls = self
            .groups
            .into_iter()
            .map(|(owner, indexes, items)| (indexes, ask(owner, items)));
        let calls: Few<_> = calls.collect();
        let joined = countdown::join(calls.iter().map(|(_, call)| call));
        Asked { calls, joined }
    }
}

pub struct Asked<R> {
    calls: Few<(Indexes, Call<Vec<R>>)>,
    /// Set if there are several calls. Only the last reply then wakes this shard.
    joined: Option<Joined>,
}

impl<R> Asked<R> {
    /// The caller must await the result before it collects the replies.
    pub(crate) fn take_joined(&mut self) -> Option<Joined> {
        self.joined.take()
    }

    /// Waits for all shards, and stores each result in `answers` at its item's index.
    pub async fn collect_into(self, answers: &mut [Option<R>]) {
        self.for_each(|index, reply| answers[index] = Some(reply))
            .await;
    }

    /// Waits for all shards, and passes each result to `take` with its item's index.
    pub(crate) async fn for_each(self, mut take: impl FnMut(usize, R)) {
        if let Some(joined) = self.joined {
            joined.all.await;
        }
        for (indexes, call) in self.calls {
            let replies = call.await;
            assert_eq!(replies.len(), indexes.len(), "an owner answers each item");
            for (index, reply) in indexes.into_iter().zip(replies) {
                take(index as usize, reply);
            }
        }
    }
}

/// Collects one query per partition of a request. A partition that is rejected here is not sent to any shard.
pub struct Questions<T> {
    by_owner: ByOwner<T>,
    asked_count: usize,
    /// One entry per partition, in request order: the error that rejected it, or `None` if its query goes to the owning shard.
    refusals: Vec<Option<ResponseError>>,
}

impl<T> Default for Questions<T> {
    fn default() -> Self {
        Self {
            by_owner: ByOwner::default(),
            asked_count: 0,
            refusals: Vec::new(),
        }
    }
}

impl<T> Questions<T> {
    /// Adds the next partition of the request. If the partition exists, `question` builds the query for its shard or returns an error.
    pub fn add(
        &mut self,
        context: &ApiContext,
        topic: Option<&Topic>,
        index: PartitionIndex,
        question: impl FnOnce(TopicPartition) -> Result<T, ResponseError>,
    ) {
        let known = topic.filter(|topic| topic.partition(index).is_some());
        let question = known
            .ok_or(ResponseError::UnknownTopicOrPartition)
            .and_then(|topic| {
                let partition = TopicPartition {
                    topic: topic.id,
                    partition: index,
                };
                Ok((partition, question(partition)?))
            });
        self.refusals.push(match question {
            Ok((partition, item)) => {
                self.by_owner
                    .push(context.shard.router(), partition, self.asked_count, item);
                self.asked_count += 1;
                None
            }
            Err(error) => Some(error),
        });
    }

    /// Like `add`, but takes the result of [`ApiContext::topic_for`]. If that is an error, the partition is rejected with it.
    pub fn add_if_allowed(
        &mut self,
        context: &ApiContext,
        topic: &Result<Arc<Topic>, ResponseError>,
        index: PartitionIndex,
        question: impl FnOnce(TopicPartition) -> Result<T, ResponseError>,
    ) {
        match topic {
            Ok(topic) => self.add(context, Some(topic), index, question),
            Err(error) => self.refusals.push(Some(*error)),
        }
    }

    /// Sends the queries to the owning shards immediately.
    pub fn ask<R>(
        self,
        ask: impl FnMut(ShardId, Vec<T>) -> Call<Vec<Result<R, PartitionError>>>,
    ) -> Answers<R> {
        Answers {
            asked: self.by_owner.ask(ask),
            asked_count: self.asked_count,
            refusals: self.refusals,
        }
    }
}

pub struct Answers<R> {
    asked: Asked<Result<R, PartitionError>>,
    asked_count: usize,
    refusals: Vec<Option<ResponseError>>,
}

impl<R> Answers<R> {
    /// Waits for all shards, and returns one result per partition in request order.
    pub async fn collect(self) -> impl Iterator<Item = Result<R, ResponseError>> {
        let mut answers: Vec<_> = (0..self.asked_count).map(|_| None).collect();
        self.asked.collect_into(&mut answers).await;
        let mut answers = answers.into_iter();
        self.refusals.into_iter().map(move |refusal| match refusal {
            Some(error) => Err(error),
            None => {
                let answer = answers
                    .next()
                    .flatten()
                    .expect("every requested partition has a result");
                answer.map_err(|error| error_code::of_partition(&error))
            }
        })
    }
}
