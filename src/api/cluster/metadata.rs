//! Metadata (key 3), versions 0 to 13. KIP-516 (topic ids; lookup by id from version 12 on), KIP-430 (authorized operations).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, TopicName as WireTopicName};

use super::brokers::{Brokers, offline_replicas};
use crate::admin_context::AdminContext;
use crate::error_code;
use crate::gate::{Gate, Operation, Resource};
use crate::internal_topics;
use crate::security::authorized_operations;
use crate::text::{name_of, text};
use crate::topics::create_topics;
use crate::topics::mutation_quota::{MutationQuota, Refusal};
use corelog_base::config::BrokerConfig;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{NodeId, TopicId, TopicName, TopicPartition};
use corelog_controller::{
    CreateTopicError, ELECTION_EXPECTED_WITHIN, NewTopic, NewTopicLayout, NotFollowed, NotStored,
};
use corelog_io::executor;
use corelog_io::planted::Planted;
use corelog_io::random::KeyedSet;
use corelog_metadata::{MetadataImage, Nodes, Partition, Topic};

/// From this version on, null requests all topics and an empty list requests none. In version 0, an empty list requests all topics.
const NULL_IS_ALL_FROM: i16 = 1;

/// The first version with the `is_internal` flag.
const INTERNAL_FROM: i16 = 1;

/// The first version that can look up a topic by id.
const BY_ID_FROM: i16 = 12;

/// The first version whose response has topic ids.
const TOPIC_ID_FROM: i16 = 10;

/// The versions that carry the cluster's authorized operations.
const CLUSTER_OPERATIONS: std::ops::RangeInclusive<i16> = 8..=10;

/// From this version on topics have authorized operations.
const TOPIC_OPERATIONS_FROM: i16 = 8;

/// From this version on clients know LISTENER_NOT_FOUND.
const LISTENER_ERROR_FROM: i16 = 6;

/// The first version whose clients accept a replica that is not in the list of brokers.
const UNLISTED_REPLICAS_FROM: i16 = 1;

/// How often `await_elections` checks whether the leader election that it waits for has finished.
const ELECTION_POLL: Duration = Duration::from_millis(5);

pub async fn handle(
    context: impl AdminContext,
    request: MetadataRequest,
    version: i16,
) -> MetadataResponse {
    handle_within(context, MutationQuota::default(), request, version).await
}

pub(crate) async fn handle_within(
    context: impl AdminContext,
    quota: MutationQuota,
    mut request: MetadataRequest,
    version: i16,
) -> MetadataResponse {
    // As in Kafka, a topic that the request repeats is answered once. Otherwise a small request could cause a huge response.
    if let Some(topics) = request.topics.as_mut().filter(|topics| topics.len() > 1) {
        let mut seen = KeyedSet::default();
        topics.retain(|topic| {
            // An id takes precedence over the name.
            let name = topic.name.clone().filter(|_| topic.topic_id.is_nil());
            seen.insert((topic.topic_id, name))
        });
    }
    let asked = match &request.topics {
        None => None,
        Some(topics) if topics.is_empty() && version < NULL_IS_ALL_FROM => None,
        Some(topics) => Some(topics.as_slice()),
    };
    let failures = match asked {
        Some(topics)
            if request.allow_auto_topic_creation && context.config().auto_create_topics =>
        {
            create_missing(&context, &quota, topics).await
        }
        _ => BTreeMap::new(),
    };
    let replaced = await_elections(&context, asked).await;
    // Read the metadata image only now, so that it has the auto-created topics: the controller responds once every shard has applied them.
    let image = context.image();
    let answer = TopicAnswer {
        gate: &context,
        nodes: image.nodes(),
        listener: context.listener(),
        version,
        with_operations: request.include_topic_authorized_operations,
    };
    let mut topics: Vec<_> = match asked {
        None => image
            .topics()
            .filter(|topic| {
                context.may_quietly(Operation::Describe, Resource::Topic(topic.name.as_str()))
            })
            .map(|topic| answer.present(topic))
            .collect(),
        Some(topics) => topics
            .iter()
            .map(|asked| answer.asked(&image, asked, &failures))
            .collect(),
    };
    super::awaited_replicas::add_if_asked(&request, &image, &mut topics);
    let brokers = Brokers::of(&context);
    // If the response that names a new leader omits the old leader's broker, librdkafka forgets the new leader until its next periodic topic
    // scan, up to a second later. So a response that waited for the election still lists the old leader's broker. The next response omits
    // it, which makes librdkafka drop its reconnect backoff for that broker.
    let listed = brokers
        .all(true)
        .filter(|(broker, _)| replaced.contains(&broker.node) || brokers.is_listed(broker));
    let listed = listed.map(|(broker, address)| {
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(broker.node.0))
            .with_host(text(&address.host))
            .with_port(address.port.into())
            .with_rack(broker.rack.as_deref().map(text))
    });
    let listed: Vec<_> = listed.collect();
    if version < UNLISTED_REPLICAS_FROM {
        for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            omit_unlisted_replicas(partition, &listed);
        }
    }
    let response = MetadataResponse::default()
        .with_brokers(listed)
        .with_cluster_id(Some(text(image.cluster_id())))
        .with_controller_id(brokers.controller())
        .with_topics(topics);
    if CLUSTER_OPERATIONS.contains(&version) {
        let is_asked = request.include_cluster_authorized_operations;
        return response.with_cluster_authorized_operations(authorized_operations::on_the_cluster(
            &context, is_asked,
        ));
    }
    response
}

/// Delays the response, for up to `ELECTION_EXPECTED_WITHIN`, while it would name a leader that has probably just died and that another
/// replica can replace. Returns those old leaders.
///
/// A client asks as soon as its own connection to the leader closes, which is before the election. If the answer names the dead leader,
/// librdkafka asks again only at its next once-a-second scan.
async fn await_elections(
    context: &impl AdminContext,
    asked: Option<&[MetadataRequestTopic]>,
) -> Vec<NodeId> {
    let mut awaited = context.suspected_brokers();
    if awaited.is_empty() || Planted::MetadataBeforeElection.is_here() {
        return Vec::new();
    }
    let image = context.image();
    let find = |asked: &MetadataRequestTopic| {
        let by_id = image.topic_by_id(TopicId(asked.topic_id));
        by_id.or_else(|| image.topic(asked.name.as_ref()?))
    };
    let topics: Vec<_> = match asked {
        None => image.topics().collect(),
        Some(asked) => asked.iter().filter_map(find).collect(),
    };
    awaited.retain(|&broker| {
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| {
            partition.leader == Some(broker) && partition.can_do_without(broker, image.nodes())
        })
    });
    let is_pending = || {
        let suspected = context.suspected_brokers();
        suspected.iter().any(|broker| awaited.contains(broker))
    };
    let elected = async {
        while is_pending() {
            executor::sleep(ELECTION_POLL).await;
        }
    };
    let _late = executor::timeout(ELECTION_EXPECTED_WITHIN, elected).await;
    awaited
}

/// Auto-creates the missing topics that the request names, with the broker's defaults. Returns the error for each topic that could not be
/// created.
async fn create_missing(
    context: &impl AdminContext,
    quota: &MutationQuota,
    asked: &[MetadataRequestTopic],
) -> BTreeMap<String, ResponseError> {
    let image = context.image();
    let names = asked
        .iter()
        .filter(|topic| topic.topic_id.is_nil())
        .filter_map(|topic| topic.name.as_ref());
    let mut missing: BTreeSet<&str> = names
        .map(|name| name.as_str())
        .filter(|name| image.topic(name).is_none())
        .filter(|name| context.may_quietly(Operation::Describe, Resource::Topic(name)))
        .collect();
    let mut failures = BTreeMap::new();
    missing.retain(|name| {
        let denial = context
            .authorize_or_cluster(Operation::Create, Resource::Topic(name))
            .err();
        failures.extend(denial.map(|error| (name.to_string(), error)));
        denial.is_none()
    });
    if missing.is_empty() || quota.refuses() {
        return failures;
    }
    let config = context.config();
    let topics = missing
        .iter()
        .map(|name| new_topic(name, &config))
        .collect();
    let failure = |result| match result {
        // A topic beyond the quota stays unknown, and its client retries.
        Ok(_) | Err(Refusal::OverQuota) => None,
        Err(Refusal::Controller(error)) => match error {
            // Not a failure: the topic was created. Partitions that are not open yet return their own errors.
            CreateTopicError::NotFollowed(NotFollowed::Unopened { .. }) => None,
            // Another request created the topic first, and this shard has not applied the creation yet. The client retries.
            CreateTopicError::Exists(_) | CreateTopicError::NotStored(NotStored::Unconfirmed) => {
                Some(ResponseError::LeaderNotAvailable)
            }
            CreateTopicError::CoordinatorAway { .. } => Some(ResponseError::LeaderNotAvailable),
            error => Some(error_code::of_create_topic(&error)),
        },
    };
    match create_topics::create(context, quota, topics, false).await {
        Ok(results) => {
            let results = missing.into_iter().zip(results);
            failures.extend(
                results.filter_map(|(name, result)| Some((name.to_owned(), failure(result)?))),
            );
        }
        Err(_gone) => failures.extend(
            missing
                .into_iter()
                .map(|name| (name.to_owned(), ResponseError::LeaderNotAvailable)),
        ),
    }
    failures
}

fn new_topic(name: &str, config: &BrokerConfig) -> NewTopic {
    if is_internal(name) {
        return internal_topics::as_created(name, config);
    }
    NewTopic {
        name: name.to_owned(),
        layout: NewTopicLayout::Counts {
            partition_count: -1,
            replication_factor: -1,
        },
        settings: Vec::new(),
    }
}

/// Builds the topic entries of one Metadata response.
struct TopicAnswer<'a, G> {
    gate: &'a G,
    nodes: &'a Nodes,
    listener: &'a str,
    version: i16,
    with_operations: bool,
}

impl<G: Gate> TopicAnswer<'_, G> {
    fn asked(
        &self,
        image: &MetadataImage,
        asked: &MetadataRequestTopic,
        failures: &BTreeMap<String, ResponseError>,
    ) -> MetadataResponseTopic {
        let id = TopicId(asked.topic_id);
        let authorize = |name| {
            self.gate
                .authorize(Operation::Describe, Resource::Topic(name))
        };
        match &asked.name {
            // The request has a topic id field from version 10 on, but lookup by id is allowed only from version 12 on.
            _ if id != TopicId::ZERO && self.version < BY_ID_FROM => {
                self.absent(asked, ResponseError::InvalidRequest)
            }
            _ if id != TopicId::ZERO => match image.topic_by_id(id) {
                Some(topic) => match authorize(topic.name.as_str()) {
                    Ok(()) => self.present(topic),
                    Err(error) => self.absent(asked, error),
                },
                None => self.absent(asked, ResponseError::UnknownTopicId),
            },
            None => self.absent(asked, ResponseError::InvalidRequest),
            Some(name) => match authorize(name.as_str()).map(|()| image.topic(name)) {
                Ok(Some(topic)) => self.present(topic),
                Ok(None) => self.absent(asked, reason_of_absence(name, failures)),
                Err(error) => self.absent(asked, error),
            },
        }
    }

    fn present(&self, topic: &Topic) -> MetadataResponseTopic {
        let partitions = topic
            .partitions_from(0)
            .map(|(id, partition)| self.partition(id, partition));
        let response = MetadataResponseTopic::default()
            .with_name(Some(name_of(topic)))
            .with_is_internal(self.version >= INTERNAL_FROM && is_internal(topic.name.as_str()))
            .with_partitions(partitions.collect());
        let response = if self.version >= TOPIC_ID_FROM {
            response.with_topic_id(topic.id.0)
        } else {
            response
        };
        if self.version >= TOPIC_OPERATIONS_FROM {
            return response.with_topic_authorized_operations(authorized_operations::on_a_topic(
                self.gate,
                topic.name.as_str(),
                self.with_operations,
            ));
        }
        response
    }

    fn partition(&self, id: TopicPartition, partition: &Partition) -> MetadataResponsePartition {
        let described = describe(id.partition.0, partition)
            .with_offline_replicas(offline_replicas(self.nodes, id, partition));
        let leader = partition.leader.and_then(|it| self.nodes.broker(it));
        if leader.is_none_or(|it| it.listener(self.listener).is_some()) {
            return described;
        }
        let error = match self.version >= LISTENER_ERROR_FROM {
            true => ResponseError::ListenerNotFound,
            false => ResponseError::LeaderNotAvailable,
        };
        described
            .with_leader_id(BrokerId(-1))
            .with_error_code(error.code())
    }

    fn absent(&self, asked: &MetadataRequestTopic, error: ResponseError) -> MetadataResponseTopic {
        let response = MetadataResponseTopic::default().with_error_code(error.code());
        let response = if self.version >= TOPIC_ID_FROM {
            response.with_topic_id(asked.topic_id)
        } else {
            response
        };
        // The name may be null only in the versions that support lookup by id.
        let name = asked.name.clone();
        response.with_name(if self.version >= BY_ID_FROM {
            name
        } else {
            Some(name.unwrap_or_default())
        })
    }
}

fn reason_of_absence(
    name: &WireTopicName,
    failures: &BTreeMap<String, ResponseError>,
) -> ResponseError {
    match failures.get(name.as_str()) {
        Some(error) => *error,
        None if TopicName::new(name).is_err() => ResponseError::InvalidTopicException,
        None => ResponseError::UnknownTopicOrPartition,
    }
}

fn describe(index: i32, partition: &Partition) -> MetadataResponsePartition {
    let nodes = |nodes: &[NodeId]| nodes.iter().map(|node| BrokerId(node.0)).collect();
    let response = MetadataResponsePartition::default()
        .with_partition_index(index)
        .with_leader_id(BrokerId(partition.leader.map_or(-1, |leader| leader.0)))
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(nodes(&partition.replicas))
        .with_isr_nodes(nodes(&partition.isr));
    match partition.leader {
        Some(_) => response,
        None => response.with_error_code(ResponseError::LeaderNotAvailable.code()),
    }
}

/// Omits the replicas whose brokers the response does not list, and says so with REPLICA_NOT_AVAILABLE.
fn omit_unlisted_replicas(
    partition: &mut MetadataResponsePartition,
    listed: &[MetadataResponseBroker],
) {
    let count = partition.replica_nodes.len();
    for nodes in [&mut partition.replica_nodes, &mut partition.isr_nodes] {
        nodes.retain(|node| listed.iter().any(|broker| broker.node_id == *node));
    }
    if partition.replica_nodes.len() < count && partition.error_code == 0 {
        partition.error_code = ResponseError::ReplicaNotAvailable.code();
    }
}

#[cfg(test)]
mod tests;
