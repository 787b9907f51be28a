//! The configs that limit background disk work.

use super::broker::BrokerConfig;
use super::values::Values;

/// Rate limits on background disk work, in bytes per second for all shards together. A `_busy` rate applies only while clients are active.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DiskRates {
    pub catch_up_busy: f64,
    pub compaction_max: f64,
    pub compaction_busy: f64,
    /// The read rate for scrubbing, the background scan of the logs for damage. 0 turns scrubbing off, and -1 follows the disks' spare capacity.
    pub scrubbing: f64,
    pub deletion: f64,
    pub leader_throttle: f64,
    pub follower_throttle: f64,
}

/// Whether `log.delete.bytes.per.second` was set, in a config source or through the public field.
pub fn is_deletion_rate_set(config: &BrokerConfig) -> bool {
    const NAME: &str = "log.delete.bytes.per.second";
    let layered: Option<u64> = Values::new(config.layers()).number(NAME).ok();
    let is_assigned = layered != Some(config.disk_rates.deletion as u64);
    is_assigned || config.layers().explicit(NAME).next().is_some()
}
