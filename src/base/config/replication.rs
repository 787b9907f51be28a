//! The configs for replication factors and for keeping replicas in sync.

const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The replication factor if no config sets one and the cluster has enough brokers.
const USUAL_FACTOR: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationConfig {
    pub(super) default_factor: Option<i16>,
    pub(super) offsets_factor: Option<i16>,
    pub high_watermark_interval_ms: u64,
    pub lag_time_max_ms: u64,
    pub unclean_recovery_timeout_ms: Option<u64>,
    /// `leader.imbalance.check.interval.seconds`, or `None` if `auto.leader.rebalance.enable` is off.
    pub rebalance_interval_s: Option<u64>,
    /// `replica.selector.class` is Kafka's rack-aware selector.
    pub selects_replicas_by_rack: bool,
}

impl ReplicationConfig {
    /// The effective `default.replication.factor` with `broker_count` registered brokers.
    pub fn default_factor(&self, broker_count: usize) -> i16 {
        self.default_factor.unwrap_or(usual_factor(broker_count))
    }

    /// The effective `offsets.topic.replication.factor` with `broker_count` registered brokers.
    pub fn offsets_factor(&self, broker_count: usize) -> i16 {
        self.offsets_factor.unwrap_or(usual_factor(broker_count))
    }
}

/// Parses `replica.selector.class`, and returns whether it is the rack-aware selector.
pub(super) fn parse_selector(raw: &str) -> Result<bool, String> {
    match raw.trim() {
        "" => Ok(false),
        RACK_AWARE_SELECTOR => Ok(true),
        _ => Err(format!(
            "only {RACK_AWARE_SELECTOR} is supported: Java classes cannot be loaded"
        )),
    }
}

pub(super) fn usual_factor(broker_count: usize) -> i16 {
    broker_count.clamp(1, USUAL_FACTOR) as i16
}
