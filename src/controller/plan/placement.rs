//! Assigns the replicas of new partitions to brokers.
//!
//! The leader is the broker that leads the fewest partitions of the topic. Ties go to the broker whose rack leads the fewest partitions of
//! the topic, and then to the broker that leads the fewest partitions overall. Followers go to other racks where possible. The second
//! replica takes over when the leader fails, so the second replicas of one leader's partitions are spread over the other brokers.
//! A draining broker gets no new replicas. A faulty broker gets one only if the partition needs more brokers than are sound.
//! `shard_spread` then decides which partition gets which of these replica lists.

use std::collections::BTreeMap;

use super::shard_spread;
use crate::error::LayoutError;
use corelog_base::config::is_cordoned;
use corelog_base::model::NodeId;
use corelog_base::model::limits::PARTITIONS_PER_CLUSTER_MAX;
use corelog_metadata::{MetadataImage, Partition, PartitionRecord};

/// Whether `node` must get no new replicas.
pub fn is_draining(image: &MetadataImage, node: NodeId) -> bool {
    is_cordoned(&image.broker_settings(Some(node)))
}

#[derive(Clone)]
pub(super) struct Placement {
    /// The brokers that are not draining, sorted by node id.
    brokers: Vec<Load>,
    draining: Vec<NodeId>,
    partition_count: usize,
    /// The number of partitions for each pair of first and second replica.
    successions: BTreeMap<(NodeId, NodeId), usize>,
}

#[derive(Clone, Copy)]
struct Load {
    node: NodeId,
    /// Identifies the rack by the index of its first broker in `brokers`.
    rack: usize,
    is_fenced: bool,
    is_faulty: bool,
    shard_count: u16,
    leader_count: usize,
    replica_count: usize,
}

impl Placement {
    pub fn of(image: &MetadataImage) -> Self {
        let counts = image.replica_counts();
        let registered = image.nodes().brokers();
        let (draining, open): (Vec<_>, Vec<_>) =
            registered.partition(|broker| is_draining(image, broker.node));
        let brokers = open.iter().map(|broker| Load {
            node: broker.node,
            rack: open
                .iter()
                .take_while(|other| other.rack != broker.rack)
                .count(),
            is_fenced: broker.is_fenced,
            is_faulty: image.nodes().fault(broker.node).is_some(),
            shard_count: broker.shard_count,
            leader_count: counts.preferred_count(broker.node),
            replica_count: counts.replica_count(broker.node),
        });
        Self {
            brokers: brokers.collect(),
            draining: draining.iter().map(|broker| broker.node).collect(),
            partition_count: counts.partition_count(),
            successions: counts.successions().clone(),
        }
    }

    /// The number of registered brokers that are not draining.
    pub fn broker_count(&self) -> usize {
        self.brokers.len()
    }

    /// Adds planned partitions to the load counts.
    pub fn count(&mut self, partitions: &[PartitionRecord]) {
        for partition in partitions {
            self.count_one(partition.replicas.iter().copied().map(NodeId));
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
        let brokers = self.brokers.len();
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
        let (mut led_by_broker, mut led_by_rack) = (vec![0; brokers], vec![0; brokers]);
        let present = present.into_iter();
        let present: Vec<_> = present.map(|partition| &partition.replicas[..]).collect();
        for at in present
            .iter()
            .filter_map(|replicas| self.position(replicas[0]))
        {
            led_by_broker[at] += 1;
            led_by_rack[self.brokers[at].rack] += 1;
        }
        let mut placed = self.clone();
        let place_one = |_| {
            let serving = placed
                .brokers
                .iter()
                .enumerate()
                .filter(|(_, it)| !it.is_fenced);
            let least = serving.min_by_key(|(at, it)| {
                (
                    it.is_faulty,
                    led_by_broker[*at],
                    led_by_rack[it.rack],
                    it.leader_count,
                )
            });
            let (at, leader) = least.ok_or(LayoutError::AllFenced)?;
            led_by_broker[at] += 1;
            led_by_rack[leader.rack] += 1;
            let replicas = placed.with_followers(at, replication_factor as usize);
            placed.count_one(replicas.iter().copied());
            Ok(replicas)
        };
        let new = (0..count)
            .map(place_one)
            .collect::<Result<_, LayoutError>>()?;
        let shard_counts = self
            .brokers
            .iter()
            .map(|load| (load.node, load.shard_count));
        shard_spread::reorder(&shard_counts.collect(), &present, new)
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
            let at = self
                .position(replica)
                .ok_or(LayoutError::UnknownBroker(replica))?;
            if replicas[..index].contains(&replica) {
                return Err(LayoutError::BrokerTwice(replica));
            }
            serving.extend((!self.brokers[at].is_fenced).then_some(replica));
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

    /// Picks a sound, unfenced broker for one more replica of a partition that has `replicas`.
    pub fn add_follower(&mut self, replicas: &[NodeId]) -> Option<NodeId> {
        let racks: Vec<_> = self
            .brokers
            .iter()
            .filter(|it| replicas.contains(&it.node))
            .map(|it| it.rack)
            .collect();
        let free = self
            .brokers
            .iter_mut()
            .filter(|it| !it.is_fenced && !it.is_faulty && !replicas.contains(&it.node));
        let least = free.min_by_key(|it| (racks.contains(&it.rack), it.replica_count))?;
        least.replica_count += 1;
        Some(least.node)
    }

    fn with_followers(&self, leader: usize, replication_factor: usize) -> Vec<NodeId> {
        let mut free = self.brokers.clone();
        free.rotate_left(leader);
        let mut in_rack = vec![0; free.len()];
        let mut next = 0;
        let take_one = |index| {
            let taken = free.remove(next);
            in_rack[taken.rack] += 1;
            let burden = |at: &usize| {
                (
                    free[*at].is_faulty,
                    in_rack[free[*at].rack],
                    free[*at].is_fenced,
                    self.successions
                        .get(&(taken.node, free[*at].node))
                        .filter(|_| index == 0),
                    free[*at].replica_count - free[*at].leader_count,
                )
            };
            next = (0..free.len()).min_by_key(burden).unwrap_or(0);
            taken.node
        };
        (0..replication_factor).map(take_one).collect()
    }

    fn count_one(&mut self, replicas: impl Iterator<Item = NodeId>) {
        self.partition_count += 1;
        let mut first = None;
        for (index, replica) in replicas.enumerate() {
            let first = *first.get_or_insert(replica);
            if index == 1 {
                *self.successions.entry((first, replica)).or_default() += 1;
            }
            if let Some(at) = self.position(replica) {
                self.brokers[at].leader_count += usize::from(index == 0);
                self.brokers[at].replica_count += 1;
            }
        }
    }

    fn position(&self, node: NodeId) -> Option<usize> {
        self.brokers.binary_search_by_key(&node, |it| it.node).ok()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use corelog_base::config::CORDONED_LOG_DIRS;
    use corelog_base::model::placement::owner_of;
    use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};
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
        let mut placement = six_brokers();
        let partitions = placement.spread(&[], 60, 3).unwrap();
        assert_eq!(racks(partitions[..3].iter().filter_map(|it| it.leader)), 3);
        assert!(
            partitions
                .iter()
                .all(|it| racks(it.replicas.iter().copied()) == 3 && it.isr.len() == 3)
        );
        placement.count(&partitions);
        assert!(
            placement
                .brokers
                .iter()
                .all(|it| (it.leader_count, it.replica_count) == (10, 30))
        );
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
    fn topics_of_one_partition_go_round_the_brokers_that_serve() {
        let mut placement = six_brokers();
        placement.brokers[0].is_fenced = true;
        for _ in 0..10 {
            placement.count(&placement.spread(&[], 1, 1).unwrap());
        }
        let leaders: Vec<_> = placement.brokers.iter().map(|it| it.leader_count).collect();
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

    #[test]
    fn what_a_lost_broker_led_is_shared_by_all_brokers_of_the_other_racks() {
        let mut placement = six_brokers();
        for count in [10, 7, 7] {
            placement.count(&placement.spread(&[], count, 3).unwrap());
        }
        assert_eq!(placement.successions.len(), 6 * 4);
        let counts: Vec<_> = placement
            .brokers
            .iter()
            .map(|it| (it.leader_count, it.replica_count))
            .collect();
        // Spreading the second replicas may leave a broker with one replica more or less than its share.
        assert!(
            counts.iter().all(|it| matches!(it, (4, 11..=13))),
            "{counts:?}"
        );
    }

    /// The first `broker_count` brokers, in one rack unless `has_racks`.
    fn with_shards(broker_count: usize, shard_count: u16, has_racks: bool) -> Placement {
        let mut placement = six_brokers();
        placement.brokers.truncate(broker_count);
        for load in &mut placement.brokers {
            load.shard_count = shard_count;
            load.rack *= usize::from(has_racks);
        }
        placement
    }

    /// For each shard of a broker that has any: how many partitions have one of their first `depth` replicas there.
    fn per_shard(partitions: &[PartitionRecord], shard_count: u16, depth: usize) -> Vec<usize> {
        let mut counts = BTreeMap::new();
        for (index, record) in (0..).zip(partitions) {
            let partition = TopicPartition {
                topic: TopicId(uuid::Uuid::from_u64_pair(1, 0x5eed)),
                partition: PartitionIndex(index),
            };
            for broker in &record.replicas[..depth] {
                let shard = owner_of(partition, shard_count);
                *counts.entry((broker, shard)).or_insert(0) += 1;
            }
        }
        counts.into_values().collect()
    }

    #[test]
    fn a_broker_leads_and_follows_on_all_its_shards_whatever_their_number() {
        for (broker_count, has_racks) in [(3, false), (4, false), (6, false), (6, true)] {
            for shard_count in [2, 6, 7, 15, 63] {
                let case = format!("{broker_count} brokers, {shard_count} shards");
                let all_shards = broker_count * usize::from(shard_count);
                let placement = with_shards(broker_count, shard_count, has_racks);
                let partitions = placement.spread(&[], 2 * all_shards, 3).unwrap();
                let led = per_shard(&partitions, shard_count, 1);
                assert_eq!(led, vec![2; all_shards], "{case}");
                let hosted = per_shard(&partitions, shard_count, 3);
                let is_even = hosted.iter().all(|count| (4..=8).contains(count));
                assert!(is_even, "{case}: {hosted:?}");
            }
        }
    }

    #[test]
    fn added_partitions_are_led_on_the_shards_that_the_topic_has_left_out() {
        let mut placement = with_shards(3, 15, false);
        let mut partitions = placement.spread(&[], 15, 3).unwrap();
        placement.count(&partitions);
        let replicas = |record: &PartitionRecord| {
            record
                .replicas
                .iter()
                .copied()
                .map(NodeId)
                .collect::<Vec<_>>()
        };
        let present: Vec<_> = partitions
            .iter()
            .map(replicas)
            .map(Partition::new)
            .collect();
        partitions.extend(placement.spread(&present, 30, 3).unwrap());
        assert_eq!(per_shard(&partitions, 15, 1), [1; 45]);
    }

    #[test]
    fn a_topic_with_no_more_partitions_than_shards_keeps_the_order_of_its_leaders() {
        let partitions = with_shards(3, 15, false).spread(&[], 15, 3).unwrap();
        let leaders: Vec<_> = partitions
            .iter()
            .filter_map(|record| record.leader)
            .collect();
        assert_eq!(leaders, [0, 1, 2].repeat(5));
    }
}
