//! Decides how long scrubbing waits. A configured rate holds for the whole broker. Without one, scrubbing takes a share of each disk's time,
//! so it slows down when the disk is slow or busy, and it reads no faster than a daily pass needs.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use crate::context::ShardContext;
use crate::log_dirs::LogDirIndex;
use corelog_io::executor;
use corelog_writer::Background;

pub(super) const PASS_PAUSE_MIN: Duration = Duration::from_secs(10);

const PASS_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// A disk with little data is read at this rate, and then rests `PASS_PAUSE_FACTOR` times as long as the pass took.
const SMALL_DISK_BYTES_PER_SECOND: f64 = (16 << 20) as f64;
const PASS_PAUSE_FACTOR: u32 = 9;

/// A smaller read counts as this large, so that thousands of tiny logs do not use up a volume's IOPS.
const READ_COST_BYTES_MIN: u64 = 64 * 1024;

/// Scrubbing uses one part in this many of a disk's time: while the broker serves clients, and while it does not.
const BUSY_PARTS: u32 = 10;
const IDLE_PARTS: u32 = 2;

/// One stalled read delays scrubbing by at most this time.
const READ_COST_MAX: Duration = Duration::from_secs(1);

/// The pace of one pass over a shard's replicas in one log directory.
pub(super) struct ScrubPace<'a> {
    context: &'a ShardContext,
    log_dir: LogDirIndex,
    stored_bytes: u64,
    /// Each pass over this disk holds a clone.
    passes: Arc<()>,
}

impl<'a> ScrubPace<'a> {
    pub fn new(context: &'a ShardContext, log_dir: LogDirIndex, stored_bytes: u64) -> Self {
        let passes = &context.budgets().scrub_passes;
        let mut passes = passes.lock().unwrap_or_else(PoisonError::into_inner);
        Self {
            context,
            log_dir,
            stored_bytes,
            passes: passes.entry(log_dir.position()).or_default().clone(),
        }
    }

    /// How many shards are reading this disk now.
    fn pass_count(&self) -> usize {
        Arc::strong_count(&self.passes) - 1
    }

    fn is_configured(&self) -> bool {
        self.context.config().disk_rates.scrubbing > 0.0
    }

    pub async fn after_read(&self, size_bytes: u64, took: Duration) {
        let context = self.context;
        if self.is_configured() {
            return context.disk().pace(Background::Scrubbing, size_bytes).await;
        }
        let is_busy = context.disk().has_clients();
        let parts = if is_busy { BUSY_PARTS } else { IDLE_PARTS };
        let for_disk = {
            let (now, shared) = (
                context.clock().monotonic(),
                &context.budgets().scrubbed_until,
            );
            let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
            let until = shared.entry(self.log_dir.position()).or_insert(now);
            *until = now.max(*until) + (took * (parts - 1)).min(READ_COST_MAX);
            until.since(now)
        };
        let needed = needed_time(size_bytes, self.stored_bytes, self.pass_count());
        executor::sleep(for_disk.max(needed.saturating_sub(took))).await;
    }

    pub fn pause_after_pass(&self, took: Duration) -> Duration {
        if self.is_configured() {
            return PASS_PAUSE_MIN;
        }
        (took * PASS_PAUSE_FACTOR)
            .min(PASS_INTERVAL.saturating_sub(took))
            .max(PASS_PAUSE_MIN)
    }
}

/// The time that a read may take for a shard that has `stored_bytes` on the disk.
fn needed_time(size_bytes: u64, stored_bytes: u64, pass_count: usize) -> Duration {
    let daily = stored_bytes as f64 / PASS_INTERVAL.as_secs_f64();
    let bytes_per_second = daily.max(SMALL_DISK_BYTES_PER_SECOND / pass_count as f64);
    Duration::from_secs_f64(size_bytes.max(READ_COST_BYTES_MIN) as f64 / bytes_per_second)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn the_rate_grows_with_the_stored_bytes_so_that_a_pass_takes_at_most_a_day() {
        let pass_seconds = |bytes: u64| {
            (needed_time(1 << 20, bytes, 2).as_secs_f64() * (bytes >> 20) as f64).round()
        };
        assert_eq!([80 << 20, 12 << 40].map(pass_seconds), [10.0, 86_400.0]);
    }

    #[test]
    fn only_the_running_passes_share_the_rate_of_a_small_disk() {
        TestShard::run(async |test| {
            let context = &test.parts.context;
            let (log_dir, _) = context.log_dirs().in_use().next().unwrap();
            let [pace, other] = [(); 2].map(|()| ScrubPace::new(context, log_dir, 0));
            assert_eq!(pace.pass_count(), 2);
            drop(other);
            assert_eq!(pace.pass_count(), 1);
        });
    }
}
