//! Tracks the disk operations of one executor, so that another thread can tell how long they have made no progress.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::clock::{Clock, Monotonic};

/// No operation is in flight.
const IDLE: u64 = u64::MAX;

/// Each executor has its own.
pub struct DiskActivity {
    clock: Clock,
    times: Arc<ActivityTimes>,
    write_count: Cell<usize>,
    sync_count: Cell<usize>,
}

/// Nanoseconds of the monotonic clock. One thread writes them, so they have their own cache lines.
#[derive(Debug)]
#[repr(align(128))]
pub struct ActivityTimes {
    /// Since when writes are in flight of which none has completed, or `IDLE`.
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
    /// Awaits a write of log data. Its completion shows that the disk is at most slow.
    pub async fn write<T>(&self, write: impl Future<Output = T>) -> T {
        let _in_flight = self.begin(&self.write_count, &self.times.writes_wait_since);
        let result = write.await;
        let now = self.clock.monotonic();
        self.times.written_at.store(now.as_ns(), Relaxed);
        result
    }

    /// Awaits a sync. Its completion says nothing about other operations, because a frozen file system completes syncs.
    pub async fn sync<T>(&self, sync: impl Future<Output = T>) -> T {
        let _in_flight = self.begin(&self.sync_count, &self.times.syncs_wait_since);
        sync.await
    }

    /// Runs a store into a mapped file, which may block the executor. Its completion says nothing about the disk.
    #[doc(hidden)]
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
    /// Returns the executor's side and the watching thread's side.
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

    /// `None` if no operation is in flight.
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
