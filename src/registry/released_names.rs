//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::metrics::MetricValue;
use crate::registry::Registry;

impl Registry {
    #[doc(hidden)]
    pub fn figures(&self) -> Vec<MetricValue> {
        self.metric_values()
    }
}
