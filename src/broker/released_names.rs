//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::memory_budget::MemoryBudget;

impl MemoryBudget {
    #[doc(hidden)]
    pub fn told(&self) -> String {
        self.summary()
    }
}
