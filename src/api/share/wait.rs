//! Gets the records of one ShareFetch request from the shards that lead its partitions, and waits while they have none.
//!
//! The record limit applies to all partitions together, and an acquired record cannot be handed back. So the shards acquire records one after
//! another, each within what is left of the limit. If several shards are involved, all are first asked in parallel whether they have records.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_lite::future;

use super::exchange::{Results, check_partition, failure_of};
use crate::context::ApiContext;
use crate::owners::ByOwner;
use crate::reply_budget::HeldReply;
use corelog_base::model::ShardId;
use corelog_io::executor;
use corelog_shard::call::Call;
use corelog_shard::command::Command;
use corelog_shard::long_poll::LongPoll;
use corelog_shard::share_command::{
    Demand, FetchBudget, FetchItem, FetchMode, FetchReply, Fetched, Holder, ShareCommand,
    ShareFetch,
};

/// After this many attempts without a record, a fetch pauses for `ATTEMPT_PAUSE` before each further one. Otherwise every append would make all
/// idle members of the group try again.
const EAGER_ATTEMPT_COUNT: usize = 8;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(5);

/// A fetch makes this many calls in the exact order of its partitions' turns. For the remaining
/// partitions it calls each shard once, because the calls run one after another.
const ORDERED_CALL_COUNT_MAX: usize = 16;

type AcquireCall = (ShardId, Vec<FetchItem>);

#[derive(Clone, Copy)]
pub struct Limits {
    pub record_count: usize,
    /// Whether `record_count` is a hard limit (the acquire mode `record_limit`). If not, the fetch may exceed it to finish a batch.
    pub is_strict: bool,
    pub range_count: usize,
    pub min_bytes: u64,
    pub max_bytes: usize,
    pub max_wait: Duration,
}

pub struct RecordWait<'a> {
    pub context: &'a ApiContext,
    pub holder: Weak<Holder>,
    /// In the order of their turns.
    pub items: &'a [FetchItem],
    pub limits: Limits,
    pub results: &'a mut Results,
    pub held: &'a mut HeldReply,
}

impl RecordWait<'_> {
    /// Fetches into `results`. Completes as soon as there are records or errors, when the client's maximum wait is over, or when `ended` completes.
    pub async fn run(mut self, ended: impl Future<Output = ()>) {
        let shard = &self.context.shard;
        let deadline = shard.clock().monotonic() + self.limits.max_wait;
        let (mut ended, mut counts_first) = (pin!(ended), self.limits.min_bytes > 1);
        for attempt in 1.. {
            let (reply, woken) = shard.router().open_call();
            let is_counting = std::mem::take(&mut counts_first);
            let poll = Arc::new(if is_counting {
                LongPoll::new(self.limits.min_bytes, reply)
                    .or_records(self.limits.record_count as u64)
            } else {
                LongPoll::new(1, reply)
            });
            if self.attempt(is_counting, &Arc::downgrade(&poll)).await {
                return;
            }
            self.held.settle(0);
            let left = deadline.since(shard.clock().monotonic());
            if !is_counting
                && (left.is_zero() || shard.is_stopping() || self.holder.strong_count() == 0)
            {
                return;
            }
            let woken = async {
                let is_in_time = executor::timeout(left, woken).await.is_ok();
                if is_in_time && attempt > EAGER_ATTEMPT_COUNT {
                    executor::sleep(ATTEMPT_PAUSE).await;
                }
                is_in_time || is_counting
            };
            let ended = async {
                ended.as_mut().await;
                false
            };
            if !future::or(ended, woken).await {
                return;
            }
        }
    }

    /// Tries once to acquire records, and returns whether to respond now. Shards without records wake `poll` when some arrive. With `is_counting`,
    /// the shards only count their available bytes towards `poll`, which waits for the request's MinBytes.
    async fn attempt(&mut self, is_counting: bool, poll: &Weak<LongPoll>) -> bool {
        let (router, mut is_due) = (self.context.shard.router(), false);
        let (mut by_owner, mut items) = (ByOwner::default(), Vec::new());
        for item in self.items {
            // Check on every attempt: the topic may be deleted, or the client may lose its Read permission, while the fetch waits.
            match check_partition(self.context, item.partition) {
                Ok(()) => {
                    by_owner.push(router, item.partition, items.len(), *item);
                    items.push(*item);
                }
                Err(failure) => {
                    self.results.entry(item.partition).or_default().fetch_error = Some(failure);
                    is_due = true;
                }
            }
        }
        let (is_counting, mut calls) = (is_counting && !is_due, Vec::new());
        if is_counting || by_owner.len() > 1 {
            router.ready().await;
            let mode = if is_counting {
                FetchMode::Count
            } else {
                FetchMode::Look
            };
            let mut replies = Vec::from_iter(items.iter().map(|_| None));
            let asked = by_owner.ask(|owner, items| self.ask(owner, items, mode, poll));
            asked.collect_into(&mut replies).await;
            let (mut available, mut idle) = (Vec::new(), Vec::new());
            for (item, reply) in items.into_iter().zip(replies.into_iter().flatten()) {
                let owned = (router.owner_of(item.partition), item);
                match reply {
                    Ok(Fetched::Available) => available.push(owned),
                    Ok(Fetched::Nothing) => idle.push(owned),
                    reply => is_due |= self.note(&item, reply),
                }
            }
            calls = plan_calls(available, idle);
        } else {
            by_owner.tell(|owner, items| calls.push((owner, items)));
        }
        !calls.is_empty() && self.acquire(calls, poll).await || is_due
    }

    /// Stores the records or the error of one partition's `reply` in `results`. Returns whether it had either, so that the response must be sent now.
    fn note(&mut self, item: &FetchItem, reply: FetchReply) -> bool {
        let (delivery, fetch_error) = match reply {
            Ok(Fetched::Nothing | Fetched::Available) => return false,
            Ok(Fetched::Records(delivery)) => (Some(delivery), None),
            Err(why) => (None, Some(failure_of(&why))),
        };
        let result = self.results.entry(item.partition).or_default();
        (result.delivery, result.fetch_error) = (delivery, fetch_error);
        true
    }

    /// Acquires records from one shard after another, until the fetch's limits are reached. Returns whether to respond now.
    async fn acquire(&mut self, calls: Vec<AcquireCall>, poll: &Weak<LongPoll>) -> bool {
        let Limits {
            record_count,
            is_strict,
            range_count,
            max_bytes,
            ..
        } = self.limits;
        let Some(left_bytes) = self.held.grant(max_bytes) else {
            // Unsent responses fill the shard's memory budget, so respond without records. The client's next request waits until memory is free.
            return true;
        };
        let demand = Demand {
            count: 0,
            count_max: if is_strict { record_count } else { usize::MAX },
        };
        let (mut budget, mut is_due) = (
            FetchBudget {
                demand,
                wanted_count: record_count,
                range_count,
                left_bytes,
            },
            false,
        );
        for (owner, items) in calls {
            if budget.is_used_up() {
                break;
            }
            self.context.shard.router().ready().await;
            let replies = self
                .ask(owner, items.clone(), FetchMode::Acquire(budget), poll)
                .await;
            for (item, reply) in items.iter().zip(replies) {
                if let Ok(Fetched::Records(delivery)) = &reply {
                    budget = delivery.budget;
                }
                is_due |= self.note(item, reply);
            }
        }
        is_due
    }

    fn ask(
        &self,
        owner: ShardId,
        items: Vec<FetchItem>,
        mode: FetchMode,
        poll: &Weak<LongPoll>,
    ) -> Call<Vec<FetchReply>> {
        let fetch = ShareFetch {
            holder: self.holder.clone(),
            items,
            mode,
            poll: poll.clone(),
        };
        self.context.shard.call(owner, |reply| {
            Command::Share(Box::new(ShareCommand::Fetch(fetch, reply)))
        })
    }
}

/// Divides the partitions into calls that keep their order. Otherwise the partitions of the first
/// shard would get what the first partition leaves of each fetch.
fn plan_calls(
    available: Vec<(ShardId, FetchItem)>,
    idle: Vec<(ShardId, FetchItem)>,
) -> Vec<AcquireCall> {
    let mut calls = Vec::<AcquireCall>::new();
    for (owner, item) in available {
        let open_from = calls.len().saturating_sub(1).min(ORDERED_CALL_COUNT_MAX);
        match calls[open_from..]
            .iter_mut()
            .find(|(shard, _)| *shard == owner)
        {
            Some((_, items)) => items.push(item),
            None => calls.push((owner, vec![item])),
        }
    }
    // A shard without records has registered the long poll. Any other shard registers it if the
    // records are gone by the time of its call, so that call needs its idle partitions too.
    for (owner, item) in idle {
        if let Some((_, items)) = calls.iter_mut().rfind(|(shard, _)| *shard == owner) {
            items.push(item);
        }
    }
    calls
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};

    fn plan(available: impl IntoIterator<Item = i32>, idle: &[i32]) -> Vec<Vec<i32>> {
        let owned = |index: i32| {
            let partition = TopicPartition {
                topic: TopicId::ZERO,
                partition: PartitionIndex(index),
            };
            let item = FetchItem {
                partition,
                addition: 0,
            };
            (ShardId((index % 3).try_into().unwrap()), item)
        };
        let calls = plan_calls(
            available.into_iter().map(owned).collect(),
            idle.iter().copied().map(owned).collect(),
        );
        let indexes = |(_, items): AcquireCall| {
            Vec::from_iter(items.iter().map(|item| item.partition.partition.0))
        };
        calls.into_iter().map(indexes).collect()
    }

    #[test]
    fn the_calls_keep_the_order_of_the_partitions_across_shards_and_their_number_is_limited() {
        assert_eq!(
            plan([0, 3, 4, 6], &[2, 9]),
            [vec![0, 3], vec![4], vec![6, 9]]
        );
        let many = plan(0..1_000, &[]);
        assert_eq!(many.len(), ORDERED_CALL_COUNT_MAX + 3);
        assert_eq!(many.concat().len(), 1_000);
    }
}
