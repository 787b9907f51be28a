//! `/can-stop`: whether this node can be stopped without an outage.

use axum::http::StatusCode;

use crate::config::{BrokerConfig, ConfigError};
use crate::controller::ClusterView;
use crate::health::{
    self, ClusterState, METADATA_AGE_MAX, PartitionState, ProblemKind, TopicState,
};
use crate::metadata::Topic;

/// Returns the status and the JSON body. `view` is `None` until the node has joined its cluster.
pub(super) fn respond(
    view: Option<&ClusterView>,
    config: &BrokerConfig,
    query: Option<&str>,
) -> (StatusCode, String) {
    let failure =
        |status, error: String| (status, format!("{}\n", serde_json::json!({"error": error})));
    let allowed = match allowed_kinds(query.unwrap_or_default()) {
        Ok(allowed) => allowed,
        Err(error) => return failure(StatusCode::BAD_REQUEST, error),
    };
    let cluster = match view.map(|view| cluster_state(view, config)).transpose() {
        Ok(cluster) => cluster.unwrap_or_default(),
        Err(error) => return failure(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    };
    let report = health::can_stop(&cluster, config.node_id, &allowed);
    let status = if report.can_stop {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let body = serde_json::to_string(&report).expect("a report has only string keys");
    (status, body + "\n")
}

/// Parses `allow=KIND,KIND&allow=KIND`.
fn allowed_kinds(query: &str) -> Result<Vec<ProblemKind>, String> {
    let mut allowed = Vec::new();
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let kinds = parameter
            .strip_prefix("allow=")
            .ok_or("the only parameter is allow=KIND,...")?;
        for kind in kinds.replace("%2C", ",").replace("%2c", ",").split(',') {
            allowed.push(ProblemKind::parse_allowed(kind)?);
        }
    }
    Ok(allowed)
}

/// The input of the health checks, from this node's metadata. `config` is the node's static config.
fn cluster_state(view: &ClusterView, config: &BrokerConfig) -> Result<ClusterState, ConfigError> {
    let (nodes, config) = (view.image.nodes(), view.image.config_of(config)?);
    let topic_state = |topic: &Topic| {
        let topic_config = config.topic_config(&topic.overrides)?;
        let partitions = (0..).zip(topic.partitions.iter());
        let partitions = partitions.map(|(index, partition)| PartitionState {
            index,
            leader: partition.leader.filter(|leader| nodes.serves(*leader)),
            replicas: partition.original_replicas().to_vec(),
            isr: partition.isr.clone(),
            min_isr: topic_config.min_in_sync_count(partition.replication_factor()),
        });
        Ok(TopicState {
            name: topic.name.to_string(),
            partitions: partitions.collect(),
        })
    };
    let is_following = |node| {
        view.leader == Some(node) || view.progress(node).is_some_and(|voter| voter.is_following)
    };
    Ok(ClusterState {
        controller: view.leader.filter(|_| view.image_age <= METADATA_AGE_MAX),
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
            .map(|topic| topic_state(topic))
            .collect::<Result<_, ConfigError>>()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_has_not_joined_cannot_vouch_for_a_stop() {
        let (status, body) = respond(None, &BrokerConfig::default(), None);
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(body.contains("\"no_controller\""), "{body}");
    }

    #[test]
    fn only_known_kinds_can_be_allowed() {
        let allowed = allowed_kinds("allow=single_replica%2Cat_min_isr&allow=quorum_loss");
        assert_eq!(allowed.map(|kinds| kinds.len()), Ok(3));
        for query in ["allow=", "allow=offline", "allow=no_controller", "force=1"] {
            let (status, _) = respond(None, &BrokerConfig::default(), Some(query));
            assert_eq!(status, StatusCode::BAD_REQUEST, "{query}");
        }
    }
}
