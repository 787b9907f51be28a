//! Keeps released names working. New code calls the functions that these forward to.

use super::{Broker, Goal, Partition, Plan, plan_replacing};

/// Plans the first `moves_max` moves. Partitions with the fewest remaining replicas are repaired first. `Goal::Rebalance` takes no limit.
pub fn plan_at_most(
    moves_max: usize,
    brokers: &[Broker],
    partitions: &[Partition],
    goal: Goal<'_>,
) -> Plan {
    plan_replacing(&[], moves_max, brokers, partitions, goal)
}
