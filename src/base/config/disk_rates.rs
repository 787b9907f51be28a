//! The configs that limit background disk work.

/// Rate limits on background disk work, in bytes per second for all shards together. A `_busy` rate applies only while clients are active.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct DiskRates {
    pub catch_up_busy: f64,
    pub compaction_max: f64,
    pub compaction_busy: f64,
    /// The read rate for scrubbing, the background scan of the logs for damage. 0 turns scrubbing off.
    pub scrubbing: f64,
    pub deletion: f64,
    pub leader_throttle: f64,
    pub follower_throttle: f64,
}
