//! Counts the replicas of each broker. The image keeps the counts current, so that placing a new topic does not visit every partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::delta::TopicChange;
use super::topic::Topic;
use corelog_base::model::NodeId;

/// The replica counts of all brokers. A count of 0 is removed from its map, so equal images have equal maps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaCounts {
    partition_count: usize,
    replicas: BTreeMap<NodeId, usize>,
    preferred: BTreeMap<NodeId, usize>,
    successions: BTreeMap<(NodeId, NodeId), usize>,
}

impl ReplicaCounts {
    pub fn partition_count(&self) -> usize {
        self.partition_count
    }

    pub fn replica_count(&self, node: NodeId) -> usize {
        self.replicas.get(&node).copied().unwrap_or(0)
    }

    /// The number of partitions whose preferred leader is `node`.
    pub fn preferred_count(&self, node: NodeId) -> usize {
        self.preferred.get(&node).copied().unwrap_or(0)
    }

    /// How many partitions have each pair of brokers as their first and second replica (the preferred leader and the broker that takes over).
    pub fn successions(&self) -> &BTreeMap<(NodeId, NodeId), usize> {
        &self.successions
    }

    /// Updates `counts` for `change`. Does not clone the shared counts if no replica list has changed.
    pub(super) fn follow(counts: &mut Arc<Self>, change: &TopicChange) {
        let (before, after) = (change.before.as_deref(), change.after.as_deref());
        for (topic, other, step) in [(before, after, -1), (after, before, 1)] {
            for replicas in lists_only_in(topic, other) {
                Arc::make_mut(counts).count(replicas, step);
            }
        }
    }

    pub(super) fn count(&mut self, replicas: &[NodeId], step: isize) {
        self.partition_count = self
            .partition_count
            .checked_add_signed(step)
            .expect("only counted replicas are removed");
        for replica in replicas {
            add(&mut self.replicas, *replica, step);
        }
        if let [first, ..] = *replicas {
            add(&mut self.preferred, first, step);
        }
        if let [first, second, ..] = *replicas {
            add(&mut self.successions, (first, second), step);
        }
    }
}

/// The replica lists of `topic` that differ from those in `other`, which is another version of the same topic.
fn lists_only_in<'a>(
    topic: Option<&'a Topic>,
    other: Option<&'a Topic>,
) -> impl Iterator<Item = &'a [NodeId]> {
    let partitions = topic
        .into_iter()
        .flat_map(move |topic| topic.partitions_unshared_with(other));
    partitions.filter_map(move |(id, state)| {
        let others = other.and_then(|other| other.partition(id.partition));
        others
            .is_none_or(|others| others.replicas != state.replicas)
            .then_some(&state.replicas[..])
    })
}

fn add<K: Ord + Copy>(counts: &mut BTreeMap<K, usize>, key: K, step: isize) {
    let count = counts.entry(key).or_default();
    *count = count
        .checked_add_signed(step)
        .expect("only counted replicas are removed");
    if *count == 0 {
        counts.remove(&key);
    }
}

#[cfg(test)]
mod tests {
    use crate::{ClusterId, MetadataImage, MetadataRecord, Partition, PartitionRecord};
    use corelog_base::model::NodeId;

    fn on(replicas: &[i32]) -> PartitionRecord {
        (&Partition::new(replicas.iter().copied().map(NodeId).collect())).into()
    }

    #[test]
    fn the_counts_after_each_change_equal_those_of_a_snapshot() {
        let created = |topic_id, partitions| MetadataRecord::TopicCreated {
            topic_id,
            name: format!("t{topic_id}"),
            partitions,
            settings: Vec::new(),
        };
        let added = MetadataRecord::PartitionsAdded {
            topic_id: 1,
            partitions: vec![on(&[2, 1]); 30],
        };
        let moved = MetadataRecord::PartitionChanged {
            topic_id: 1,
            index: 70,
            partition: Box::new(on(&[3])),
        };
        let mut image = MetadataImage::new(ClusterId::from_bits(1));
        for (record, expected) in [
            (created(1, vec![on(&[1, 2]); 100]), (100, 100, 100)),
            (created(2, vec![on(&[2, 1])]), (101, 101, 100)),
            (added, (131, 131, 100)),
            (moved, (131, 130, 99)),
            (MetadataRecord::TopicDeleted { topic_id: 1 }, (1, 1, 0)),
        ] {
            image = image.apply(&[record]).unwrap();
            let (counts, node) = (image.replica_counts(), NodeId(1));
            assert_eq!(
                (
                    counts.partition_count(),
                    counts.replica_count(node),
                    counts.preferred_count(node)
                ),
                expected
            );
            assert_eq!(
                MetadataImage::from_records(&image.to_records()).unwrap(),
                image
            );
        }
    }
}
