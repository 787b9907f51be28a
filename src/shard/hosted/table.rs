//! The partitions of the image that belong to this shard. A *pending* one is not open: its directory could not be made or read, on a full
//! disk mostly, or its log is being truncated.

use std::cell::RefCell;
use std::rc::Rc;

use rustc_hash::FxHashMap;

use crate::model::TopicPartition;
use crate::shard::command::PartitionError;
use crate::shard::hosted::partition::HostedPartition;
use crate::storage::directory::partition_directory::WithoutId;

#[derive(Default)]
pub struct PartitionTable {
    open: RefCell<FxHashMap<TopicPartition, Rc<HostedPartition>>>,
    pending: RefCell<FxHashMap<TopicPartition, Pending>>,
}

struct Pending {
    without_id: WithoutId,
    why: PartitionError,
}

impl PartitionTable {
    pub fn get(&self, id: TopicPartition) -> Option<Rc<HostedPartition>> {
        self.open.borrow().get(&id).cloned()
    }

    /// The partition if this broker leads it, or what its clients are told. That it exists has been seen in an image.
    pub fn led(&self, id: TopicPartition) -> Result<Rc<HostedPartition>, PartitionError> {
        let Some(partition) = self.get(id) else {
            let pending = self.pending.borrow();
            return Err(pending
                .get(&id)
                .map_or(PartitionError::NotLeader, |it| it.why.clone()));
        };
        partition.leader_epoch()?;
        Ok(partition)
    }

    /// Those that are open.
    pub fn all(&self) -> Vec<Rc<HostedPartition>> {
        self.open.borrow().values().cloned().collect()
    }

    pub fn open_count(&self) -> usize {
        self.open.borrow().len()
    }

    pub fn insert(&self, partition: Rc<HostedPartition>) {
        self.pending.borrow_mut().remove(&partition.partition);
        let before = self
            .open
            .borrow_mut()
            .insert(partition.partition, partition);
        assert!(before.is_none(), "a partition is hosted once");
    }

    /// Whether it was here, open or pending.
    pub fn remove(&self, id: TopicPartition) -> bool {
        self.open.borrow_mut().remove(&id).is_some()
            || self.pending.borrow_mut().remove(&id).is_some()
    }

    /// The partition answers `why` until it is inserted.
    pub fn set_pending(&self, id: TopicPartition, without_id: WithoutId, why: PartitionError) {
        self.open.borrow_mut().remove(&id);
        self.pending
            .borrow_mut()
            .insert(id, Pending { without_id, why });
    }

    pub fn pending(&self) -> Vec<(TopicPartition, WithoutId)> {
        let pending = self.pending.borrow();
        pending
            .iter()
            .map(|(id, it)| (*id, it.without_id))
            .collect()
    }

    pub fn pending_count(&self) -> usize {
        self.pending.borrow().len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::test_shard::TestShard;

    #[test]
    fn a_partition_is_open_or_pending_or_unknown() {
        TestShard::run(async |shard| {
            let (table, partition) = (PartitionTable::default(), shard.create("t", &[]).await);
            let id = partition.partition;
            table.set_pending(
                id,
                WithoutId::Adopt,
                PartitionError::NotOpened("full".into()),
            );
            assert!(matches!(table.led(id), Err(PartitionError::NotOpened(_))));
            table.insert(partition);
            assert!(table.led(id).is_ok() && table.pending().is_empty());
            assert!(table.remove(id) && !table.remove(id));
            assert!(matches!(table.led(id), Err(PartitionError::NotLeader)));
        });
    }
}
