//! Raises the replication factor of `__consumer_offsets` and `__transaction_state` as brokers join the cluster.

use super::placement::{Placement, is_draining};
use super::planner::Basis;
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use corelog_metadata::MetadataRecord;

/// Adds one replica to each partition that has too few replicas and has all of them in the ISR. If the new replica raises the effective
/// `min.insync.replicas`, writes are rejected until that replica has caught up. A partition whose replication factor an
/// operator has lowered is left alone.
pub fn add_internal_topic_replicas(Basis { image, config, .. }: &Basis) -> Vec<MetadataRecord> {
    let serving_count = image
        .nodes()
        .brokers()
        .filter(|broker| !broker.is_fenced && !is_draining(image, broker.node))
        .count();
    let factors = [
        (
            OFFSETS_TOPIC,
            config.replication.offsets_factor(serving_count),
        ),
        (
            TRANSACTION_STATE_TOPIC,
            config.transactions.state_factor(serving_count),
        ),
    ];
    let short = factors.into_iter().flat_map(|(name, factor)| {
        let wanted_count = serving_count.min(factor as usize);
        let topic = image.topic(name).into_iter();
        let partitions = topic.flat_map(|topic| topic.partitions_from(0));
        partitions.filter(move |(_, partition)| {
            partition.replicas.len() < wanted_count
                && !partition.is_reassigning()
                && !partition.has_shrunk()
                && partition
                    .leader
                    .is_some_and(|leader| image.nodes().serves(leader))
                && partition.isr.len() == partition.replicas.len()
        })
    });
    let mut placement = None;
    let grown = short.filter_map(|(id, before)| {
        let node = placement
            .get_or_insert_with(|| Placement::of(image))
            .add_follower(&before.replicas)?;
        Some(MetadataRecord::setting(
            id,
            &before
                .changed(|it| it.append_replica(node))
                .checked(before, image.nodes()),
        ))
    });
    grown.flatten().collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use corelog_base::config::BrokerConfig;
    use corelog_base::model::NodeId;
    use corelog_metadata::{ClusterId, MetadataImage, NodeRecord, Partition, Registration};

    /// Returns the replica count after one call of `add_internal_topic_replicas`. The partition starts with `replicas`, and the first
    /// `in_sync_count` of them are in the ISR.
    fn replica_count_after(
        replicas: &[i32],
        in_sync_count: usize,
        broker_count: i32,
        settings: &[(&str, &str)],
    ) -> usize {
        let mut partition = Partition::new(replicas.iter().copied().map(NodeId).collect());
        partition.isr.truncate(in_sync_count);
        let brokers = (1..=broker_count)
            .map(|it| NodeRecord::BrokerRegistered(Registration::example(NodeId(it), None)).into());
        let topic = MetadataRecord::TopicCreated {
            name: OFFSETS_TOPIC.into(),
            topic_id: 1,
            partitions: vec![(&partition).into()],
            settings: Vec::new(),
        };
        let records: Vec<_> = brokers.chain([topic]).collect();
        let basis = Basis {
            image: Arc::new(
                MetadataImage::new(ClusterId::from_bits(1))
                    .apply(&records)
                    .unwrap(),
            ),
            config: Arc::new(
                BrokerConfig::from_file_settings(settings.iter().copied().collect()).unwrap(),
            ),
            following: Vec::new(),
            announcements: Default::default(),
        };
        let image = basis
            .image
            .apply(&add_internal_topic_replicas(&basis))
            .unwrap();
        image.topic(OFFSETS_TOPIC).unwrap().partitions[0]
            .replicas
            .len()
    }

    #[test]
    fn replicas_are_added_one_by_one_as_brokers_join_up_to_the_configured_factor() {
        assert_eq!(replica_count_after(&[1], 1, 1, &[]), 1);
        assert_eq!(replica_count_after(&[1], 1, 4, &[]), 2);
        assert_eq!(replica_count_after(&[1, 2], 1, 4, &[]), 2);
        assert_eq!(replica_count_after(&[1, 2], 2, 4, &[]), 3);
        assert_eq!(replica_count_after(&[1, 2, 3], 3, 4, &[]), 3);
        let set_to = |factor| [("offsets.topic.replication.factor", factor)];
        assert_eq!(replica_count_after(&[1, 2, 3], 3, 4, &set_to("4")), 4);
        assert_eq!(replica_count_after(&[1, 2], 2, 4, &set_to("1")), 2);
    }
}
