//! The operator who reassigns partitions: starts reassignments at any time, replaces them and cancels them.

use std::cell::Cell;
use std::rc::Rc;

use corelog_base::model::NodeId;
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, is_internal};
use corelog_io::planted::Planted;
use corelog_io::random::up_to;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest,
};

use super::load::{Load, Topic, think};
use super::transactions::ledger::Log;
use crate::admin::topic_name;

/// The state that the scenario shares with the operator.
#[derive(Default)]
pub struct Moves {
    /// Whether this seed reassigns partitions at all.
    pub are_used: Cell<bool>,
    /// No request is sent while this is above 0.
    pub pause_count: Cell<u32>,
    pub in_flight_count: Cell<u32>,
    /// A partition may be left with one replica.
    pub allows_single_replicas: Cell<bool>,
}

/// Two of three seeds reassign partitions. With a planted fault, a seed does so only if the fault needs it.
pub fn are_used(seed: u64, planted: Option<Planted>) -> bool {
    match planted {
        None => !seed.is_multiple_of(3),
        Some(fault) => matches!(
            fault,
            Planted::OldReplicaDroppedEarly
                | Planted::CancellationLosesIsr
                | Planted::StaleReplicaReused
                | Planted::RemovedReplicaNotRevoked
        ),
    }
}

/// The lowest replication factor that the faults of this seed allow.
pub fn replica_count_min(load: &Load) -> usize {
    if load.allows_min_isr_1 { 2 } else { 3 }
}

pub async fn run(load: Rc<Load>) {
    while !load.is_over.get() {
        think(1_000).await;
        step(load.clone()).await;
        if up_to(5) == 0 {
            list(&load).await;
        }
    }
}

/// Sends one request, unless the operator is paused.
pub async fn step(load: Rc<Load>) {
    if load.moves.pause_count.get() > 0 {
        return;
    }
    let name = match up_to(if load.uses_transactions.get() { 13 } else { 9 }) {
        0..4 => Topic::Kept.name(),
        4..6 => Topic::Deleting.name(),
        6 => Topic::Compacted.name(),
        7..9 => OFFSETS_TOPIC,
        9 => "side",
        10 => Log::Output.name(),
        _ => TRANSACTION_STATE_TOPIC,
    };
    let image = load.image();
    let is_reassigning = image
        .topic(name)
        .is_some_and(|topic| topic.partitions[0].is_reassigning());
    let cancels = up_to(if is_reassigning { 2 } else { 20 }) == 0;
    let count = if load.moves.allows_single_replicas.get() {
        1 + up_to(3) as usize / 2
    } else {
        replica_count_min(&load) + up_to(4) as usize / 3
    };
    reassign(&load, name, (!cancels).then(|| some_brokers(&load, count))).await;
}

/// Up to `count` brokers in random order, fenced or not.
pub fn some_brokers(load: &Load, count: usize) -> Vec<NodeId> {
    let mut free: Vec<_> = load
        .image()
        .nodes()
        .brokers()
        .map(|broker| broker.node)
        .collect();
    (0..count.min(free.len()))
        .map(|_| free.swap_remove(up_to(free.len() as u64 - 1) as usize))
        .collect()
}

/// One attempt. A target of `None` cancels. Returns whether the request was accepted.
pub async fn reassign(load: &Load, name: &str, target: Option<Vec<NodeId>>) -> bool {
    use ResponseError::{
        InvalidReplicaAssignment, KafkaStorageError, NoReassignmentInProgress, RequestTimedOut,
        UnknownTopicOrPartition,
    };
    let cancels = target.is_none();
    let replicas = target.map(|nodes| nodes.iter().map(|node| BrokerId(node.0)).collect());
    let topic = ReassignableTopic::default()
        .with_name(topic_name(name))
        .with_partitions(vec![
            ReassignablePartition::default().with_replicas(replicas),
        ]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    load.moves.in_flight_count.update(|count| count + 1);
    let response = load.any_broker().ask(up_to(1) as i16, &request).await;
    load.moves.in_flight_count.update(|count| count - 1);
    let Some(response) = response else {
        return false;
    };
    let answer = &response.responses[0].partitions[0];
    match ResponseError::try_from_code(answer.error_code) {
        None if cancels => load.counts.borrow_mut().cancellations += 1,
        None => load.counts.borrow_mut().reassignments += 1,
        Some(NoReassignmentInProgress | InvalidReplicaAssignment) if cancels => {}
        Some(UnknownTopicOrPartition) if name == "side" || is_internal(name) => {}
        Some(RequestTimedOut | KafkaStorageError) => {}
        Some(_) => panic!("a reassignment of {name} is answered with {answer:?}"),
    }
    answer.error_code == 0
}

async fn list(load: &Load) {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    let response = load.any_broker().ask(0, &request).await;
    let topics = response.iter().flat_map(|response| &response.topics);
    for listed in topics.flat_map(|topic| &topic.partitions) {
        let changing = [&listed.adding_replicas[..], &listed.removing_replicas].concat();
        assert!(
            !changing.is_empty() && changing.iter().all(|id| listed.replicas.contains(id)),
            "a listed reassignment is inconsistent: {listed:?}"
        );
    }
}
