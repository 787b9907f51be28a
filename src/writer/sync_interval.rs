//! Chooses how many bytes a shard writes between two early syncs, from the latencies of its writes and syncs. An early sync runs before
//! `flush.ms` requires one, so that the device's write cache stays small and each flush of it is short.
//!
//! ```text
//! observed in one 400 ms window          conclusion about the disk                      the interval
//! syncs take more than their fixed cost  it flushes a cache, and may stall writes       halves, so that each flush is short
//! syncs take about their fixed cost      it has little to flush                         doubles, which saves IOPS
//! writes are stalled most of the time    it is throttled, and syncs use up its IOPS     is set to its maximum for a while
//! ```
//!
//! At the shortest interval, a long flush and a high fixed cost look alike. Only a trial of a doubled interval distinguishes them. A failed
//! trial stalls writes for twice as long, so the next trial is delayed.
//!
//! Long flushes can also look like the table's last row. So the longest interval is kept only for a limited time (a hold), which doubles for
//! as long as the stalls continue.

use std::time::Duration;

use corelog_io::clock::Monotonic;

/// The shortest interval between early syncs. A shorter one costs CPU and throughput, and saves little latency.
const INTERVAL_BYTES_MIN: u64 = 2 << 20;
const INTERVAL_BYTES_MAX: u64 = 32 << 20;

const WINDOW: Duration = Duration::from_millis(400);

/// Estimates a sync's fixed cost, the time that it takes with nothing to flush. That is the larger of the fastest syncs so far and the time of
/// this many writes, for the file system's own journal commit. The rest of a sync's time counts as the flush of the device's cache.
const WRITES_PER_SYNC: u32 = 4;
const SHORT_FLUSH: Duration = Duration::from_millis(1);
const LONG_FLUSH: Duration = Duration::from_millis(3);

/// After this many measurement windows at the shortest interval, a sync's fixed cost is estimated again from the fastest syncs in those windows,
/// because that cost may have risen.
const SHORTEST_WINDOWS_UNTIL_RELEARNING: u32 = 25;

/// How many measurement windows pass between a failed trial of a longer interval and the next trial. The pause doubles with each failure in a row.
const TRIAL_PAUSE_WINDOWS_MIN: u32 = 64;
const TRIAL_PAUSE_WINDOWS_MAX: u32 = 512;

const STALLED_WRITE: Duration = Duration::from_millis(25);

/// After this many measurement windows in a row with mostly stalled writes, the sync interval is held at its maximum. One window may be a hiccup.
const STALLED_WINDOWS_UNTIL_HOLD: u32 = 2;
const HOLD_MIN: Duration = Duration::from_secs(16);
const HOLD_MAX: Duration = Duration::from_secs(128);

/// The hold at the longest interval ends early after this many measurement windows in a row that are not mostly stalled.
const CALM_WINDOWS_UNTIL_RELEASE: u32 = 3;

#[derive(Default)]
struct Window {
    started: Monotonic,
    fastest_write: Option<Duration>,
    /// The time during which at least one stalled write was in flight, and the end of the last such write.
    stalled: Duration,
    stalled_until: Monotonic,
    sync_time: Duration,
    sync_count: u32,
}

pub struct SyncInterval {
    bytes: u64,
    window: Window,
    /// The lowest mean sync time of any measurement window since the fixed cost was last reset.
    fastest_syncs: Duration,
    /// The latest consecutive windows at the shortest interval: how many there are, and their lowest mean sync time.
    at_shortest: (u32, Duration),
    /// Whether the sync interval has just doubled from its minimum, as a trial of whether syncs stay fast.
    is_on_trial: bool,
    windows_until_trial: u32,
    next_trial_pause_windows: u32,
    stalled_windows: u32,
    calm_windows: u32,
    held_until: Option<Monotonic>,
    next_hold: Duration,
}

impl SyncInterval {
    pub fn new() -> Self {
        Self {
            bytes: INTERVAL_BYTES_MIN,
            window: Window::default(),
            fastest_syncs: Duration::MAX,
            at_shortest: (0, Duration::MAX),
            is_on_trial: false,
            windows_until_trial: 0,
            next_trial_pause_windows: TRIAL_PAUSE_WINDOWS_MIN,
            stalled_windows: 0,
            calm_windows: 0,
            held_until: None,
            next_hold: HOLD_MIN,
        }
    }

    pub fn bytes(&self) -> u64 {
        self.held_until.map_or(self.bytes, |_| INTERVAL_BYTES_MAX)
    }

    pub fn on_early_sync(&mut self, took: Duration) {
        self.window.sync_time += took;
        self.window.sync_count += 1;
    }

    pub fn on_write(&mut self, took: Duration, now: Monotonic) {
        let window = &mut self.window;
        window.fastest_write = Some(
            window
                .fastest_write
                .map_or(took, |fastest| fastest.min(took)),
        );
        if took >= STALLED_WRITE {
            window.stalled += took.min(now.since(window.stalled_until));
            window.stalled_until = now;
        }
        let length = now.since(window.started);
        if length >= WINDOW {
            let next = Window {
                started: now,
                stalled_until: now,
                ..Window::default()
            };
            let window = std::mem::replace(window, next);
            if self.held_until.is_none() {
                self.follow_flushes(&window);
            }
            self.follow_stalls(window.stalled > length / 2, now);
            assert!((INTERVAL_BYTES_MIN..=INTERVAL_BYTES_MAX).contains(&self.bytes));
        }
    }

    fn follow_flushes(&mut self, window: &Window) {
        let Some(sync) = window.sync_time.checked_div(window.sync_count) else {
            return;
        };
        self.fastest_syncs = self.fastest_syncs.min(sync);
        let (count, fastest) = std::mem::replace(&mut self.at_shortest, (0, Duration::MAX));
        if count == SHORTEST_WINDOWS_UNTIL_RELEARNING {
            self.fastest_syncs = fastest.min(sync);
        } else if self.bytes == INTERVAL_BYTES_MIN {
            self.at_shortest = (count + 1, fastest.min(sync));
        }
        let commit = window.fastest_write.unwrap_or_default() * WRITES_PER_SYNC;
        let flush = sync.saturating_sub(self.fastest_syncs.max(commit));
        self.windows_until_trial = self.windows_until_trial.saturating_sub(1);
        if flush > LONG_FLUSH {
            self.bytes = (self.bytes / 2).max(INTERVAL_BYTES_MIN);
            if std::mem::take(&mut self.is_on_trial) {
                self.windows_until_trial = self.next_trial_pause_windows;
                self.next_trial_pause_windows =
                    (self.next_trial_pause_windows * 2).min(TRIAL_PAUSE_WINDOWS_MAX);
            }
        } else if flush < SHORT_FLUSH && self.windows_until_trial == 0 {
            self.is_on_trial = self.bytes == INTERVAL_BYTES_MIN;
            if !self.is_on_trial {
                self.next_trial_pause_windows = TRIAL_PAUSE_WINDOWS_MIN;
            }
            self.bytes = (self.bytes * 2).min(INTERVAL_BYTES_MAX);
        }
    }

    fn follow_stalls(&mut self, is_stalled: bool, now: Monotonic) {
        (self.stalled_windows, self.calm_windows) = if is_stalled {
            (self.stalled_windows.saturating_add(1), 0)
        } else {
            (0, self.calm_windows.saturating_add(1))
        };
        if self.calm_windows >= CALM_WINDOWS_UNTIL_RELEASE {
            (self.held_until, self.next_hold) = (None, HOLD_MIN);
        } else if self.held_until.take_if(|until| now >= *until).is_some() {
            (self.bytes, self.stalled_windows) = (INTERVAL_BYTES_MIN, 0);
        } else if self.held_until.is_none() && self.stalled_windows >= STALLED_WINDOWS_UNTIL_HOLD {
            self.held_until = Some(now + self.next_hold);
            self.next_hold = (self.next_hold * 2).min(HOLD_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// A disk that performs one operation at a time.
    #[derive(Clone, Copy)]
    struct Disk {
        write_us: u64,
        sync_us: u64,
        flush_us_per_mib: u64,
        /// Every 50th write waits this long.
        throttle_us: u64,
    }

    const CACHING: Disk = Disk {
        write_us: 100,
        sync_us: 300,
        flush_us_per_mib: 2_000,
        throttle_us: 0,
    };
    const THROTTLED: Disk = Disk {
        throttle_us: 80_000,
        ..CACHING
    };
    const NETWORK: Disk = Disk {
        write_us: 900,
        sync_us: 2_700,
        flush_us_per_mib: 0,
        throttle_us: 0,
    };

    /// Simulates writes of 128 KiB for a minute on each disk. Returns the sync interval at each write to the last disk, after its first 20 s.
    fn intervals(disks: &[Disk]) -> Vec<u64> {
        let (mut interval, mut now, mut intervals) =
            (SyncInterval::new(), Monotonic::ZERO, Vec::new());
        for disk in disks {
            let (started, mut unsynced_bytes) = (now, 0);
            for number in 0.. {
                let mut took_us = disk.write_us + disk.throttle_us * u64::from(number % 50 == 0);
                unsynced_bytes += MIB / 8;
                if unsynced_bytes >= interval.bytes() {
                    let flush_us =
                        disk.flush_us_per_mib * std::mem::take(&mut unsynced_bytes) / MIB;
                    interval.on_early_sync(Duration::from_micros(disk.sync_us + flush_us));
                    took_us += flush_us;
                }
                now = now + Duration::from_micros(took_us);
                interval.on_write(Duration::from_micros(took_us), now);
                match now.since(started).as_secs() {
                    ..20 => intervals.clear(),
                    20..60 => intervals.push(interval.bytes()),
                    _ => break,
                }
            }
        }
        intervals
    }

    fn mean_mib(disks: &[Disk]) -> u64 {
        let intervals = intervals(disks);
        intervals.iter().sum::<u64>() / intervals.len() as u64 / MIB
    }

    #[test]
    fn a_disk_that_flushes_a_cache_is_synced_often() {
        assert!(mean_mib(&[CACHING]) <= 4);
        assert_eq!(
            mean_mib(&[Disk {
                flush_us_per_mib: 300,
                ..CACHING
            }]),
            8
        );
    }

    #[test]
    fn a_longer_interval_that_stalls_writes_is_rarely_tried_again() {
        let intervals = intervals(&[CACHING, CACHING]);
        let longer = intervals
            .iter()
            .filter(|&&bytes| bytes > INTERVAL_BYTES_MIN);
        assert!(longer.count() * 50 < intervals.len());
    }

    #[test]
    fn the_interval_grows_again_after_failed_trials() {
        assert_eq!(mean_mib(&[CACHING, NETWORK, NETWORK]), 32);
    }

    #[test]
    fn a_disk_with_nothing_to_flush_is_synced_rarely() {
        assert_eq!(mean_mib(&[NETWORK]), 32);
        assert_eq!(
            mean_mib(&[Disk {
                write_us: 50,
                sync_us: 8_000,
                ..NETWORK
            }]),
            32
        );
    }

    #[test]
    fn the_interval_grows_again_after_the_fixed_cost_of_a_sync_has_risen() {
        let slower = Disk {
            sync_us: 8_000,
            ..NETWORK
        };
        assert_eq!(mean_mib(&[NETWORK, slower]), 32);
    }

    #[test]
    fn a_disk_at_its_limit_is_synced_rarely() {
        assert!(mean_mib(&[THROTTLED]) >= 30);
    }

    #[test]
    fn stalls_that_the_longest_interval_causes_do_not_keep_it() {
        assert!(mean_mib(&[NETWORK, CACHING]) <= 4);
        assert!(mean_mib(&[THROTTLED, CACHING, CACHING]) <= 4);
    }

    #[test]
    fn one_long_stall_changes_nothing() {
        let (mut interval, stall) = (SyncInterval::new(), Duration::from_secs(5));
        for _ in 0..100 {
            interval.on_write(stall, Monotonic::ZERO + stall);
        }
        interval.on_write(Duration::ZERO, Monotonic::ZERO + stall + WINDOW);
        assert_eq!(interval.bytes(), 2 * MIB);
    }
}
