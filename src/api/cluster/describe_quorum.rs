//! DescribeQuorum (key 55), versions 0 to 2. KIP-595, KIP-836 (timestamps, from version 1 on),
//! KIP-853 (directories and listeners, from 2 on).
//!
//! Any broker responds, using the quorum state from its last heartbeat response. A Raft entry's index is reported as its offset.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{
    BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName,
};
use uuid::Uuid;

use crate::context::ApiContext;
use crate::text::{message, text};
use corelog_base::model::TimestampMs;
use corelog_base::model::internal_topic::CLUSTER_METADATA_TOPIC;
use corelog_base::protocol::own_tags::NODE_FAULTS;
use corelog_controller::ClusterView;
use corelog_metadata::health::{METADATA_AGE_MAX, NodeFault};
use corelog_metadata::{Member, QuorumRole};

const DIRECTORIES_FROM: i16 = 2;

pub async fn handle(
    context: ApiContext,
    request: DescribeQuorumRequest,
    version: i16,
) -> DescribeQuorumResponse {
    let mut response = DescribeQuorumResponse::default();
    let asked = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| (topic.topic_name.as_str(), it.partition_index))
    });
    if !asked.eq([(CLUSTER_METADATA_TOPIC, 0)]) {
        return response.with_error_code(ResponseError::UnknownTopicOrPartition.code());
    }
    let mut view = context
        .cluster
        .view()
        .expect("a serving broker has joined the cluster");
    let disk_health = context.cluster.disk_health();
    if let Some(image) = disk_health.relayed_image() {
        // This node's disk hangs, so its own Raft state is stale. Answer from the metadata image that the active controller has sent it directly.
        let view = Arc::make_mut(&mut view);
        (view.leader, view.image_age) = (image.nodes().controller(), Duration::ZERO);
        view.image = image;
    }
    let faults = NodeFault::encode_all(&disk_health.faults());
    if !faults.is_empty() {
        response
            .unknown_tagged_fields
            .insert(NODE_FAULTS, faults.into());
    }
    let log = describe(&view, context.shard.clock().now(), version);
    let nodes = view
        .image
        .nodes()
        .members()
        .filter(|_| version >= DIRECTORIES_FROM)
        .map(|it| {
            let listener = Listener::default()
                .with_name(text("CONTROLLER"))
                .with_host(text(&it.address.host))
                .with_port(it.address.port);
            Node::default()
                .with_node_id(BrokerId(it.node.0))
                .with_listeners(vec![listener])
        });
    let topic = TopicData::default()
        .with_topic_name(TopicName(text(CLUSTER_METADATA_TOPIC)))
        .with_partitions(vec![log]);
    response
        .with_topics(vec![topic])
        .with_nodes(nodes.collect())
}

fn describe(view: &ClusterView, now: TimestampMs, version: i16) -> PartitionData {
    let end_after = |index: u64| (index as i64).saturating_add(1);
    let state = |member: &Member| {
        let progress = view.progress(member.node);
        let heard_at = progress
            .and_then(|it| it.silent_ms)
            .map_or(-1, |it| now.0.saturating_sub_unsigned(it));
        ReplicaState::default()
            .with_replica_id(BrokerId(member.node.0))
            .with_replica_directory_id(if version >= DIRECTORIES_FROM {
                Uuid::from_u128(member.directory.0)
            } else {
                Uuid::nil()
            })
            .with_log_end_offset(
                progress
                    .filter(|it| it.matched > 0)
                    .map_or(-1, |it| end_after(it.matched)),
            )
            .with_last_fetch_timestamp(heard_at)
            .with_last_caught_up_timestamp(
                if progress.is_some_and(|it| it.matched >= view.report.version.0) {
                    heard_at
                } else {
                    -1
                },
            )
    };
    let nodes = view.image.nodes();
    let leader = view.leader.filter(|_| view.image_age <= METADATA_AGE_MAX);
    let log = PartitionData::default()
        .with_leader_id(BrokerId(leader.map_or(-1, |it| it.0)))
        .with_leader_epoch(i32::try_from(view.term).unwrap_or(i32::MAX))
        .with_high_watermark(end_after(view.report.version.max(view.image.version()).0))
        .with_current_voters(nodes.voters().map(state).collect())
        .with_observers(
            nodes
                .members()
                .filter(|it| it.role != QuorumRole::Voter)
                .map(state)
                .collect(),
        );
    match leader {
        Some(_) => log,
        None => log
            .with_error_code(ResponseError::NotLeaderOrFollower.code())
            .with_error_message(message(
                "this broker has no connection to an active controller",
            )),
    }
}
