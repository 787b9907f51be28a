//! The configs for replication factors and for keeping replicas in sync.

/// Copies of a partition where nobody says, and there are brokers enough.
const USUAL_FACTOR: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationConfig {
    pub(super) default_factor: Option<i16>,
    pub(super) offsets_factor: Option<i16>,
    pub high_watermark_interval_ms: u64,
    pub lag_time_max_ms: u64,
    /// `None`: `auto.leader.rebalance.enable` is off.
    pub rebalance_interval_s: Option<u64>,
}

impl ReplicationConfig {
    /// `default.replication.factor` where so many brokers are registered.
    pub fn default_factor(&self, broker_count: usize) -> i16 {
        self.default_factor.unwrap_or(usual_factor(broker_count))
    }

    /// `offsets.topic.replication.factor`, likewise.
    pub fn offsets_factor(&self, broker_count: usize) -> i16 {
        self.offsets_factor.unwrap_or(usual_factor(broker_count))
    }
}

fn usual_factor(broker_count: usize) -> i16 {
    broker_count.clamp(1, USUAL_FACTOR) as i16
}
