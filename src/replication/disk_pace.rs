//! Paces a follower's catch-up writes when its disk is throttled, for example by `io.max` in a container's cgroup.
//!
//! A throttled disk accepts its whole budget at once, and then stalls until the next budget period. A short write queue therefore does not
//! protect live batches from waiting. If fast writes and stalls alternate at regular intervals, the measured throughput is taken as the
//! disk's rate, and catch-up stays below that rate for a while.

use std::time::Duration;

use crate::io::clock::Monotonic;

/// A write that takes at least this long counts as a stall.
const STALL_MIN: Duration = Duration::from_millis(8);

/// A cycle lasts from the end of one stall to the end of the next. This many consecutive cycles of nearly equal length indicate a throttle.
/// Linux throttles in cycles of 100 ms. A busy machine also stalls, but irregularly, and must not be mistaken for a throttle.
const CYCLE_COUNT: usize = 4;
const CYCLE_MIN: Duration = Duration::from_millis(50);
const CYCLE_RATIO_MAX: f64 = 1.25;

/// With fewer writes per cycle, the disk is just slow. A stall that takes less than `STALLED_SHARE_MIN` of its cycle does not indicate an
/// exhausted budget.
const WRITES_PER_CYCLE_MIN: usize = 8;
const STALLED_SHARE_MIN: f64 = 0.1;

/// Catch-up is limited to this share of the disk's rate for `PACED_FOR`. Then the rate is measured again.
const PACED_SHARE: f64 = 0.8;
const PACED_FOR: Duration = Duration::from_secs(15);
const PACED_BYTES_PER_SECOND_MIN: f64 = 10e6;

/// Later writes may make up for at most this much unused time, such as the delay of a late timer.
const CATCH_UP_MAX: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub struct DiskPace {
    /// The end of the last stall. The next two fields count the writes since then.
    since: Monotonic,
    write_count: usize,
    written_bytes: usize,
    /// The duration and the written bytes of each recent cycle that looks throttled.
    cycles: Vec<(Duration, usize)>,
    pace: Option<Pace>,
}

#[derive(Debug)]
struct Pace {
    until: Monotonic,
    bytes_per_second: f64,
    next_write_at: Monotonic,
}

impl DiskPace {
    /// Returns how long a write of `size_bytes` must wait.
    pub fn admit(&mut self, size_bytes: usize, now: Monotonic) -> Duration {
        self.pace.take_if(|it| now >= it.until);
        let Some(pace) = &mut self.pace else {
            return Duration::ZERO;
        };
        let unused = now.since(pace.next_write_at).saturating_sub(CATCH_UP_MAX);
        let at = pace.next_write_at + unused;
        pace.next_write_at =
            at + Duration::from_secs_f64(size_bytes as f64 / pace.bytes_per_second);
        at.since(now)
    }

    pub fn on_written(&mut self, size_bytes: usize, started: Monotonic, now: Monotonic) {
        // Paced writes do not show how fast the disk could be.
        if self.pace.is_some() {
            return;
        }
        self.write_count += 1;
        self.written_bytes += size_bytes;
        // Writes that are in flight together share one stall, which is counted once.
        if now.since(started) >= STALL_MIN && started >= self.since {
            self.end_cycle(now.since(started), now);
        }
    }

    fn end_cycle(&mut self, stalled: Duration, now: Monotonic) {
        let took = now.since(self.since);
        if self
            .cycles
            .iter()
            .any(|(it, _)| took.max(*it).div_duration_f64(took.min(*it)) > CYCLE_RATIO_MAX)
        {
            self.cycles.clear();
        }
        if took >= CYCLE_MIN
            && self.write_count >= WRITES_PER_CYCLE_MIN
            && stalled.div_duration_f64(took) >= STALLED_SHARE_MIN
        {
            self.cycles.push((took, self.written_bytes));
        } else {
            self.cycles.clear();
        }
        (self.since, self.write_count, self.written_bytes) = (now, 0, 0);
        if self.cycles.len() == CYCLE_COUNT {
            // Use the median, because the throttle may have carried unused budget into one cycle.
            let rates = self
                .cycles
                .drain(..)
                .map(|(took, bytes)| bytes as f64 / took.as_secs_f64());
            let mut rates: Vec<_> = rates.collect();
            rates.sort_by(f64::total_cmp);
            let bytes_per_second =
                PACED_BYTES_PER_SECOND_MIN.max(PACED_SHARE * rates[(CYCLE_COUNT - 1) / 2]);
            tracing::info!(
                mb_per_s = (bytes_per_second / 1e6).round(),
                "the disk appears to be throttled; this shard is pacing its catch-up writes"
            );
            self.pace = Some(Pace {
                until: now + PACED_FOR,
                bytes_per_second,
                next_write_at: now,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE_BYTES: usize = 256 * 1024;
    const FAST: Duration = Duration::from_micros(400);
    const MINUTE: Duration = Duration::from_secs(60);

    /// Simulates a minute of writes. `disk` returns the duration of a write that starts at the given time. Returns the throughput in MB/s
    /// and the number of stalled writes.
    fn refill(mut disk: impl FnMut(Duration) -> Duration) -> (f64, usize) {
        let (mut pace, mut time) = (DiskPace::default(), Duration::ZERO);
        let (mut written_bytes, mut stall_count) = (0, 0);
        while time < MINUTE {
            time += pace.admit(WRITE_BYTES, Monotonic::ZERO + time);
            let (started, took) = (Monotonic::ZERO + time, disk(time));
            pace.on_written(WRITE_BYTES, started, started + took);
            time += took;
            written_bytes += WRITE_BYTES;
            stall_count += usize::from(took >= STALL_MIN);
        }
        (written_bytes as f64 / 1e6 / time.as_secs_f64(), stall_count)
    }

    #[test]
    fn a_throttled_disk_is_used_to_three_quarters_and_seldom_up_to_its_budget() {
        // The disk allows 200 MB/s in slices of 100 ms. The minute has 600 slices.
        let (mut slice, mut used_bytes) = (0, 0);
        let (mb_per_s, stall_count) = refill(|time| {
            let now = time.as_millis() / 100;
            if now > slice || used_bytes >= 20_000_000 {
                (slice, used_bytes) = (now.max(slice + 1), 0);
            }
            used_bytes += WRITE_BYTES;
            FAST + Duration::from_millis(slice as u64 * 100).saturating_sub(time)
        });
        assert!(
            mb_per_s > 150.0 && stall_count < 30,
            "{mb_per_s} MB/s, {stall_count} stalls"
        );
    }

    #[test]
    fn a_disk_that_is_merely_slow_is_not_paced() {
        let (mb_per_s, _) = refill(|_| Duration::from_millis(8));
        assert!(mb_per_s > 32.0, "{mb_per_s} MB/s");
    }

    #[test]
    fn a_disk_that_stalls_seldom_or_unevenly_is_not_paced() {
        for write_counts in [[500, 500], [100, 200], [20, 20]] {
            let cycles =
                write_counts.map(|it| std::iter::repeat_n(FAST, it).chain([2 * STALL_MIN]));
            let (mut pace, mut now) = (DiskPace::default(), Monotonic::ZERO);
            for took in cycles.into_iter().flatten().cycle().take(10_000) {
                assert!(pace.admit(WRITE_BYTES, now).is_zero(), "{write_counts:?}");
                pace.on_written(WRITE_BYTES, now, now + took);
                now = now + took;
            }
        }
    }
}
