//! Keeps released names working. New code calls the functions that these forward to.

use super::{Broker, Extras, Goal, Partition, Plan, plan_with};
use corelog_base::model::NodeId;

#[doc(hidden)]
pub fn plan_replacing(
    lost: &[(usize, NodeId)],
    moves_max: usize,
    brokers: &[Broker],
    partitions: &[Partition],
    goal: Goal<'_>,
) -> Plan {
    let extras = Extras {
        lost: lost.to_vec(),
        moves_max: Some(moves_max),
        ..Extras::default()
    };
    plan_with(&extras, brokers, partitions, goal)
}

/// Plans the first `moves_max` moves. Partitions with the fewest remaining replicas are repaired first. `Goal::Rebalance` takes no limit.
pub fn plan_at_most(
    moves_max: usize,
    brokers: &[Broker],
    partitions: &[Partition],
    goal: Goal<'_>,
) -> Plan {
    plan_replacing(&[], moves_max, brokers, partitions, goal)
}
