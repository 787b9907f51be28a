//! Detects that the disk stalls writes because it is at its throughput or IOPS limit, and then slows the background work that causes the stalls.
//!
//! A throttled cloud volume grants its bytes and operations in short periods. Once a period's grant is used up, even the writes to the journal
//! (the write-ahead log) wait for the next period. Write-back means the background segment writes of bytes that are already acknowledged.
//!
//! ```text
//! work         on other disks                 on a limited disk                          what would stall a limited disk
//! write-back   starts when a buffer is full   is paced by the journal's write rate       equally busy partitions fill their buffers at once
//! syncs        each shard has its own times   all shards sync at the same full seconds   each file system commit writes every changed inode
//! ```
//!
//! The shards share no state for this: they see the same stalls and read the same clock.

use std::time::Duration;

use crate::disk_share::DiskShare;
use corelog_io::clock::Monotonic;

const STALLED_WRITE: Duration = Duration::from_millis(25);

/// The disk counts as limited after two separate stalls within this time. One stall may be a hiccup.
const SECOND_STALL_WITHIN: Duration = Duration::from_secs(5);

/// How long after the last stall the disk still counts as limited. It is long because slowing the background work stops the stalls, although
/// the disk's limit is still there.
const LIMITED_FOR: Duration = Duration::from_secs(60);

/// On a limited disk, all shards align their sync deadlines to multiples of this period, or of the requested wait if that is shorter.
const SHARED_PERIOD_MAX: Duration = Duration::from_secs(1);

/// The write-back rate on a limited disk, as a percentage of the journal's write rate. It must exceed 100, or the backlog would never shrink.
const WRITE_BACK_PERCENT_OF_JOURNAL: i64 = 125;

/// Additional write-back rate for the whole disk, whatever the journal's rate. It finishes the backlog after the producers have stopped.
const WRITE_BACK_BASE_BYTES_PER_SECOND: u64 = 16_000_000;

/// `credit_bytes`, the token bucket for write-back, stays between plus and minus this value.
const CREDIT_BYTES_MAX: i64 = 1024 * 1024;

/// Delayed write-back checks its token bucket again after this time. One check adds at most this much time's worth of
/// `WRITE_BACK_BASE_BYTES_PER_SECOND` to the bucket.
pub const CREDIT_RECHECK: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct DiskLimit {
    last_stall_end: Option<Monotonic>,
    limited_until: Monotonic,
    /// A token bucket for write-back. Journal writes and time add to it, and write-back takes from it. While it is negative, write-back waits.
    credit_bytes: i64,
    credited_at: Monotonic,
}

impl DiskLimit {
    pub fn on_write(&mut self, took: Duration, now: Monotonic) {
        if took < STALLED_WRITE {
            return;
        }
        // Count only a separate stall: a write that began before the last stall ended was a part of that stall.
        let is_second = |end| (took..=took + SECOND_STALL_WITHIN).contains(&now.since(end));
        if self.last_stall_end.replace(now).is_some_and(is_second) || self.is_limited(now) {
            self.limited_until = now + LIMITED_FOR;
        }
    }

    pub fn is_limited(&self, now: Monotonic) -> bool {
        now < self.limited_until
    }

    /// On a limited disk, shortens `wait` to end on a multiple of a shared period, so that all shards sync together. The result stays above zero.
    pub fn shared_wait(&self, wait: Duration, now: Monotonic) -> Duration {
        if wait.is_zero() || !self.is_limited(now) {
            return wait;
        }
        let period_ns = wait.min(SHARED_PERIOD_MAX).as_nanos() as u64;
        wait - Duration::from_nanos((now + wait).as_ns() % period_ns)
    }

    pub fn on_journaled(&mut self, size_bytes: usize) {
        self.add_credit(size_bytes as i64 * WRITE_BACK_PERCENT_OF_JOURNAL / 100);
    }

    pub fn on_write_back_started(&mut self, cost_bytes: usize) {
        self.add_credit(-(cost_bytes as i64));
    }

    /// Drops the saved tokens from the token bucket when no write-back is waiting, so that the next backlog does not start with a burst.
    pub fn on_write_back_drained(&mut self, share: &DiskShare, now: Monotonic) {
        self.earn_base_rate(share, now);
        self.credit_bytes = self.credit_bytes.min(0);
    }

    pub fn delays_write_back(&mut self, share: &DiskShare, now: Monotonic) -> bool {
        self.earn_base_rate(share, now);
        self.credit_bytes < 0 && self.is_limited(now)
    }

    fn earn_base_rate(&mut self, share: &DiskShare, now: Monotonic) {
        let passed = now.since(std::mem::replace(&mut self.credited_at, now));
        let seconds = passed.min(CREDIT_RECHECK).as_secs_f64();
        let bytes_per_second = share.of(WRITE_BACK_BASE_BYTES_PER_SECOND) as f64;
        self.add_credit((seconds * bytes_per_second) as i64);
    }

    fn add_credit(&mut self, bytes: i64) {
        self.credit_bytes = (self.credit_bytes + bytes).clamp(-CREDIT_BYTES_MAX, CREDIT_BYTES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALL: Duration = Duration::from_millis(80);

    fn at(ms: u64) -> Monotonic {
        Monotonic::ZERO + Duration::from_millis(ms)
    }

    fn with_stalls(ends_ms: &[u64]) -> DiskLimit {
        let mut limit = DiskLimit::default();
        for &end_ms in ends_ms {
            limit.on_write(STALL, at(end_ms));
        }
        limit
    }

    #[test]
    fn only_repeated_stalls_make_the_disk_count_as_limited() {
        assert!(!with_stalls(&[1_000, 1_001, 1_002]).is_limited(at(1_002)));
        assert!(!with_stalls(&[1_000, 9_000]).is_limited(at(9_000)));
        assert!(with_stalls(&[1_000, 3_000]).is_limited(at(3_000)));
    }

    #[test]
    fn the_limit_is_forgotten_a_minute_after_the_last_stall() {
        let limit = with_stalls(&[1_000, 3_000, 30_000]);
        assert!(limit.is_limited(at(89_999)) && !limit.is_limited(at(90_000)));
    }

    #[test]
    fn a_shared_wait_ends_at_a_common_time_and_never_later_than_asked() {
        let limit = with_stalls(&[1_000, 3_000]);
        let end_ms = |wait_ms, now_ms| {
            let wait = limit.shared_wait(Duration::from_millis(wait_ms), at(now_ms));
            (at(now_ms) + wait).as_ms()
        };
        let ends_ms = [4_000, 4_321, 4_999].map(|now_ms| end_ms(1_000, now_ms));
        assert_eq!(ends_ms, [5_000; 3]);
        assert_eq!(end_ms(100, 4_321), 4_400);
        assert_eq!(end_ms(30_000, 4_321), 34_000);
        assert_eq!(end_ms(0, 4_321), 4_321);
        assert_eq!(end_ms(1_000, 70_321), 71_321, "the disk has recovered");
    }

    /// How many write-back writes of 500 kB `limit` lets start in one second, with an endless backlog.
    fn write_count(mut limit: DiskLimit, journaled_bytes_per_ms: usize) -> usize {
        limit.on_journaled(usize::from(u16::MAX) * 100);
        let share = DiskShare::new(2, at(0));
        limit.on_write_back_drained(&share, at(4_000));
        let starts = |ms: &u64| {
            limit.on_journaled(journaled_bytes_per_ms);
            let starts = !limit.delays_write_back(&share, at(*ms));
            if starts {
                limit.on_write_back_started(500_000);
            }
            starts
        };
        (4_000..4_990).filter(starts).count()
    }

    #[test]
    fn write_back_follows_the_journal_only_on_a_limited_disk() {
        assert_eq!(write_count(with_stalls(&[1_000, 3_000]), 0), 16);
        assert_eq!(write_count(with_stalls(&[1_000, 3_000]), 20_000), 66);
        assert_eq!(write_count(with_stalls(&[1_000]), 0), 990);
    }
}
