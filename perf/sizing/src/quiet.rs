//! Partitions that get single messages, seconds or minutes apart. Most partitions of a real cluster
//! are such. They count as replicas like any other, but the other partitions carry the traffic.

use crate::demand::{Demand, QuietPartitions};
use crate::skew::{Part, Skew};

impl Demand {
    pub fn quiet_partitions(&self) -> u64 {
        self.partitions.value - self.busy_partitions()
    }

    pub fn busy_partitions(&self) -> u64 {
        let quiet_count = self.quiet.as_ref().map_or(0, |quiet| quiet.count.value);
        self.partitions.value.saturating_sub(quiet_count).max(1)
    }

    /// The quiet partitions' share of the ingest. A search for the highest ingest also tries rates
    /// below theirs.
    pub fn quiet_share(&self) -> f64 {
        let of = |quiet: &QuietPartitions| quiet.messages_per_s() / self.messages_per_s();
        self.quiet.as_ref().map_or(0.0, of).min(1.0)
    }

    /// The busy partitions count as one topic, which the controller spreads by itself.
    pub(crate) fn busy_skew(&self) -> Option<Skew> {
        self.quiet.as_ref()?;
        let count = self.busy_partitions() as f64;
        Some(Skew::of(vec![Part {
            share: 1.0 - self.quiet_share(),
            hottest: count.recip(),
            other_count: count - 1.0,
            replicated: 1.0,
        }]))
    }
}
