//! Which sets of several lost brokers a plan tries. A large cluster has too many to try them all.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::shape::Shape;

/// For each set size, the search tries about this many sets divided by the partitions.
const SETS_TIMES_PARTITIONS_MAX: u64 = 1 << 18;

/// Grows the worst sets by one broker at a time, and returns the worst set of each size above 1.
/// `most_led` gets every set that is tried, and returns the most partitions that a survivor leads.
pub fn search(shape: Shape, mut most_led: impl FnMut(&[usize]) -> usize) -> Vec<Vec<usize>> {
    if shape.lost_broker_count < 2 {
        return Vec::new();
    }
    let kept_count = (SETS_TIMES_PARTITIONS_MAX / (shape.brokers * shape.partitions)).max(1);
    let (mut kept, mut worst) = (vec![Vec::new()], Vec::new());
    for _ in 0..shape.lost_broker_count {
        let mut larger = BTreeSet::new();
        for set in &kept {
            for broker in (0..shape.brokers as usize).filter(|broker| !set.contains(broker)) {
                let mut set = [&set[..], &[broker]].concat();
                set.sort_unstable();
                larger.insert(set);
            }
        }
        let mut tried =
            Vec::from_iter(larger.into_iter().map(|set| (Reverse(most_led(&set)), set)));
        tried.sort();
        kept = tried
            .into_iter()
            .take(kept_count as usize)
            .map(|(_, set)| set)
            .collect();
        worst.extend(kept.first().filter(|set| set.len() > 1).cloned());
    }
    worst
}

/// The sets that are worst for a repair, because the rest of their rack gets all their replicas.
/// One rack stands for all of its size. `racks` has the rack of each broker.
pub fn within_racks(shape: Shape, racks: &[usize]) -> Vec<Vec<usize>> {
    let (mut sizes, mut sets) = (BTreeSet::new(), Vec::new());
    for rack in 0..shape.racks as usize {
        let members = Vec::from_iter((0..racks.len()).filter(|broker| racks[*broker] == rack));
        if sizes.insert(members.len()) {
            let lost_count_max = members.len().min(shape.lost_broker_count as usize);
            sets.extend((2..=lost_count_max).map(|count| members[..count].to_vec()));
        }
    }
    sets
}
