//! Mutes a connection that exceeds a quota (KIP-219), and enforces the produce and fetch quotas (KIP-13). `request_quota` and
//! `topics::mutation_quota` enforce the other two.
//!
//! A request that exceeds the quota is answered at once, with the throttle time. The connection is then muted for that time, so the quota
//! also holds for a client that ignores the throttle time. Connections with the same quota entity share one rate tracker, called a *budget*.
//! Its *debt* is the time until their combined rate is back within the quota. A connection's first produce or fetch waits out that debt.
//!
//! A member of a share group must acknowledge before its locks expire, however large the debt is. So
//! its connection is muted only briefly, and its fetches get no records until the debt is paid.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use kafka_protocol::messages::ApiKey;

use crate::client_limits::{ClientLimits, Limit};
use corelog_base::metrics::Counter;
use corelog_base::model::Principal;
use corelog_base::protocol::request::Request;
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::net::Closer;
use corelog_io::work_meter::{self, WorkMeter};
use corelog_metadata::quota::{Budgets, Direction, QuotaKind};
use corelog_shard::runtime::Shard;

/// A connection's first produce or fetch waits out the throttle time (debt) that other connections of its quota entity have built up, but at
/// most this long, because its client would time out. With a larger debt the connection is closed, and the request has no effect.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// Fetch responses are sized so that one response to every connection that shares a quota adds at most this much throttle time in total.
/// Otherwise a consumer could be muted until it times out.
const FETCH_ROUND_MAX: Duration = Duration::from_secs(10);

/// The fetch quota mutes a member of a share group for at most this part of its lock duration, and
/// at most `SHORT_PAUSE_MAX`.
const LOCK_PAUSE_DIVISOR: u32 = 10;

/// A connection waits out a pause up to this length even if its client has closed it. After a
/// produce request the limit is `HOLD_MAX`, because records with `acks=0` may still be unread.
const SHORT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How often a muted connection checks whether its quota has changed, its client has closed it, or
/// the broker is stopping.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);

const FETCH: QuotaKind = QuotaKind::Bytes(Direction::Fetch);

#[derive(Debug, thiserror::Error)]
#[error("its {} quota is used up for the next {} s", .direction.quota_key(), .debt.as_secs())]
pub struct QuotaExhausted {
    direction: Direction,
    debt: Duration,
}

pub struct Throttle {
    budgets: Budgets,
    /// Looked up by produce and fetch requests only, so that a budget starts with the first of them.
    byte_limits: ClientLimits,
    /// Looked up by every request.
    work_limits: ClientLimits,
    /// Set if the latest request counts against a quota of request time.
    meter: RefCell<Option<WorkMeter>>,
    muted_until: Cell<Option<Monotonic>>,
    connection: Option<Closer>,
    has_produced: Cell<bool>,
    is_abandoned: Cell<bool>,
}

impl Throttle {
    pub fn new(budgets: Budgets) -> Self {
        Self {
            budgets,
            byte_limits: ClientLimits::new(Direction::ALL.map(QuotaKind::Bytes)),
            work_limits: ClientLimits::new([QuotaKind::RequestTime, QuotaKind::Mutations]),
            meter: RefCell::default(),
            muted_until: Cell::default(),
            connection: None,
            has_produced: Cell::new(false),
            is_abandoned: Cell::new(false),
        }
    }

    pub fn for_new_connection(&self, connection: Closer) -> Self {
        Self {
            connection: Some(connection),
            ..Self::new(self.budgets.clone())
        }
    }

    /// Whether the client has closed the connection during a long pause. The connection must then
    /// end without a further request, or it would count against the limits of all clients.
    #[inline]
    pub fn is_abandoned(&self) -> bool {
        self.is_abandoned.get()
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
        if request.key == ApiKey::Produce {
            self.has_produced.set(true);
        }
        if may_wait {
            self.unmuted(shard, user).await;
        }
        let (direction, size_bytes) = match request.key {
            ApiKey::Produce => (Direction::Produce, request.body.len()),
            ApiKey::Fetch | ApiKey::ShareFetch => (Direction::Fetch, 0),
            _ => return Ok(()),
        };
        let kind = QuotaKind::Bytes(direction);
        (self.byte_limits).look_up(shard, &self.budgets, user, &request.client_id);
        let Some((budget, is_used)) =
            self.with_limit(kind, |limit| (limit.budget.clone(), limit.mark_used()))
        else {
            return Ok(());
        };
        let now = shard.clock().monotonic();
        let earlier_debt = if is_used {
            Duration::ZERO
        } else {
            budget.debt(now)
        };
        if request.key == ApiKey::ShareFetch {
            self.with_limit(kind, |limit| {
                limit.paid_at = limit.paid_at.max(now + earlier_debt)
            });
            return Ok(());
        }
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
        // If the quota changed during the wait, the throttle time in `debt` no longer applies. A change resets `is_used` to false.
        let is_unchanged = self.with_limit(kind, |limit| limit.is_used()) == Some(true);
        if direction == Direction::Produce && is_unchanged && !debt.is_zero() {
            shard.metrics().count(Counter::ProduceThrottles, 1);
            self.mute(now, debt);
        }
        Ok(())
    }

    /// The most bytes that one fetch response should carry. `None` if the client has no fetch quota. The fetches of a client with a quota run
    /// one at a time, because a fetch can be charged to the quota only once its size is known.
    pub fn fetch_bytes_max(&self, shard: &Shard) -> Option<usize> {
        self.with_limit(FETCH, |limit| {
            let share = FETCH_ROUND_MAX / limit.budget.connection_count().max(1);
            let share = share.min(shard.config().quota.window);
            (limit.rate.bytes_per_second * share.as_secs_f64()) as usize
        })
    }

    pub fn charge_fetch(&self, shard: &Shard, size_bytes: usize) {
        self.with_limit(FETCH, |limit| {
            let now = shard.clock().monotonic();
            let debt = limit.budget.charge(size_bytes, now);
            if size_bytes > 0 && !debt.is_zero() {
                shard.metrics().count(Counter::FetchThrottles, 1);
                self.mute(now, debt);
            }
        });
    }

    /// Whether a share fetch may acquire records now.
    pub fn has_paid_share_fetches(&self, shard: &Shard) -> bool {
        let is_paid = |limit: &mut Limit| limit.paid_at <= shard.clock().monotonic();
        self.with_limit(FETCH, is_paid).unwrap_or(true)
    }

    /// `lock_duration` is that of the member's group.
    pub fn charge_share_fetch(
        &self,
        shard: &Shard,
        size_bytes: usize,
        lock_duration: impl FnOnce() -> Duration,
    ) {
        self.with_limit(FETCH, |limit| {
            let now = shard.clock().monotonic();
            let debt = limit.budget.charge(size_bytes, now);
            if size_bytes > 0 && !debt.is_zero() {
                shard.metrics().count(Counter::FetchThrottles, 1);
                limit.paid_at = now + debt;
            }
            let pause_max = SHORT_PAUSE_MAX.min(lock_duration() / LOCK_PAUSE_DIVISOR);
            self.mute(now, limit.paid_at.since(now).min(pause_max));
        });
    }

    /// The value for a response's `throttle_time_ms`.
    pub fn time_ms(&self, shard: &Shard) -> i32 {
        self.mute_for_work(shard);
        self.muted_ms(shard)
    }

    /// How much longer the connection is muted. It is rounded up, so that a client sees short pauses too.
    pub(crate) fn muted_ms(&self, shard: &Shard) -> i32 {
        let Some(until) = self.muted_until.get() else {
            return 0;
        };
        let left = until.since(shard.clock().monotonic());
        i32::try_from(left.as_nanos().div_ceil(1_000_000)).unwrap_or(i32::MAX)
    }

    /// Completes when the throttle time has passed, the connection's quota has changed, it is
    /// abandoned, or the broker is stopping.
    pub async fn unmuted(&self, shard: &Shard, user: &Principal) {
        while let Some(until) = self.muted_until.get() {
            let left = until.since(shard.clock().monotonic());
            if left.is_zero() || shard.is_stopping() {
                self.muted_until.set(None);
                return;
            }
            let pause_max = if self.has_produced.get() {
                HOLD_MAX
            } else {
                SHORT_PAUSE_MAX
            };
            if left > pause_max && self.connection.as_ref().is_some_and(Closer::has_ended) {
                self.is_abandoned.set(true);
                return;
            }
            executor::sleep(left.min(RECHECK_INTERVAL)).await;
            let has_changed = |limits: &ClientLimits| limits.refresh(shard, &self.budgets, user);
            if has_changed(&self.byte_limits) || has_changed(&self.work_limits) {
                self.muted_until.set(None);
            }
        }
    }

    pub(crate) fn mute(&self, from: Monotonic, time: Duration) {
        if !time.is_zero() {
            let until = self.muted_until.get().max(Some(from + time));
            self.muted_until.set(until);
        }
    }

    /// Mutes a metered connection if its budget of request time is in debt, and returns whether it did. As in Kafka, the pause is at most
    /// one window: a stall of the broker counts as work, and must not cost a consumer its session.
    pub(crate) fn mute_for_work(&self, shard: &Shard) -> bool {
        if self.meter.borrow().is_none() {
            return false;
        }
        work_meter::flush();
        let now = shard.clock().monotonic();
        let debt = self.with_limit(QuotaKind::RequestTime, |limit| limit.budget.debt(now));
        let Some(debt) = debt.filter(|debt| !debt.is_zero()) else {
            return false;
        };
        self.mute(now, debt.min(shard.config().quota.window));
        true
    }

    #[inline]
    pub(crate) fn meter(&self) -> Option<WorkMeter> {
        self.meter.borrow().clone()
    }

    pub(crate) fn set_meter(&self, meter: Option<WorkMeter>) {
        self.meter.replace(meter);
    }

    /// Looks up the quotas of request time and of mutations.
    pub(crate) fn work_limits(
        &self,
        shard: &Shard,
        user: &Principal,
        client_id: &str,
    ) -> &ClientLimits {
        (self.work_limits).look_up(shard, &self.budgets, user, client_id);
        &self.work_limits
    }

    pub(crate) fn with_limit<T>(
        &self,
        kind: QuotaKind,
        work: impl FnOnce(&mut Limit) -> T,
    ) -> Option<T> {
        match kind {
            QuotaKind::Bytes(_) => self.byte_limits.with(kind, work),
            QuotaKind::RequestTime | QuotaKind::Mutations => self.work_limits.with(kind, work),
        }
    }
}
