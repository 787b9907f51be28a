//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::log::LifecycleState;
use crate::state::Controller;

impl Controller {
    #[doc(hidden)]
    pub fn set_life(&mut self, life: LifecycleState) {
        self.set_lifecycle_state(life)
    }

    #[doc(hidden)]
    pub fn is_life_settled(&self) -> bool {
        self.is_lifecycle_state_settled()
    }
}
