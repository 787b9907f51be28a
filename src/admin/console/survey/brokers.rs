//! Asks several brokers at once, and records those that do not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::SilentBroker;
use crate::console::lock;
use crate::own_client;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{NodeId, Offset, PartitionIndex};
use corelog_client::cluster::Cluster;
use corelog_client::connection::{ClientOptions, Connection};
use corelog_client::error::ClientError;
use corelog_client::lag::{FetchAllowance, Leaders, Oldest, Position, oldest_unread};
use corelog_client::metadata::{Broker, TopicPartition};
use corelog_client::offsets::OffsetAt;
use corelog_client::security::Security;
use corelog_client::wait::Wait;
use corelog_controller::ClusterView;
use corelog_metadata::{MetadataImage, Partition};
use corelog_mirror::Endpoint;

/// The timeout for connecting, and for each request including its retries.
const TIMEOUT: Duration = Duration::from_secs(2);

/// After this time, a survey (one round of queries to the brokers) skips the groups and timestamps that it has not asked for yet.
const SURVEY_TIME_MAX: Duration = Duration::from_secs(15);

/// The most brokers that a survey asks concurrently, and so the most connections that it has open.
const BROKERS_AT_ONCE_MAX: usize = 4;

/// The most partitions in one ListOffsets request. A shard handles a request without yielding, so a long list would delay its other clients.
const PARTITIONS_PER_REQUEST_MAX: usize = 250;

const OPTIONS: ClientOptions = ClientOptions {
    client_id: "corelog-console",
    connect_timeout: TIMEOUT,
    greeting_timeout: TIMEOUT,
    response_timeout: TIMEOUT,
};

/// The unfenced brokers that one survey queries, with the failures seen so far.
pub(in crate::console) struct Peers {
    view: Arc<ClusterView>,
    brokers: Vec<Broker>,
    security: Result<Security, String>,
    /// The brokers that failed to answer, each with its error. They are not asked again, so each costs one timeout at most.
    silent: Mutex<BTreeMap<NodeId, String>>,
    deadline: Instant,
}

impl Peers {
    /// Collects the unfenced brokers' addresses. It uses the listener named like this node's inter-broker listener, or else the broker's first.
    pub(in crate::console) fn new(view: Arc<ClusterView>, config: &BrokerConfig) -> Self {
        let listener = &config.inter_broker_listener;
        let serving = view
            .image
            .nodes()
            .brokers()
            .filter(|broker| !broker.is_fenced);
        let brokers = serving.filter_map(|broker| {
            let mut listeners = broker.listeners.iter();
            let named = listeners.find(|(name, _)| name == listener);
            let (_, address) = named.or(broker.listeners.first())?;
            Some(Broker {
                node: broker.node,
                address: address.to_string(),
            })
        });
        Self {
            brokers: brokers.collect(),
            security: own_client::security(config),
            view,
            silent: Mutex::default(),
            deadline: Instant::now() + SURVEY_TIME_MAX,
        }
    }

    pub(super) fn image(&self) -> &MetadataImage {
        &self.view.image
    }

    fn own_node(&self) -> NodeId {
        self.view.node
    }

    pub(super) fn is_out_of_time(&self) -> bool {
        Instant::now() >= self.deadline
    }

    pub(super) fn partition(&self, name: &TopicPartition) -> Option<&Partition> {
        self.image()
            .topic(&name.topic)?
            .partition(PartitionIndex(name.partition))
    }

    pub(super) fn leader_of(&self, name: &TopicPartition) -> Option<NodeId> {
        self.partition(name)?.leader
    }

    /// Creates a Kafka client that bootstraps from the first of `addresses` that answers.
    fn connect(&self, addresses: &[String]) -> Result<Cluster, String> {
        let wait = Wait::new(TIMEOUT, |_| {});
        Cluster::connect_secured(addresses, OPTIONS, self.security.clone()?, wait)
            .map_err(|error| error.to_string())
    }

    /// Opens a single connection to broker `node`, without retries.
    pub(in crate::console) fn open(&self, node: NodeId) -> Result<Connection, String> {
        let broker = self.brokers.iter().find(|broker| broker.node == node);
        let address = &broker.ok_or("it is fenced")?.address;
        Connection::open_secured(address, &OPTIONS, &self.security.clone()?)
            .map_err(|error| error.to_string())
    }

    /// Creates a client that finds the right broker for each request, such as a coordinator. It bootstraps from this node if this node is unfenced.
    pub(super) fn connect_to_any(&self) -> Result<Cluster, String> {
        self.connect(&self.endpoint()?.addresses)
    }

    pub(super) fn endpoint(&self) -> Result<Endpoint, String> {
        let mut brokers = self.brokers.clone();
        if brokers.is_empty() {
            return Err("no broker is serving".to_owned());
        }
        brokers.sort_by_key(|broker| broker.node != self.own_node());
        let addresses: Vec<_> = brokers.into_iter().map(|broker| broker.address).collect();
        Ok(Endpoint {
            addresses,
            security: self.security.clone()?,
            timeout: TIMEOUT,
        })
    }

    /// Runs `question` for each broker that `is_wanted`, and returns the answers by broker id.
    pub(super) fn ask<T: Send>(
        &self,
        is_wanted: impl Fn(NodeId) -> bool,
        question: impl Fn(&mut Cluster, &Broker) -> Result<T, ClientError> + Sync,
    ) -> BTreeMap<NodeId, T> {
        let mut wanted: Vec<_> = self.brokers.iter().collect();
        wanted.retain(|broker| {
            is_wanted(broker.node) && !lock(&self.silent).contains_key(&broker.node)
        });
        let thread_count = wanted.len().min(BROKERS_AT_ONCE_MAX);
        let (waiting, answers) = (Mutex::new(wanted), Mutex::new(BTreeMap::new()));
        let next = || lock(&waiting).pop();
        let work = || {
            while let Some(broker) = next() {
                let answer = self
                    .connect(std::slice::from_ref(&broker.address))
                    .and_then(|mut cluster| {
                        question(&mut cluster, broker).map_err(|error| without_names(&error))
                    });
                match answer {
                    Ok(answer) => drop(lock(&answers).insert(broker.node, answer)),
                    Err(error) => self.note_silent(broker.node, &error),
                }
            }
        };
        thread::scope(|scope| {
            for _ in 1..thread_count {
                // If a thread cannot start, the other threads do its part.
                drop(thread::Builder::new().spawn_scoped(scope, work));
            }
            work();
        });
        std::mem::take(&mut *lock(&answers))
    }

    pub(super) fn note_silent(&self, broker: NodeId, error: &impl ToString) {
        lock(&self.silent).insert(broker, error.to_string());
    }

    /// Asks each partition's leader for the offset `at`. A partition is left out if it has no leader, or its leader does not answer.
    pub(super) fn offsets<'a>(
        &self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
        at: OffsetAt,
    ) -> BTreeMap<TopicPartition, Offset> {
        let mut by_leader: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        for name in partitions {
            if let Some(leader) = self.leader_of(name) {
                by_leader.entry(leader).or_default().push(name);
            }
        }
        let answers = self.ask(
            |node| by_leader.contains_key(&node),
            |cluster, broker| {
                let mut offsets = Vec::new();
                for chunk in by_leader[&broker.node].chunks(PARTITIONS_PER_REQUEST_MAX) {
                    offsets.extend(cluster.offsets_on(broker, chunk, at)?);
                }
                Ok(offsets)
            },
        );
        answers.into_values().flatten().collect()
    }

    pub(super) fn into_silent(self) -> Vec<SilentBroker> {
        let silent = std::mem::take(&mut *lock(&self.silent)).into_iter();
        silent
            .map(|(node, error)| SilentBroker {
                broker: node.0,
                error,
            })
            .collect()
    }
}

impl Leaders for &Peers {
    fn partition_counts(&mut self, topics: &BTreeSet<&str>) -> BTreeMap<String, i32> {
        let count = |name| {
            self.image()
                .topic(name)
                .map(|topic| topic.partition_count())
        };
        let counts = (topics.iter()).map(|&name| (name.to_owned(), count(name).unwrap_or(0)));
        counts.collect()
    }

    fn offsets_at(
        &mut self,
        partitions: &BTreeSet<&TopicPartition>,
        at: OffsetAt,
    ) -> BTreeMap<TopicPartition, Offset> {
        self.offsets(partitions.iter().copied(), at)
    }

    fn oldest(&mut self, positions: &[Position]) -> BTreeMap<Position, Oldest> {
        let (peers, allowance) = (*self, FetchAllowance::default());
        let led_by =
            |node| (positions.iter()).filter(move |(name, _)| peers.leader_of(name) == Some(node));
        let answers = peers.ask(
            |node| led_by(node).next().is_some(),
            |cluster, broker| {
                let mut found = Vec::new();
                for position in led_by(broker.node).take_while(|_| !peers.is_out_of_time()) {
                    let oldest = oldest_unread(cluster, broker, position, &allowance)?;
                    found.extend(oldest.map(|oldest| (position.clone(), oldest)));
                }
                Ok(found)
            },
        );
        answers.into_values().flatten().collect()
    }
}

/// Describes why a broker is silent. Every viewer reads that, so it names no topic and no group.
pub(super) fn without_names(error: &ClientError) -> String {
    match error {
        ClientError::Refused {
            address, api, code, ..
        } => format!("{address} rejected {api:?}: {code}"),
        ClientError::Records { .. } | ClientError::Group { .. } | ClientError::Topic { .. } => {
            "a topic or a group cannot be read".to_owned()
        }
        _ => error.to_string(),
    }
}
