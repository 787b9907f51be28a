//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::replication::send_state::SendState;
use crate::replication::window::PriorityClass;
use crate::replication::window::Window;

impl SendState {
    #[doc(hidden)]
    pub fn lane(&self) -> PriorityClass {
        self.priority()
    }
}

impl Window {
    #[doc(hidden)]
    pub fn backlog_makes_way(&self) -> bool {
        self.should_catch_up_yield()
    }
}
