//! Lowers the limit of a broker's cache for one second in every four, as the memory watch does, and checks that the shards obey it.

use std::time::Duration;

use corelog_base::metrics::{Counter, MetricsRegistry};
use corelog_storage::cache::CacheBudget;

/// A shard may be stalled, so it is judged only after it has run this many ticks.
const TICKS_TO_OBEY: u64 = 3;

pub struct MemoryPressure {
    cache: CacheBudget,
    /// Each shard's tick count when the limit fell. It is `None` once the cache has been within the limit.
    unmet_since: Option<Vec<u64>>,
}

impl MemoryPressure {
    pub fn on(cache: CacheBudget) -> Self {
        Self {
            cache,
            unmet_since: None,
        }
    }

    /// Returns the violation, if there is one.
    pub fn apply(&mut self, now: Duration, metrics: &MetricsRegistry) -> Option<String> {
        let ticks = metrics.shards().iter().map(|it| it.counter(Counter::Ticks));
        let is_short = now.as_secs() % 4 == 3;
        let limit_bytes = self.cache.size_bytes() / if is_short { 8 } else { 1 };
        if limit_bytes != self.cache.limit_bytes() {
            self.cache.set_limit(limit_bytes);
            self.unmet_since = is_short.then(|| ticks.clone().collect());
        }
        let held_bytes = self.cache.held_bytes();
        self.unmet_since.take_if(|_| held_bytes <= limit_bytes);
        let mut shards = ticks.zip(self.unmet_since.as_ref()?);
        let is_late = shards.all(|(now, since)| now >= since + TICKS_TO_OBEY);
        is_late
            .then(|| format!("the cache holds {held_bytes} bytes under a limit of {limit_bytes}"))
    }
}
