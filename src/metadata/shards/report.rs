//! The shards of one broker's replicas, as the broker reports them to tools.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::image::MetadataImage;
use corelog_base::model::{NodeId, ShardId, placement};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardReport {
    pub shard_count: u16,
    /// By topic name and partition. Also has the partitions whose shard is already decided in case the broker gets a replica.
    shards: BTreeMap<String, BTreeMap<i32, ShardId>>,
}

impl ShardReport {
    /// `None` if `node` is not a registered broker.
    pub fn of(image: &MetadataImage, node: NodeId) -> Option<Self> {
        let shard_count = image.nodes().broker(node)?.shard_count.max(1);
        let (table, mut shards) = (image.shard_tables().get(node), BTreeMap::new());
        for topic in image.topics() {
            let listed = topic.partitions_from(0).filter_map(|(id, _)| {
                let computed = || Some(placement::owner_of(id, shard_count));
                let shard = table.map_or_else(computed, |table| table.get(id))?;
                Some((id.partition.0, shard))
            });
            let listed: BTreeMap<_, _> = listed.collect();
            shards.extend((!listed.is_empty()).then(|| (topic.name.to_string(), listed)));
        }
        Some(Self {
            shard_count,
            shards,
        })
    }

    pub fn shard_of(&self, topic: &str, partition: i32) -> Option<ShardId> {
        self.shards.get(topic)?.get(&partition).copied()
    }

    /// Each partition's topic, index and shard.
    pub fn entries(&self) -> impl Iterator<Item = (&str, i32, ShardId)> {
        self.shards.iter().flat_map(|(topic, shards)| {
            (shards.iter()).map(move |(partition, shard)| (topic.as_str(), *partition, *shard))
        })
    }

    /// A line with the shard count, and then one line `TOPIC PARTITION:SHARD ...` for each topic.
    pub fn encode(&self) -> String {
        let mut text = self.shard_count.to_string();
        for (topic, shards) in &self.shards {
            text.extend(["\n", topic]);
            for (partition, shard) in shards {
                write!(text, " {partition}:{}", shard.0).expect("a string grows");
            }
        }
        text
    }

    /// `None` if `text` is malformed or names a shard that the broker lacks.
    pub fn decode(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let shard_count = lines.next()?.parse().ok().filter(|count| *count > 0)?;
        let entry = |word: &str| {
            let (partition, shard) = word.split_once(':')?;
            let shard = shard.parse().ok().filter(|shard| *shard < shard_count)?;
            Some((partition.parse().ok()?, ShardId(shard)))
        };
        let topic = |line: &str| {
            let (name, entries) = line.split_once(' ')?;
            let entries: Option<_> = entries.split(' ').map(entry).collect();
            Some((name.to_owned(), entries?))
        };
        Some(Self {
            shard_count,
            shards: lines.map(topic).collect::<Option<_>>()?,
        })
    }
}
