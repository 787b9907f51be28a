//! Describes the brokers and voters of a cluster, adds or removes voters, and unregisters nodes.

use std::collections::BTreeMap;

use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{
    AddRaftVoterRequest, ApiKey, DescribeClusterRequest, DescribeClusterResponse,
    DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest, UnregisterBrokerRequest,
};
use serde::Serialize;
use uuid::Uuid;

use super::cluster::Cluster;
use super::error::ClientError;
use super::metadata::{host_and_port, topic_name};
use corelog_base::model::internal_topic::CLUSTER_METADATA_TOPIC;
use corelog_base::model::{NodeId, TimestampMs};
use corelog_base::protocol::own_tags::NODE_FAULTS;
use corelog_metadata::DirectoryId;
use corelog_metadata::health::NodeFault;

/// How much the last heartbeat time that DescribeQuorum reports for a stopped node can vary between responses. The responding broker derives that
/// time from the active controller's latest status report, whose age varies.
pub const HEARD_AT_JITTER_MS_MAX: i64 = 700;

/// The cluster, as seen by the broker that responded.
#[derive(Debug, Default, Serialize)]
pub struct DescribedCluster {
    pub cluster_id: String,
    pub controller: Option<i32>,
    pub term: i32,
    pub image_version: i64,
    pub nodes: Vec<DescribedNode>,
}

#[derive(Debug, Default, Serialize)]
pub struct DescribedNode {
    pub id: i32,
    pub voter: bool,
    pub directory_id: Option<String>,
    /// The index of the last metadata log entry that the node has.
    pub image_version: Option<i64>,
    pub peer: Option<String>,
    /// The address for clients. `None` if the node is not a broker.
    pub client: Option<String>,
    pub rack: Option<String>,
    pub fenced: bool,
}

impl Cluster {
    pub fn describe(&mut self) -> Result<DescribedCluster, ClientError> {
        let quorum = self.quorum()?;
        self.describe_with(&quorum)
    }

    pub fn cluster_id(&mut self) -> Result<String, ClientError> {
        Ok(self.describe_brokers()?.cluster_id.to_string())
    }

    fn describe_brokers(&mut self) -> Result<DescribeClusterResponse, ClientError> {
        self.ask(&self.contact(), |broker| {
            let response = broker
                .call(&DescribeClusterRequest::default().with_include_fenced_brokers(true))?;
            broker.refuse_error(
                ApiKey::DescribeCluster,
                "the cluster",
                response.error_code,
                response.error_message.as_deref(),
            )?;
            Ok(response)
        })
    }

    pub(super) fn describe_with(
        &mut self,
        quorum: &DescribeQuorumResponse,
    ) -> Result<DescribedCluster, ClientError> {
        let cluster = self.describe_brokers()?;
        let mut described = DescribedCluster {
            cluster_id: cluster.cluster_id.to_string(),
            ..DescribedCluster::default()
        };
        let mut nodes: BTreeMap<i32, DescribedNode> = BTreeMap::new();
        for log in quorum.topics.iter().flat_map(|it| &it.partitions) {
            described.controller =
                Some(log.leader_id.0).filter(|it| *it >= 0 && log.error_code == 0);
            (described.term, described.image_version) =
                (log.leader_epoch, log.high_watermark.saturating_sub(1));
            for replica in log.observers.iter().chain(&log.current_voters) {
                let node = nodes.entry(replica.replica_id.0).or_default();
                node.voter = log.current_voters.contains(replica);
                node.directory_id =
                    Some(DirectoryId(replica.replica_directory_id.as_u128()).to_string());
                node.image_version =
                    (replica.log_end_offset > 0).then(|| replica.log_end_offset - 1);
            }
        }
        for node in &quorum.nodes {
            nodes.entry(node.node_id.0).or_default().peer = node
                .listeners
                .first()
                .map(|it| host_and_port(&it.host, it.port.into()));
        }
        for broker in cluster.brokers {
            let node = nodes.entry(broker.broker_id.0).or_default();
            node.client = Some(host_and_port(&broker.host, broker.port));
            (node.rack, node.fenced) = (broker.rack.map(|it| it.to_string()), broker.is_fenced);
        }
        described.nodes = nodes
            .into_iter()
            .map(|(id, it)| DescribedNode { id, ..it })
            .collect();
        Ok(described)
    }

    /// Makes `node` a voter. The node must have joined already, because the request uses the directory id and listeners that the cluster reports.
    pub fn add_voter(&mut self, node: NodeId) -> Result<(), ClientError> {
        self.until_ready(|cluster| {
            let (contact, quorum) = (cluster.contact(), cluster.quorum()?);
            let listeners = quorum
                .nodes
                .iter()
                .filter(|it| it.node_id.0 == node.0)
                .flat_map(|it| it.listeners.clone());
            let listeners = listeners.map(|it| {
                Listener::default()
                    .with_name(it.name)
                    .with_host(it.host)
                    .with_port(it.port)
            });
            let request = AddRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_timeout_ms(cluster.change_timeout_ms())
                .with_voter_id(node.0)
                .with_voter_directory_id(directory_of(&quorum, node))
                .with_listeners(listeners.collect());
            cluster.ask(&contact, |broker| {
                let response = broker.call(&request)?;
                broker.refuse_error(
                    ApiKey::AddRaftVoter,
                    &format!("node {node}"),
                    response.error_code,
                    response.error_message.as_deref(),
                )
            })
        })
    }

    pub fn remove_voter(&mut self, node: NodeId) -> Result<(), ClientError> {
        let (contact, quorum) = (self.contact(), self.quorum()?);
        let request = RemoveRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_voter_id(node.0)
            .with_voter_directory_id(directory_of(&quorum, node));
        self.ask(&contact, |broker| {
            let response = broker.call(&request)?;
            broker.refuse_error(
                ApiKey::RemoveRaftVoter,
                &format!("node {node}"),
                response.error_code,
                response.error_message.as_deref(),
            )
        })
    }

    /// Removes a stopped node from the cluster. The cluster does not check whether the node still has replicas.
    pub fn unregister_broker(&mut self, node: NodeId) -> Result<(), ClientError> {
        let request = UnregisterBrokerRequest::default().with_broker_id(node.0.into());
        self.ask(&self.contact(), |broker| {
            let response = broker.call(&request)?;
            broker.refuse_error(
                ApiKey::UnregisterBroker,
                &format!("node {node}"),
                response.error_code,
                response.error_message.as_deref(),
            )
        })
    }

    /// When the active controller last heard from `node`, by the clock of the broker that answers.
    pub fn last_heard_from(&mut self, node: NodeId) -> Result<Option<TimestampMs>, ClientError> {
        let quorum = self.quorum()?;
        let logs = quorum.topics.iter().flat_map(|topic| &topic.partitions);
        let mut replicas = logs.flat_map(|log| log.current_voters.iter().chain(&log.observers));
        let heard = replicas
            .find(|replica| replica.replica_id.0 == node.0 && replica.last_fetch_timestamp >= 0);
        Ok(heard.map(|replica| TimestampMs(replica.last_fetch_timestamp)))
    }

    /// The nodes with a hung or offline disk, and the brokers in a crash loop. An older broker reports none.
    pub fn node_faults(&mut self) -> Result<Vec<NodeFault>, ClientError> {
        let quorum = self.quorum()?;
        let field = quorum.unknown_tagged_fields.get(&NODE_FAULTS);
        Ok(field.map_or_else(Vec::new, |bytes| NodeFault::decode_all(bytes)))
    }

    pub(super) fn quorum(&mut self) -> Result<DescribeQuorumResponse, ClientError> {
        let log = TopicData::default()
            .with_topic_name(topic_name(CLUSTER_METADATA_TOPIC))
            .with_partitions(vec![PartitionData::default()]);
        self.ask(&self.contact(), |broker| {
            let response = broker.call(&DescribeQuorumRequest::default().with_topics(vec![log]))?;
            broker.refuse_error(
                ApiKey::DescribeQuorum,
                "the voters",
                response.error_code,
                response.error_message.as_deref(),
            )?;
            Ok(response)
        })
    }
}

/// The node's directory id. Returns the nil UUID for an unknown node, and leaves it to the cluster to reject the request.
fn directory_of(quorum: &DescribeQuorumResponse, node: NodeId) -> Uuid {
    let logs = quorum.topics.iter().flat_map(|it| &it.partitions);
    let mut replicas = logs.flat_map(|it| it.current_voters.iter().chain(&it.observers));
    replicas
        .find(|it| it.replica_id.0 == node.0)
        .map_or(Uuid::nil(), |it| it.replica_directory_id)
}
