use std::sync::Arc;

use super::partition::Partition;
use super::topic::Topic;
use crate::model::{NodeId, TopicPartition};

/// What is different between an image and an earlier one: what a shard must do to follow.
#[derive(Clone, Debug, Default)]
pub struct MetadataDelta {
    pub topics: Vec<TopicChange>,
    /// Online settings of this broker or of all brokers changed, and with them perhaps every topic's defaults.
    pub broker_settings_changed: bool,
}

/// One topic before and after; at least one of them is there.
#[derive(Clone, Debug)]
pub struct TopicChange {
    pub before: Option<Arc<Topic>>,
    pub after: Option<Arc<Topic>>,
}

/// A partition whose leader, epochs, replicas or in-sync replicas are not what they were.
#[derive(Clone, Copy, Debug)]
pub struct PartitionChange<'a> {
    pub id: TopicPartition,
    pub before: &'a Partition,
    pub after: &'a Partition,
}

impl MetadataDelta {
    pub fn deleted_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.iter().filter_map(TopicChange::deleted)
    }

    pub fn created_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let created = self.topics.iter().filter(|it| it.before.is_none());
        created.filter_map(|it| it.after.as_ref())
    }
}

impl TopicChange {
    /// The partitions of which `node` has a copy now and had none, with the topic that they belong to.
    pub fn new_copies(&self, node: NodeId) -> impl Iterator<Item = (&Arc<Topic>, TopicPartition)> {
        let had = move |id: TopicPartition| {
            self.before
                .iter()
                .filter_map(|it| it.partition(id.partition))
                .any(|it| it.replicas.contains(&node))
        };
        self.after.iter().flat_map(move |topic| {
            topic
                .partitions_from(0)
                .filter(move |(id, it)| it.replicas.contains(&node) && !had(*id))
                .map(move |(id, _)| (topic, id))
        })
    }

    /// Of the partitions that are there before and after, those that differ.
    pub fn changed_partitions(&self) -> impl Iterator<Item = PartitionChange<'_>> {
        let before = self.before.iter().flat_map(|it| it.partitions_from(0));
        let after = self.after.iter().flat_map(|it| &it.partitions);
        let both = before
            .zip(after)
            .map(|((id, before), after)| PartitionChange { id, before, after });
        both.filter(|it| it.before != it.after)
    }

    /// The topic that is gone, with all its partitions.
    pub fn deleted(&self) -> Option<&Arc<Topic>> {
        if self.after.is_none() {
            self.before.as_ref()
        } else {
            None
        }
    }

    /// The topic, if its settings changed while it existed.
    pub fn reconfigured(&self) -> Option<&Arc<Topic>> {
        let (before, after) = (self.before.as_ref()?, self.after.as_ref()?);
        (before.overrides != after.overrides).then_some(after)
    }
}
