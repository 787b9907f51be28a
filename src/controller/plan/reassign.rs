//! Plans partition reassignments and their cancellation. [`Partition::reassigned`] has the rules.

use std::collections::BTreeMap;

use super::growth;
use super::placement::is_draining;
use super::planner::Basis;
use crate::command::Reassignment;
use crate::error::{LayoutError, ReassignmentError};
use corelog_base::model::{NodeId, TopicPartition};
use corelog_metadata::{MetadataImage, MetadataRecord, Partition, Topic};

pub struct PlannedReassignments {
    /// One result for each reassignment, in the same order.
    pub results: Vec<Result<(), ReassignmentError>>,
    /// The records of the valid reassignments.
    pub records: Vec<MetadataRecord>,
}

/// Turns target replica lists into records. If a partition appears more than once, its reassignments apply in order.
pub fn plan_reassignments(basis: &Basis, reassignments: &[Reassignment]) -> PlannedReassignments {
    if let Some(first) = reassignments
        .iter()
        .find(|reassignment| conflicts(&basis.image, reassignment))
    {
        let error = ReassignmentError::Conflict(format!("{}-{}", first.topic, first.partition));
        return PlannedReassignments {
            results: vec![Err(error); reassignments.len()],
            records: Vec::new(),
        };
    }
    let mut changed: BTreeMap<TopicPartition, Partition> = BTreeMap::new();
    let plan = |reassignment: &Reassignment| {
        let topic = basis.image.topic(&reassignment.topic);
        let topic = topic.ok_or(ReassignmentError::UnknownTopic)?;
        let id = TopicPartition {
            topic: topic.id,
            partition: reassignment.partition,
        };
        let before = changed.get(&id).or_else(|| topic.partition(id.partition));
        let before = before.ok_or(ReassignmentError::UnknownPartition(id.partition))?;
        let after = plan_one(basis, topic, before, reassignment)?;
        changed.extend(after.map(|after| (id, after)));
        Ok(())
    };
    let results = reassignments.iter().map(plan).collect();
    let records = changed
        .iter()
        .flat_map(|(id, state)| MetadataRecord::setting(*id, state));
    let growths = growth::after_reassignments(&basis.image, &changed);
    PlannedReassignments {
        results,
        records: records.chain(growths).collect(),
    }
}

/// Whether this would replace a reassignment in progress although `may_replace` is false. The same target is no conflict, so a client can retry.
fn conflicts(image: &MetadataImage, reassignment: &Reassignment) -> bool {
    let topic = image.topic(&reassignment.topic);
    let partition = topic.and_then(|topic| topic.partition(reassignment.partition));
    !reassignment.may_replace
        && partition.is_some_and(|partition| {
            partition.is_reassigning()
                && reassignment.target.as_deref() != Some(partition.target_replicas())
        })
}

/// Returns the partition's state after the reassignment or its cancellation, or `None` if nothing changes.
fn plan_one(
    Basis { image, config, .. }: &Basis,
    topic: &Topic,
    before: &Partition,
    reassignment: &Reassignment,
) -> Result<Option<Partition>, ReassignmentError> {
    let config = config.topic_config(&topic.overrides)?;
    let target = match &reassignment.target {
        None if !before.is_reassigning() => return Err(ReassignmentError::NotInProgress),
        None if !before.can_revert_cleanly() && !config.unclean_leader_election => {
            return Err(ReassignmentError::UncleanCancellation);
        }
        None => before.original_replicas(),
        Some(target) => {
            check_target(image, before, target)?;
            let (from, to) = (before.target_replicas().len(), target.len());
            if from != to && !reassignment.may_change_replication_factor {
                return Err(ReassignmentError::ReplicationFactorChanged { from, to });
            }
            target
        }
    };
    let min_in_sync_count = config.min_in_sync_count(target.len());
    let nodes = image.nodes().for_partition(TopicPartition {
        topic: topic.id,
        partition: reassignment.partition,
    });
    Ok(before.reassigned(target, min_in_sync_count, &nodes))
}

/// Validates a target replica list. As in Kafka, it may name fenced brokers, and the reassignment then waits for them. It may name a broker
/// whose log directories are all cordoned only if that broker already has a replica of the partition.
fn check_target(
    image: &MetadataImage,
    before: &Partition,
    target: &[NodeId],
) -> Result<(), LayoutError> {
    if target.is_empty() {
        return Err(LayoutError::NoBroker);
    }
    for (index, &node) in target.iter().enumerate() {
        if image.nodes().broker(node).is_none() {
            return Err(LayoutError::UnknownBroker(node));
        }
        if !before.replicas.contains(&node) && is_draining(image, node) {
            return Err(LayoutError::Draining(node));
        }
        if target[..index].contains(&node) {
            return Err(LayoutError::BrokerTwice(node));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use corelog_base::config::BrokerConfig;
    use corelog_base::model::PartitionIndex;
    use corelog_metadata::{ClusterId, NodeRecord, Registration};

    /// Brokers 1 to 3, and topic `t` on broker 1.
    fn basis() -> Basis {
        let broker =
            |id| NodeRecord::BrokerRegistered(Registration::example(NodeId(id), None)).into();
        let mut records = Vec::from_iter((1..=3).map(broker));
        records.push(MetadataRecord::TopicCreated {
            topic_id: 1,
            name: "t".into(),
            partitions: vec![(&Partition::new(vec![NodeId(1)])).into()],
            settings: Vec::new(),
        });
        let image = MetadataImage::new(ClusterId::from_bits(1)).apply(&records);
        let config = BrokerConfig::from_file_settings([("node.id", "1")].into_iter().collect());
        Basis {
            image: Arc::new(image.unwrap()),
            config: Arc::new(config.unwrap()),
            following: Vec::new(),
            announcements: Default::default(),
        }
    }

    fn to(target: Option<&[i32]>) -> Reassignment {
        Reassignment {
            topic: "t".into(),
            partition: PartitionIndex(0),
            target: target.map(|ids| ids.iter().copied().map(NodeId).collect()),
            may_change_replication_factor: false,
            may_replace: true,
        }
    }

    #[test]
    fn a_draining_broker_may_keep_a_replica_but_not_gain_one() {
        let cordon = |id| MetadataRecord::BrokerSettingsReplaced {
            node_id: Some(id),
            settings: vec![(corelog_base::config::CORDONED_LOG_DIRS.into(), "*".into())],
        };
        let mut basis = basis();
        basis.image = Arc::new(basis.image.apply(&[cordon(1), cordon(2)]).unwrap());
        let results = plan_reassignments(&basis, &[to(Some(&[2])), to(Some(&[1]))]).results;
        assert!(
            results[0]
                .as_ref()
                .is_err_and(|error| error.to_string().contains("draining"))
        );
        assert!(results[1].is_ok());
    }

    #[test]
    fn an_invalid_reassignment_is_refused_with_its_reason_and_changes_nothing() {
        let (mut other_topic, mut other_partition) = (to(Some(&[2])), to(Some(&[2])));
        (other_topic.topic, other_partition.partition) = ("u".into(), PartitionIndex(1));
        for (reassignment, reason) in [
            (other_topic, "does not exist"),
            (other_partition, "no partition 1"),
            (to(Some(&[])), "no broker"),
            (to(Some(&[9])), "not in the cluster"),
            (to(Some(&[2, 2])), "twice"),
            (to(Some(&[1, 2])), "from 1 to 2"),
            (to(None), "no reassignment"),
        ] {
            let planned = plan_reassignments(&basis(), &[reassignment]);
            let error = planned.results[0].as_ref().unwrap_err().to_string();
            assert!(
                error.contains(reason) && planned.records.is_empty(),
                "{error}"
            );
        }
    }

    #[test]
    fn a_request_that_must_not_replace_a_target_is_rejected_as_a_whole_but_can_be_repeated() {
        let careful = |target| Reassignment {
            may_replace: false,
            ..to(Some(target))
        };
        let mut basis = basis();
        let started = plan_reassignments(&basis, &[careful(&[2])]);
        basis.image = Arc::new(basis.image.apply(&started.records).unwrap());
        assert!(plan_reassignments(&basis, &[careful(&[2])]).results[0].is_ok());
        let planned = plan_reassignments(&basis, &[to(Some(&[1])), careful(&[3])]);
        assert!(planned.records.is_empty());
        for result in planned.results {
            assert_eq!(
                result.unwrap_err().to_string(),
                "another operation is moving t-0"
            );
        }
    }

    #[test]
    fn reassignments_of_one_partition_apply_in_order_and_survive_a_snapshot() {
        let basis = basis();
        let planned = plan_reassignments(&basis, &[to(Some(&[2])), to(None), to(Some(&[3]))]);
        assert!(planned.results.iter().all(Result::is_ok));
        let image = basis.image.apply(&planned.records).unwrap();
        let state = &image.topic("t").unwrap().partitions[0];
        assert_eq!(
            [&state.adding[..], &state.removing],
            [[NodeId(3)], [NodeId(1)]]
        );
        assert_eq!(MetadataImage::from_records(&image.to_records()), Ok(image));
    }
}
