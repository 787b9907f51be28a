//! Shrinks the cache when the machine or the cgroup runs short of memory, and lets it grow again afterwards.
//!
//! The kernel can reclaim its page cache, but not the broker's own cache. So a thread keeps a reserve of available memory: it returns spare
//! pages (resident but unused) to the kernel, and lowers the cache's limit so that more pages become spare.

use std::time::Duration;

use corelog_io::memory_limit::AvailableMemory;
use corelog_io::page_allocator;
use corelog_io::periodic_thread::PeriodicThread;
use corelog_storage::cache::CacheBudget;

/// The cache's limit never falls below this, however short memory is.
const CACHE_BYTES_MIN: usize = 16 << 20;

/// The assumed worst-case allocation rate. It sets the time until the next check, which must come before a process that allocates this fast
/// could push the available memory below `Targets::reserve_bytes`.
const ALLOCATION_BYTES_PER_MS: usize = 4 << 20;
const INTERVAL_MS_MIN: u64 = 10;
const INTERVAL_MS_MAX: u64 = 500;

#[derive(Clone, Copy)]
pub struct Targets {
    pub reserve_bytes: usize,
    pub ahead_bytes_max: usize,
}

/// The memory usage at one check.
#[derive(Clone, Copy)]
struct Usage {
    available_bytes: usize,
    /// Memory that is resident in the allocator but unused.
    spare_bytes: usize,
    cache_bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
struct Plan {
    return_bytes: usize,
    ahead_bytes: usize,
    cache_bytes: usize,
    interval: Duration,
}

/// Starts the thread that watches available memory. It runs until the result is dropped. Returns `None` if the thread cannot start, and the
/// broker then runs without it.
pub fn start(cache: CacheBudget, targets: Targets) -> Option<PeriodicThread> {
    page_allocator::limit_ahead(targets.ahead_bytes_max);
    let (available, mut is_short) = (AvailableMemory::of_this_process(), false);
    let step = move || check(&available, &cache, targets, &mut is_short);
    let started = PeriodicThread::start("memory-watch", step);
    let warn = |error: &_| tracing::warn!(%error, "cannot start the thread that watches memory: the cache will not shrink under pressure");
    started.inspect_err(warn).ok()
}

/// Measures the available memory once, adjusts the cache's limit and returns spare pages to the kernel. Returns the time until the next check.
fn check(
    available: &AvailableMemory,
    cache: &CacheBudget,
    targets: Targets,
    is_short: &mut bool,
) -> Duration {
    let Some(available_bytes) = available.bytes() else {
        return Duration::from_millis(INTERVAL_MS_MAX);
    };
    let usage = Usage {
        available_bytes: usize::try_from(available_bytes).unwrap_or(usize::MAX),
        spare_bytes: page_allocator::spare_bytes(),
        cache_bytes: cache.held_bytes(),
    };
    let plan = plan(usage, targets);
    page_allocator::limit_ahead(plan.ahead_bytes);
    cache.set_limit(plan.cache_bytes);
    page_allocator::return_spare(plan.return_bytes);
    if !*is_short && plan.cache_bytes < usage.cache_bytes.min(cache.size_bytes()) {
        *is_short = true;
        tracing::info!(
            available_bytes,
            cache_bytes = usage.cache_bytes,
            "memory is short: shrinking the cache"
        );
    } else if *is_short && plan.cache_bytes >= cache.size_bytes() + targets.reserve_bytes {
        *is_short = false;
        tracing::info!("memory is available again: the cache may grow to its full size");
    }
    plan.interval
}

fn plan(usage: Usage, targets: Targets) -> Plan {
    let surplus_bytes = usage.available_bytes.saturating_sub(targets.reserve_bytes);
    let deficit_bytes = targets.reserve_bytes.saturating_sub(usage.available_bytes);
    // The memory that the cache may use. The sum is stable while the cache shrinks: eviction turns cache bytes into spare bytes, and returning
    // those to the kernel makes them available.
    let usable_bytes = (usage.cache_bytes + usage.spare_bytes)
        .saturating_add(surplus_bytes)
        .saturating_sub(deficit_bytes);
    let ahead_bytes = usable_bytes.saturating_sub(usage.cache_bytes);
    let can_give = usage.spare_bytes > 0 || usage.cache_bytes > CACHE_BYTES_MIN;
    let interval_ms = if can_give {
        (surplus_bytes / ALLOCATION_BYTES_PER_MS) as u64
    } else {
        INTERVAL_MS_MAX
    };
    Plan {
        return_bytes: deficit_bytes,
        ahead_bytes: ahead_bytes.min(targets.ahead_bytes_max),
        cache_bytes: usable_bytes.max(CACHE_BYTES_MIN),
        interval: Duration::from_millis(interval_ms.clamp(INTERVAL_MS_MIN, INTERVAL_MS_MAX)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns three sizes in MiB: the memory to return to the kernel, the memory to make resident in advance, and the cache's limit.
    fn plan_mib(available: usize, spare: usize, cache: usize) -> [usize; 3] {
        let usage = Usage {
            available_bytes: available * MIB,
            spare_bytes: spare * MIB,
            cache_bytes: cache * MIB,
        };
        let targets = Targets {
            reserve_bytes: 100 * MIB,
            ahead_bytes_max: 50 * MIB,
        };
        let plan = plan(usage, targets);
        [plan.return_bytes, plan.ahead_bytes, plan.cache_bytes].map(|bytes| bytes / MIB)
    }

    #[test]
    fn the_cache_may_grow_into_what_is_available_above_the_reserve() {
        assert_eq!(plan_mib(1_000, 20, 300), [0, 50, 1_220]);
    }

    #[test]
    fn spare_pages_are_returned_before_the_cache_shrinks() {
        assert_eq!(plan_mib(70, 40, 300), [30, 10, 310]);
        assert_eq!(plan_mib(10, 40, 300), [90, 0, 250]);
    }

    #[test]
    fn evicted_bytes_that_are_not_returned_yet_cause_no_further_eviction() {
        assert_eq!(plan_mib(10, 90, 250)[2], 250);
        assert_eq!(plan_mib(100, 0, 250), [0, 0, 250]);
    }

    #[test]
    fn the_cache_keeps_its_minimum() {
        assert_eq!(plan_mib(0, 0, 20)[2] * MIB, CACHE_BYTES_MIN);
    }
}
