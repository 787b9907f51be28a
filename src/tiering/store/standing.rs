//! Whether a broker may write to and delete from its object store. The periodic check in `identity` decides that, and all threads read it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use corelog_base::model::TopicPartition;
use corelog_io::clock::Monotonic;
use corelog_metadata::health::StoreFault;

/// What a broker may do in the store. Each level includes the levels before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Access {
    #[default]
    Read,
    /// The broker may upload segments, commit manifests and delete local copies of uploaded segments.
    Write,
    Delete,
}

#[derive(Default)]
pub struct Standing(Mutex<State>);

#[derive(Default)]
struct State {
    access: Access,
    fault: Option<StoreFault>,
    /// The fault from the latest local segment that was due for deletion but had no intact copy in the store, and when that fault expires.
    missing_copy: Option<(StoreFault, Monotonic)>,
    /// A partition that seems to have manifests from another copy of the cluster. While it is set, the broker deletes nothing from the store.
    suspect: Option<TopicPartition>,
}

impl Standing {
    pub fn may_write(&self) -> bool {
        self.lock().access >= Access::Write
    }

    pub fn may_delete(&self) -> bool {
        let state = self.lock();
        state.access == Access::Delete && state.suspect.is_none()
    }

    pub fn fault(&self, now: Monotonic) -> Option<StoreFault> {
        let state = self.lock();
        let missing_copy = state
            .missing_copy
            .as_ref()
            .filter(|(_, until)| now < *until);
        (state
            .fault
            .as_ref()
            .or(missing_copy.map(|(fault, _)| fault)))
        .cloned()
    }

    /// Only the identity check and tests call this.
    pub fn set_access(&self, access: Access) {
        self.lock().access = access;
    }

    pub(crate) fn set_fault(&self, fault: Option<StoreFault>) {
        self.lock().fault = fault;
    }

    pub fn report_missing_copy(&self, fault: StoreFault, until: Monotonic) {
        self.lock().missing_copy = Some((fault, until));
    }

    /// Stops all deletions until the identity check has audited `partition`.
    pub fn raise_suspicion(&self, partition: TopicPartition) {
        self.lock().suspect.get_or_insert(partition);
    }

    pub(crate) fn suspect(&self) -> Option<TopicPartition> {
        self.lock().suspect
    }

    pub(crate) fn clear_suspicion(&self) {
        self.lock().suspect = None;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
