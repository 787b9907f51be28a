//! Orders partitions by their next deadline, so that periodic work visits only the partitions that are due.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use corelog_io::clock::Monotonic;
use corelog_storage::segment::segment_key::LogId;

/// Contains each partition at most once. Each partition also stores its own deadline, in `places`.
pub struct Schedule {
    by_time: RefCell<BTreeMap<(Monotonic, LogId), Rc<OpenPartition>>>,
    deadline: Deadline,
}

impl Schedule {
    pub fn new(deadline: Deadline) -> Self {
        Self {
            by_time: RefCell::default(),
            deadline,
        }
    }

    /// Sets the partition's deadline to `due`, replacing its previous one. A closed partition is removed from the schedule instead.
    pub fn set(&self, partition: &Rc<OpenPartition>, due: Monotonic) {
        self.remove(partition);
        if !partition.is_closed() {
            partition.places().schedule(self.deadline, due);
            self.by_time
                .borrow_mut()
                .insert((due, partition.log_id()), partition.clone());
        }
    }

    pub fn remove(&self, partition: &OpenPartition) {
        if let Some(due) = partition.places().unschedule(self.deadline) {
            self.by_time.borrow_mut().remove(&(due, partition.log_id()));
        }
    }

    pub fn first(&self) -> Option<(Monotonic, Rc<OpenPartition>)> {
        let by_time = self.by_time.borrow();
        by_time
            .first_key_value()
            .map(|((due, _), partition)| (*due, partition.clone()))
    }

    /// The partitions in order of their deadlines, while `is_wanted` holds. They stay in the schedule.
    pub fn earliest(
        &self,
        is_wanted: impl Fn(Monotonic, &OpenPartition) -> bool,
    ) -> Vec<Rc<OpenPartition>> {
        let by_time = self.by_time.borrow();
        let wanted = by_time
            .iter()
            .take_while(|((due, _), partition)| is_wanted(*due, partition));
        wanted.map(|(_, partition)| partition.clone()).collect()
    }

    pub fn count(&self) -> usize {
        self.by_time.borrow().len()
    }

    pub fn all(&self) -> Vec<Rc<OpenPartition>> {
        self.earliest(|_, _| true)
    }
}
