//! Evens out the bytes per broker without unbalancing the replica counts.

use std::collections::BTreeSet;

use super::layout::{BrokerIndex, ExhaustedPairs, Layout};

/// Balancing by bytes starts if two brokers differ by more than this percentage of the mean bytes per broker, and continues down to
/// `GOAL_PERCENT`. The distance between the two thresholds keeps moderate growth of the partitions from causing new moves in the next plan.
const START_PERCENT: u64 = 20;
const GOAL_PERCENT: u64 = 10;

/// If two brokers differ by fewer bytes than this, no replica is moved to even them out.
const GAP_BYTES_MIN: u64 = 16 << 20;

/// The movable partitions of one broker, as (size in bytes, partition index), sorted by size.
type BySize = BTreeSet<(u64, usize)>;

/// A replica that moves to the broker with fewer bytes, and possibly a smaller replica that moves back in exchange.
struct Exchange {
    given: (u64, usize),
    returned: Option<(u64, usize)>,
}

/// Moves replicas from brokers with more bytes to brokers with fewer. Returns whether a replica has moved.
pub(super) fn run(layout: &mut Layout) -> bool {
    let mut open: Vec<_> = layout.open_brokers().collect();
    let sizes = open
        .iter()
        .map(|broker| layout.brokers()[*broker].size_bytes);
    let mean_bytes = sizes.sum::<u64>() / open.len().max(1) as u64;
    let with_size = |partition: usize| (layout.partitions()[partition].size_bytes, partition);
    let by_size = |held: Vec<usize>| held.into_iter().map(with_size).collect();
    let mut held: Vec<BySize> = layout
        .movable_by_broker()
        .into_iter()
        .map(by_size)
        .collect();
    let mut exhausted = ExhaustedPairs::new(layout);
    let mut has_moved = false;
    loop {
        let percent = if has_moved {
            GOAL_PERCENT
        } else {
            START_PERCENT
        };
        let gap_bytes = (mean_bytes / 100 * percent).max(GAP_BYTES_MIN);
        let size = |broker: BrokerIndex| layout.brokers()[broker].size_bytes;
        let Some((heavy, light)) = exhausted.next_pair(&mut open, size, gap_bytes) else {
            return has_moved;
        };
        let Some(exchange) = best_exchange(layout, &held, heavy, light) else {
            exhausted.insert(heavy, light);
            continue;
        };
        let back = exchange.returned.map(|replica| (replica, light, heavy));
        for (replica, from, to) in back.into_iter().chain([(exchange.given, heavy, light)]) {
            held[from].remove(&replica);
            held[to].insert(replica);
            layout.move_replica(replica.1, from, to);
        }
        has_moved = true;
    }
}

/// Finds the exchange of replicas that most reduces the difference in bytes between two brokers. An exchange must reduce the difference by
/// at least half of the bytes that it copies.
fn best_exchange(
    layout: &Layout,
    held: &[BySize],
    heavy: BrokerIndex,
    light: BrokerIndex,
) -> Option<Exchange> {
    let (source, target) = (&layout.brokers()[heavy], &layout.brokers()[light]);
    let gap_bytes = source.size_bytes - target.size_bytes;
    let returned = if source.replica_count > target.replica_count {
        None
    } else {
        let mut smallest_first = held[light].iter().copied();
        Some(smallest_first.find(|(_, partition)| layout.may_move(*partition, light, heavy))?)
    };
    let returned_bytes = returned.map_or(0, |(size_bytes, _)| size_bytes);
    let ideal = (returned_bytes + gap_bytes / 2, usize::MAX);
    let may_give = |replica: &&(u64, usize)| layout.may_move(replica.1, heavy, light);
    let smaller = held[heavy].range(..ideal).rev().find(may_give);
    let larger = held[heavy].range(ideal..).find(may_give);
    let gain_bytes = |given_bytes: u64| {
        let shifted_bytes = given_bytes.saturating_sub(returned_bytes);
        gap_bytes.saturating_sub(gap_bytes.abs_diff(2 * shifted_bytes))
    };
    let worthwhile = larger.into_iter().chain(smaller).filter(|(size_bytes, _)| {
        let gain_bytes = gain_bytes(*size_bytes);
        gain_bytes > 0 && 2 * gain_bytes >= size_bytes + returned_bytes
    });
    let given = *worthwhile.max_by_key(|(size_bytes, _)| gain_bytes(*size_bytes))?;
    Some(Exchange { given, returned })
}
