//! Tests of the rates and limits of background work, on one shard and on many.

use super::*;
use crate::catch_up_slots::CATCH_UP_WRITES_PER_DISK_MAX;
use crate::client_activity::BUSY_FOR;
use corelog_base::model::TimestampMs;
use futures_lite::future::{block_on, poll_once};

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
    for _ in 0..WRITE_BACK_BYTES_PER_SHARD_MAX / WRITE_COST_BYTES_MIN {
        assert!(disk.admits_write_back());
        disk.on_write_back_started(4_096);
    }
    assert!(!disk.admits_write_back());
    disk.on_write_back_completed(4_096);
    assert!(disk.admits_write_back());
}

/// For each of `shard_count` shards, a scheduler on the first of a broker's two log directories. Then one scheduler on the second directory.
fn many_shards(shard_count: u16) -> (Vec<DiskScheduler>, DiskScheduler) {
    let clock = Clock::manual(TimestampMs(0));
    let paths = ["a", "b"].map(|path| (path.into(), Default::default()));
    let log_dirs = LogDir::of_broker(paths.into());
    let new = |log_dir: &LogDir| {
        DiskScheduler::new(
            clock.clone(),
            log_dir.clone(),
            RATES,
            REMOTE_RATES,
            shard_count,
        )
    };
    let shards = (0..shard_count).map(|_| new(&log_dirs[0]));
    (shards.collect(), new(&log_dirs[1]))
}

/// Lets the first `busy_count` shards append equally for three seconds.
fn append_on(shards: &[DiskScheduler], busy_count: usize) {
    for _ in 0..30 {
        shards[0].clock.advance(Duration::from_millis(100));
        for disk in &shards[..busy_count] {
            disk.on_appended(MB as usize, false);
        }
        shards.iter().for_each(DiskScheduler::tick);
    }
}

#[test]
fn clients_of_another_shard_and_disk_slow_down_background_work() {
    let (shards, other) = many_shards(15);
    let (disk, count_before) = (&shards[0], shards[0].served_count());
    assert!(!disk.has_clients());
    let serve = || other.on_served();
    assert_eq!(ms_for_100_mb(disk, Background::Compaction, serve), 10_000);
    assert!(disk.served_count() > count_before);
}

#[test]
fn every_shard_sees_the_appends_of_the_whole_broker() {
    let (shards, other) = many_shards(15);
    append_on(&shards, 2);
    assert_eq!(other.appended_bytes(), 60 * MB);
}

#[test]
fn write_back_in_flight_grows_by_at_most_one_write_per_shard_and_a_lone_shard_keeps_its_limit() {
    let write_count = |shard_count, busy_count| {
        let (shards, _) = many_shards(shard_count);
        append_on(&shards, busy_count);
        let mut count = 0;
        for disk in &shards[..busy_count] {
            while disk.admits_write_back() {
                disk.on_write_back_started(4_096);
                count += 1;
            }
        }
        count
    };
    assert_eq!([2, 63].map(|count| write_count(count, 1)), [16, 16]);
    assert_eq!(
        [2, 15, 63].map(|count| write_count(count, count.into())),
        [32, 45, 63]
    );
}

#[test]
fn a_disk_has_as_few_catch_up_writes_in_flight_with_many_shards_as_with_two() {
    block_on(async {
        let (shards, other) = many_shards(15);
        let (first, rest) = shards.split_at(CATCH_UP_WRITES_PER_DISK_MAX);
        let mut slots = Vec::new();
        for disk in first.iter().chain([&other]) {
            slots.push(disk.log_dir.catch_up_slots().take().await);
        }
        let [mut cancelled, mut next, mut last] =
            [0, 1, 2].map(|index| Box::pin(rest[index].log_dir.catch_up_slots().take()));
        for waiting in [&mut cancelled, &mut next, &mut last] {
            assert!(poll_once(waiting).await.is_none());
        }
        drop((cancelled, slots.remove(0)));
        let slot = poll_once(&mut next).await.unwrap();
        assert!(poll_once(&mut last).await.is_none());
        drop(slot);
        assert!(poll_once(&mut last).await.is_some());
    });
}
