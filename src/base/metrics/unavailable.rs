//! Counts the replicas of a shard that cannot serve requests, by reason and role.

use super::catalogue::UnavailableReason;
use super::shard::{ShardMetricValues, ShardMetrics};
use super::single_writer::SingleWriterU64;

/// The unavailable replicas with one reason. The roles are those in the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnavailableCount {
    pub leaders: u64,
    /// Also the replicas of partitions without a leader.
    pub followers: u64,
}

#[derive(Debug, Default)]
pub(super) struct UnavailableGauges {
    leaders: SingleWriterU64,
    followers: SingleWriterU64,
}

impl UnavailableCount {
    /// The sum over `shards`.
    pub fn of<'a>(
        shards: impl IntoIterator<Item = &'a ShardMetricValues>,
        reason: UnavailableReason,
    ) -> Self {
        let mut sum = Self::default();
        for shard in shards {
            let gauges = &shard.unavailable[reason.index()];
            sum.leaders += gauges.leaders.get();
            sum.followers += gauges.followers.get();
        }
        sum
    }

    pub fn publish(self, metrics: &ShardMetrics, reason: UnavailableReason) {
        let gauges = &metrics.values.unavailable[reason.index()];
        gauges.leaders.set(self.leaders);
        gauges.followers.set(self.followers);
    }
}
