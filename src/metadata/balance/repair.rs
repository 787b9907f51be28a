//! Replaces lost replicas and those on leaving brokers, and gives each partition its replication factor.

use std::cmp::Reverse;

use super::layout::{BrokerIndex, Layout, Replicas};
use super::{BrokerState, Obstacle};

/// Repairs the replica lists, and returns the partitions that cannot be repaired, each with the reason.
pub(super) fn run(layout: &mut Layout, moves_max: usize) -> Vec<(usize, Obstacle)> {
    let mut due = Vec::new();
    for (index, partition) in layout.partitions().iter().enumerate() {
        let staying_count = staying(layout, index).len();
        let is_whole = staying_count == partition.replicas.len()
            && staying_count == partition.replication_factor;
        if !is_whole && !partition.is_pinned {
            // Large partitions go first, because small ones can still fit into the disk space that remains.
            due.push((staying_count, Reverse(partition.size_bytes), index));
        }
    }
    due.sort_unstable();
    let mut unrepaired = Vec::new();
    for (_, _, partition) in due {
        if layout.moved_count() >= moves_max {
            break;
        }
        match repaired(layout, partition) {
            Ok(replicas) => layout.assign(partition, replicas),
            Err(obstacle) => {
                layout.pin(partition);
                unrepaired.push((partition, obstacle));
            }
        }
    }
    unrepaired.sort_unstable_by_key(|(partition, _)| *partition);
    unrepaired
}

fn staying(layout: &Layout, partition: usize) -> Replicas {
    let replicas = layout.partitions()[partition].replicas.iter().copied();
    replicas
        .filter(|broker| layout.brokers()[*broker].state != BrokerState::Leaving)
        .filter(|broker| !layout.is_lost(partition, *broker))
        .collect()
}

fn repaired(layout: &Layout, partition: usize) -> Result<Replicas, Obstacle> {
    let replication_factor = layout.partitions()[partition].replication_factor;
    let mut replicas = staying(layout, partition);
    while replicas.len() > replication_factor {
        let surplus = (0..replicas.len()).max_by_key(|&position| {
            let broker = replicas[position];
            (
                !layout.is_open(broker),
                layout.in_rack(&replicas, broker),
                position > 0,
                layout.brokers()[broker].replica_count,
            )
        });
        replicas.remove(surplus.expect("the list is not empty"));
    }
    while replicas.len() < replication_factor {
        replicas.push(best_target(layout, partition, &replicas)?);
    }
    Ok(replicas)
}

/// Chooses the broker for one more replica of a partition that has `replicas`.
pub(super) fn best_target(
    layout: &Layout,
    partition: usize,
    replicas: &[BrokerIndex],
) -> Result<BrokerIndex, Obstacle> {
    let mut free = layout
        .open_brokers()
        .filter(|broker| !replicas.contains(broker) && !layout.is_lost(partition, *broker))
        .peekable();
    free.peek().ok_or(Obstacle::TooFewBrokers)?;
    let fitting = free.filter(|broker| layout.check_room(partition, *broker));
    let best = fitting.min_by_key(|&broker| {
        let load = &layout.brokers()[broker];
        (
            layout.in_rack(replicas, broker),
            load.replica_count,
            layout.topic_count(partition, broker),
            load.size_bytes,
        )
    });
    best.ok_or(Obstacle::NoRoom)
}
