//! The topic `_schemas` in the cluster: its creation, its required configs, its replicas, and the Kafka client that reaches it.

use std::sync::Arc;
use std::time::Duration;

use crate::error::{ApiError, Code};
use corelog_base::config::{BrokerConfig, REGISTRY_TOPIC};
use corelog_base::model::{IsolationLevel, LeaderEpoch, NodeId, PartitionIndex, TopicId};
use corelog_client::cluster::Cluster;
use corelog_client::connection::ClientOptions;
use corelog_client::error::{ClientError, ErrorCode};
use corelog_client::metadata::TopicPartition;
use corelog_client::topics::NewTopic;
use corelog_client::wait::Wait;
use corelog_controller::ClusterWatch;
use corelog_http::own_client;
use corelog_metadata::{MetadataImage, Partition, Registration};

pub(crate) const TOPIC: &str = REGISTRY_TOPIC;

/// The timeout for each connection attempt and request of the Kafka client. An unresponsive leader has been replaced by then.
const TIMEOUT: Duration = Duration::from_secs(3);

const OPTIONS: ClientOptions = ClientOptions {
    client_id: "corelog-schema-registry",
    connect_timeout: TIMEOUT,
    greeting_timeout: TIMEOUT,
    response_timeout: TIMEOUT,
};

/// The configs with which `_schemas` is created. Every append is synced, because a schema id lost in a power failure would be issued again. The
/// unlimited retention protects the records if `cleanup.policy` is changed by mistake.
const TOPIC_CONFIGS: [(&str, &str); 9] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "producer"),
    ("flush.messages", "1"),
    ("max.message.bytes", "8388608"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
    ("segment.bytes", "104857600"),
    ("unclean.leader.election.enable", "false"),
    ("write.caching", "false"),
];

const TOPIC_AUTHORIZATION_FAILED: ErrorCode = ErrorCode(29);
const INVALID_REPLICATION_FACTOR: ErrorCode = ErrorCode(38);

pub(crate) fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

pub(crate) fn partition_in(image: &MetadataImage) -> Option<&Partition> {
    image.topic(TOPIC)?.partition(PartitionIndex(0))
}

/// The topic id and leader epoch of `_schemas`, or `None` if it does not exist. They change whenever its log may have been replaced or truncated.
pub(crate) fn epoch_in(image: &MetadataImage) -> Option<(TopicId, LeaderEpoch)> {
    Some((image.topic(TOPIC)?.id, partition_in(image)?.leader_epoch))
}

pub(super) fn error_of(error: ClientError) -> ApiError {
    if error.security_failure().is_some() || error.code() == Some(TOPIC_AUTHORIZATION_FAILED) {
        return Code::Store.with(format!(
            "The registry's own Kafka client was refused: {error}. It needs Create, Read and Write on the topic {TOPIC}; see admin.client.config."
        ));
    }
    let is_final = error.code() == Some(INVALID_REPLICATION_FACTOR);
    let code = if is_final {
        Code::Store
    } else {
        Code::Unavailable
    };
    code.with(format!("The topic {TOPIC} is unavailable: {error}"))
}

/// Fails if `_schemas` could reorder or lose schemas: it must have one partition and `cleanup.policy=compact`.
pub(super) fn check(image: &MetadataImage, static_config: &BrokerConfig) -> Result<(), ApiError> {
    let Some(topic) = image.topic(TOPIC) else {
        return Ok(());
    };
    if topic.partition_count() != 1 {
        return Err(Code::Store.with(format!(
            "The topic {TOPIC} has {} partitions, but the schema registry needs exactly one. Create it again with one partition.",
            topic.partition_count()
        )));
    }
    let config = image
        .config_of(static_config)
        .and_then(|config| config.topic_config(&topic.overrides));
    if config.is_ok_and(|config| config.cleanup_policy.delete || !config.cleanup_policy.compact) {
        return Err(Code::Store.with(format!(
            "The topic {TOPIC} must have cleanup.policy=compact, because retention would delete schemas. Change that config."
        )));
    }
    Ok(())
}

/// The brokers that accept new replicas.
fn brokers(image: &MetadataImage) -> impl Iterator<Item = &Registration> {
    let brokers = image.nodes().brokers();
    brokers.filter(|broker| !image.is_draining(broker.node))
}

/// Returns the replicas of `_schemas` plus one more, if the topic should grow now. Like the offsets topic, it grows towards
/// `offsets.topic.replication.factor` as brokers join, unless an operator has lowered its replication factor.
pub(super) fn wanted_replicas(image: &MetadataImage, config: &BrokerConfig) -> Option<Vec<NodeId>> {
    let partition = partition_in(image)?;
    let serving: Vec<_> = brokers(image).filter(|broker| !broker.is_fenced).collect();
    let factor = serving
        .len()
        .min(config.replication.offsets_factor(serving.len()) as usize);
    let replicas = &partition.replicas;
    if replicas.len() >= factor
        || partition.isr.len() < replicas.len()
        || partition.is_reassigning()
        || partition.has_shrunk()
    {
        return None;
    }
    let in_rack = |rack: &Option<String>| {
        let holders = serving
            .iter()
            .filter(|broker| replicas.contains(&broker.node));
        holders.filter(|broker| broker.rack == *rack).count()
    };
    let others = serving
        .iter()
        .filter(|broker| !replicas.contains(&broker.node));
    let added = others.min_by_key(|broker| (in_rack(&broker.rack), broker.node))?;
    Some([&replicas[..], &[added.node]].concat())
}

/// One thread's Kafka client. It connects when it is needed, and again after every failure and leader change.
pub(crate) struct Link {
    pub(crate) config: Arc<BrokerConfig>,
    cluster: ClusterWatch,
    client: Option<Cluster>,
    epoch: Option<(TopicId, LeaderEpoch)>,
    /// How many times this link has connected.
    pub(super) connect_count: u64,
}

impl Link {
    pub(crate) fn new(config: Arc<BrokerConfig>, cluster: ClusterWatch) -> Self {
        Self {
            config,
            cluster,
            client: None,
            epoch: None,
            connect_count: 0,
        }
    }

    pub(crate) fn image(&self) -> Result<Arc<MetadataImage>, ApiError> {
        let view = self.cluster.view();
        let view =
            view.ok_or_else(|| Code::Unavailable.with("This node has not joined its cluster."))?;
        Ok(view.image.clone())
    }

    /// Runs `question` with the Kafka client, connecting first if necessary. The outer error means that no request was sent.
    pub(super) fn try_ask<T>(
        &mut self,
        question: impl FnOnce(&mut Cluster) -> Result<T, ClientError>,
    ) -> Result<Result<T, ClientError>, ApiError> {
        let image = self.image()?;
        let mut client = match self
            .client
            .take()
            .filter(|_| self.epoch == epoch_in(&image))
        {
            Some(client) => client,
            None => self.connect(&image)?,
        };
        let answer = question(&mut client);
        let code = answer
            .as_ref()
            .map_or_else(ClientError::code, |_| Some(ErrorCode::NONE));
        if matches!(
            code,
            Some(
                ErrorCode::NONE | ErrorCode::OFFSET_OUT_OF_RANGE | ErrorCode::TOPIC_ALREADY_EXISTS
            )
        ) {
            self.client = Some(client);
        }
        Ok(answer)
    }

    pub(crate) fn ask<T>(
        &mut self,
        question: impl FnOnce(&mut Cluster) -> Result<T, ClientError>,
    ) -> Result<T, ApiError> {
        self.try_ask(question)?.map_err(error_of)
    }

    fn connect(&mut self, image: &MetadataImage) -> Result<Cluster, ApiError> {
        let security = own_client::security(&self.config).map_err(|reason| {
            Code::Store.with(format!(
                "The registry cannot log in to the brokers: {reason}"
            ))
        })?;
        let leader = partition_in(image).and_then(|partition| partition.leader);
        let mut brokers: Vec<_> = image.nodes().brokers().collect();
        brokers.sort_by_key(|broker| {
            (
                Some(broker.node) != leader,
                broker.is_fenced,
                broker.node != self.config.node_id,
            )
        });
        let addresses = brokers.iter().filter_map(|broker| {
            let named = broker.listener(&self.config.inter_broker_listener);
            Some(
                named
                    .or(broker.listeners.first().map(|(_, address)| address))?
                    .to_string(),
            )
        });
        let wait = Wait::new(TIMEOUT, |_| {});
        let mut client =
            Cluster::connect_secured(&addresses.collect::<Vec<_>>(), OPTIONS, security, wait)
                .map_err(error_of)?;
        // Use read_committed, because a mirroring tool may write to `_schemas` in transactions.
        client.set_isolation(IsolationLevel::ReadCommitted);
        self.epoch = epoch_in(image);
        self.connect_count += 1;
        Ok(client)
    }

    /// Whether `_schemas` does not exist. Asks the controller with a validate-only CreateTopics, because another node may have just created it.
    pub(super) fn is_absent(&mut self) -> Result<bool, ApiError> {
        let topic = new_topic(1);
        let validated = self.try_ask(|client| client.validate_topic(&topic))?;
        already_exists(validated).map(|exists| !exists)
    }

    pub(super) fn create(&mut self) -> Result<(), ApiError> {
        let broker_count = brokers(&*self.image()?).count();
        let topic = new_topic(self.config.replication.offsets_factor(broker_count));
        if !already_exists(self.try_ask(|client| client.create_topic(&topic))?)? {
            tracing::info!(
                replication_factor = topic.replication,
                "created the topic {TOPIC}"
            );
        }
        Ok(())
    }
}

pub(crate) fn new_topic(replication_factor: i16) -> NewTopic {
    NewTopic {
        name: TOPIC.to_owned(),
        partitions: Some(1),
        replication: Some(replication_factor),
        settings: TOPIC_CONFIGS
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
    }
}

fn already_exists(created: Result<(), ClientError>) -> Result<bool, ApiError> {
    match created {
        Ok(()) => Ok(false),
        Err(error) if error.code() == Some(ErrorCode::TOPIC_ALREADY_EXISTS) => Ok(true),
        Err(error) => Err(error_of(error)),
    }
}
