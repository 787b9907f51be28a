//! The requests that a benchmark sends before and after the load: for topics, leaders, offsets, configs and producer ids.

use crate::kafka::compression::Compression;
use crate::plural::counted;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use corelog_base::model::without_secret;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiKey, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeConfigsRequest, InitProducerIdRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use serde::{Deserialize, Serialize};

use super::connection::Connection;
use super::coordinator::find_coordinator;
use super::error::{ClientError, ErrorCode};
use super::fetch::{FETCH_VERSION, FETCH_VERSION_MIN, ZSTD_VERSION};
use super::offsets::{OffsetAt, list_offsets};

/// How long to wait until all partitions of a new topic have working leaders.
const READY_TIMEOUT: Duration = Duration::from_secs(20);
/// Added to `READY_TIMEOUT` per partition: Apache Kafka takes more than 20 s for 10,000 partitions on two cores.
const READY_TIMEOUT_PER_PARTITION: Duration = Duration::from_millis(10);

const READY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The value of the `timeout_ms` field in admin requests.
pub(super) const ADMIN_TIMEOUT_MS: i32 = 20_000;

/// The most partitions that one request creates. A larger topic gets the rest in further requests, because Kafka's controller rejects a
/// request that produces more than 10,000 metadata records (`QuorumController.MAX_RECORDS_PER_USER_OP`).
const PARTITIONS_PER_REQUEST_MAX: u32 = 5_000;

const RESOURCE_TOPIC: i8 = 2;
const RESOURCE_BROKER: i8 = 4;

/// The `config_source` of a config that is set on the topic itself.
const SOURCE_TOPIC: i8 = 1;

/// A broker's address, `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BrokerAddress(pub String);

/// A topic with the leader of each partition, by index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Topic {
    pub name: String,
    pub leaders: Vec<BrokerAddress>,
    /// The brokers to ask for metadata after a leader change. Empty in a single-broker cluster, where leaders cannot move.
    pub brokers: Vec<BrokerAddress>,
}

impl Topic {
    /// Asks `brokers` until one knows a leader for every partition. Each call starts with a different broker, because one may be isolated.
    pub fn look_up(name: &str, brokers: &[BrokerAddress]) -> Option<Self> {
        static CALL_COUNT: AtomicUsize = AtomicUsize::new(0);
        let first = CALL_COUNT
            .fetch_add(1, Relaxed)
            .checked_rem(brokers.len())?;
        brokers[first..]
            .iter()
            .chain(&brokers[..first])
            .find_map(|it| topic_now(&mut Connection::open(&it.0).ok()?, name).ok()?)
    }

    /// Returns this topic with its current leaders. Keeps the old leaders if the look-up fails.
    pub fn with_current_leaders(&self) -> Self {
        let now = Self::look_up(&self.name, &self.brokers);
        let leaders = now
            .as_ref()
            .and_then(|it| it.leaders.get(..self.leaders.len()));
        Self {
            leaders: leaders.unwrap_or(&self.leaders).to_vec(),
            ..self.clone()
        }
    }

    /// Partition numbers by the broker that leads them.
    pub fn partitions_by_leader(&self) -> BTreeMap<&BrokerAddress, Vec<usize>> {
        let mut by_leader: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (partition, leader) in self.leaders.iter().enumerate() {
            by_leader.entry(leader).or_default().push(partition);
        }
        by_leader
    }
}

/// Config values by name, as the broker reports them.
pub type Settings = BTreeMap<String, Option<String>>;

#[derive(Clone)]
pub struct Cluster {
    bootstrap: String,
    /// The addresses of the other brokers, used when `bootstrap` is unreachable.
    others: Vec<String>,
}

impl Cluster {
    /// Tries the comma-separated addresses in order, and keeps the first at which a broker responds.
    pub fn connect(addresses: &str) -> Result<Self, ClientError> {
        let mut last_error = None;
        for address in addresses.split(',').map(str::trim) {
            let cluster = Self {
                bootstrap: address.to_owned(),
                others: Vec::new(),
            };
            match cluster.brokers() {
                Ok(brokers) => {
                    let others = brokers
                        .into_iter()
                        .map(|(_, it)| it.0)
                        .filter(|it| it != address)
                        .collect();
                    return Ok(Self { others, ..cluster });
                }
                Err(error) if error.security_failure().is_some() => return Err(error),
                Err(error) => last_error = Some(error),
            }
        }
        Err(last_error.expect("a split text has at least one part"))
    }

    /// The bootstrap address at which `connect` reached a broker.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    pub(super) fn open(&self) -> Result<Connection, ClientError> {
        Connection::open(&self.bootstrap).or_else(|error| {
            self.others
                .iter()
                .find_map(|it| Connection::open(it).ok())
                .ok_or(error)
        })
    }

    /// The id and address of each broker.
    pub fn brokers(&self) -> Result<Vec<(i32, BrokerAddress)>, ClientError> {
        let metadata = self.open()?.call(
            &MetadataRequest::default().with_topics(Some(Vec::new())),
            1,
            8,
        )?;
        Ok(metadata
            .brokers
            .iter()
            .map(|broker| {
                (
                    broker.node_id.0,
                    BrokerAddress(format!("{}:{}", &*broker.host, broker.port)),
                )
            })
            .collect())
    }

    /// Fails unless the cluster has a Fetch version that returns batches with this codec.
    pub fn check_fetch_version(&self, codec: Compression) -> Result<(), ClientError> {
        let version_min = match codec {
            Compression::Zstd => ZSTD_VERSION,
            _ => FETCH_VERSION_MIN,
        };
        let connection = self.open()?;
        let (versions, address) = (connection.versions(), connection.address());
        let chosen = versions.choose(address, ApiKey::Fetch, version_min, FETCH_VERSION);
        chosen.map(drop)
    }

    /// Creates the topic. Returns false if it already exists.
    pub fn create_topic(
        &self,
        name: &str,
        partitions: u32,
        replication: u16,
        settings: &[(String, String)],
    ) -> Result<bool, ClientError> {
        let setting = |(name, value): &(String, String)| {
            CreatableTopicConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(TopicName(text(name)))
            .with_num_partitions(partitions.min(PARTITIONS_PER_REQUEST_MAX) as i32)
            .with_replication_factor(replication as i16)
            .with_configs(settings.iter().map(setting).collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(ADMIN_TIMEOUT_MS);
        let mut controller = self.open_controller()?;
        let response = controller.call(&request, 2, 4)?;
        for result in &response.topics {
            if ErrorCode(result.error_code) == ErrorCode::TOPIC_ALREADY_EXISTS {
                return Ok(false);
            }
            controller.refuse_error(
                ApiKey::CreateTopics,
                result.error_code,
                result.error_message.as_deref(),
            )?;
        }
        let mut count = PARTITIONS_PER_REQUEST_MAX;
        while count < partitions {
            count = partitions.min(count + PARTITIONS_PER_REQUEST_MAX);
            self.grow_topic(&mut controller, name, count)?;
        }
        Ok(true)
    }

    /// Creates a topic with the replicas of every partition on these brokers. The first broker is the leader.
    pub fn create_topic_on(
        &self,
        name: &str,
        partitions: u32,
        brokers: &[i32],
    ) -> Result<(), ClientError> {
        let assignment = |index| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(brokers.iter().copied().map(Into::into).collect())
        };
        let topic = CreatableTopic::default()
            .with_name(TopicName(text(name)))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments((0..partitions as i32).map(assignment).collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(ADMIN_TIMEOUT_MS);
        let mut controller = self.open_controller()?;
        let response = controller.call(&request, 2, 4)?;
        response.topics.iter().try_for_each(|it| {
            controller.refuse_error(
                ApiKey::CreateTopics,
                it.error_code,
                it.error_message.as_deref(),
            )
        })
    }

    fn grow_topic(
        &self,
        controller: &mut Connection,
        name: &str,
        partitions: u32,
    ) -> Result<(), ClientError> {
        let topic = CreatePartitionsTopic::default()
            .with_name(TopicName(text(name)))
            .with_count(partitions as i32)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(ADMIN_TIMEOUT_MS);
        let response = controller.call(&request, 0, 3)?;
        response.results.iter().try_for_each(|result| {
            let message = result.error_message.as_deref();
            controller.refuse_error(ApiKey::CreatePartitions, result.error_code, message)
        })
    }

    pub fn delete_topic(&self, name: &str) -> Result<(), ClientError> {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![TopicName(text(name))])
            .with_timeout_ms(ADMIN_TIMEOUT_MS);
        let mut controller = self.open_controller()?;
        let response = controller.call(&request, 1, 3)?;
        response.responses.iter().try_for_each(|result| {
            controller.refuse_error(ApiKey::DeleteTopics, result.error_code, None)
        })
    }

    pub(super) fn open_controller(&self) -> Result<Connection, ClientError> {
        let mut connection = self.open()?;
        let metadata = connection.call(
            &MetadataRequest::default().with_topics(Some(Vec::new())),
            1,
            8,
        )?;
        match metadata
            .brokers
            .iter()
            .find(|broker| broker.node_id == metadata.controller_id)
        {
            Some(broker) => Connection::open(&format!("{}:{}", &*broker.host, broker.port)),
            None => Ok(connection),
        }
    }

    /// Waits until each of the topic's `partitions` has a leader.
    pub fn await_topic(&self, name: &str, partitions: u32) -> Result<Topic, ClientError> {
        let timeout = READY_TIMEOUT + READY_TIMEOUT_PER_PARTITION * partitions;
        let deadline = Instant::now() + timeout;
        let mut connection = self.open()?;
        loop {
            match topic_now(&mut connection, name)? {
                Some(topic) if topic.leaders.len() == partitions as usize => return Ok(topic),
                Some(topic) if topic.leaders.len() > partitions as usize => {
                    let reason = format!(
                        "has {}, but the run needs {partitions}",
                        counted(topic.leaders.len(), "partition")
                    );
                    return Err(ClientError::Topic {
                        topic: name.to_owned(),
                        reason,
                    });
                }
                _ if Instant::now() > deadline => {
                    let reason = format!(
                        "did not get a leader for each of its {} within {} s",
                        counted(partitions, "partition"),
                        timeout.as_secs()
                    );
                    return Err(ClientError::Topic {
                        topic: name.to_owned(),
                        reason,
                    });
                }
                _ => sleep(READY_POLL_INTERVAL),
            }
        }
    }

    /// Looks up an existing topic, whatever its partition count.
    pub fn existing_topic(&self, name: &str) -> Result<Topic, ClientError> {
        topic_now(&mut self.open()?, name)?.ok_or_else(|| ClientError::Topic {
            topic: name.to_owned(),
            reason: "does not exist, or has a partition without a leader".to_owned(),
        })
    }

    /// Calls `ask` with an existing topic, once all its partitions have leaders that know their role.
    pub fn once_ready<T>(
        &self,
        name: &str,
        ask: impl Fn(&Topic) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + READY_TIMEOUT;
        while topic_now(&mut self.open()?, name)?.is_none() && Instant::now() < deadline {
            sleep(READY_POLL_INTERVAL);
        }
        until_ready(0, || ask(&self.existing_topic(name)?))
    }

    /// The high watermark of each partition of the topic.
    pub fn end_offsets(&self, topic: &Topic) -> Result<Vec<i64>, ClientError> {
        until_ready(topic.leaders.len(), || {
            self.end_offsets_now(&topic.with_current_leaders())
        })
    }

    fn end_offsets_now(&self, topic: &Topic) -> Result<Vec<i64>, ClientError> {
        let mut offsets = vec![0; topic.leaders.len()];
        for (leader, partitions) in topic.partitions_by_leader() {
            let mut connection = Connection::open(&leader.0)?;
            let ends = list_offsets(&mut connection, &topic.name, &partitions, OffsetAt::Latest)?;
            for (partition, end) in ends {
                offsets[partition] = end.unwrap_or(0);
            }
        }
        Ok(offsets)
    }

    /// A new producer id and epoch.
    pub fn init_producer_id(&self) -> Result<(i64, i16), ClientError> {
        until_ready(0, || self.init_producer_id_now())
    }

    fn init_producer_id_now(&self) -> Result<(i64, i16), ClientError> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(i32::MAX);
        let mut connection = self.open()?;
        let response = connection.call(&request, 0, 1)?;
        connection.refuse_error(ApiKey::InitProducerId, response.error_code, None)?;
        Ok((response.producer_id.0, response.producer_epoch))
    }

    /// Finds each group's coordinator. On a new cluster, this may wait until `__consumer_offsets` exists.
    pub fn coordinators(&self, groups: &[String]) -> Result<Vec<BrokerAddress>, ClientError> {
        let mut connection = self.open()?;
        let find = |group: &String| until_ready(0, || find_coordinator(&mut connection, group));
        groups.iter().map(find).collect()
    }

    pub fn broker_settings(&self, node_id: i32) -> Result<Settings, ClientError> {
        self.settings(RESOURCE_BROKER, &node_id.to_string(), None)
    }

    pub fn topic_settings(&self, topic: &str) -> Result<Settings, ClientError> {
        self.settings(RESOURCE_TOPIC, topic, None)
    }

    /// The configs that are set on the topic, without those that it inherits from the broker.
    pub fn topic_overrides(&self, topic: &str) -> Result<Settings, ClientError> {
        self.settings(RESOURCE_TOPIC, topic, Some(SOURCE_TOPIC))
    }

    fn settings(
        &self,
        resource_type: i8,
        name: &str,
        source: Option<i8>,
    ) -> Result<Settings, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(text(name))
            .with_configuration_keys(None);
        let mut connection = self.open()?;
        let response = connection.call(
            &DescribeConfigsRequest::default().with_resources(vec![resource]),
            1,
            3,
        )?;
        let mut settings = Settings::new();
        for result in &response.results {
            connection.refuse_error(
                ApiKey::DescribeConfigs,
                result.error_code,
                result.error_message.as_deref(),
            )?;
            let configs = result.configs.iter();
            let configs =
                configs.filter(|config| source.is_none_or(|source| config.config_source == source));
            settings.extend(configs.map(|setting| {
                (
                    setting.name.to_string(),
                    // Reports store these configs, and a broker does not hide the password in a URL.
                    setting.value.as_deref().map(without_secret),
                )
            }));
        }
        Ok(settings)
    }
}

/// Retries `ask` after retriable errors, because a new leader or coordinator may not know its role yet. The timeout grows with
/// `partitions`.
fn until_ready<T>(
    partitions: usize,
    mut ask: impl FnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let deadline = Instant::now() + READY_TIMEOUT + READY_TIMEOUT_PER_PARTITION * partitions as u32;
    loop {
        match ask() {
            Err(ClientError::Refused { code, .. })
                if code.is_retriable() && Instant::now() < deadline =>
            {
                sleep(READY_POLL_INTERVAL);
            }
            answer => return answer,
        }
    }
}

/// Returns the topic if it exists and each of its partitions has a live leader.
fn topic_now(connection: &mut Connection, name: &str) -> Result<Option<Topic>, ClientError> {
    let asked = MetadataRequestTopic::default().with_name(Some(TopicName(text(name))));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![asked]))
        .with_allow_auto_topic_creation(false);
    let metadata = connection.call(&request, 4, 8)?;
    let addresses: BTreeMap<i32, BrokerAddress> = metadata
        .brokers
        .iter()
        .map(|broker| {
            (
                broker.node_id.0,
                BrokerAddress(format!("{}:{}", &*broker.host, broker.port)),
            )
        })
        .collect();
    let Some(topic) = metadata
        .topics
        .first()
        .filter(|topic| ErrorCode(topic.error_code).is_ok())
    else {
        return Ok(None);
    };
    let leaders: BTreeMap<i32, Option<&BrokerAddress>> = topic
        .partitions
        .iter()
        .map(|partition| {
            (
                partition.partition_index,
                addresses.get(&partition.leader_id.0),
            )
        })
        .collect();
    let numbered_from_zero = leaders.keys().copied().eq(0..leaders.len() as i32);
    let leaders: Option<Vec<_>> = leaders
        .into_values()
        .map(|leader| leader.cloned())
        .collect();
    Ok(leaders.filter(|_| numbered_from_zero).map(|leaders| Topic {
        name: name.to_owned(),
        leaders,
        brokers: addresses
            .values()
            .filter(|_| addresses.len() > 1)
            .cloned()
            .collect(),
    }))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
