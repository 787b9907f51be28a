//! The leadership under which a share partition holds its locks. It lasts while this broker leads
//! without interruption, also through new leader epochs and moves between log directories.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use crate::partition_error::PartitionError;
use corelog_base::model::{LeaderEpoch, Offset};

pub struct Leadership {
    table: Rc<PartitionTable>,
    partition: RefCell<Rc<HostedPartition>>,
    epoch: Cell<LeaderEpoch>,
}

pub enum Standing {
    Current,
    /// The replica is switching to another log directory, where it will lead in a later epoch.
    Switching,
    /// This replica leads in a later epoch. No other broker has led in between, so none can have
    /// delivered a record.
    Renewed(Rc<HostedPartition>, LeaderEpoch),
    Lost,
}

impl Leadership {
    pub fn new(
        table: &Rc<PartitionTable>,
        partition: Rc<HostedPartition>,
        epoch: LeaderEpoch,
    ) -> Self {
        Self {
            table: table.clone(),
            partition: RefCell::new(partition),
            epoch: Cell::new(epoch),
        }
    }

    pub fn partition(&self) -> Rc<HostedPartition> {
        self.partition.borrow().clone()
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch.get()
    }

    pub fn standing(&self, context: &ShardContext) -> Standing {
        let (partition, epoch) = (self.partition.borrow(), self.epoch());
        if !partition.is_gone() && partition.leader_epoch() == Ok(epoch) {
            return Standing::Current;
        }
        let id = partition.id();
        let continues_in =
            |later| (self.table.tenures().first_epoch(id, later)..later).contains(&epoch);
        let will_lead = || {
            let image = context.newest_image();
            image.partition(id).is_some_and(|state| {
                state.leader == Some(context.me()) && continues_in(state.leader_epoch)
            })
        };
        match self.table.led(id) {
            Ok(led) => match led.leader_epoch() {
                Ok(later) if continues_in(later) => Standing::Renewed(led, later),
                _ => Standing::Lost,
            },
            Err(PartitionError::NotLeader) if partition.switch().is_suspended() && will_lead() => {
                Standing::Switching
            }
            Err(_) => Standing::Lost,
        }
    }

    /// Continues with the replica and epoch of `Standing::Renewed`, if the log still has the
    /// records below `end`. Returns whether it has them.
    pub fn renew(&self, renewed: Rc<HostedPartition>, epoch: LeaderEpoch, end: Offset) -> bool {
        let is_intact = common_end(&renewed, self.epoch(), epoch) >= end;
        if is_intact {
            self.partition.replace(renewed);
            self.epoch.set(epoch);
        }
        is_intact
    }
}

/// The offset up to which the log of the leader in `current` matches the log of epoch `earlier`.
/// After a power loss or an unclean election, the offsets from there on belong to other records.
pub fn common_end(leader: &HostedPartition, earlier: LeaderEpoch, current: LeaderEpoch) -> Offset {
    let replica = leader.replica();
    let end = replica.end_of_epoch(earlier, current);
    end.map(|end| end.offset)
        .filter(|end| *end >= Offset::ZERO)
        .unwrap_or(replica.log().end().offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;

    #[test]
    fn leadership_outlasts_several_new_epochs_but_no_interruption() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let first = partition.leader_epoch().unwrap();
            let leadership = Leadership::new(&shard.parts.table, partition.clone(), first);
            let standing = || leadership.standing(&shard.parts.context);
            for _ in 0..3 {
                shard.elect(&partition, Some(TestShard::NODE)).await;
                let current = partition.leader_epoch().unwrap();
                assert!(matches!(standing(), Standing::Renewed(_, epoch) if epoch == current));
            }
            shard.elect(&partition, None).await;
            shard.elect(&partition, Some(TestShard::NODE)).await;
            assert!(matches!(standing(), Standing::Lost));
        });
    }
}
