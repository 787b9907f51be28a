//! Where a topic's replicas are, how large they are, and the election of its preferred leaders.

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiKey, BrokerId, DescribeLogDirsRequest, ElectLeadersRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::cluster::{ADMIN_TIMEOUT_MS, BrokerAddress, Cluster};
use super::connection::Connection;
use super::error::{ClientError, ErrorCode};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The leader's broker id, or -1 if the partition has no leader.
    pub leader: i32,
    /// The preferred leader comes first.
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

impl Cluster {
    /// Returns the leader, replicas and ISR of each partition, by partition index. None if the topic does not exist.
    pub fn partition_states(
        &self,
        topic: &str,
    ) -> Result<Option<Vec<PartitionState>>, ClientError> {
        let asked = MetadataRequestTopic::default().with_name(Some(name(topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![asked]))
            .with_allow_auto_topic_creation(false);
        let mut connection = self.open()?;
        let found = connection.call(&request, 4, 8)?.topics.pop();
        let Some(mut found) = found
            .filter(|found| ErrorCode(found.error_code) != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        else {
            return Ok(None);
        };
        connection.refuse_error(ApiKey::Metadata, found.error_code, None)?;
        found
            .partitions
            .sort_by_key(|partition| partition.partition_index);
        let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
        let states = found.partitions.iter().map(|partition| PartitionState {
            leader: partition.leader_id.0,
            replicas: ids(&partition.replica_nodes),
            isr: ids(&partition.isr_nodes),
        });
        Ok(Some(states.collect()))
    }

    /// Requests a preferred leader election for all partitions. It does not check which elections succeeded: use `partition_states` for that.
    pub fn elect_preferred_leaders(&self, topic: &str, partitions: u32) -> Result<(), ClientError> {
        let asked = TopicPartitions::default()
            .with_topic(name(topic))
            .with_partitions((0..partitions as i32).collect());
        let request = ElectLeadersRequest::default()
            .with_topic_partitions(Some(vec![asked]))
            .with_timeout_ms(ADMIN_TIMEOUT_MS);
        let mut controller = self.open_controller()?;
        let response = controller.call(&request, 2, 2)?;
        controller.refuse_error(ApiKey::ElectLeaders, response.error_code, None)
    }
}

/// The total size of a broker's replicas of these topics, each given with its partition count.
pub fn replica_bytes(broker: &BrokerAddress, topics: &[(&str, u32)]) -> Result<u64, ClientError> {
    let asked = topics.iter().map(|&(topic, partitions)| {
        DescribableLogDirTopic::default()
            .with_topic(name(topic))
            .with_partitions((0..partitions as i32).collect())
    });
    let request = DescribeLogDirsRequest::default().with_topics(Some(asked.collect()));
    let mut connection = Connection::open(&broker.0)?;
    let response = connection.call(&request, 1, 3)?;
    connection.refuse_error(ApiKey::DescribeLogDirs, response.error_code, None)?;
    let topics = response.results.iter().flat_map(|result| &result.topics);
    let partitions = topics.flat_map(|topic| &topic.partitions);
    Ok(partitions
        .filter(|partition| !partition.is_future_key)
        .map(|partition| partition.partition_size.max(0) as u64)
        .sum())
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}
