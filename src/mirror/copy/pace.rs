//! Divides the memory and the rate limit among the workers, and counts what they copy.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::lock;

/// The sum of all workers' fetch sizes. A single larger batch exceeds a worker's share.
const FETCH_BYTES_TOTAL: usize = 48 * 1024 * 1024;
const FETCH_BYTES_MIN: usize = 1024;
const FETCH_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Under a rate limit, one fetch of every worker takes this long, and so does the longest burst.
const BURST: Duration = Duration::from_millis(250);

pub(crate) struct Pace {
    bytes_per_s: Option<u64>,
    /// The time at which the limit allows everything that has been admitted.
    paid_until: Mutex<Instant>,
    worker_count: AtomicUsize,
    copied_bytes: AtomicU64,
}

impl Pace {
    pub(crate) fn new(bytes_per_s: Option<u64>) -> Self {
        Self {
            bytes_per_s,
            paid_until: Mutex::new(Instant::now()),
            worker_count: AtomicUsize::new(1),
            copied_bytes: AtomicU64::new(0),
        }
    }

    pub(crate) fn set_worker_count(&self, count: usize) {
        self.worker_count.store(count.max(1), Ordering::Relaxed);
    }

    pub(super) fn fetch_bytes(&self) -> usize {
        let burst_bytes = self.bytes_per_s.map_or(usize::MAX, |rate| {
            (rate as f64 * BURST.as_secs_f64()) as usize
        });
        (FETCH_BYTES_TOTAL.min(burst_bytes) / self.worker_count.load(Ordering::Relaxed))
            .clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX)
    }

    /// Sleeps until the rate limit allows `size_bytes` more, and returns the intended time.
    pub(super) fn admit(&self, size_bytes: usize) -> Duration {
        let Some(rate) = self.bytes_per_s.filter(|_| size_bytes > 0) else {
            return Duration::ZERO;
        };
        let now = Instant::now();
        let mut paid_until = lock(&self.paid_until);
        let due = now.checked_sub(BURST).unwrap_or(now).max(*paid_until)
            + Duration::from_secs_f64(size_bytes as f64 / rate as f64);
        *paid_until = due;
        drop(paid_until);
        let wait = due.saturating_duration_since(now);
        sleep(wait);
        wait
    }

    pub(super) fn count(&self, size_bytes: usize) {
        self.copied_bytes
            .fetch_add(size_bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Relaxed)
    }
}
