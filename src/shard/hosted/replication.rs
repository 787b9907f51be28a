//! The state of a partition that matters only if the partition has several replicas.

use std::cell::Cell;

use crate::model::Offset;

#[derive(Default)]
pub struct Replication {
    is_replicated: Cell<bool>,
    wanted_start: Cell<Offset>,
}

impl Replication {
    pub fn is_replicated(&self) -> bool {
        self.is_replicated.get()
    }

    /// Returns the previous value.
    pub fn set_replicated(&self, is_replicated: bool) -> bool {
        self.is_replicated.replace(is_replicated)
    }

    /// The log start offset that the leader requests from the controller. It only increases while the role lasts.
    pub fn wanted_start(&self) -> Offset {
        self.wanted_start.get()
    }

    pub fn want_start(&self, start: Offset) {
        self.wanted_start.update(|before| before.max(start));
    }

    pub fn on_role_ended(&self) {
        self.wanted_start.take();
    }
}
