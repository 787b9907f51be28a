//! Picks one shard number for all replicas of a partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::table::{Class, Counts, Role, ShardTable};
use crate::partition::Partition;
use crate::topic::Topic;
use corelog_base::model::{NodeId, ShardId, TopicPartition};

type Tables = BTreeMap<NodeId, Arc<ShardTable>>;

/// A partition with replicas that have no shard yet.
pub(super) struct Unplaced<'a> {
    pub topic: &'a Topic,
    pub id: TopicPartition,
    pub state: &'a Partition,
    /// The shard count of the first broker with such a replica.
    pub shard_count: u16,
}

/// What a broker's shards would hold if each replica got its preferred shard. A broker with another shard count is treated as if it had
/// just started with this one, as it will in a rolling restart with more cores.
struct Forecast {
    by_class: [Counts; 2],
    of_topic: Counts,
}

impl Unplaced<'_> {
    /// The shard of the first replica that has one, on a broker with `shard_count` shards.
    pub fn shard_of_peer(&self, tables: &Tables, shard_count: u16) -> Option<ShardId> {
        (self.state.replicas.iter())
            .filter_map(|node| tables.get(node))
            .filter(|table| table.shard_count() == shard_count)
            .find_map(|table| table.get(self.id))
    }
}

/// Returns the preferred shard of each partition. The partitions of a topic must be adjacent, and are reordered.
pub(super) fn choose(tables: &Tables, unplaced: &mut [Unplaced<'_>]) -> Vec<ShardId> {
    let mut forecasts = BTreeMap::<(NodeId, u16), Forecast>::new();
    let mut preferred = Vec::with_capacity(unplaced.len());
    for of_topic in unplaced.chunk_by_mut(|one, next| one.id.topic == next.id.topic) {
        // Take one leader after the other. Each then covers all shards in turn, and its last partitions fill the gaps of those before it.
        of_topic.sort_by_key(|partition| partition.state.replicas.first().copied());
        let class = Class::of(of_topic[0].topic);
        for partition in &*of_topic {
            let (replicas, shard_count) =
                (partition.state.target_replicas(), partition.shard_count);
            let table_of = |node: &NodeId| {
                (tables.get(node)).filter(|table| table.shard_count() == shard_count)
            };
            for node in replicas {
                let forecast = forecasts.entry((*node, shard_count));
                forecast.or_insert_with(|| Forecast::new(table_of(node), shard_count));
            }
            let shard = partition.shard_of_peer(tables, shard_count);
            let shard = shard.unwrap_or_else(|| {
                let of_replicas = replicas
                    .iter()
                    .map(|node| &forecasts[&(*node, shard_count)]);
                least_loaded(&Vec::from_iter(of_replicas), class, shard_count)
            });
            for node in replicas {
                if table_of(node).is_none_or(|table| table.get(partition.id).is_none())
                    && let Some(role) = Role::of(partition.state, *node)
                    && let Some(forecast) = forecasts.get_mut(&(*node, shard_count))
                {
                    forecast.by_class[class as usize].add(shard, role, 1);
                    forecast.of_topic.add(shard, role, 1);
                }
            }
            preferred.push(shard);
        }
        for forecast in forecasts.values_mut() {
            forecast.of_topic.leaders.fill(0);
            forecast.of_topic.replicas.fill(0);
        }
    }
    preferred
}

/// The shard on which the first of `replicas` leads the fewest partitions. Among equals, the one with the fewest replicas on all brokers.
fn least_loaded(replicas: &[&Forecast], class: Class, shard_count: u16) -> ShardId {
    let load = |shard: &ShardId| {
        let of = |forecast: &Forecast, role| forecast.load(class, role, *shard);
        let led = replicas
            .first()
            .map(|first| of(first, Role::PreferredLeader));
        let held = replicas.iter().map(|replica| of(replica, Role::Follower));
        let sum = |sum: [u32; 3], load: [u32; 3]| std::array::from_fn(|at| sum[at] + load[at]);
        (led, held.reduce(sum))
    };
    let shards = (0..shard_count).map(ShardId);
    shards.min_by_key(load).expect("a broker has a shard")
}

impl Forecast {
    fn new(table: Option<&Arc<ShardTable>>, shard_count: u16) -> Self {
        let zero = || Counts::zero(shard_count);
        Self {
            by_class: table.map_or_else(|| [zero(), zero()], |table| table.counts().clone()),
            of_topic: zero(),
        }
    }

    /// The shard's counts in the order of their importance: of the class, of all topics, and of the topic.
    fn load(&self, class: Class, role: Role, shard: ShardId) -> [u32; 3] {
        let count = |counts: &Counts| counts.evened_by(role)[shard.index()];
        [
            count(&self.by_class[class as usize]),
            self.by_class.iter().map(count).sum(),
            count(&self.of_topic),
        ]
    }
}
