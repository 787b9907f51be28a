//! Raises a topic to the default replication factor, if it took that default while too few brokers
//! were available. The replicas are added by a reassignment, so `min.insync.replicas` rises only
//! after they have caught up.

use std::collections::BTreeMap;
use std::time::Duration;

use super::placement::Placement;
use super::planner::Basis;
use crate::command::{NewTopic, NewTopicLayout};
use corelog_base::config::BrokerConfig;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_metadata::{
    ClusterLevel, Growth, ImageVersion, MetadataImage, MetadataRecord, Partition,
};

/// The most partitions that grow at the same time, because each copies its whole log.
const GROWING_PARTITIONS_MAX: usize = 64;

/// The shortest time between two searches, each of which visits every topic.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);

/// The record that makes a new topic grow, if `created` gives it less than the whole default.
pub(super) fn of_new_topic(
    image: &MetadataImage,
    config: &BrokerConfig,
    topic: &NewTopic,
    created: &MetadataRecord,
) -> Option<MetadataRecord> {
    let MetadataRecord::TopicCreated {
        topic_id,
        partitions,
        ..
    } = created
    else {
        return None;
    };
    let takes_default = matches!(
        topic.layout,
        NewTopicLayout::Counts {
            replication_factor: -1,
            ..
        }
    );
    let whole = config.replication.default_factor(usize::MAX).unsigned_abs();
    let grows = takes_default
        && partitions.first()?.replicas.len() < whole.into()
        && !is_internal(&topic.name)
        && image.level() >= ClusterLevel::SafeDefaults;
    grows.then(|| Growth::to(whole).into_record(TopicId(uuid::Uuid::from_u128(*topic_id))))
}

/// New partitions get the replication factor of partition 0, so they grow only if partition 0 does.
pub(super) fn of_added_partitions(
    image: &MetadataImage,
    added: &MetadataRecord,
) -> Option<MetadataRecord> {
    let MetadataRecord::PartitionsAdded {
        topic_id,
        partitions,
    } = added
    else {
        return None;
    };
    let topic = image.topic_by_id(TopicId(uuid::Uuid::from_u128(*topic_id)))?;
    let mut growth = topic.growth.as_deref()?.clone();
    if growth.target_of(PartitionIndex(0)).is_some() {
        return None;
    }
    for index in (topic.partition_count()..).take(partitions.len()) {
        growth.exempt(PartitionIndex(index));
    }
    Some(growth.into_record(topic.id))
}

/// Ends the growth of the partitions whose number of replicas a reassignment or a cancellation changes.
pub(super) fn after_reassignments(
    image: &MetadataImage,
    changed: &BTreeMap<TopicPartition, Partition>,
) -> Vec<MetadataRecord> {
    let mut growths = BTreeMap::new();
    for (id, after) in changed {
        if let Some(topic) = image.topic_by_id(id.topic)
            && let Some(growth) = topic.growth.as_deref()
            && let Some(before) = topic.partition(id.partition)
            && before.target_replicas().len() != after.target_replicas().len()
        {
            let growth = growths.entry(id.topic).or_insert_with(|| growth.clone());
            growth.exempt(id.partition);
        }
    }
    let records = growths.into_iter();
    records
        .map(|(topic, growth)| growth.into_record(topic))
        .collect()
}

/// The active controller's search for partitions that can grow.
#[derive(Default)]
pub struct GrowthSearch {
    /// The last image in which no partition could grow.
    exhausted: Option<ImageVersion>,
    due_at: Monotonic,
}

impl GrowthSearch {
    /// Returns the records that start the next reassignments.
    pub fn advance(&mut self, basis: &Basis, now: Monotonic) -> Vec<MetadataRecord> {
        if self.exhausted == Some(basis.image.version()) || now < self.due_at {
            return Vec::new();
        }
        let records = add_replicas(basis);
        self.exhausted = records.is_empty().then_some(basis.image.version());
        self.due_at = now + SEARCH_INTERVAL;
        records
    }
}

fn add_replicas(Basis { image, config, .. }: &Basis) -> Vec<MetadataRecord> {
    if image.nodes().brokers().count() == 1 {
        return Vec::new();
    }
    let short = || {
        let topics = image.topics().filter(|topic| topic.growth.is_some());
        topics.flat_map(|topic| {
            topic.partitions_from(0).filter_map(move |(id, state)| {
                let count = topic.growth.as_ref()?.target_of(id.partition)?;
                (state.replication_factor() < count).then_some((topic, id, state, count))
            })
        })
    };
    let moving = short().filter(|(_, _, state, _)| state.is_reassigning());
    let free_count = GROWING_PARTITIONS_MAX.saturating_sub(moving.count());
    let mut placement = Placement::of(image);
    let grown = short().filter_map(|(topic, id, before, count)| {
        let has_source = image.nodes().serves(before.leader?) && !before.has_unverified_leader();
        if before.is_reassigning() || !has_source {
            return None;
        }
        let mut target = before.replicas.clone();
        while target.len() < count
            && let Some(node) = placement.add_follower(&target)
        {
            target.push(node);
        }
        if target == before.replicas {
            return None;
        }
        let config = config.topic_config(&topic.overrides).ok()?;
        let nodes = image.nodes().for_partition(id);
        let after = before.reassigned(&target, config.min_in_sync_count(target.len()), &nodes)?;
        Some(MetadataRecord::setting(id, &after))
    });
    grown.take(free_count).flatten().collect()
}

#[cfg(test)]
mod tests;
