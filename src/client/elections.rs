//! Requests partition leader elections.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{ApiKey, ElectLeadersRequest};

use super::cluster::Cluster;
use super::error::ClientError;
use super::metadata::{TopicPartition, by_topic, topic_name};

/// The discriminants are the wire values of KIP-460.
#[derive(Clone, Copy, Debug)]
pub enum ElectionType {
    Preferred = 0,
    Unclean = 1,
}

impl Cluster {
    /// Elects leaders for the partition in `only`, or for all partitions. Returns the name or the error of each partition that needed an election.
    pub fn elect_leaders(
        &mut self,
        election: ElectionType,
        only: Option<(&str, i32)>,
    ) -> Result<Vec<Result<String, ClientError>>, ClientError> {
        let only = only.map(|(topic, index)| {
            vec![
                TopicPartitions::default()
                    .with_topic(topic_name(topic))
                    .with_partitions(vec![index]),
            ]
        });
        self.elect(election, only)
    }

    /// Like `elect_leaders`, for the preferred leaders of the listed partitions.
    pub fn elect_preferred_leaders(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<Result<String, ClientError>>, ClientError> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let topics = by_topic(partitions.iter().map(|name| (name, ())));
        let topics = topics.into_iter().map(|(topic, partitions)| {
            TopicPartitions::default()
                .with_topic(topic_name(topic))
                .with_partitions(partitions.into_iter().map(|(index, ())| index).collect())
        });
        self.elect(ElectionType::Preferred, Some(topics.collect()))
    }

    fn elect(
        &mut self,
        election: ElectionType,
        only: Option<Vec<TopicPartitions>>,
    ) -> Result<Vec<Result<String, ClientError>>, ClientError> {
        let request = ElectLeadersRequest::default()
            .with_election_type(election as i8)
            .with_topic_partitions(only)
            .with_timeout_ms(self.change_timeout_ms());
        self.ask(&self.contact(), |broker| {
            let response = broker.call(&request)?;
            broker.refuse_error(
                ApiKey::ElectLeaders,
                "the election",
                response.error_code,
                None,
            )?;
            let mut outcomes = Vec::new();
            for topic in &response.replica_election_results {
                for it in topic
                    .partition_result
                    .iter()
                    .filter(|it| it.error_code != ResponseError::ElectionNotNeeded.code())
                {
                    let name = format!("{}-{}", topic.topic.as_str(), it.partition_id);
                    outcomes.push(
                        broker
                            .refuse_error(
                                ApiKey::ElectLeaders,
                                &name,
                                it.error_code,
                                it.error_message.as_deref(),
                            )
                            .map(|()| name),
                    );
                }
            }
            Ok(outcomes)
        })
    }
}
