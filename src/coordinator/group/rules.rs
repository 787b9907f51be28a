//! The configs that a group coordinator uses.

use std::time::Duration;

use corelog_base::config::{Assignor, GroupTiming, MigrationPolicy};

/// The broker configs that a group coordinator uses. Their defaults are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRules {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`. A member beyond the limit gets GROUP_MAX_SIZE_REACHED.
    pub max_size: usize,
    /// `offset.metadata.max.bytes`. Longer metadata gets OFFSET_METADATA_TOO_LARGE.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`
    pub offsets_retention: Duration,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval: Duration,
}

impl Default for GroupRules {
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay: Duration::from_millis(3_000),
            max_size: i32::MAX as usize,
            offset_metadata_max_bytes: 4_096,
            offsets_retention: Duration::from_secs(7 * 24 * 3_600),
            offsets_retention_check_interval: Duration::from_secs(600),
        }
    }
}

/// The `group.consumer.*` configs, as they apply to one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRules {
    pub timing: GroupTiming,
    /// `group.consumer.assignors`. The first one is the default.
    pub assignors: Vec<Assignor>,
    pub max_size: usize,
    pub migration_policy: MigrationPolicy,
    pub regex_refresh_interval: Duration,
}
