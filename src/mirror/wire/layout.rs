//! A cluster's id, brokers, topics and leaders, from one Metadata response.

use std::collections::BTreeMap;

use kafka_protocol::messages::MetadataResponse;

use corelog_base::model::{LeaderEpoch, TopicId};
use corelog_client::acls::Operation;
use corelog_client::metadata::TopicPartition;

use super::{Address, Failure};

/// A partition, and its leader if it has one.
pub(crate) type Route = (TopicPartition, Option<Address>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) address: Option<Address>,
    pub(crate) epoch: LeaderEpoch,
}

#[derive(Clone, Copy)]
pub(crate) struct Replicas {
    pub(crate) count: usize,
    pub(crate) in_sync_count: usize,
}

pub(crate) struct TopicLayout {
    /// Zero before Kafka 2.8.
    pub(crate) id: TopicId,
    pub(crate) is_internal: bool,
    /// By partition index.
    pub(crate) leaders: Vec<Leader>,
    /// By partition index.
    pub(crate) replicas: Vec<Replicas>,
    /// A bit for each operation that the user may perform, if the request asked for them.
    pub(super) operations: i32,
}

pub(crate) struct Layout {
    pub(crate) cluster_id: String,
    pub(crate) brokers: Vec<Address>,
    /// In the order of `brokers`.
    pub(super) node_ids: Vec<i32>,
    pub(crate) controller: Option<Address>,
    pub(crate) topics: BTreeMap<String, TopicLayout>,
    /// The topics that came with an error.
    pub(crate) failures: BTreeMap<String, Failure>,
}

impl TopicLayout {
    /// That of the partition with the most replicas.
    pub(crate) fn replication_factor(&self) -> usize {
        let counts = self.replicas.iter().map(|replicas| replicas.count);
        counts.max().unwrap_or(0)
    }

    /// False unless the layout is from `Link::layout_with_rights`.
    pub(crate) fn denies(&self, operation: Operation) -> bool {
        denies(self.operations, operation)
    }
}

/// Reads Kafka's authorized operations, in which the lowest number means that they are unknown.
pub(super) fn denies(operations: i32, operation: Operation) -> bool {
    operations != i32::MIN && operations & (1 << operation.code()) == 0
}

impl Layout {
    pub(crate) fn route(&self, name: &TopicPartition) -> Route {
        let topic = self.topics.get(&name.topic);
        let leader = topic.and_then(|topic| topic.leaders.get(name.partition as usize));
        (
            name.clone(),
            leader.and_then(|leader| leader.address.clone()),
        )
    }

    /// All partitions of those `topics` that exist.
    pub(crate) fn routes<'a>(&self, topics: impl IntoIterator<Item = &'a String>) -> Vec<Route> {
        let mut routes = Vec::new();
        for (name, topic) in topics
            .into_iter()
            .filter_map(|name| self.topics.get_key_value(name))
        {
            let leaders = (0..).zip(&topic.leaders);
            routes.extend(
                leaders.map(|(index, leader)| {
                    (TopicPartition::new(name, index), leader.address.clone())
                }),
            );
        }
        routes
    }
}

pub(super) fn address(host: &str, port: i32) -> Address {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}").into()
    } else {
        format!("{host}:{port}").into()
    }
}

impl From<MetadataResponse> for Layout {
    fn from(response: MetadataResponse) -> Self {
        let brokers = response.brokers.iter();
        let brokers: BTreeMap<_, _> = brokers
            .map(|broker| (broker.node_id, address(&broker.host, broker.port)))
            .collect();
        let (mut topics, mut failures) = (BTreeMap::new(), BTreeMap::new());
        for mut topic in response.topics {
            let name = topic.name.unwrap_or_default().to_string();
            if let Err(failure) = Failure::check(topic.error_code, None) {
                failures.insert(name, failure);
                continue;
            }
            topic
                .partitions
                .sort_by_key(|partition| partition.partition_index);
            let leaders = topic.partitions.iter().map(|partition| Leader {
                address: brokers.get(&partition.leader_id).cloned(),
                epoch: LeaderEpoch(partition.leader_epoch),
            });
            let replicas = topic.partitions.iter().map(|partition| Replicas {
                count: partition.replica_nodes.len(),
                in_sync_count: partition.isr_nodes.len(),
            });
            let layout = TopicLayout {
                id: TopicId(topic.topic_id),
                is_internal: topic.is_internal,
                leaders: leaders.collect(),
                replicas: replicas.collect(),
                operations: topic.topic_authorized_operations,
            };
            topics.insert(name, layout);
        }
        Self {
            cluster_id: response.cluster_id.unwrap_or_default().to_string(),
            controller: brokers.get(&response.controller_id).cloned(),
            node_ids: brokers.keys().map(|id| id.0).collect(),
            brokers: brokers.into_values().collect(),
            topics,
            failures,
        }
    }
}
