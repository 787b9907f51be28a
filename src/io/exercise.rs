//! What a simulation makes a broker do that a single broker never does by itself. A release has none of it: the answer is no, at compile
//! time.

use std::time::Duration;

/// The mean time between two truncations on a shard, if the world asks for any.
#[inline(always)]
pub fn truncation_interval() -> Option<Duration> {
    #[cfg(feature = "simulation")]
    return super::simulation::truncation_interval();
    #[cfg(not(feature = "simulation"))]
    return None;
}
