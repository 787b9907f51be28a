//! The differences between two metadata images.

use std::sync::Arc;

use super::partition::Partition;
use super::topic::Topic;
use corelog_base::model::{NodeId, TopicPartition};

/// The differences between an image and an earlier image. A shard applies them to follow the metadata.
#[derive(Clone, Debug, Default)]
pub struct MetadataDelta {
    pub topics: Vec<TopicChange>,
    /// The dynamic config of a broker or the cluster-wide default changed. This may change the defaults of every topic.
    pub broker_settings_changed: bool,
}

/// One topic before and after a change. At least one of the two is `Some`.
#[derive(Clone, Debug)]
pub struct TopicChange {
    pub before: Option<Arc<Topic>>,
    pub after: Option<Arc<Topic>>,
}

/// A partition whose state has changed, for example its leader, epochs, replicas or ISR.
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
    /// The partitions that gained a replica on `node` in this change, each with its topic. This includes a replica that was removed and added again.
    pub fn new_replicas(
        &self,
        node: NodeId,
    ) -> impl Iterator<Item = (&Arc<Topic>, TopicPartition)> {
        replicas_only_in(self.after.as_ref(), self.before.as_deref(), node)
    }

    /// The partitions whose replica on `node` a reassignment has removed, each with its topic. This includes a replica that was then added again.
    pub fn removed_replicas(
        &self,
        node: NodeId,
    ) -> impl Iterator<Item = (&Arc<Topic>, TopicPartition)> {
        let before = self.before.as_ref().filter(|_| self.after.is_some());
        replicas_only_in(before, self.after.as_deref(), node)
    }

    /// The partitions that exist both before and after, and whose state differs.
    pub fn changed_partitions(&self) -> impl Iterator<Item = PartitionChange<'_>> {
        let versions = self.before.as_deref().zip(self.after.as_deref());
        versions.into_iter().flat_map(|(old, new)| {
            old.partitions_unshared_with(Some(new))
                .filter_map(|(id, before)| {
                    let after = new.partition(id.partition)?;
                    (before != after).then_some(PartitionChange { id, before, after })
                })
        })
    }

    /// The topic with all its partitions, if it was deleted.
    pub fn deleted(&self) -> Option<&Arc<Topic>> {
        if self.after.is_none() {
            self.before.as_ref()
        } else {
            None
        }
    }

    /// The topic, if it exists both before and after and its config changed.
    pub fn reconfigured(&self) -> Option<&Arc<Topic>> {
        let (before, after) = (self.before.as_ref()?, self.after.as_ref()?);
        (before.overrides != after.overrides).then_some(after)
    }
}

/// The partitions of `topic` whose replica on `node` does not exist in `other`, which is another version of the same topic.
fn replicas_only_in<'a>(
    topic: Option<&'a Arc<Topic>>,
    other: Option<&'a Topic>,
    node: NodeId,
) -> impl Iterator<Item = (&'a Arc<Topic>, TopicPartition)> {
    let epoch_in_other =
        move |id: TopicPartition| other?.partition(id.partition)?.assignment_epoch(node);
    topic.into_iter().flat_map(move |topic| {
        topic
            .partitions_unshared_with(other)
            .filter_map(move |(id, state)| {
                let epoch = state.assignment_epoch(node)?;
                (epoch_in_other(id) != Some(epoch)).then_some((topic, id))
            })
    })
}
