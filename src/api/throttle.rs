//! Enforces the produce and fetch quotas on one connection (KIP-13, KIP-219).
//!
//! A request that exceeds the quota is answered at once, with the throttle time. The connection is then muted for that time, so the quota
//! also holds for a client that ignores the throttle time. Connections with the same quota entity share one rate tracker, called a *budget*.
//! Its *debt* is the time until their combined rate is back within the quota. A connection's first produce or fetch waits out that debt.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use corelog_base::metrics::Counter;
use corelog_base::model::Principal;
use corelog_base::protocol::request::Request;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_metadata::ClientQuotas;
use corelog_metadata::quota::{Budget, Budgets, Direction, Rate, Windows};
use corelog_shard::runtime::Shard;

/// A connection's first produce or fetch waits out the throttle time (debt) that other connections of its quota entity have built up, but at
/// most this long, because its client would time out. With a larger debt the connection is closed, and the request has no effect.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// Fetch responses are sized so that one response to every connection that shares a quota adds at most this much throttle time in total.
/// Otherwise a consumer could be muted until it times out.
const FETCH_ROUND_MAX: Duration = Duration::from_secs(10);

/// How often a muted connection checks whether its quota has changed or the broker is stopping.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
#[error("its {} quota is used up for the next {} s", .direction.quota_key(), .debt.as_secs())]
pub struct QuotaExhausted {
    direction: Direction,
    debt: Duration,
}

pub struct Throttle {
    budgets: Budgets,
    limits: RefCell<Option<Limits>>,
    muted_until: Cell<Option<Monotonic>>,
}

/// The quotas that apply to the client id of the latest request.
struct Limits {
    quotas: Arc<ClientQuotas>,
    client_id: String,
    by_direction: [Option<Limit>; 2],
}

struct Limit {
    rate: Rate,
    budget: Arc<Budget>,
    /// Whether this connection has already used `budget`. If so, it waits only for the throttle time of its own requests, and no longer for
    /// the throttle time that all connections of the quota entity have built up.
    is_used: bool,
}

impl Limit {
    /// Sets `is_used`, counts this connection in `budget` on first use, and returns the previous value of `is_used`.
    fn mark_used(&mut self) -> bool {
        let was_used = std::mem::replace(&mut self.is_used, true);
        if !was_used {
            self.budget.add_connection();
        }
        was_used
    }
}

impl Drop for Limit {
    fn drop(&mut self) {
        if self.is_used {
            self.budget.remove_connection();
        }
    }
}

impl Throttle {
    pub fn new(budgets: Budgets) -> Self {
        Self {
            budgets,
            limits: RefCell::default(),
            muted_until: Cell::default(),
        }
    }

    pub fn for_new_connection(&self) -> Self {
        Self::new(self.budgets.clone())
    }

    /// Completes when the connection may dispatch `request`. A produce request is also charged to the client's quota.
    ///
    /// A throttled request that waits here holds request memory that all clients share. So if that memory is scarce (`is_crowded`), only a
    /// fetch waits here. Other requests run at once, and the connection waits out their throttle time before it reads its next request.
    pub async fn admit(
        &self,
        shard: &Shard,
        user: &Principal,
        request: &Request,
        is_crowded: bool,
    ) -> Result<(), QuotaExhausted> {
        let may_wait = !is_crowded || matches!(request.key, ApiKey::Fetch | ApiKey::ShareFetch);
        if may_wait {
            self.unmuted(shard, user).await;
        }
        let (direction, size_bytes) = match request.key {
            ApiKey::Produce => (Direction::Produce, request.body.len()),
            ApiKey::Fetch | ApiKey::ShareFetch => (Direction::Fetch, 0),
            _ => return Ok(()),
        };
        self.look_up(shard, user, &request.client_id);
        let Some((budget, is_used)) =
            self.with_limit(direction, |limit| (limit.budget.clone(), limit.mark_used()))
        else {
            return Ok(());
        };
        let now = shard.clock().monotonic();
        let earlier_debt = if is_used {
            Duration::ZERO
        } else {
            budget.debt(now)
        };
        if earlier_debt > HOLD_MAX {
            let debt = earlier_debt;
            return Err(QuotaExhausted { direction, debt });
        }
        // Charge the request before waiting, so that each of several connections that arrive together waits longer than the previous one.
        let debt = budget.charge(size_bytes, now);
        self.mute(now, earlier_debt);
        if may_wait {
            self.unmuted(shard, user).await;
        }
        // If the quota changed during the wait, the throttle time in `debt` no longer applies. A change resets `is_used` to false (see `look_up`).
        let is_unchanged = self.with_limit(direction, |limit| limit.is_used) == Some(true);
        if direction == Direction::Produce && is_unchanged && !debt.is_zero() {
            shard.metrics().count(Counter::ProduceThrottles, 1);
            self.mute(now, debt);
        }
        Ok(())
    }

    /// The most bytes that one fetch response should carry. `None` if the client has no fetch quota. The fetches of a client with a quota run
    /// one at a time, because a fetch can be charged to the quota only once its size is known.
    pub fn fetch_bytes_max(&self, shard: &Shard) -> Option<usize> {
        self.with_limit(Direction::Fetch, |limit| {
            let share = FETCH_ROUND_MAX / limit.budget.connection_count().max(1);
            (limit.rate.bytes_per_second * share.min(windows(shard).first).as_secs_f64()) as usize
        })
    }

    pub fn charge_fetch(&self, shard: &Shard, size_bytes: usize) {
        self.with_limit(Direction::Fetch, |limit| {
            let now = shard.clock().monotonic();
            let debt = limit.budget.charge(size_bytes, now);
            if size_bytes > 0 && !debt.is_zero() {
                shard.metrics().count(Counter::FetchThrottles, 1);
                self.mute(now, debt);
            }
        });
    }

    /// The value for a response's `throttle_time_ms`.
    pub fn time_ms(&self, shard: &Shard) -> i32 {
        let Some(until) = self.muted_until.get() else {
            return 0;
        };
        let left = until.since(shard.clock().monotonic());
        i32::try_from(left.as_millis()).unwrap_or(i32::MAX)
    }

    /// Completes when the throttle time has passed, the connection's quota has changed, or the broker is stopping.
    pub async fn unmuted(&self, shard: &Shard, user: &Principal) {
        while let Some(until) = self.muted_until.get() {
            let left = until.since(shard.clock().monotonic());
            if left.is_zero() || shard.is_stopping() {
                self.muted_until.set(None);
                return;
            }
            executor::sleep(left.min(RECHECK_INTERVAL)).await;
            let limits = self
                .limits
                .borrow()
                .as_ref()
                .map(|limits| (limits.client_id.clone(), limits.rates()));
            if let Some((client_id, before)) = limits {
                self.look_up(shard, user, &client_id);
                if self.limits.borrow().as_ref().map(Limits::rates) != Some(before) {
                    self.muted_until.set(None);
                }
            }
        }
    }

    fn mute(&self, from: Monotonic, time: Duration) {
        if !time.is_zero() {
            let until = self.muted_until.get().max(Some(from + time));
            self.muted_until.set(until);
        }
    }

    fn with_limit<T>(&self, direction: Direction, work: impl FnOnce(&mut Limit) -> T) -> Option<T> {
        let mut limits = self.limits.borrow_mut();
        limits.as_mut()?.by_direction[direction as usize]
            .as_mut()
            .map(work)
    }

    /// Sets `self.limits` to the produce and fetch quotas that the newest metadata has for `user` and `client_id`.
    fn look_up(&self, shard: &Shard, user: &Principal, client_id: &str) {
        let (image, mut limits) = (shard.newest_image(), self.limits.borrow_mut());
        let quotas = image.client_quotas();
        if quotas.is_empty() {
            *limits = None;
            return;
        }
        if let Some(limits) = &*limits
            && Arc::ptr_eq(&limits.quotas, quotas)
            && limits.client_id == client_id
        {
            return;
        }
        let mut before = limits
            .take()
            .map(|limits| limits.by_direction)
            .unwrap_or_default();
        let by_direction = Direction::ALL.map(|direction| {
            let rate = Rate::find(quotas, direction, user, client_id)?;
            let unchanged = before[direction as usize].take_if(|limit| limit.rate == rate);
            unchanged.or_else(|| {
                let now = shard.clock().monotonic();
                Some(Limit {
                    budget: self.budgets.of(&rate, windows(shard), now),
                    rate,
                    is_used: false,
                })
            })
        });
        *limits = Some(Limits {
            quotas: quotas.clone(),
            client_id: client_id.to_owned(),
            by_direction,
        });
    }
}

impl Limits {
    fn rates(&self) -> [Option<Rate>; 2] {
        let rate = |limit: &Option<Limit>| limit.as_ref().map(|limit| limit.rate.clone());
        self.by_direction.each_ref().map(rate)
    }
}

fn windows(shard: &Shard) -> Windows {
    let quota = shard.config().quota;
    Windows {
        first: quota.window,
        saved_max: quota.window * (quota.window_count - 1).max(1),
    }
}
