//! Assigns the replicas of new partitions to brokers, and validates explicit assignments. `BrokerLoads` chooses the brokers.
//! A draining broker (all its log directories are cordoned) gets no new replicas.

use crate::error::LayoutError;
use corelog_base::model::NodeId;
use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_metadata::placement::BrokerLoads;
use corelog_metadata::{MetadataImage, Partition, PartitionRecord};

/// Whether `node` must get no new replicas, because `cordoned.log.dirs` names all of its online log directories.
pub fn is_draining(image: &MetadataImage, node: NodeId) -> bool {
    image.is_draining(node)
}

pub(super) struct Placement {
    /// The replica counts of the brokers that can get new replicas. That excludes draining brokers, whose log directories are all cordoned.
    loads: BrokerLoads,
    draining: Vec<NodeId>,
    partition_count: usize,
}

impl Placement {
    pub fn of(image: &MetadataImage) -> Self {
        let registered = image.nodes().brokers();
        let (draining, open): (Vec<_>, Vec<_>) =
            registered.partition(|broker| is_draining(image, broker.node));
        Self {
            loads: BrokerLoads::of(image, &open),
            draining: draining.iter().map(|broker| broker.node).collect(),
            partition_count: image.replica_counts().partition_count(),
        }
    }

    /// The number of registered brokers that can get new replicas, that is, whose log directories are not all cordoned.
    pub fn broker_count(&self) -> usize {
        self.loads.broker_count()
    }

    /// Adds new partitions to the per-broker replica counts, so that the next placement takes them into account.
    pub fn count(&mut self, partitions: &[PartitionRecord]) {
        self.partition_count += partitions.len();
        for partition in partitions {
            self.loads
                .count(partition.replicas.iter().copied().map(NodeId));
        }
    }

    /// Checks, before any of them is built, that `more` partitions fit within the cluster's limit. The limit exists because every broker
    /// holds the metadata of all partitions.
    pub fn check_room(&self, more: usize) -> Result<(), LayoutError> {
        if self.partition_count + more > PARTITIONS_PER_CLUSTER_MAX {
            return Err(LayoutError::TooManyPartitions);
        }
        Ok(())
    }

    /// Places `count` new partitions for a topic whose existing partitions are `present`.
    pub fn spread<'a>(
        &self,
        present: impl IntoIterator<Item = &'a Partition>,
        count: usize,
        replication_factor: i16,
    ) -> Result<Vec<PartitionRecord>, LayoutError> {
        let brokers = self.broker_count();
        if replication_factor < 1 {
            return Err(LayoutError::ReplicationFactor);
        }
        if replication_factor as usize > brokers && !self.draining.is_empty() {
            return Err(LayoutError::TooManyDraining {
                wanted: replication_factor,
                brokers,
            });
        }
        if replication_factor as usize > brokers {
            return Err(LayoutError::TooFewBrokers {
                wanted: replication_factor,
                brokers,
            });
        }
        self.check_room(count)?;
        let leaders = Vec::from_iter(present.into_iter().map(|partition| partition.replicas[0]));
        let placed = self
            .loads
            .spread(&leaders, count, replication_factor as usize)
            .ok_or(LayoutError::AllFenced)?;
        placed
            .iter()
            .map(|replicas| self.assigned(replicas, replicas.len()))
            .collect()
    }

    /// Validates `replicas` and builds a new partition from them. The unfenced replicas form the ISR, and the first of those is the leader.
    pub fn assigned(
        &self,
        replicas: &[NodeId],
        replication_factor: usize,
    ) -> Result<PartitionRecord, LayoutError> {
        let mut serving = Vec::new();
        for (index, &replica) in replicas.iter().enumerate() {
            if self.draining.contains(&replica) {
                return Err(LayoutError::Draining(replica));
            }
            let is_fenced = self
                .loads
                .is_fenced(replica)
                .ok_or(LayoutError::UnknownBroker(replica))?;
            if replicas[..index].contains(&replica) {
                return Err(LayoutError::BrokerTwice(replica));
            }
            serving.extend((!is_fenced).then_some(replica));
        }
        match serving.first() {
            _ if replicas.is_empty() => Err(LayoutError::NoBroker),
            _ if replicas.len() != replication_factor => Err(LayoutError::UnequalReplicas),
            None => Err(LayoutError::AssignedFenced),
            Some(_) => Ok((&Partition {
                replicas: replicas.to_vec(),
                ..Partition::new(serving)
            })
                .into()),
        }
    }

    /// Picks an unfenced, non-faulty broker for one more replica of a partition that has `replicas`.
    pub fn add_follower(&mut self, replicas: &[NodeId]) -> Option<NodeId> {
        self.loads.add_follower(replicas)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use corelog_base::config::CORDONED_LOG_DIRS;
    use corelog_metadata::{ClusterId, MetadataRecord, NodeRecord, Registration};

    /// Brokers 0 to 5 in three racks: 0 and 1 share a rack, and so on.
    fn six_brokers() -> Placement {
        Placement::of(&image_of_six())
    }

    fn image_of_six() -> MetadataImage {
        let broker = |id| Registration::example(NodeId(id), Some(format!("rack-{}", id / 2)));
        let records: Vec<_> = (0..6)
            .map(|id| NodeRecord::BrokerRegistered(broker(id)).into())
            .collect();
        MetadataImage::new(ClusterId::from_bits(1))
            .apply(&records)
            .unwrap()
    }

    fn racks(brokers: impl Iterator<Item = i32>) -> usize {
        brokers.map(|it| it / 2).collect::<BTreeSet<_>>().len()
    }

    #[test]
    fn leaders_and_replicas_are_spread_over_brokers_and_racks() {
        let partitions = six_brokers().spread(&[], 60, 3).unwrap();
        assert_eq!(racks(partitions[..3].iter().filter_map(|it| it.leader)), 3);
        assert!(
            partitions
                .iter()
                .all(|it| racks(it.replicas.iter().copied()) == 3 && it.isr.len() == 3)
        );
        for node in 0..6 {
            let held = partitions.iter().filter(|it| it.replicas.contains(&node));
            let led = partitions.iter().filter(|it| it.leader == Some(node));
            assert_eq!((led.count(), held.count()), (10, 30));
        }
    }

    #[test]
    fn a_draining_broker_gets_no_replicas() {
        let cordon = MetadataRecord::BrokerSettingsReplaced {
            node_id: Some(2),
            settings: vec![(CORDONED_LOG_DIRS.into(), "*".into())],
        };
        let mut placement = Placement::of(&image_of_six().apply(&[cordon]).unwrap());
        let partitions = placement.spread(&[], 30, 3).unwrap();
        assert!(
            partitions
                .iter()
                .all(|partition| !partition.replicas.contains(&2))
        );
        assert_eq!(placement.add_follower(&[0, 1, 3, 4, 5].map(NodeId)), None);
        assert_eq!(
            placement.assigned(&[NodeId(2)], 1),
            Err(LayoutError::Draining(NodeId(2)))
        );
        assert!(matches!(
            placement.spread(&[], 1, 6),
            Err(LayoutError::TooManyDraining { brokers: 5, .. })
        ));
    }

    #[test]
    fn single_partition_topics_rotate_over_the_unfenced_brokers() {
        let fenced = NodeRecord::BrokerRegistered(Registration {
            is_fenced: true,
            ..Registration::example(NodeId(0), Some("rack-0".into()))
        });
        let mut placement = Placement::of(&image_of_six().apply(&[fenced.into()]).unwrap());
        let mut leaders = [0; 6];
        for _ in 0..10 {
            let partitions = placement.spread(&[], 1, 1).unwrap();
            leaders[partitions[0].replicas[0] as usize] += 1;
            placement.count(&partitions);
        }
        assert_eq!(leaders, [0, 2, 2, 2, 2, 2]);
        assert_eq!(
            placement.assigned(&[NodeId(0)], 1),
            Err(LayoutError::AssignedFenced)
        );
        assert_eq!(
            placement
                .assigned(&[NodeId(0), NodeId(4)], 2)
                .unwrap()
                .leader,
            Some(4)
        );
        assert_eq!(
            placement.spread(&[], 1, 7),
            Err(LayoutError::TooFewBrokers {
                wanted: 7,
                brokers: 6
            })
        );
    }
}
