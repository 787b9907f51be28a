//! Spreads the replicas of each partition over the racks.

use super::layout::{BrokerIndex, Layout};
use super::repair::best_target;

/// Moves replicas until each partition is spread over the racks as evenly as possible. Returns whether a replica has moved.
pub(super) fn run(layout: &mut Layout) -> bool {
    let mut has_moved = false;
    for partition in 0..layout.partitions().len() {
        while let Some((from, to)) = better_spread(layout, partition) {
            layout.move_replica(partition, from, to);
            has_moved = true;
        }
    }
    has_moved
}

/// Finds a move from the partition's most crowded rack to a rack that has at least two replicas fewer.
fn better_spread(layout: &Layout, partition: usize) -> Option<(BrokerIndex, BrokerIndex)> {
    let placed = &layout.partitions()[partition];
    let in_rack = |broker| layout.in_rack(&placed.replicas, broker);
    let open = placed.replicas.iter().copied();
    let from = open
        .filter(|broker| !placed.is_pinned && layout.is_open(*broker))
        .max_by_key(|broker| (in_rack(*broker), layout.brokers()[*broker].replica_count))?;
    let crowd = in_rack(from);
    let is_better = |to: &BrokerIndex| in_rack(*to) + 2 <= crowd;
    if crowd < 2 || !layout.open_brokers().any(|to| is_better(&to)) {
        return None;
    }
    let to = best_target(layout, partition, &placed.replicas).ok();
    Some((from, to.filter(is_better)?))
}
