//! Lets the simulation trigger operations, such as log truncation, that a single broker never performs by itself. In release builds this is
//! disabled at compile time.

use std::time::Duration;

/// The mean time between two test truncations on a shard, or `None` if the simulation has not enabled them.
#[inline(always)]
pub fn truncation_interval() -> Option<Duration> {
    #[cfg(feature = "simulation")]
    return crate::simulation::truncation_interval();
    #[cfg(not(feature = "simulation"))]
    return None;
}
