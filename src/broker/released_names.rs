//! Keeps released names working. New code calls the functions that these forward to.

use crate::StartError;
use crate::core_plan::CorePlan;
use crate::memory_budget::MemoryBudget;
use corelog_base::config::BrokerConfig;

impl MemoryBudget {
    #[doc(hidden)]
    pub fn told(&self) -> String {
        self.summary()
    }
}

impl CorePlan {
    pub fn of_process(config: &BrokerConfig) -> Result<Self, StartError> {
        Self::with_shortage(config).map(|(plan, _)| plan)
    }
}
