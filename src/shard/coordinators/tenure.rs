//! The phase (loading, serving or resigned) and the timer of a coordinator during one leader epoch of its partition.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_io::clock::Monotonic;
use corelog_io::event::Signal;
use corelog_metadata::MetadataImage;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Loading,
    Serving,
    /// The final phase. The next leader epoch gets a new coordinator.
    Resigned,
}

/// Why no coordinator accepts a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotServing {
    Loading,
    NotCoordinator,
}

pub struct Tenure {
    context: Rc<ShardContext>,
    partition: Rc<HostedPartition>,
    phase: Cell<Phase>,
    /// The deadline that the timer is set to.
    pub(super) timer: Cell<Option<Monotonic>>,
    /// Wakes the timer task when the coordinator may have a deadline before `timer`.
    pub(super) earlier: Signal,
}

impl Tenure {
    /// Starts in `Phase::Serving` if the log is known to be empty. Otherwise the coordinator is loading until `begin_serving` is called.
    pub fn new(context: &Rc<ShardContext>, partition: &Rc<HostedPartition>) -> Self {
        let replica = partition.replica();
        let is_empty = replica.log().start() == replica.log().end().offset;
        let phase = if is_empty && !partition.is_unverified_leader() {
            Phase::Serving
        } else {
            Phase::Loading
        };
        Self {
            context: context.clone(),
            partition: partition.clone(),
            phase: Cell::new(phase),
            timer: Cell::new(None),
            earlier: Signal::new(),
        }
    }

    pub fn context(&self) -> &Rc<ShardContext> {
        &self.context
    }

    pub fn partition(&self) -> &Rc<HostedPartition> {
        &self.partition
    }

    pub fn is_loading(&self) -> bool {
        self.phase.get() == Phase::Loading
    }

    /// Whether a load in progress should continue.
    pub fn wants_load(&self) -> bool {
        self.is_loading() && !self.context.is_stopping()
    }

    pub fn has_resigned(&self) -> bool {
        self.phase.get() == Phase::Resigned
    }

    pub fn check_serving(&self) -> Result<(), NotServing> {
        match self.phase.get() {
            Phase::Serving if self.partition.may_coordinate(&self.context) => Ok(()),
            Phase::Loading => Err(NotServing::Loading),
            // Also reached while serving, if `may_coordinate` is false: leadership may have moved to a coordinator with newer state.
            Phase::Serving | Phase::Resigned => Err(NotServing::NotCoordinator),
        }
    }

    /// Returns the node's committed metadata image, or fails if the partition's leader epoch in that image is no longer this coordinator's.
    /// Every later coordinator therefore has a newer image than this one, and may conclude that a topic id missing from its image was deleted.
    pub fn current_image(&self) -> Result<Arc<MetadataImage>, NotServing> {
        let image = self.context.committed_image();
        let state = image.partition(self.partition.id());
        if state.map(|state| state.leader_epoch) != self.partition.leader_epoch().ok() {
            return Err(NotServing::NotCoordinator);
        }
        Ok(image)
    }

    pub fn begin_serving(&self) {
        assert!(self.is_loading(), "a coordinator loads once");
        self.phase.set(Phase::Serving);
        self.wake_timer();
    }

    pub(super) fn end(&self) {
        self.phase.set(Phase::Resigned);
    }

    /// Resets the timer if the coordinator's next deadline is earlier than the current one.
    pub fn set_deadline(&self, next: Option<Monotonic>) {
        if let Some(deadline) = self.while_serving(next)
            && self.timer.get().is_none_or(|timer| deadline < timer)
        {
            self.wake_timer();
        }
    }

    pub(super) fn wake_timer(&self) {
        self.earlier.raise();
    }

    pub(super) fn while_serving(&self, deadline: Option<Monotonic>) -> Option<Monotonic> {
        deadline.filter(|_| self.phase.get() == Phase::Serving && !self.context.is_stopping())
    }
}
