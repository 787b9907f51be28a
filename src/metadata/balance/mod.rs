//! Decides which replicas to move. The command line and the controller's self-healing both use this planner.
//!
//! A plan has up to six steps. A later step never makes the result of an earlier step worse.
//!
//! | Step | Goal |
//! |---|---|
//! | `repair` | No replica is on a leaving broker, and each partition has its replication factor. |
//! | `racks` | The replicas of each partition are in as many racks as possible. |
//! | `counts` | Brokers have the same number of replicas, as far as the racks allow. |
//! | `bytes` | Brokers hold about the same number of bytes. |
//! | `leaders` | Brokers are the preferred leader of the same number of partitions. This step copies no data. |
//! | `shard_leaders` | So are the shards of each broker. This step copies no data either. |
//!
//! The same input gives the same plan. Planning again after a plan is carried out gives no moves, unless the first plan ran out of disk space.
//!
//! Owns: the rules for choosing replicas and their target brokers.
//! Must never know: where its input comes from, or how moves are carried out.
//! Runs on: the calling thread. The module is plain data and pure functions.
//! After a crash: nothing here survives.

mod bytes;
mod counts;
mod layout;
mod leaders;
mod racks;
mod repair;
mod shard_leaders;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use corelog_base::model::{NodeId, ShardId};
use layout::Layout;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub node: NodeId,
    /// Brokers without a rack count as one rack.
    pub rack: Option<String>,
    pub state: BrokerState,
    /// The disk space that the plan may fill on this broker. Replicas that move away do not add to this space, because they are deleted last.
    pub room_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// The broker may gain and lose replicas.
    Open,
    /// The broker gains no replicas, and loses one only if a replication factor is lowered.
    Closed,
    /// The broker must lose all its replicas.
    Leaving,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Identifies the topic. Topics are numbered from 0.
    pub topic: usize,
    /// The preferred leader comes first. A broker that is not in the planner's list of brokers counts as `BrokerState::Closed`.
    pub replicas: Vec<NodeId>,
    /// The number of replicas that the partition should have. At least 1.
    pub replication_factor: usize,
    pub size_bytes: u64,
    /// The partition counts towards the load of its brokers, but the plan does not change it.
    pub is_pinned: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal<'a> {
    /// Changes only partitions that have a replica on a leaving broker or the wrong number of replicas.
    Repair,
    /// Like `Repair`, and then moves replicas to these brokers until they have as many as the other brokers.
    Fill(&'a [NodeId]),
    /// Runs all steps of the planner: repair, racks, replica counts, bytes and leaders.
    Rebalance,
}

/// The optional inputs of a plan. A partition is named by its position in the input.
#[derive(Clone, Debug, Default)]
pub struct Extras {
    /// The replicas to replace because they are in an offline log directory of a broker that is not leaving. Needs `Goal::Repair`.
    pub lost: Vec<(usize, NodeId)>,
    /// Limits the plan to its first moves. Partitions with the fewest remaining replicas are repaired first. Not for `Goal::Rebalance`.
    pub moves_max: Option<usize>,
    pub shards: Shards,
}

/// Where the brokers keep their replicas. A broker that is missing here counts as one shard.
#[derive(Clone, Debug, Default)]
pub struct Shards {
    pub counts: BTreeMap<NodeId, u16>,
    pub owners: BTreeMap<(usize, NodeId), ShardId>,
    /// The partitions of the internal topics.
    pub internal: BTreeSet<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The reassignments, in the order of the input partitions.
    pub moves: Vec<Move>,
    /// The partitions that need a repair and cannot get it, by their position in the input. The plan does not change them.
    pub unrepaired: Vec<(usize, Obstacle)>,
    /// A move that would have improved the balance was left out for lack of disk space.
    pub lacks_room: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The partition's position in the input.
    pub partition: usize,
    pub target: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Every broker that may gain replicas (`BrokerState::Open`) already has a replica of the partition.
    TooFewBrokers,
    /// No broker that could take the replica has enough disk space for it.
    NoRoom,
}

/// Plans all moves that `goal` needs.
pub fn plan(brokers: &[Broker], partitions: &[Partition], goal: Goal<'_>) -> Plan {
    plan_with(&Extras::default(), brokers, partitions, goal)
}

pub fn plan_with(
    extras: &Extras,
    brokers: &[Broker],
    partitions: &[Partition],
    goal: Goal<'_>,
) -> Plan {
    let moves_max = extras.moves_max.unwrap_or(usize::MAX);
    assert!(goal != Goal::Rebalance || moves_max == usize::MAX);
    assert!(goal == Goal::Repair || extras.lost.is_empty());
    let mut layout = Layout::new(brokers, partitions, &extras.shards);
    layout.set_lost(&extras.lost);
    let unrepaired = repair::run(&mut layout, moves_max);
    match goal {
        Goal::Repair => {}
        Goal::Fill(nodes) => {
            counts::run(&mut layout, |node| nodes.contains(&node), moves_max);
        }
        // Repeat the steps, because one step can make a move possible for another. The loop ends because every move lowers one of these
        // measures of imbalance (sums of squares) and leaves the earlier ones unchanged: a partition's replicas per rack, replicas per
        // broker, bytes per broker.
        Goal::Rebalance => {
            while racks::run(&mut layout)
                || counts::run(&mut layout, |_| true, moves_max)
                || bytes::run(&mut layout)
            {}
        }
    }
    // First balance the leaders among the partitions that are reassigned anyway, because reordering their replicas adds no move to the plan.
    leaders::run(&mut layout, Layout::is_moved);
    if goal == Goal::Rebalance {
        leaders::run(&mut layout, |_, _| true);
    }
    shard_leaders::run(&mut layout, |layout, partition| {
        goal == Goal::Rebalance || layout.is_moved(partition)
    });
    Plan {
        moves: layout.moves(),
        unrepaired,
        lacks_room: layout.lacks_room(),
    }
}
