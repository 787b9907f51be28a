//! Decides when a shard's background work may use the disk. Client I/O never waits here.
//!
//! ```text
//! work          in flight             rate of the whole broker
//! write-back    2 MiB per disk        none, unless the disk is at its limit (see `disk_limit`)
//! catch-up      4 writes per disk     replica.catchup.busy.bytes.per.second
//! throttled     flow-control window   leader.replication.throttled.rate and follower.replication.throttled.rate
//! compaction    1 operation per shard log.cleaner.io.max.bytes.per.second; under client load also log.cleaner.io.busy.bytes.per.second
//! scrubbing     1 read per shard      replica.scrub.bytes.per.second
//! deletion      1 step per removal    log.delete.bytes.per.second; if that is not set, see `removals`
//! upload        1 read per upload     remote.log.manager.copy.max.bytes.per.second; while producers append, see `tiering::upload_pace`
//! move          1 operation per move  replica.alter.log.dirs.io.max.bytes.per.second
//! download      no disk access        remote.log.manager.fetch.max.bytes.per.second
//! ```
//!
//! Work above these limits waits here, and not in the device's queue, where it would delay journal writes. Each append raises the allowance
//! for compaction and deletion, so that both speed up with the producers. No configured rate depends on the disk's speed.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use crate::catch_up_slots::CatchUpSlot;
use crate::disk_limit::DiskLimit;
use crate::disk_share::{AppendedBytes, DiskShare};
use crate::log_dir::LogDir;
use crate::paid_until::{Background, Throttle, ThrottleClaim};
use crate::sync_interval::SyncInterval;
use corelog_base::config::{DiskRates, RemoteRates, ThrottleSide};
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::executor;
use corelog_io::reached::Reached;
use corelog_io::semaphore::{Permit, Semaphore};

/// The most write-back bytes (background segment writes) in flight. Each write counts as at least `WRITE_COST_BYTES_MIN`. A shard may
/// always start one write.
const WRITE_BACK_BYTES_PER_DISK_MAX: u64 = 2 * 1024 * 1024;
const WRITE_BACK_BYTES_PER_SHARD_MAX: usize = 1024 * 1024;
const WRITE_COST_BYTES_MIN: usize = 64 * 1024;

/// The most writes that one shard has in flight for lagging followers that catch up, while that catch-up is rate-limited in favour of clients.
const CATCH_UP_WRITES_PER_SHARD_MAX: usize = 2;

/// The extra compaction I/O allowed for each byte appended to a compacted topic. Compaction reads a new byte twice and writes it at most once.
const COMPACTION_BYTES_PER_APPENDED_BYTE: u64 = 3;

/// Each append lets compaction and deletion do some extra I/O beyond their rates. This caps the saved-up allowance, to avoid a burst.
const EARNED_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The shortest sleep for rate limiting. A shorter delay is carried over to the next one.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// The longest rate-limit delay that one background operation can cause.
const COST_SECONDS_MAX: f64 = 60.0;

/// How often waiting background work checks whether its rate was raised.
const PACE_RECHECK: Duration = Duration::from_secs(1);

/// How often a task that waits for a throttle reads the configured rate again.
const THROTTLE_RECHECK_SECONDS: f64 = 0.1;

/// The longest that a claim waits for replicas of a lower rank. It blocks the other throttled
/// replicas of its connection meanwhile, and one of those may have come to rank first.
const CLAIM_WAIT_MAX: Duration = Duration::from_secs(30);

/// A large run waits longer: this multiple of its own time at the throttle's rate. So a hundred waiting connections take only a tenth of the rate.
const CLAIM_WAIT_FACTOR: f64 = 1000.0;

/// Bytes that were charged to a replication or move throttle. They may be transferred once the throttle's rate has covered ("paid") them.
/// Charges are paid first come, first served, across all shards.
#[derive(Clone, Copy, Debug)]
pub struct ThrottleDebt {
    throttle: Throttle,
    total_bytes: u64,
}

/// The extra background I/O that a shard's appends have earned. All writers of the shard share it, because each kind of background
/// work has one rate for all log directories.
#[derive(Default)]
pub struct ShardLoad {
    earned_compaction_bytes: Cell<u64>,
    earned_deletion_bytes: Cell<u64>,
}

pub struct DiskScheduler {
    clock: Clock,
    log_dir: LogDir,
    rates: Cell<DiskRates>,
    remote_rates: Cell<RemoteRates>,
    write_back_bytes: Cell<usize>,
    catch_up_writes: Semaphore,
    move_rate: Cell<f64>,
    load: Rc<ShardLoad>,
    /// What this shard has appended to the directory, and how much of that the other shards know of.
    appended_bytes: Cell<u64>,
    published_bytes: Cell<u64>,
    share: DiskShare,
    sync_interval: RefCell<SyncInterval>,
    limit: RefCell<DiskLimit>,
}

impl DiskScheduler {
    pub(crate) fn new(
        clock: Clock,
        log_dir: LogDir,
        rates: DiskRates,
        remote_rates: RemoteRates,
        shard_count: u16,
    ) -> Self {
        Self {
            share: DiskShare::new(shard_count, clock.monotonic()),
            clock,
            log_dir,
            rates: Cell::new(rates),
            remote_rates: Cell::new(remote_rates),
            write_back_bytes: Cell::new(0),
            catch_up_writes: Semaphore::new(CATCH_UP_WRITES_PER_SHARD_MAX),
            move_rate: Cell::new(f64::MAX),
            load: Rc::default(),
            appended_bytes: Cell::new(0),
            published_bytes: Cell::new(0),
            sync_interval: RefCell::new(SyncInterval::new()),
            limit: RefCell::default(),
        }
    }

    pub(crate) fn with_load(self, load: Rc<ShardLoad>) -> Self {
        Self { load, ..self }
    }

    pub(crate) fn set_move_rate(&self, bytes_per_second: f64) {
        self.move_rate.set(bytes_per_second);
    }

    pub fn log_dir(&self) -> &LogDir {
        &self.log_dir
    }

    pub(crate) fn set_rates(&self, rates: DiskRates) {
        let old = self.rates.replace(rates);
        let compacts_faster = rates.compaction_max > old.compaction_max
            || rates.compaction_busy > old.compaction_busy;
        self.end_waits_if(Background::Compaction, compacts_faster);
        self.end_waits_if(Background::CatchUp, rates.catch_up_busy > old.catch_up_busy);
        self.end_waits_if(Background::Deletion, rates.deletion > old.deletion);
    }

    pub(crate) fn set_remote_rates(&self, rates: RemoteRates) {
        let old = self.remote_rates.replace(rates);
        self.end_waits_if(Background::Upload, rates.upload > old.upload);
        self.end_waits_if(Background::RemoteFetch, rates.fetch > old.fetch);
    }

    /// Charges at a low rate can add up to many minutes, which must not outlast that rate.
    fn end_waits_if(&self, work: Background, is_rate_raised: bool) {
        if is_rate_raised {
            self.log_dir.paid_until().reset(work);
        }
    }

    /// A count that rises while any shard of the broker serves clients. Batches replicated from a leader count as requests too, except during
    /// catch-up.
    pub fn served_count(&self) -> u64 {
        self.log_dir.clients().notice(self.clock.monotonic())
    }

    /// Whether any shard of the broker has just served a client.
    pub fn has_clients(&self) -> bool {
        self.log_dir.clients().is_busy(self.clock.monotonic())
    }

    pub fn on_served(&self) {
        self.log_dir.clients().on_served();
    }

    /// The bytes that the broker has appended since startup, as leader and as follower. It lags by a tick.
    pub fn appended_bytes(&self) -> u64 {
        self.log_dir.broker_appended_bytes()
    }

    /// This shard's part of the budgets of the log directory.
    pub(crate) fn share(&self) -> &DiskShare {
        &self.share
    }

    /// Tells the other shards about this shard's appends, and updates its share.
    pub(crate) fn tick(&self) {
        let own = self.appended_bytes.get();
        let new_bytes = own - self.published_bytes.replace(own);
        let of_all_shards = self.log_dir.add_appended(new_bytes);
        self.share
            .observe(AppendedBytes { own, of_all_shards }, self.clock.monotonic());
    }

    pub(crate) fn on_appended(&self, size_bytes: usize, is_compacted: bool) {
        self.appended_bytes
            .update(|bytes| bytes + size_bytes as u64);
        let earn = |earned: &Cell<u64>, bytes: u64| {
            earned.update(|before| (before + bytes).min(EARNED_BYTES_MAX));
        };
        earn(&self.load.earned_deletion_bytes, size_bytes as u64);
        if is_compacted {
            let bytes = COMPACTION_BYTES_PER_APPENDED_BYTE * size_bytes as u64;
            earn(&self.load.earned_compaction_bytes, bytes);
        }
    }

    /// How many bytes the shard should currently write between two early syncs, which run ahead of `flush.ms` (see `sync_interval`).
    pub(crate) fn sync_interval_bytes(&self) -> u64 {
        self.sync_interval.borrow().bytes()
    }

    pub(crate) fn on_write_completed(&self, took: Duration, now: Monotonic) {
        self.sync_interval.borrow_mut().on_write(took, now);
        self.limit.borrow_mut().on_write(took, now);
        self.log_dir.removals().on_write(took);
    }

    /// Whether the disk has recently stalled writes more than once.
    pub(crate) fn is_limited(&self) -> bool {
        self.limit.borrow().is_limited(self.clock.monotonic())
    }

    /// The time to wait for a sync that is due after `wait`. On a disk at its throughput limit it is shortened, so that all shards sync together.
    pub fn shared_wait(&self, wait: Duration, now: Monotonic) -> Duration {
        self.limit.borrow().shared_wait(wait, now)
    }

    pub(crate) fn on_journaled(&self, size_bytes: usize) {
        self.limit.borrow_mut().on_journaled(size_bytes);
    }

    /// Whether non-urgent write-back must wait, because the disk is at its limit. If so, call this again within `CREDIT_RECHECK`.
    pub(crate) fn delays_write_back(&self) -> bool {
        let now = self.clock.monotonic();
        self.limit.borrow_mut().delays_write_back(&self.share, now)
    }

    pub(crate) fn on_write_back_drained(&self) {
        let now = self.clock.monotonic();
        self.limit
            .borrow_mut()
            .on_write_back_drained(&self.share, now);
    }

    pub(crate) fn on_early_sync_completed(&self, took: Duration) {
        self.sync_interval.borrow_mut().on_early_sync(took);
    }

    pub(crate) fn admits_write_back(&self) -> bool {
        let share_bytes = self.share.of(WRITE_BACK_BYTES_PER_DISK_MAX) as usize;
        self.write_back_bytes.get() < share_bytes.min(WRITE_BACK_BYTES_PER_SHARD_MAX)
    }

    pub(crate) fn on_write_back_started(&self, size_bytes: usize) {
        let cost_bytes = size_bytes.max(WRITE_COST_BYTES_MIN);
        self.write_back_bytes.update(|bytes| bytes + cost_bytes);
        self.limit.borrow_mut().on_write_back_started(cost_bytes);
    }

    pub(crate) fn on_write_back_completed(&self, size_bytes: usize) {
        self.write_back_bytes
            .update(|bytes| bytes - size_bytes.max(WRITE_COST_BYTES_MIN));
    }

    /// Completes when a rate-limited write of a follower's catch-up may start. Keep the result until the write completes.
    pub(crate) async fn admit_catch_up(&self, size_bytes: usize) -> (Permit, CatchUpSlot) {
        let permit = self.catch_up_writes.acquire(1).await;
        self.pace(Background::CatchUp, size_bytes as u64).await;
        (permit, self.log_dir.catch_up_slots().take().await)
    }

    /// The replication throttle rate of the leader or follower side, in bytes per second. A configured rate of 0 counts as 1.
    pub fn throttle_rate(&self, side: ThrottleSide) -> f64 {
        let rates = self.rates.get();
        match side {
            ThrottleSide::Leader => rates.leader_throttle.max(1.0),
            ThrottleSide::Follower => rates.follower_throttle.max(1.0),
        }
    }

    /// Completes when the replication throttle has admitted `claim` and paid for `size_bytes`.
    pub async fn pass_throttle(&self, side: ThrottleSide, claim: ThrottleClaim, size_bytes: usize) {
        let since = self.clock.monotonic();
        let wait_max = || {
            CLAIM_WAIT_MAX.max(Duration::from_secs_f64(
                CLAIM_WAIT_FACTOR * size_bytes as f64 / self.throttle_rate(side),
            ))
        };
        while let Some(wait) = self.turn_wait(Throttle::Replication(side), claim)
            && self.clock.monotonic().since(since) < wait_max()
        {
            executor::sleep(wait).await;
        }
        self.until_paid(self.charge_throttle(side, size_bytes))
            .await;
    }

    fn charge_throttle(&self, side: ThrottleSide, size_bytes: usize) -> ThrottleDebt {
        self.charge_to(Throttle::Replication(side), size_bytes)
    }

    /// How long a move between log directories must wait for one of a lower rank before it asks again. `None`: it may call `charge_move`.
    pub fn move_turn_wait(&self, claim: ThrottleClaim) -> Option<Duration> {
        self.turn_wait(Throttle::Moves, claim)
    }

    fn turn_wait(&self, throttle: Throttle, claim: ThrottleClaim) -> Option<Duration> {
        let (rate, now) = (self.rate_of(throttle), self.clock.monotonic());
        let seconds = self
            .log_dir
            .throttle_budgets()
            .admit(throttle, claim, rate, now)
            .err()?;
        Some(Duration::from_secs_f64(seconds.min(THROTTLE_RECHECK_SECONDS)).max(WAIT_MIN))
    }

    /// Counts bytes that a move between log directories copies.
    pub fn charge_move(&self, size_bytes: usize) -> ThrottleDebt {
        self.charge_to(Throttle::Moves, size_bytes)
    }

    fn rate_of(&self, throttle: Throttle) -> f64 {
        match throttle {
            Throttle::Replication(side) => self.throttle_rate(side),
            Throttle::Moves => self.move_rate.get().max(1.0),
        }
    }

    fn charge_to(&self, throttle: Throttle, size_bytes: usize) -> ThrottleDebt {
        let (rate, now) = (self.rate_of(throttle), self.clock.monotonic());
        let budgets = self.log_dir.throttle_budgets();
        ThrottleDebt {
            throttle,
            total_bytes: budgets.charge(throttle, size_bytes as u64, rate, now),
        }
    }

    pub async fn until_paid(&self, debt: ThrottleDebt) {
        while let Some(wait) = self.throttle_wait(debt) {
            Reached::BackgroundWorkWaited.count();
            executor::sleep(wait).await;
        }
    }

    /// How long to wait before checking `debt` again. `None` if the throttle now lets its bytes proceed.
    pub fn throttle_wait(&self, debt: ThrottleDebt) -> Option<Duration> {
        let (rate, now) = (self.rate_of(debt.throttle), self.clock.monotonic());
        let paid_bytes = self
            .log_dir
            .throttle_budgets()
            .paid_bytes(debt.throttle, rate, now);
        let seconds = (debt.total_bytes as f64 - paid_bytes) / rate;
        (seconds >= WAIT_MIN.as_secs_f64())
            .then(|| Duration::from_secs_f64(seconds.min(THROTTLE_RECHECK_SECONDS)))
    }

    /// Charges `size_bytes` to the rate limit of `work`, and sleeps as long as that limit requires.
    /// A raised rate ends the sleep.
    pub async fn pace(&self, work: Background, size_bytes: u64) {
        let limiters = self.log_dir.paid_until();
        let reset_count = limiters.reset_count(work);
        let mut wait = self.charge(work, size_bytes);
        if wait < WAIT_MIN {
            return executor::yield_if_needed().await;
        }
        Reached::BackgroundWorkWaited.count();
        while !wait.is_zero() && limiters.reset_count(work) == reset_count {
            executor::sleep(wait.min(PACE_RECHECK)).await;
            wait = wait.saturating_sub(PACE_RECHECK);
        }
    }

    /// Charges `size_bytes` to the rate limit of `work`, and returns how long that work must wait.
    fn charge(&self, work: Background, size_bytes: u64) -> Duration {
        let (rates, now) = (self.rates.get(), self.clock.monotonic());
        let seconds = |bytes: u64, bytes_per_second: f64| bytes as f64 / bytes_per_second.max(1.0);
        let unearned = |earned: &Cell<u64>| {
            size_bytes.saturating_sub(earned.replace(earned.get().saturating_sub(size_bytes)))
        };
        let cost_seconds = match work {
            Background::CatchUp => seconds(size_bytes, rates.catch_up_busy),
            Background::Compaction if self.has_clients() => {
                let unearned_bytes = unearned(&self.load.earned_compaction_bytes);
                seconds(unearned_bytes, rates.compaction_busy)
                    .max(seconds(size_bytes, rates.compaction_max))
            }
            Background::Compaction | Background::OverdueCompaction => {
                seconds(size_bytes, rates.compaction_max)
            }
            Background::Scrubbing => seconds(size_bytes, rates.scrubbing),
            Background::Upload => seconds(size_bytes, self.remote_rates.get().upload),
            Background::RemoteFetch => seconds(size_bytes, self.remote_rates.get().fetch),
            Background::Deletion => {
                seconds(unearned(&self.load.earned_deletion_bytes), rates.deletion)
            }
        };
        let cost = Duration::from_secs_f64(cost_seconds.min(COST_SECONDS_MAX));
        // Work that costs nothing starts at once, even if other shards have used up the shared rate.
        if cost.is_zero() {
            return cost;
        }
        self.log_dir.paid_until().add(work, cost, now)
    }
}

#[cfg(test)]
mod tests;
