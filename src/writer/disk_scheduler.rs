//! Decides when a shard's background work may use the disk. Client I/O never waits here.
//!
//! ```text
//! work          in flight per shard   rate of the whole broker
//! write-back    1 MiB                 none, unless the disk is at its limit (see `disk_limit`)
//! catch-up      2 writes              replica.catchup.busy.bytes.per.second
//! throttled     flow-control window   leader.replication.throttled.rate and follower.replication.throttled.rate
//! compaction    1 operation           log.cleaner.io.max.bytes.per.second; under client load also log.cleaner.io.busy.bytes.per.second
//! scrubbing     1 read                replica.scrub.bytes.per.second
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

use crate::disk_limit::DiskLimit;
use crate::log_dir::LogDir;
use crate::paid_until::{Background, Throttle, ThrottleClaim};
use crate::sync_interval::SyncInterval;
use corelog_base::config::{DiskRates, RemoteRates, ThrottleSide};
use corelog_io::clock::{Clock, Monotonic};
use corelog_io::executor;
use corelog_io::reached::Reached;
use corelog_io::semaphore::{Permit, Semaphore};

/// The most write-back bytes (background segment writes) that one shard has in flight. Each write counts as at least `WRITE_COST_BYTES_MIN`.
const WRITE_BACK_BYTES_MAX: usize = 1024 * 1024;
const WRITE_COST_BYTES_MIN: usize = 64 * 1024;

/// The most writes that one shard has in flight for lagging followers that catch up, while that catch-up is rate-limited in favour of clients.
const CATCH_UP_WRITES_MAX: usize = 2;

/// A shard counts as busy for this long after a client's request.
const BUSY_FOR: Duration = Duration::from_millis(250);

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

/// The client load on a shard, which sets the pace of background work. All writers of the shard share it, because each kind of background
/// work has one rate for all log directories.
#[derive(Default)]
pub struct ShardLoad {
    appended_bytes: Cell<u64>,
    earned_compaction_bytes: Cell<u64>,
    earned_deletion_bytes: Cell<u64>,
    served_count: Cell<u64>,
    /// The value of `served_count` at the last call to `is_busy`, and the time at which `is_busy` first saw that value.
    last_served: Cell<Option<(u64, Monotonic)>>,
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
            clock,
            log_dir,
            rates: Cell::new(rates),
            remote_rates: Cell::new(remote_rates),
            write_back_bytes: Cell::new(0),
            catch_up_writes: Semaphore::new(CATCH_UP_WRITES_MAX),
            move_rate: Cell::new(f64::MAX),
            load: Rc::default(),
            sync_interval: RefCell::new(SyncInterval::new()),
            limit: RefCell::new(DiskLimit::new(shard_count)),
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

    /// The number of client requests since startup. Batches replicated from a leader count as requests too, except during catch-up.
    pub fn served_count(&self) -> u64 {
        self.load.served_count.get()
    }

    pub fn on_served(&self) {
        self.load.served_count.update(|count| count + 1);
    }

    /// The bytes that this shard has appended since startup, as leader and as follower.
    pub fn appended_bytes(&self) -> u64 {
        self.load.appended_bytes.get()
    }

    pub(crate) fn on_appended(&self, size_bytes: usize, is_compacted: bool) {
        self.load
            .appended_bytes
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
        self.limit.borrow_mut().delays_write_back(now)
    }

    pub(crate) fn on_write_back_drained(&self) {
        let now = self.clock.monotonic();
        self.limit.borrow_mut().on_write_back_drained(now);
    }

    pub(crate) fn on_early_sync_completed(&self, took: Duration) {
        self.sync_interval.borrow_mut().on_early_sync(took);
    }

    pub(crate) fn admits_write_back(&self) -> bool {
        self.write_back_bytes.get() < WRITE_BACK_BYTES_MAX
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

    /// Completes when a rate-limited write of a follower's catch-up may start. Keep the returned permit until the write completes.
    pub(crate) async fn admit_catch_up(&self, size_bytes: usize) -> Permit {
        let slot = self.catch_up_writes.acquire(1).await;
        self.pace(Background::CatchUp, size_bytes as u64).await;
        slot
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
            Background::Compaction if self.is_busy(now) => {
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

    fn is_busy(&self, now: Monotonic) -> bool {
        let seen_count = self.load.last_served.get().map_or(0, |(count, _)| count);
        if seen_count != self.served_count() {
            self.load.last_served.set(Some((self.served_count(), now)));
        }
        let last_served = self.load.last_served.get();
        last_served.is_some_and(|(_, at)| now.since(at) < BUSY_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::TimestampMs;

    const MB: u64 = 1_000_000;

    const RATES: DiskRates = DiskRates {
        catch_up_busy: 100e6,
        compaction_max: f64::MAX,
        compaction_busy: 10e6,
        scrubbing: 20e6,
        deletion: 50e6,
        leader_throttle: 25e6,
        follower_throttle: 10e6,
    };

    const REMOTE_RATES: RemoteRates = RemoteRates {
        upload: 40e6,
        fetch: f64::MAX,
    };

    fn scheduler(rates: DiskRates) -> DiskScheduler {
        let clock = Clock::manual(TimestampMs(0));
        clock.advance(Duration::from_secs(1));
        DiskScheduler::new(clock, LogDir::new("unused".into()), rates, REMOTE_RATES, 1)
    }

    /// The simulated time that 100 pieces of 1 MB take, rounded up to 10 ms. `before` runs before each piece.
    fn ms_for_100_mb(disk: &DiskScheduler, work: Background, before: impl Fn()) -> u128 {
        let started = disk.clock.monotonic();
        for _ in 0..100 {
            before();
            disk.clock.advance(disk.charge(work, MB));
        }
        let took = disk.clock.monotonic().since(started);
        took.as_millis().next_multiple_of(10)
    }

    #[test]
    fn each_kind_of_work_runs_at_its_own_rate() {
        let disk = scheduler(RATES);
        assert_eq!(ms_for_100_mb(&disk, Background::CatchUp, || ()), 1_000);
        assert_eq!(ms_for_100_mb(&disk, Background::Scrubbing, || ()), 5_000);
        assert_eq!(ms_for_100_mb(&disk, Background::Upload, || ()), 2_500);
        assert_eq!(ms_for_100_mb(&disk, Background::Deletion, || ()), 2_000);
    }

    #[test]
    fn shards_share_a_rate_and_a_pause_saves_nothing_up() {
        let disk = scheduler(RATES);
        let other = DiskScheduler::new(
            disk.clock.clone(),
            disk.log_dir.clone(),
            RATES,
            REMOTE_RATES,
            1,
        );
        disk.clock.advance(Duration::from_secs(3_600));
        let beside = || {
            other.charge(Background::CatchUp, MB);
        };
        assert_eq!(ms_for_100_mb(&disk, Background::CatchUp, beside), 2_000);
    }

    #[test]
    fn only_a_raised_rate_ends_a_wait_and_cancels_its_charge() {
        corelog_io::simulation::run_alone(async |_| {
            let rates = |upload| RemoteRates { upload, fetch: 1.0 };
            let log_dir = LogDir::new("unused".into());
            let disk = DiskScheduler::new(Clock::system(), log_dir, RATES, rates(1e3), 1);
            let mut upload = std::pin::pin!(disk.pace(Background::Upload, MB));
            for (rate, ends) in [(1e3, false), (1e2, false), (1e6, true)] {
                disk.set_remote_rates(rates(rate));
                let waited = executor::timeout(2 * PACE_RECHECK, &mut upload).await;
                assert_eq!(waited.is_ok(), ends);
            }
            assert!(disk.charge(Background::Upload, MB) <= Duration::from_secs(1));
        });
    }

    /// Lets simulated time pass until `debt` is paid, and returns that time, rounded to 10 ms.
    fn ms_until_paid(disk: &DiskScheduler, debt: ThrottleDebt) -> u128 {
        let started = disk.clock.monotonic();
        while let Some(wait) = disk.throttle_wait(debt) {
            disk.clock.advance(wait);
        }
        (disk.clock.monotonic().since(started).as_millis() + 5) / 10 * 10
    }

    #[test]
    fn shards_share_each_throttle_and_a_pause_saves_up_only_100_ms() {
        let disk = scheduler(RATES);
        let other = DiskScheduler::new(
            disk.clock.clone(),
            disk.log_dir.clone(),
            RATES,
            REMOTE_RATES,
            1,
        );
        for (side, ms) in [
            (ThrottleSide::Leader, 3_900),
            (ThrottleSide::Follower, 9_900),
        ] {
            other.charge_throttle(side, 50 * MB as usize);
            let debt = disk.charge_throttle(side, 50 * MB as usize);
            assert_eq!(ms_until_paid(&disk, debt), ms);
        }
    }

    #[test]
    fn a_new_throttle_rate_applies_to_bytes_that_already_wait() {
        let disk = scheduler(DiskRates {
            leader_throttle: 0.0,
            ..RATES
        });
        let debt = disk.charge_throttle(ThrottleSide::Leader, 50 * MB as usize);
        disk.set_rates(RATES);
        assert_eq!(ms_until_paid(&disk, debt), 2_000);
    }

    #[test]
    fn compaction_slows_down_only_while_clients_are_served() {
        let disk = scheduler(RATES);
        assert_eq!(ms_for_100_mb(&disk, Background::Compaction, || ()), 0);
        let serve = || disk.on_served();
        assert_eq!(
            ms_for_100_mb(&disk, Background::OverdueCompaction, serve),
            0
        );
        assert_eq!(ms_for_100_mb(&disk, Background::Compaction, serve), 10_000);
        disk.clock.advance(BUSY_FOR);
        assert_eq!(ms_for_100_mb(&disk, Background::Compaction, || ()), 0);
    }

    #[test]
    fn appends_earn_deletion_and_appends_to_compacted_logs_earn_compaction() {
        let disk = &scheduler(RATES);
        let append = |is_compacted| {
            move || {
                disk.on_served();
                disk.on_appended(250_000, is_compacted);
            }
        };
        let deletion_ms = ms_for_100_mb(disk, Background::Deletion, append(false));
        assert_eq!(deletion_ms, 1_500);
        let compaction_ms = |before| ms_for_100_mb(disk, Background::Compaction, before);
        assert_eq!(compaction_ms(append(false)), 10_000);
        assert_eq!(compaction_ms(append(true)), 2_500);
    }

    #[test]
    fn earned_bytes_never_lift_compaction_above_its_maximum() {
        let disk = scheduler(DiskRates {
            compaction_max: 25e6,
            ..RATES
        });
        let append = || {
            disk.on_served();
            disk.on_appended(MB as usize, true);
        };
        assert_eq!(ms_for_100_mb(&disk, Background::Compaction, append), 4_000);
    }

    #[test]
    fn small_writes_fill_the_write_back_limit_like_larger_ones() {
        let disk = scheduler(RATES);
        for _ in 0..WRITE_BACK_BYTES_MAX / WRITE_COST_BYTES_MIN {
            assert!(disk.admits_write_back());
            disk.on_write_back_started(4_096);
        }
        assert!(!disk.admits_write_back());
        disk.on_write_back_completed(4_096);
        assert!(disk.admits_write_back());
    }
}
