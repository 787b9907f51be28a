//! Copies the topics' ACLs in each pass of the planner, before it creates or assigns a topic.

use std::collections::BTreeMap;

use crate::acls::{self, AclCopy, Stage};
use crate::state::{Problem, Store};
use crate::wire::{Layout, Link};

#[derive(Default)]
pub(super) struct Protection {
    /// The topics that must not be created or copied now.
    pub(super) problems: BTreeMap<String, Problem>,
    acl_warning: Option<String>,
    state_warning: Option<String>,
    /// A lock that shuts out the mirror itself is tried only once.
    has_tried_state_lock: bool,
}

impl Protection {
    pub(super) fn renew(
        &mut self,
        copy: &AclCopy,
        target: &mut Link,
        store: &Store,
        layout: &Layout,
        names: &[&String],
    ) {
        if copy.needs_state_lock() && !self.has_tried_state_lock {
            let locked = acls::lock_state_topic(target);
            self.has_tried_state_lock = locked.is_ok();
            self.state_warning = locked
                .unwrap_or_else(|failure| Some(format!("cannot close the state topic: {failure}")));
        }
        let unprotected = copy.protect_topics(target, store, layout, names, Stage::Copying);
        let problems = unprotected
            .into_iter()
            .map(|(name, failure)| (name, acls::problem(&failure)));
        self.problems = problems.collect();
        self.acl_warning = copy.warning();
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        self.acl_warning
            .iter()
            .chain(&self.state_warning)
            .cloned()
            .collect()
    }
}
