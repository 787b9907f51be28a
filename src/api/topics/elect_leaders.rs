//! ElectLeaders (key 43), versions 0 to 2. KIP-183 (preferred), KIP-460 (unclean, from 1 on).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};

use crate::admin_context::AdminContext;
use crate::error_code;
use crate::text::{message, text};
use corelog_base::model::{PartitionIndex, TopicPartition};
use corelog_controller::{ControllerCommand, Election, ElectionError, NotStored};
use corelog_io::executor;

/// The longest wait for leadership transfers, and the polling interval. The request's timeout can shorten the wait. A transfer that takes
/// longer gets REQUEST_TIMED_OUT.
const TRANSFER_WAIT_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Handles ElectLeaders. A request without topics applies to all partitions that need an election.
pub async fn handle(
    context: impl AdminContext,
    request: ElectLeadersRequest,
    _version: i16,
) -> ElectLeadersResponse {
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        _ => {
            return ElectLeadersResponse::default()
                .with_error_code(ResponseError::InvalidRequest.code());
        }
    };
    let (image, is_for_all) = (context.image(), request.topic_partitions.is_none());
    let asked: Vec<(TopicName, Vec<i32>)> = match request.topic_partitions {
        Some(topics) => topics
            .into_iter()
            .map(|it| (it.topic, it.partitions))
            .collect(),
        None => image
            .topics()
            .map(|it| {
                (
                    TopicName(text(it.name.to_string())),
                    (0..it.partition_count()).collect(),
                )
            })
            .collect(),
    };
    let id_of = |name: &str, index| {
        Some(TopicPartition {
            topic: image.topic(name)?.id,
            partition: PartitionIndex(index),
        })
        .filter(|it| image.partition(*it).is_some())
    };
    let known = asked
        .iter()
        .flat_map(|(name, indexes)| indexes.iter().filter_map(|it| id_of(name, *it)));
    let awaited = TRANSFER_WAIT_MAX.min(Duration::from_millis(request.timeout_ms.max(0) as u64));
    let outcomes = elect(&context, election, known.collect(), awaited).await;
    let topics = asked.into_iter().map(|(name, indexes)| {
        let results = indexes.into_iter().filter_map(|index| {
            let (code, why) = match id_of(&name, index).map(|id| &outcomes[&id]) {
                None => (ResponseError::UnknownTopicOrPartition.code(), None),
                Some(Ok(())) => (0, None),
                Some(Err(ElectionError::NotNeeded)) if is_for_all => return None,
                Some(Err(error)) => (error_code::of_election(error).code(), message(error)),
            };
            Some(
                PartitionResult::default()
                    .with_partition_id(index)
                    .with_error_code(code)
                    .with_error_message(why),
            )
        });
        ReplicaElectionResult::default()
            .with_partition_result(results.collect())
            .with_topic(name)
    });
    ElectLeadersResponse::default().with_replica_election_results(topics.collect())
}

/// Asks the controller to elect leaders for `ids`. Completes when this broker's metadata shows the new leaders, or after `awaited`.
async fn elect(
    context: &impl AdminContext,
    election: Election,
    ids: BTreeSet<TopicPartition>,
    awaited: Duration,
) -> BTreeMap<TopicPartition, Result<(), ElectionError>> {
    let command = |reply| ControllerCommand::ElectLeaders {
        election,
        partitions: ids.iter().copied().collect(),
        reply,
    };
    let results = context
        .controller()
        .ask(command)
        .await
        .unwrap_or_else(|_| vec![Err(NotStored::Unconfirmed.into()); ids.len()]);
    let mut outcomes: BTreeMap<_, _> = ids.into_iter().zip(results).collect();
    let transferred = async {
        for id in outcomes.keys() {
            while context
                .image()
                .partition(*id)
                .is_some_and(|it| it.successor.is_some())
            {
                executor::sleep(POLL_INTERVAL).await;
            }
        }
    };
    let _late = executor::timeout(awaited, transferred).await;
    for (id, outcome) in outcomes
        .iter_mut()
        .filter(|(_, it)| it.is_ok() && election == Election::Preferred)
    {
        match context.image().partition(*id) {
            Some(it) if it.successor.is_some() => *outcome = Err(NotStored::Unconfirmed.into()),
            Some(it) if it.leader.as_ref() != it.replicas.first() => {
                *outcome = Err(ElectionError::PreferredNotInSync)
            }
            _ => {}
        }
    }
    outcomes
}
