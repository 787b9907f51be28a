//! Gets the records of one ShareFetch request from the shards that lead its partitions, and waits while they have none.
//!
//! The record limit spans all partitions, and an acquired record cannot be handed back. So the shards acquire one after the other. If there
//! are several, all are first asked at once which of them have records.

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

/// After this many wake-ups without a record, a fetch pauses before each further attempt. Otherwise every append would wake all idle members.
const EAGER_ATTEMPT_COUNT: usize = 8;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(5);

#[derive(Clone, Copy)]
pub struct Limits {
    pub record_count: usize,
    /// Otherwise `record_count` is rounded up to the end of a batch.
    pub is_strict: bool,
    pub min_bytes: u64,
    pub max_bytes: usize,
    pub max_wait: Duration,
}

pub struct RecordWait<'a> {
    pub context: &'a ApiContext,
    pub holder: Weak<Holder>,
    pub items: Vec<FetchItem>,
    pub limits: Limits,
    pub results: &'a mut Results,
    pub held: &'a mut HeldReply,
}

impl RecordWait<'_> {
    /// Completes with the first records or errors, at the client's deadline, or with `ended`.
    pub async fn run(mut self, ended: impl Future<Output = ()>) {
        let shard = &self.context.shard;
        let deadline = shard.clock().monotonic() + self.limits.max_wait;
        let (mut ended, mut counts_first) = (pin!(ended), self.limits.min_bytes > 1);
        for attempt in 1.. {
            let (reply, woken) = shard.router().open_call();
            let is_counting = std::mem::take(&mut counts_first);
            let poll = Arc::new(LongPoll::new(
                if is_counting {
                    self.limits.min_bytes
                } else {
                    1
                },
                reply,
            ));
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

    /// Returns whether the response is due.
    async fn attempt(&mut self, is_counting: bool, poll: &Weak<LongPoll>) -> bool {
        let (router, mut is_due) = (self.context.shard.router(), false);
        let mut by_owner = ByOwner::default();
        for item in &self.items {
            // The client may lose its right while the fetch waits.
            match check_partition(self.context, item.partition) {
                Ok(()) => by_owner.push(router, item.partition, 0, *item),
                Err(failure) => {
                    self.results.entry(item.partition).or_default().fetch_error = Some(failure);
                    is_due = true;
                }
            }
        }
        let mut owners = Vec::new();
        by_owner.tell(|owner, items| owners.push((owner, items)));
        let is_counting = is_counting && !is_due;
        if is_counting || owners.len() > 1 {
            router.ready().await;
            let mode = if is_counting {
                FetchMode::Count
            } else {
                FetchMode::Look
            };
            let calls: Vec<_> = owners
                .iter()
                .map(|(owner, items)| self.ask(*owner, items, mode, poll))
                .collect();
            for ((_, items), call) in owners.iter_mut().zip(calls) {
                let mut has_records = false;
                for (item, reply) in items.iter().zip(call.await) {
                    has_records |= matches!(reply, Ok(Fetched::Available));
                    is_due |= self.note(item, reply);
                }
                // A shard without records watches its partitions from now on.
                items.retain(|_| has_records);
            }
        }
        owners.retain(|(_, items)| !items.is_empty());
        !owners.is_empty() && self.acquire(owners, poll).await || is_due
    }

    /// Returns whether the reply makes the response due.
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

    /// Returns whether the response is due.
    async fn acquire(
        &mut self,
        owners: Vec<(ShardId, Vec<FetchItem>)>,
        poll: &Weak<LongPoll>,
    ) -> bool {
        let Limits {
            record_count,
            is_strict,
            max_bytes,
            ..
        } = self.limits;
        let Some(left_bytes) = self.held.grant(max_bytes) else {
            // Other responses fill the memory. The client's next request waits for room.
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
                left_bytes,
            },
            false,
        );
        for (owner, items) in owners {
            if budget.is_used_up() {
                break;
            }
            self.context.shard.router().ready().await;
            let replies = self
                .ask(owner, &items, FetchMode::Acquire(budget), poll)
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
        items: &[FetchItem],
        mode: FetchMode,
        poll: &Weak<LongPoll>,
    ) -> Call<Vec<FetchReply>> {
        let fetch = ShareFetch {
            holder: self.holder.clone(),
            items: items.to_vec(),
            mode,
            poll: poll.clone(),
        };
        self.context.shard.call(owner, |reply| {
            Command::Share(Box::new(ShareCommand::Fetch(fetch, reply)))
        })
    }
}
