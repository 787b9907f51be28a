//! Keeps the tables of all brokers in step with an image.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::evening::{self, Newcomer};
use super::preference::{self, Unplaced};
use super::table::{Role, ShardTable, ShardsRecord};
use crate::delta::TopicChange;
use crate::image::MetadataImage;
use crate::level::ClusterLevel;
use crate::record::MetadataRecord;
use crate::registration::Registration;
use crate::topic::Topic;
use corelog_base::model::{NodeId, ShardId, TopicPartition, placement};

/// From cluster level 9, each registered broker has a table, which lists all its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardTables(Arc<BTreeMap<NodeId, Arc<ShardTable>>>);

impl ShardTables {
    /// The tables of `image`, which one batch of `records` has made from `earlier`. The result depends on where a batch ends.
    pub fn after(
        earlier: &MetadataImage,
        records: &[MetadataRecord],
        changes: &[TopicChange],
        image: &MetadataImage,
    ) -> Self {
        if image.level() < ClusterLevel::RisingBounds {
            return Self::default();
        }
        let mut tables = earlier.shard_tables().clone();
        let is_current = |table: &Arc<ShardTable>| {
            let broker = image.nodes().broker(table.node());
            broker.is_some_and(|broker| table.is_of(broker))
        };
        if !tables.0.values().all(is_current) {
            Arc::make_mut(&mut tables.0).retain(|_, table| is_current(table));
        }
        changes.iter().for_each(|change| tables.recount(change));
        let kept_count = tables.0.len();
        for broker in image.nodes().brokers() {
            if tables.get(broker.node).is_none() {
                let table = first_table(broker, earlier, records, image);
                Arc::make_mut(&mut tables.0).insert(broker.node, table.into());
            }
        }
        let mut unplaced = Vec::new();
        if tables.0.len() > kept_count {
            for topic in image.topics() {
                unplaced.extend(tables.unplaced(topic, None));
            }
        } else {
            for TopicChange { before, after } in changes {
                let lacking = |topic| tables.unplaced(topic, before.as_deref());
                unplaced.extend(after.as_deref().into_iter().flat_map(lacking));
            }
        }
        tables.place(unplaced);
        tables
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Arc<ShardTable>> {
        self.0.get(&node)
    }

    pub fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let records = self.0.values().map(|table| Box::new(table.to_record()));
        records.map(MetadataRecord::ShardsSet)
    }

    /// Removes a deleted topic, and updates the counts for changed replica lists.
    fn recount(&mut self, change: &TopicChange) {
        let Some(before) = change.before.as_deref() else {
            return;
        };
        let after = change.after.as_deref();
        for (id, old) in before.partitions_unshared_with(after) {
            let new = after.and_then(|after| after.partition(id.partition));
            if new.is_some_and(|new| new.target_replicas() == old.target_replicas()) {
                continue;
            }
            let tables = Arc::make_mut(&mut self.0).values_mut();
            for table in tables.filter(|table| table.get(id).is_some()) {
                let table = Arc::make_mut(table);
                if let Some(after) = after.filter(|_| new.is_some()) {
                    table.count(before, id, -1);
                    table.count(after, id, 1);
                } else {
                    table.remove(before, id);
                }
            }
        }
    }

    /// The partitions of `topic` that have a replica without a shard. Skips most of those that `before` has unchanged.
    fn unplaced<'a>(&self, topic: &'a Topic, before: Option<&'a Topic>) -> Vec<Unplaced<'a>> {
        let changed = topic.partitions_unshared_with(before);
        let unplaced = changed.filter_map(|(id, state)| {
            let tables = state.replicas.iter().filter_map(|node| self.get(*node));
            let mut lacking = tables.filter(|table| table.get(id).is_none());
            let shard_count = lacking.next()?.shard_count();
            Some(Unplaced {
                topic,
                id,
                state,
                shard_count,
            })
        });
        unplaced.collect()
    }

    /// Places the leaders of all brokers first, so that each follower can aim at its leader's shard.
    fn place(&mut self, mut unplaced: Vec<Unplaced<'_>>) {
        let preferred = preference::choose(&self.0, &mut unplaced);
        for role in [Some(Role::PreferredLeader), Some(Role::Follower), None] {
            let mut by_broker = BTreeMap::<NodeId, Vec<Newcomer<'_>>>::new();
            for (partition, preferred) in unplaced.iter().zip(&preferred) {
                let Unplaced { topic, id, .. } = *partition;
                let tables = (partition.state.replicas.iter()).filter_map(|node| self.get(*node));
                for table in tables.filter(|table| table.get(id).is_none()) {
                    if Role::of(partition.state, table.node()) == role {
                        let of_peer = partition.shard_of_peer(&self.0, table.shard_count());
                        let shard = of_peer.unwrap_or(ShardId(preferred.0 % table.shard_count()));
                        let newcomers = by_broker.entry(table.node()).or_default();
                        newcomers.push(Newcomer { topic, id, shard });
                    }
                }
            }
            for (node, mut newcomers) in by_broker {
                let table = Arc::make_mut(&mut self.0).get_mut(&node);
                let table = Arc::make_mut(table.expect("only brokers with a table have newcomers"));
                if let Some(role) = role {
                    evening::even_out(table, role, &mut newcomers);
                }
                for Newcomer { topic, id, shard } in newcomers {
                    table.insert(topic, id, shard);
                }
            }
        }
    }
}

/// The table of a broker that has none yet, with the replicas whose shards are already decided.
fn first_table(
    broker: &Registration,
    earlier: &MetadataImage,
    records: &[MetadataRecord],
    image: &MetadataImage,
) -> ShardTable {
    let mut table = ShardTable::empty(broker);
    let stored = records.iter().find_map(|record| match record {
        MetadataRecord::ShardsSet(stored) if stored.node == broker.node => Some(stored.as_ref()),
        _ => None,
    });
    let known = earlier.nodes().broker(broker.node);
    let decided: Vec<(TopicPartition, ShardId)> = if let Some(ShardsRecord { shards, .. }) = stored
    {
        Vec::from_iter(shards.iter().map(|(id, shard)| (*id, ShardId(*shard))))
    } else if known.is_some_and(|known| table.is_of(known)) {
        // The level has risen while the broker runs. The broker may have had a replica of any partition that has lost one.
        (earlier.topics())
            .flat_map(|topic| topic.partitions_from(0))
            .filter(|(_, state)| {
                state.replicas.contains(&broker.node) || state.has_removed_replicas()
            })
            .map(|(id, _)| (id, placement::owner_of(id, table.shard_count())))
            .collect()
    } else {
        Vec::new()
    };
    for (id, shard) in decided {
        if let Some(topic) = image.topic_by_id(id.topic)
            && topic.partition(id.partition).is_some()
            && shard.0 < table.shard_count()
            && table.get(id).is_none()
        {
            table.insert(topic, id, shard);
        }
    }
    table
}
