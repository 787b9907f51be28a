//! Orders the replica lists of new partitions so that each broker's leaders and replicas are spread over its shards. Only a cluster
//! below level 9 needs this.
//!
//! There, partitions are assigned round-robin to a broker's shards, and leaders round-robin to the brokers. If the shard count and the broker count
//! have a common factor, each broker would lead partitions on only some of its shards. This module only changes which partition gets which
//! replica list, so the replica counts of each broker and rack stay the same.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use corelog_base::model::NodeId;

/// To choose one partition's followers, `spread_followers` compares at most this many of the remaining replica lists that have the same leader.
const CANDIDATES_MAX: usize = 16;

type Replicas = Vec<NodeId>;

/// Returns `new`, the replica lists of the partitions to add, in an order that spreads them over the shards. `present` has the lists of the
/// topic's existing partitions, and `shard_counts` must have every broker in `new`. A list keeps its original position if, in that position,
/// none of its replicas shares a shard with another partition of the topic.
pub(super) fn reorder(
    shard_counts: &BTreeMap<NodeId, u16>,
    present: &[&[NodeId]],
    mut new: Vec<Replicas>,
) -> Vec<Replicas> {
    let mut counts = PartitionsPerShard {
        shard_counts,
        counts: BTreeMap::new(),
    };
    for (partition, replicas) in present.iter().enumerate() {
        counts.add(&replicas[..1], partition);
    }
    spread_leaders(&mut counts, present.len(), &mut new);
    for (partition, replicas) in present.iter().enumerate() {
        counts.add(&replicas[1..], partition);
    }
    spread_followers(&mut counts, present.len(), new)
}

/// Splits `new` into rounds in which every broker leads one partition. Rotates each round so that its leaders land on the shards that lead the
/// fewest partitions so far.
fn spread_leaders(counts: &mut PartitionsPerShard<'_>, first: usize, new: &mut [Replicas]) {
    let leaders: BTreeSet<_> = new.iter().map(|replicas| replicas[0]).collect();
    let round_size = leaders.len().max(1);
    for (start, round) in (first..)
        .step_by(round_size)
        .zip(new.chunks_mut(round_size))
    {
        let load = |steps: &usize| -> usize {
            let rotated = round[*steps..].iter().chain(&round[..*steps]);
            (start..)
                .zip(rotated)
                .map(|(partition, replicas)| counts.sum(&replicas[..1], partition))
                .sum()
        };
        let steps = (0..round.len()).min_by_key(load).unwrap_or(0);
        round.rotate_left(steps);
        for (partition, replicas) in (start..).zip(round.iter()) {
            counts.add(&replicas[..1], partition);
        }
    }
}

/// Keeps each partition's leader, and picks among that leader's replica lists the one whose followers land on the shards with the fewest
/// replicas. `counts` must already include the leaders of all partitions.
fn spread_followers(
    counts: &mut PartitionsPerShard<'_>,
    first: usize,
    new: Vec<Replicas>,
) -> Vec<Replicas> {
    let leaders: Vec<_> = new.iter().map(|replicas| replicas[0]).collect();
    let mut unused = BTreeMap::<_, VecDeque<_>>::new();
    for replicas in new {
        unused.entry(replicas[0]).or_default().push_back(replicas);
    }
    let choose = |(partition, leader): (usize, NodeId)| {
        let lists = unused.get_mut(&leader).expect("it leads this partition");
        let least = (0..lists.len().min(CANDIDATES_MAX))
            .min_by_key(|at| counts.sum(&lists[*at][1..], partition));
        let replicas = least.and_then(|at| lists.remove(at));
        let replicas = replicas.expect("a leader has one list for each of its partitions");
        counts.add(&replicas[1..], partition);
        replicas
    };
    (first..).zip(leaders).map(choose).collect()
}

/// Counts one topic's replicas per broker and shard. `placement::owner_of` puts two partitions on the same shard if their indexes are equal
/// modulo the broker's shard count, whatever the topic id.
struct PartitionsPerShard<'a> {
    shard_counts: &'a BTreeMap<NodeId, u16>,
    counts: BTreeMap<(NodeId, usize), usize>,
}

impl PartitionsPerShard<'_> {
    fn add(&mut self, brokers: &[NodeId], partition: usize) {
        for broker in brokers {
            let shard = self.shard(*broker, partition);
            *self.counts.entry(shard).or_default() += 1;
        }
    }

    fn sum(&self, brokers: &[NodeId], partition: usize) -> usize {
        let count = |broker: &NodeId| self.counts.get(&self.shard(*broker, partition));
        brokers.iter().filter_map(count).sum()
    }

    fn shard(&self, broker: NodeId, partition: usize) -> (NodeId, usize) {
        let shard_count = self.shard_counts.get(&broker).copied().unwrap_or(1);
        (broker, partition % usize::from(shard_count.max(1)))
    }
}
