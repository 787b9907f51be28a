//! Keeps the method names of 0.2.0 working. New code calls the methods that these forward to.

use crate::simulation::node::NodeId;
use crate::simulation::world::World;
use std::fmt;

impl World {
    #[doc(hidden)]
    pub fn begin_life(&self, node: NodeId) {
        self.start_process(node)
    }

    #[doc(hidden)]
    pub fn limit_turn_steps(&self, most: u64) {
        self.limit_io_calls(most)
    }

    #[doc(hidden)]
    pub fn turn_steps_max(&self) -> u64 {
        self.io_calls_max()
    }

    #[doc(hidden)]
    pub fn tell(&self, line: fmt::Arguments<'_>) {
        self.trace_line(line)
    }
}
