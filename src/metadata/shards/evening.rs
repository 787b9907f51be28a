//! Evens out one broker's shards by changing the shards of replicas that are not in its table yet.
//!
//! There are three passes: for each topic, for each class of topics, and for all topics together. A pass moves replicas from fuller to
//! emptier shards until they differ by at most one. It takes a replica whose topic and class have more on the fuller shard, so that the
//! earlier passes keep their results. If no shard is fixed, there always is such a replica. Otherwise the topic's evenness yields.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::table::{Class, Role, ShardTable};
use crate::topic::Topic;
use corelog_base::model::{ShardId, TopicId, TopicPartition};

/// A replica, and the shard that it is about to get.
pub(super) struct Newcomer<'a> {
    pub topic: &'a Topic,
    pub id: TopicPartition,
    pub shard: ShardId,
}

/// The counts include the newcomers. A newcomer is named by its index.
struct Evening {
    /// Indexed by `Class`, and then by shard.
    counts: [Vec<u32>; 2],
    topic_counts: FxHashMap<(TopicId, usize), u32>,
    /// Indexed by `Class`, and then by shard. The topics are keyed by the index of their first newcomer, because their ids are random.
    movable: [Vec<BTreeMap<usize, Vec<usize>>>; 2],
}

/// Changes as few shards as the passes need. All `newcomers` have `role`, and those of one topic are adjacent.
pub(super) fn even_out(table: &ShardTable, role: Role, newcomers: &mut [Newcomer<'_>]) {
    let shard_count = usize::from(table.shard_count());
    let mut evening = Evening {
        counts: (table.counts().each_ref()).map(|counts| counts.evened_by(role).to_vec()),
        topic_counts: FxHashMap::default(),
        movable: Class::ALL.map(|_| vec![BTreeMap::new(); shard_count]),
    };
    let mut first = 0;
    for of_topic in newcomers.chunk_by_mut(|one, next| one.id.topic == next.id.topic) {
        evening.add_topic(
            listed_counts(table, role, of_topic[0].topic),
            first,
            of_topic,
        );
        first += of_topic.len();
    }
    for class in Class::ALL {
        let load = |counts: &[Vec<u32>; 2], shard: usize| counts[class as usize][shard];
        while evening.move_one(class, load, newcomers) {}
    }
    let total = |counts: &[Vec<u32>; 2], shard: usize| counts[0][shard] + counts[1][shard];
    while evening.move_one(Class::Internal, total, newcomers)
        || evening.move_one(Class::User, total, newcomers)
    {}
}

/// For each shard, the number of the topic's replicas in `table` that count for `role`.
fn listed_counts(table: &ShardTable, role: Role, topic: &Topic) -> Vec<u32> {
    let mut counts = vec![0; table.shard_count().into()];
    for (id, state) in topic.partitions_from(0) {
        if Role::of(state, table.node()).is_some_and(|own| own == role || role == Role::Follower)
            && let Some(shard) = table.get(id)
        {
            counts[shard.index()] += 1;
        }
    }
    counts
}

impl Evening {
    /// Evens out the newcomers of one topic, and counts them. `first` is the index of the first one.
    fn add_topic(&mut self, mut of_topic: Vec<u32>, first: usize, newcomers: &mut [Newcomer<'_>]) {
        let (topic, class) = (
            newcomers[0].id.topic,
            Class::of(newcomers[0].topic) as usize,
        );
        let (shards, counts) = (0..of_topic.len(), &mut self.counts[class]);
        let mut held = vec![Vec::new(); shards.len()];
        for (at, newcomer) in newcomers.iter().enumerate() {
            held[newcomer.shard.index()].push(first + at);
            of_topic[newcomer.shard.index()] += 1;
            counts[newcomer.shard.index()] += 1;
        }
        loop {
            let load = |shard: &usize| (of_topic[*shard], counts[*shard]);
            let sources = shards.clone().filter(|shard| !held[*shard].is_empty());
            let pair = (sources.max_by_key(load)).zip(shards.clone().min_by_key(load));
            let Some((from, to)) = pair.filter(|&(from, to)| of_topic[from] > of_topic[to] + 1)
            else {
                break;
            };
            let moved = held[from].pop().expect("a source has a newcomer");
            held[to].push(moved);
            newcomers[moved - first].shard = ShardId(to as u16);
            for counts in [&mut of_topic, &mut *counts] {
                counts[from] -= 1;
                counts[to] += 1;
            }
        }
        for (shard, held) in held.into_iter().enumerate() {
            if of_topic[shard] > 0 {
                self.topic_counts.insert((topic, shard), of_topic[shard]);
            }
            if !held.is_empty() {
                self.movable[class][shard].insert(first, held);
            }
        }
    }

    /// Moves one newcomer of `class` between two of the shards that differ most in `load`. Returns false if no move makes them more even.
    fn move_one(
        &mut self,
        class: Class,
        load: impl Fn(&[Vec<u32>; 2], usize) -> u32,
        newcomers: &mut [Newcomer<'_>],
    ) -> bool {
        let (counts, movable) = (&self.counts[class as usize], &self.movable[class as usize]);
        let shards = 0..counts.len();
        let gap = |&(from, to): &(usize, usize)| {
            load(&self.counts, from).saturating_sub(load(&self.counts, to))
        };
        let pairs = (shards.clone().filter(|from| !movable[*from].is_empty()))
            .flat_map(|from| shards.clone().map(move |to| (from, to)))
            .filter(|&(from, to)| counts[from] > counts[to]);
        let Some(widest) = pairs
            .clone()
            .map(|pair| gap(&pair))
            .max()
            .filter(|gap| *gap > 1)
        else {
            return false;
        };
        let moves = (pairs.filter(|pair| gap(pair) == widest))
            .flat_map(|(from, to)| movable[from].keys().map(move |first| (*first, from, to)));
        let evens_topic = |&(first, from, to): &(usize, usize, usize)| {
            let count = |shard| self.topic_counts.get(&(newcomers[first].id.topic, shard));
            count(from) > count(to)
        };
        let chosen = moves.clone().find(evens_topic).or(moves.clone().next());
        let (first, from, to) = chosen.expect("a source has a newcomer");
        let (counts, movable) = (
            &mut self.counts[class as usize],
            &mut self.movable[class as usize],
        );
        let held = movable[from].entry(first).or_default();
        let moved = held.pop().expect("a listed topic has a newcomer");
        if held.is_empty() {
            movable[from].remove(&first);
        }
        movable[to].entry(first).or_default().push(moved);
        newcomers[moved].shard = ShardId(to as u16);
        let topic = newcomers[moved].id.topic;
        *self.topic_counts.entry((topic, from)).or_default() -= 1;
        *self.topic_counts.entry((topic, to)).or_default() += 1;
        counts[from] -= 1;
        counts[to] += 1;
        true
    }
}
