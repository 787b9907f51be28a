//! The partitions of which something holds just now. Joining and leaving cost the same however many there are.

use std::cell::{Cell, RefCell};
use std::mem;
use std::rc::Rc;

/// Where a partition stands in one list.
#[derive(Debug, Default)]
pub struct Place(Cell<Option<usize>>);

impl Place {
    pub fn is_taken(&self) -> bool {
        self.0.get().is_some()
    }
}

/// Each partition at most once. Every partition has a [`Place`] for each list that it may stand in.
pub struct PartitionList<P> {
    members: RefCell<Vec<Rc<P>>>,
    place_of: fn(&P) -> &Place,
}

impl<P> PartitionList<P> {
    pub fn new(place_of: fn(&P) -> &Place) -> Self {
        Self {
            members: RefCell::default(),
            place_of,
        }
    }

    /// True if it was not there.
    pub fn add(&self, partition: &Rc<P>) -> bool {
        let place = &(self.place_of)(partition).0;
        let is_new = place.get().is_none();
        if is_new {
            let mut members = self.members.borrow_mut();
            place.set(Some(members.len()));
            members.push(partition.clone());
        }
        is_new
    }

    pub fn remove(&self, partition: &P) {
        let Some(at) = (self.place_of)(partition).0.take() else {
            return;
        };
        let mut members = self.members.borrow_mut();
        let removed = members.swap_remove(at);
        if let Some(moved) = members.get(at) {
            (self.place_of)(moved).0.set(Some(at));
        }
        drop(members);
        drop(removed);
    }

    /// Those who are there, who stay.
    pub fn members(&self) -> Vec<Rc<P>> {
        self.members.borrow().clone()
    }

    /// Those who are there, in the order in which they came if none left in between; nobody is any more.
    pub fn take(&self) -> Vec<Rc<P>> {
        let members = mem::take(&mut *self.members.borrow_mut());
        for member in &members {
            (self.place_of)(member).0.set(None);
        }
        members
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Named(u32, Place);

    fn three() -> (PartitionList<Named>, Vec<Rc<Named>>) {
        let named: Vec<_> = (0..3)
            .map(|n| Rc::new(Named(n, Place::default())))
            .collect();
        (PartitionList::new(|it: &Named| &it.1), named)
    }

    fn numbers(members: &[Rc<Named>]) -> Vec<u32> {
        members.iter().map(|it| it.0).collect()
    }

    #[test]
    fn each_stands_in_it_once() {
        let (list, named) = three();
        assert!(list.add(&named[0]));
        assert!(!list.add(&named[0]));
        assert!(list.add(&named[1]));
        assert_eq!(numbers(&list.members()), [0, 1]);
    }

    #[test]
    fn who_leaves_takes_nobody_elses_place() {
        let (list, named) = three();
        assert!(named.iter().all(|it| list.add(it)));
        list.remove(&named[0]);
        list.remove(&named[0]);
        assert_eq!(numbers(&list.members()), [2, 1]);
        list.remove(&named[2]);
        assert_eq!(numbers(&list.members()), [1]);
        assert!(!named[2].1.is_taken() && named[1].1.is_taken());
        list.remove(&named[1]);
        assert!(list.members().is_empty());
    }

    #[test]
    fn who_was_taken_may_come_again() {
        let (list, named) = three();
        assert!(named.iter().all(|it| list.add(it)));
        assert_eq!(numbers(&list.take()), [0, 1, 2]);
        assert!(list.members().is_empty());
        assert!(list.add(&named[1]));
    }
}
