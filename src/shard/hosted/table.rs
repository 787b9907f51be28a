//! The table of the partitions that the metadata image assigns to this shard. A *pending* partition is not open, for one of these reasons:
//! - Its directory could not be created or read, usually because the disk is full.
//! - Its log is being truncated.
//! - It has lost its log, and the cluster does not know that yet, or no other replica can supply the log.

use std::cell::RefCell;
use std::rc::Rc;

use rustc_hash::FxHashMap;

use crate::command::LogSize;
use crate::hosted::partition::HostedPartition;
use crate::hosted::tenures::Tenures;
use crate::partition_error::PartitionError;
use crate::read_item::ReadClient;
use crate::topic_traffic::TrafficTable;
use corelog_base::model::{LeaderEpoch, Offset, TopicPartition};
use corelog_metadata::Loss;
use corelog_partition::recovery::facts::Damage;

#[derive(Default)]
pub struct PartitionTable {
    open: RefCell<FxHashMap<TopicPartition, Rc<HostedPartition>>>,
    pending: RefCell<FxHashMap<TopicPartition, Pending>>,
    traffic: TrafficTable,
    tenures: Tenures,
}

/// Why a partition is being opened. Retries keep the reason of the first attempt.
#[derive(Clone, Copy, Debug)]
pub enum OpenReason {
    Creation,
    Start,
    /// The replica may have no directory: the broker had not finished creating it before it stopped, or another broker will supply its log.
    UnfinishedCreation,
    /// An operator has given up the replica's missing log, or the missing end of it.
    GivenUp,
    Truncation {
        /// The reopened log must start at or below this offset. Otherwise it has lost segments.
        start: Offset,
        /// Known damage that the truncation has not removed.
        damage: Option<Damage>,
    },
}

struct Pending {
    open_reason: OpenReason,
    why: PartitionError,
    loss: Loss,
    /// The size of the log, if a truncation or a move has closed it.
    closed_bytes: Option<u64>,
}

impl PartitionTable {
    pub fn get(&self, id: TopicPartition) -> Option<Rc<HostedPartition>> {
        self.open.borrow().get(&id).cloned()
    }

    /// The partition if this broker leads it, or else the error for its clients. The caller must have checked in the metadata that it exists.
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

    /// Like `led`, for a client that sends its current leader epoch. As in Kafka, a follower returns an epoch mismatch in preference to
    /// NOT_LEADER_OR_FOLLOWER.
    pub fn led_in(
        &self,
        id: TopicPartition,
        given: LeaderEpoch,
    ) -> Result<Rc<HostedPartition>, PartitionError> {
        self.led(id).or_else(|why| {
            if let Some(role) = self.get(id).and_then(|it| it.follower()) {
                check_epoch(role.epoch(), given)?;
            }
            Err(why)
        })
    }

    /// Like `led_in`, but also returns a follower that may answer reads of `client`.
    pub fn readable(
        &self,
        id: TopicPartition,
        given: LeaderEpoch,
        client: ReadClient,
    ) -> Result<Rc<HostedPartition>, PartitionError> {
        match self.led_in(id, given) {
            Err(PartitionError::NotLeader) => self
                .get(id)
                .filter(|partition| partition.serves(client))
                .ok_or(PartitionError::NotLeader),
            other => other,
        }
    }

    /// All open partitions.
    pub fn all(&self) -> Vec<Rc<HostedPartition>> {
        self.open.borrow().values().cloned().collect()
    }

    pub fn traffic(&self) -> &TrafficTable {
        &self.traffic
    }

    pub fn tenures(&self) -> &Tenures {
        &self.tenures
    }

    pub fn open_count(&self) -> usize {
        self.open.borrow().len()
    }

    pub fn insert(&self, partition: Rc<HostedPartition>) {
        self.pending.borrow_mut().remove(&partition.id());
        let before = self.open.borrow_mut().insert(partition.id(), partition);
        assert!(before.is_none(), "a partition is hosted once");
    }

    /// Removes the partition. Returns whether it was in the table, either open or pending.
    pub fn remove(&self, id: TopicPartition) -> bool {
        self.tenures.remove(id);
        self.open.borrow_mut().remove(&id).is_some()
            || self.pending.borrow_mut().remove(&id).is_some()
    }

    /// Marks the partition as pending (assigned to this shard, but not open). Its requests fail with `why` until `insert` is called.
    pub fn set_pending(&self, id: TopicPartition, open_reason: OpenReason, why: PartitionError) {
        let loss = match why {
            PartitionError::NotLeader => Loss::Nothing,
            _ => Loss::Something,
        };
        self.replace(id, open_reason, why, loss);
    }

    /// Marks a replica that has lost its log. It stays pending (not open) until the controller has recorded the loss and so cannot elect it.
    pub fn set_lost(&self, id: TopicPartition, open_reason: OpenReason) {
        self.replace(id, open_reason, PartitionError::NotLeader, Loss::Everything);
    }

    fn replace(
        &self,
        id: TopicPartition,
        open_reason: OpenReason,
        why: PartitionError,
        loss: Loss,
    ) {
        let closed = self.open.borrow_mut().remove(&id);
        let closed = closed.filter(|_| loss == Loss::Nothing);
        let pending = Pending {
            open_reason,
            why,
            loss,
            closed_bytes: closed.map(|partition| partition.replica().log().size_bytes()),
        };
        self.pending.borrow_mut().insert(id, pending);
    }

    /// Changes how the next attempt opens a pending partition.
    pub fn set_open_reason(&self, id: TopicPartition, open_reason: OpenReason) {
        if let Some(pending) = self.pending.borrow_mut().get_mut(&id) {
            pending.open_reason = open_reason;
        }
    }

    pub fn pending(&self) -> Vec<(TopicPartition, OpenReason)> {
        let pending = self.pending.borrow();
        pending
            .iter()
            .map(|(id, it)| (*id, it.open_reason))
            .collect()
    }

    /// How much data the replica of a pending (not open) partition may have lost, for the report to the controller.
    pub fn loss_of_pending(&self, id: TopicPartition) -> Loss {
        self.pending
            .borrow()
            .get(&id)
            .map_or(Loss::Nothing, |it| it.loss)
    }

    /// The sizes of the logs that are closed for a truncation or a move.
    pub fn closed_sizes(&self) -> Vec<LogSize> {
        let size = |(id, pending): (&TopicPartition, &Pending)| {
            Some(LogSize {
                partition: *id,
                size_bytes: pending.closed_bytes?,
                tiers: None,
            })
        };
        self.pending.borrow().iter().filter_map(size).collect()
    }

    pub fn pending_count(&self) -> usize {
        self.pending.borrow().len()
    }
}

/// Checks a client's current leader epoch against the replica's (KIP-320).
pub fn check_epoch(current: LeaderEpoch, given: LeaderEpoch) -> Result<(), PartitionError> {
    if !given.is_known() || given == current {
        Ok(())
    } else if given < current {
        Err(PartitionError::FencedLeaderEpoch { given, current })
    } else {
        Err(PartitionError::UnknownLeaderEpoch { given, current })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn a_partition_is_open_or_pending_or_unknown() {
        TestShard::run(async |shard| {
            let (table, partition) = (PartitionTable::default(), shard.create("t", &[]).await);
            let id = partition.id();
            table.set_pending(
                id,
                OpenReason::Start,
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
