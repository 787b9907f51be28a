//! A list of the partitions that currently meet some condition, such as having unwritten batches. Adding a partition takes constant time.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use crate::hosted::partition::HostedPartition;
use crate::hosted::places::ListKind;

/// Contains each partition at most once.
pub struct PartitionList {
    members: RefCell<VecDeque<Rc<HostedPartition>>>,
    kind: ListKind,
}

impl PartitionList {
    pub fn new(kind: ListKind) -> Self {
        Self {
            members: RefCell::default(),
            kind,
        }
    }

    /// True if it was not there.
    pub fn add(&self, partition: &Rc<HostedPartition>) -> bool {
        let is_new = partition.places().enter(self.kind);
        if is_new {
            self.members.borrow_mut().push_back(partition.clone());
        }
        is_new
    }

    /// Empties the list, in the order in which they came.
    pub fn take(&self) -> Vec<Rc<HostedPartition>> {
        let members = Vec::from(self.members.take());
        for member in &members {
            member.places().leave(self.kind);
        }
        members
    }

    /// Removes the member that came first.
    pub fn pop(&self) -> Option<Rc<HostedPartition>> {
        let first = self.members.borrow_mut().pop_front()?;
        first.places().leave(self.kind);
        Some(first)
    }

    pub fn count(&self) -> usize {
        self.members.borrow().len()
    }

    pub fn first(&self) -> Option<Rc<HostedPartition>> {
        self.members.borrow().front().cloned()
    }

    pub fn remove_gone(&self) {
        self.members.borrow_mut().retain(|member| !member.is_gone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn a_partition_stands_in_it_once_until_it_is_taken() {
        TestShard::run(async |shard| {
            let (list, partition) = (
                PartitionList::new(ListKind::Dirty),
                shard.create("t", &[]).await,
            );
            for _ in 0..2 {
                assert!(list.add(&partition) && !list.add(&partition));
                assert_eq!(list.take().len(), 1);
            }
        });
    }
}
