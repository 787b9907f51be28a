//! Remembers the partitions of each id's previous transaction, which its next transaction probably uses too.
//!
//! The records of an ongoing transaction also list these expected partitions, so adding one of them needs no further write. The state in
//! memory has only the partitions that were added, and so have the outcome's record and the markers. A coordinator that loads an ongoing
//! transaction cannot tell the two kinds apart, so an unused partition can then delay or fail the commit. A two-phase committer
//! must not risk that. It starts each transaction with InitProducerId, after which no partition is expected.

use std::collections::{BTreeMap, BTreeSet};

use corelog_base::model::{TopicPartition, TransactionalId};

/// Keeps a transaction's record small.
const PARTITIONS_PER_ID_MAX: usize = 512;

/// At this limit, the coordinator starts over. That drops the ids that are no longer used.
const PARTITIONS_MAX: usize = 4_096;

/// An id's set never grows while its transaction is ongoing, so the id's last record has all of it.
#[derive(Debug, Default)]
pub struct Expected {
    by_id: BTreeMap<TransactionalId, BTreeSet<TopicPartition>>,
    partition_count: usize,
}

impl Expected {
    /// Call this when a transaction with `partitions` is complete.
    pub fn replace(&mut self, id: &TransactionalId, partitions: &BTreeSet<TopicPartition>) {
        self.remove(id);
        let kept: BTreeSet<_> = partitions
            .iter()
            .copied()
            .take(PARTITIONS_PER_ID_MAX)
            .collect();
        if self.partition_count + kept.len() > PARTITIONS_MAX {
            *self = Self::default();
        }
        self.partition_count += kept.len();
        self.by_id.insert(id.clone(), kept);
    }

    pub fn remove(&mut self, id: &TransactionalId) {
        self.partition_count -= self
            .by_id
            .remove(id)
            .map_or(0, |partitions| partitions.len());
    }

    pub fn of(&self, id: &TransactionalId) -> impl Iterator<Item = TopicPartition> {
        self.by_id.get(id).into_iter().flatten().copied()
    }

    pub fn contains(&self, id: &TransactionalId, partition: &TopicPartition) -> bool {
        self.by_id
            .get(id)
            .is_some_and(|partitions| partitions.contains(partition))
    }
}
