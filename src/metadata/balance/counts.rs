//! Evens out the number of replicas per broker.

use std::cmp::Reverse;

use super::layout::{BrokerIndex, ExhaustedPairs, Layout};
use corelog_base::model::NodeId;

/// How many movable replicas are compared for one move, for every eight shards of their broker. The limit keeps the cost of a plan linear in its number of moves.
const CANDIDATES_MAX: usize = 48;

/// Moves replicas from brokers with more replicas to brokers with fewer, if `may_gain` accepts the target. Returns whether a replica has moved.
pub(super) fn run(
    layout: &mut Layout,
    may_gain: impl Fn(NodeId) -> bool,
    moves_max: usize,
) -> bool {
    let mut open: Vec<_> = layout.open_brokers().collect();
    let mut exhausted = ExhaustedPairs::new(layout);
    let mut held = layout.movable_by_broker();
    for partitions in &mut held {
        // Shuffle the partitions deterministically, so that any consecutive candidates are a sample of all topics.
        partitions.sort_by_cached_key(|partition| scattered(*partition));
    }
    let mut cursors = vec![0; held.len()];
    let mut has_moved = false;
    while layout.moved_count() < moves_max {
        let count = |broker: BrokerIndex| layout.brokers()[broker].replica_count as u64;
        let Some((from, to)) = exhausted.next_pair(&mut open, count, 1) else {
            break;
        };
        let chosen = may_gain(layout.brokers()[to].node)
            .then(|| choose(layout, &held[from], &mut cursors[from], from, to));
        let Some(position) = chosen.flatten() else {
            exhausted.insert(from, to);
            continue;
        };
        let partition = held[from].swap_remove(position);
        held[to].push(partition);
        layout.move_replica(partition, from, to);
        has_moved = true;
    }
    has_moved
}

/// Chooses which of the partitions `held` by `from` moves to `to`, and returns its index in `held`. The search starts at `cursor` and advances it.
fn choose(
    layout: &Layout,
    held: &[usize],
    cursor: &mut usize,
    from: BrokerIndex,
    to: BrokerIndex,
) -> Option<usize> {
    let (source, target) = (&layout.brokers()[from], &layout.brokers()[to]);
    // The ideal size of a moved replica: with this size, evening out the two brokers' replica counts also evens out their bytes.
    let ideal_bytes = source.size_bytes.saturating_sub(target.size_bytes)
        / (source.replica_count - target.replica_count) as u64;
    let start = (*cursor).min(held.len());
    let candidates = (start..held.len())
        .chain(0..start)
        .filter(|position| layout.may_move(held[*position], from, to))
        .take(CANDIDATES_MAX * layout.shard_count(from).div_ceil(8))
        .inspect(|position| *cursor = position + 1);
    let shortfall = layout.shard_shortfalls(from);
    candidates.max_by_key(|position| {
        let partition = held[*position];
        let adds_no_copy =
            !layout.had_replica(partition, from) || layout.had_replica(partition, to);
        let size_bytes = layout.partitions()[partition].size_bytes;
        (
            adds_no_copy,
            // The replicas that stay keep their shards, so take from the fullest shard.
            Reverse(shortfall(partition)),
            topic_skew(layout, partition, from, to),
            Reverse(size_bytes.abs_diff(ideal_bytes)),
        )
    })
}

/// Scores how much more evenly the partition's topic would be spread over `from` and `to` after the move, as a ratio in steps of 1/8.
/// Traffic differs by topic, so each broker should get its share of every topic.
fn topic_skew(layout: &Layout, partition: usize, from: BrokerIndex, to: BrokerIndex) -> i64 {
    let [on_source, on_target] =
        [from, to].map(|broker| i64::from(layout.topic_count(partition, broker)));
    (8 * (on_source - on_target - 1)).div_euclid(on_source + on_target)
}

/// Fibonacci hashing: consecutive numbers end up far apart.
fn scattered(number: usize) -> u64 {
    (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
