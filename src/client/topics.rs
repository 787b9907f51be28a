//! Creates and deletes topics, and adds partitions to them.

use std::collections::BTreeMap;
use std::str::FromStr;

use bytes::Bytes;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::{
    ApiKey, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
};

use super::cluster::Cluster;
use super::configs::Resource;
use super::error::ClientError;
use super::metadata::{text, topic_name};
use corelog_base::protocol::own_tags::RESTORED_MANIFESTS;

/// The parameters of a topic to create.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    /// `None` uses the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// `None` uses the broker's `default.replication.factor`.
    pub replication: Option<i16>,
    pub settings: Vec<(String, String)>,
}

impl Cluster {
    pub fn create_topic(&mut self, topic: &NewTopic) -> Result<(), ClientError> {
        self.send_creation(topic, BTreeMap::new(), false)
    }

    /// Fails as `create_topic` would, and creates nothing.
    pub fn validate_topic(&mut self, topic: &NewTopic) -> Result<(), ClientError> {
        self.send_creation(topic, BTreeMap::new(), true)
    }

    /// Creates a topic from manifests that are in the remote store. Only a Corelog broker with a remote store understands `manifests`.
    pub fn restore_topic(
        &mut self,
        topic: &NewTopic,
        manifests: Bytes,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        self.send_creation(
            topic,
            [(RESTORED_MANIFESTS, manifests)].into(),
            validate_only,
        )
    }

    fn send_creation(
        &mut self,
        topic: &NewTopic,
        tagged_fields: BTreeMap<i32, Bytes>,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let setting = |(name, value): &(String, String)| {
            CreatableTopicConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        };
        let partitions = self.count_or_default(topic.partitions, "num.partitions")?;
        let replication = self.count_or_default(topic.replication, "default.replication.factor")?;
        let wanted = CreatableTopic::default()
            .with_name(topic_name(&topic.name))
            .with_num_partitions(partitions)
            .with_replication_factor(replication)
            .with_configs(topic.settings.iter().map(setting).collect())
            .with_unknown_tagged_fields(tagged_fields);
        let request = CreateTopicsRequest::default()
            .with_validate_only(validate_only)
            .with_topics(vec![wanted])
            .with_timeout_ms(self.change_timeout_ms());
        let about = format!("topic '{}'", topic.name);
        self.until_ready(|cluster| {
            let controller = cluster.controller()?;
            cluster.ask(&controller, |broker| {
                let response = broker.call(&request)?;
                response.topics.iter().try_for_each(|result| {
                    let message = result.error_message.as_deref();
                    broker.refuse_error(ApiKey::CreateTopics, &about, result.error_code, message)
                })
            })
        })
    }

    /// -1 asks for the broker's default. Before Kafka 2.4, the client must read that config itself.
    fn count_or_default<T: FromStr + From<i8>>(
        &mut self,
        count: Option<T>,
        config: &str,
    ) -> Result<T, ClientError> {
        if let Some(count) = count {
            return Ok(count);
        }
        let has_defaults = self.ask(&self.contact(), |broker| {
            Ok(broker
                .versions()
                .choose("", ApiKey::CreateTopics, 4, i16::MAX)
                .is_ok())
        })?;
        if !has_defaults && let Some(broker) = self.brokers()?.first() {
            let entries = self.describe_configs(&Resource::Broker(broker.node))?;
            let entry = entries.into_iter().find(|entry| entry.name == config);
            if let Some(count) = entry.and_then(|entry| entry.value?.parse().ok()) {
                return Ok(count);
            }
        }
        Ok(T::from(-1))
    }

    /// Increases the topic's partition count to `partitions`, which must exceed the current count.
    pub fn grow_topic(&mut self, name: &str, partitions: i32) -> Result<(), ClientError> {
        let wanted = CreatePartitionsTopic::default()
            .with_name(topic_name(name))
            .with_count(partitions)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![wanted])
            .with_timeout_ms(self.change_timeout_ms());
        let about = format!("topic '{name}'");
        self.until_ready(|cluster| {
            let controller = cluster.controller()?;
            cluster.ask(&controller, |broker| {
                let response = broker.call(&request)?;
                response.results.iter().try_for_each(|result| {
                    let message = result.error_message.as_deref();
                    let code = result.error_code;
                    broker.refuse_error(ApiKey::CreatePartitions, &about, code, message)
                })
            })
        })
    }

    pub fn delete_topic(&mut self, name: &str) -> Result<(), ClientError> {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(name)])
            .with_timeout_ms(self.change_timeout_ms());
        let about = format!("topic '{name}'");
        self.until_ready(|cluster| {
            let controller = cluster.controller()?;
            cluster.ask(&controller, |broker| {
                let response = broker.call(&request)?;
                response.responses.iter().try_for_each(|result| {
                    let message = result.error_message.as_deref();
                    broker.refuse_error(ApiKey::DeleteTopics, &about, result.error_code, message)
                })
            })
        })
    }

    /// The `timeout_ms` for admin requests: how long the broker may take to apply the change.
    pub(super) fn change_timeout_ms(&self) -> i32 {
        i32::try_from(self.options().response_timeout.as_millis()).unwrap_or(i32::MAX)
    }
}
