//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::metrics::shard::ShardMetricValues;
use crate::metrics::shard::ShardMetrics;

impl ShardMetrics {
    #[doc(hidden)]
    pub fn figures(&self) -> &ShardMetricValues {
        self.values()
    }
}
