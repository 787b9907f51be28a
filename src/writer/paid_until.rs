//! The rate limiter state of the disk scheduler. All shards share it, so that each configured rate applies to the whole broker.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use corelog_base::config::ThrottleSide;
use corelog_base::model::{NodeId, TopicPartition};
use corelog_io::clock::Monotonic;

/// The most unused time that a rate limiter credits to later work. It makes up for timers that fire late.
const UNUSED_MAX: Duration = Duration::from_millis(5);

/// A throttle saves up at most this many seconds of its rate. That makes up for the disk reads and round trips between two transfers.
const THROTTLE_CREDIT_SECONDS_MAX: f64 = 0.1;

/// A throttle that has saved up this many seconds of its rate has bytes to spare for any replica.
const THROTTLE_SPARE_SECONDS: f64 = THROTTLE_CREDIT_SECONDS_MAX / 2.0;

/// The kinds of background work that are rate-limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Background {
    CatchUp,
    Compaction,
    /// Compaction whose current round has run for so long that it no longer slows down for clients.
    OverdueCompaction,
    Scrubbing,
    Deletion,
    Upload,
    RemoteFetch,
}

/// The rate limiters, one for each kind of background work.
#[derive(Debug, Default)]
pub struct PaidUntil(Mutex<[Limiter; 6]>);

#[derive(Clone, Copy, Debug, Default)]
struct Limiter {
    /// When the work done so far would end at exactly its rate. Further work waits until then.
    until: Monotonic,
    reset_count: u64,
}

impl PaidUntil {
    /// Charges work that takes `cost` at its configured rate. Returns how long the caller must wait from `now` to stay within that rate.
    pub fn add(&self, work: Background, cost: Duration, now: Monotonic) -> Duration {
        self.with(work, |Limiter { until, .. }| {
            *until = *until + now.since(*until).saturating_sub(UNUSED_MAX) + cost;
            until.since(now)
        })
    }

    /// Cancels all charges for `work`. Waiting work notices that by [`Self::reset_count`].
    pub fn reset(&self, work: Background) {
        self.with(work, |limiter| {
            limiter.until = Monotonic::ZERO;
            limiter.reset_count += 1;
        });
    }

    pub fn reset_count(&self, work: Background) -> u64 {
        self.with(work, |limiter| limiter.reset_count)
    }

    fn with<T>(&self, work: Background, access: impl FnOnce(&mut Limiter) -> T) -> T {
        let mut limiters = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let index = match work {
            Background::CatchUp => 0,
            Background::Compaction | Background::OverdueCompaction => 1,
            Background::Scrubbing => 2,
            Background::Deletion => 3,
            Background::Upload => 4,
            Background::RemoteFetch => 5,
        };
        access(&mut limiters[index])
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Throttle {
    Replication(ThrottleSide),
    /// The throttle on replica moves between log directories (`replica.alter.log.dirs.io.max.bytes.per.second`).
    Moves,
}

/// A replica that wants to use a replication throttle.
#[derive(Clone, Copy, Debug)]
pub struct ThrottleClaim {
    pub partition: TopicPartition,
    pub follower: NodeId,
    /// The lowest rank goes first.
    pub rank: i64,
}

impl ThrottleClaim {
    fn yields_to(self, other: Self) -> bool {
        self.rank > other.rank
            && (self.partition, self.follower) != (other.partition, other.follower)
    }
}

/// The token buckets of the replication and move throttles. They count bytes instead of time, so a new rate also applies to waiting bytes.
#[derive(Debug, Default)]
pub struct ThrottleBudgets(Mutex<[Budget; 3]>);

#[derive(Clone, Copy, Debug, Default)]
struct Budget {
    charged_bytes: u64,
    paid_bytes: f64,
    paid_at: Monotonic,
    /// The claim that was admitted last.
    holder: Option<ThrottleClaim>,
}

impl ThrottleBudgets {
    /// Charges `size_bytes` to the throttle, and returns the total charged so far. The bytes may proceed when `paid_bytes` reaches that total.
    pub fn charge(&self, throttle: Throttle, size_bytes: u64, rate: f64, now: Monotonic) -> u64 {
        self.with(throttle, rate, now, |budget| {
            budget.charged_bytes += size_bytes;
            budget.charged_bytes
        })
    }

    /// Admits `claim`, whose bytes the caller must then charge, or returns the seconds after which
    /// to ask again. A claim that ranks after the previous one gets only spare bytes, so a replica
    /// that has stalled or ended needs to release nothing.
    pub fn admit(
        &self,
        throttle: Throttle,
        claim: ThrottleClaim,
        rate: f64,
        now: Monotonic,
    ) -> Result<(), f64> {
        self.with(throttle, rate, now, |budget| {
            let saved_seconds = (budget.paid_bytes - budget.charged_bytes as f64) / rate;
            if saved_seconds < THROTTLE_SPARE_SECONDS
                && budget.holder.is_some_and(|holder| claim.yields_to(holder))
            {
                return Err(THROTTLE_SPARE_SECONDS - saved_seconds);
            }
            budget.holder = Some(claim);
            Ok(())
        })
    }

    /// The total bytes that the throttle has allowed by `now`. The time since the previous call counts at `rate`, in bytes per second.
    pub fn paid_bytes(&self, throttle: Throttle, rate: f64, now: Monotonic) -> f64 {
        self.with(throttle, rate, now, |budget| budget.paid_bytes)
    }

    fn with<T>(
        &self,
        throttle: Throttle,
        rate: f64,
        now: Monotonic,
        work: impl FnOnce(&mut Budget) -> T,
    ) -> T {
        let mut budgets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let budget = &mut budgets[match throttle {
            Throttle::Replication(side) => side as usize,
            Throttle::Moves => 2,
        }];
        let earned_bytes = rate * now.since(budget.paid_at).as_secs_f64();
        let paid_bytes_max = budget.charged_bytes as f64 + rate * THROTTLE_CREDIT_SECONDS_MAX;
        budget.paid_bytes = paid_bytes_max.min(budget.paid_bytes + earned_bytes);
        budget.paid_at = budget.paid_at.max(now);
        work(budget)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId};

    const THROTTLE: Throttle = Throttle::Replication(ThrottleSide::Leader);
    const RATE: f64 = 1_000.0;

    /// Charges 100 ms of the rate if the claim is admitted.
    fn sends(budgets: &ThrottleBudgets, follower: i32, rank: i64, at_ms: u64) -> bool {
        let claim = ThrottleClaim {
            partition: TopicPartition {
                topic: TopicId::ZERO,
                partition: PartitionIndex(0),
            },
            follower: NodeId(follower),
            rank,
        };
        let now = Monotonic::ZERO + Duration::from_millis(at_ms);
        let is_admitted = budgets.admit(THROTTLE, claim, RATE, now).is_ok();
        if is_admitted {
            budgets.charge(THROTTLE, 100, RATE, now);
        }
        is_admitted
    }

    #[test]
    fn a_higher_rank_gets_only_what_the_throttle_has_to_spare() {
        let budgets = ThrottleBudgets::default();
        for at_ms in [0, 100, 200] {
            assert!(sends(&budgets, 1, 5, at_ms));
            assert!(!sends(&budgets, 2, 9, at_ms + 100));
        }
        assert!(sends(&budgets, 2, 9, 360));
        assert!(sends(&budgets, 1, 5, 361));
        assert!(!sends(&budgets, 2, 9, 400));
    }

    #[test]
    fn a_replica_whose_rank_rises_keeps_the_throttle_until_a_lower_rank_claims_it() {
        let budgets = ThrottleBudgets::default();
        assert!(sends(&budgets, 1, 5, 0));
        assert!(sends(&budgets, 1, 10, 100));
        assert!(sends(&budgets, 2, 9, 150));
        assert!(!sends(&budgets, 1, 10, 200));
    }
}
