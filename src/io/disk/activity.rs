//! Tracks the disk operations of one executor, so that another thread can tell how long they have made no progress.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::clock::{Clock, Monotonic};

/// The value of a timestamp in `ActivityTimes` while no operation of its kind is in flight.
const IDLE: u64 = u64::MAX;

/// Records when one executor's disk operations start and complete, so that a hung disk can be detected.
pub struct DiskActivity {
    clock: Clock,
    times: Arc<ActivityTimes>,
    write_count: Cell<usize>,
    sync_count: Cell<usize>,
}

/// The progress timestamps of one executor's disk operations, in nanoseconds of the monotonic clock. Only that executor writes them, and
/// the alignment keeps them on cache lines of their own.
#[derive(Debug)]
#[repr(align(128))]
pub struct ActivityTimes {
    /// The time since which writes have been in flight without any of them completing, or `IDLE`.
    writes_wait_since: AtomicU64,
    syncs_wait_since: AtomicU64,
    store_waits_since: AtomicU64,
    written_at: AtomicU64,
}

struct InFlight<'a> {
    clock: &'a Clock,
    count: &'a Cell<usize>,
    waits_since: &'a AtomicU64,
}

impl DiskActivity {
    /// Awaits and tracks a write of partition data. A completed write proves that the disk is not hung, although it may be slow.
    pub async fn write<T>(&self, write: impl Future<Output = T>) -> T {
        let _in_flight = self.begin(&self.write_count, &self.times.writes_wait_since);
        let result = write.await;
        let now = self.clock.monotonic();
        self.times.written_at.store(now.as_ns(), Relaxed);
        result
    }

    /// Awaits and tracks an fsync. Its completion does not prove that the disk works, because a frozen file system still completes syncs.
    pub async fn sync<T>(&self, sync: impl Future<Output = T>) -> T {
        let _in_flight = self.begin(&self.sync_count, &self.times.syncs_wait_since);
        sync.await
    }

    /// Runs and tracks `store`, which writes to a memory-mapped file and may block the executor on a page fault. Its completion does not
    /// prove that the disk works.
    pub fn store<T>(&self, store: impl FnOnce() -> T) -> T {
        let since = &self.times.store_waits_since;
        since.store(self.clock.monotonic().as_ns(), Relaxed);
        let result = store();
        since.store(IDLE, Relaxed);
        result
    }

    fn begin<'a>(&'a self, count: &'a Cell<usize>, waits_since: &'a AtomicU64) -> InFlight<'a> {
        if count.replace(count.get() + 1) == 0 {
            waits_since.store(self.clock.monotonic().as_ns(), Relaxed);
        }
        InFlight {
            clock: &self.clock,
            count,
            waits_since,
        }
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.count.update(|count| count - 1);
        let since = match self.count.get() {
            0 => IDLE,
            _ => self.clock.monotonic().as_ns(),
        };
        self.waits_since.store(since, Relaxed);
    }
}

impl ActivityTimes {
    /// Creates the tracker for the executor, and the shared timestamps that the monitoring thread reads.
    pub fn with_activity(clock: Clock) -> (DiskActivity, Arc<Self>) {
        let times = Arc::new(Self {
            writes_wait_since: IDLE.into(),
            syncs_wait_since: IDLE.into(),
            store_waits_since: IDLE.into(),
            written_at: 0.into(),
        });
        let activity = DiskActivity {
            clock,
            times: times.clone(),
            write_count: Cell::new(0),
            sync_count: Cell::new(0),
        };
        (activity, times)
    }

    /// The earliest time since which writes, syncs or a write to a mapped file have made no progress. `None` if no operation is in flight.
    pub fn waits_since(&self) -> Option<Monotonic> {
        let all = [
            &self.writes_wait_since,
            &self.syncs_wait_since,
            &self.store_waits_since,
        ];
        let since_ns = all
            .iter()
            .fold(IDLE, |oldest, since| oldest.min(since.load(Relaxed)));
        (since_ns != IDLE).then(|| Monotonic::ZERO + Duration::from_nanos(since_ns))
    }

    pub fn written_at(&self) -> Monotonic {
        Monotonic::ZERO + Duration::from_nanos(self.written_at.load(Relaxed))
    }
}
