//! The leadership under which a share partition holds its locks. It lasts while this broker leads
//! without interruption, also through a new leader epoch and a move to another log directory.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use crate::command::PartitionError;
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::table::PartitionTable;
use corelog_base::model::{LeaderEpoch, Offset};

pub struct Leadership {
    table: Rc<PartitionTable>,
    partition: RefCell<Rc<HostedPartition>>,
    epoch: Cell<LeaderEpoch>,
}

/// Each change of the leader raises the leader epoch. So if this broker leads in the very next
/// epoch, no other broker can have delivered a record.
pub enum Standing {
    Current,
    /// The replica is switching to another log directory, where it will lead in the next epoch.
    Switching,
    /// This replica leads in the next epoch.
    Renewed(Rc<HostedPartition>),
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
        let (partition, next) = (self.partition.borrow(), self.next_epoch());
        if !partition.is_gone() && partition.leader_epoch() == Ok(self.epoch()) {
            return Standing::Current;
        }
        let is_next_leader = || {
            let image = context.newest_image();
            let state = image.partition(partition.id());
            state.is_some_and(|state| {
                (state.leader, state.leader_epoch) == (Some(context.me()), next)
            })
        };
        match self.table.led(partition.id()) {
            Ok(led) if led.leader_epoch() == Ok(next) => Standing::Renewed(led),
            Err(PartitionError::NotLeader)
                if partition.switch().is_suspended() && is_next_leader() =>
            {
                Standing::Switching
            }
            Ok(_) | Err(_) => Standing::Lost,
        }
    }

    /// Continues with the replica of `Standing::Renewed`, if its log still has the records below
    /// `end`. Returns whether it has them.
    pub fn renew(&self, renewed: Rc<HostedPartition>, end: Offset) -> bool {
        let is_intact = common_end(&renewed, self.epoch(), self.next_epoch()) >= end;
        if is_intact {
            self.partition.replace(renewed);
            self.epoch.set(self.next_epoch());
        }
        is_intact
    }

    fn next_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch().0.saturating_add(1))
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
