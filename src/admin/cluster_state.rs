//! Converts this node's metadata into the input of the health checks.

use corelog_base::config::{BrokerConfig, ConfigError};
use corelog_base::model::NodeId;
use corelog_controller::ClusterView;
use corelog_metadata::health::{ClusterState, METADATA_AGE_MAX, PartitionState, TopicState};
use corelog_metadata::{Nodes, Topic};

/// Builds the input of the health checks from `view`. `config` is the node's static config, to which the dynamic configs are applied here.
pub(super) fn cluster_state(
    view: &ClusterView,
    config: &BrokerConfig,
) -> Result<ClusterState, ConfigError> {
    let (nodes, config) = (view.image.nodes(), view.image.config_of(config)?);
    let is_following = |node| {
        view.leader == Some(node) || view.progress(node).is_some_and(|voter| voter.is_following)
    };
    Ok(ClusterState {
        controller: controller(view),
        brokers: nodes
            .brokers()
            .map(|broker| (broker.node, !broker.is_fenced))
            .collect(),
        voters: nodes
            .voters()
            .map(|voter| (voter.node, is_following(voter.node)))
            .collect(),
        topics: view
            .image
            .topics()
            .map(|topic| topic_state(topic, nodes, &config))
            .collect::<Result<_, _>>()?,
    })
}

/// The active controller, if this node is in contact with it.
pub(super) fn controller(view: &ClusterView) -> Option<NodeId> {
    view.leader.filter(|_| view.image_age <= METADATA_AGE_MAX)
}

/// Builds one topic's input of the health checks. `config` must already include the dynamic broker configs.
pub(super) fn topic_state(
    topic: &Topic,
    nodes: &Nodes,
    config: &BrokerConfig,
) -> Result<TopicState, ConfigError> {
    let topic_config = config.topic_config(&topic.overrides)?;
    let partitions = (0..).zip(topic.partitions.iter());
    let partitions = partitions.map(|(index, partition)| PartitionState {
        index,
        leader: partition
            .leader
            .filter(|leader| nodes.keeps_single_replicas(*leader)),
        replicas: partition.original_replicas().to_vec(),
        isr: partition.isr.clone(),
        min_isr: topic_config.min_in_sync_count(partition.replication_factor()),
        awaited: partition.awaited_replicas(),
    });
    Ok(TopicState {
        name: topic.name.to_string(),
        partitions: partitions.collect(),
    })
}
