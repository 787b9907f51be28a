//! Tracks the brokers of a cluster, and chooses the broker for each request.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant};

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest, MetadataRequest};

use corelog_base::model::{IsolationLevel, NodeId};

use super::connection::{ClientOptions, Connection};
use super::error::{ClientError, ErrorCode};
use super::metadata::{
    Broker, ClusterMetadata, TopicMetadata, TopicPartition, host_and_port, text, topic_name,
};
use super::security::Security;
use super::sequences::Sequences;
use super::wait::{POLL_INTERVAL, Wait};

/// The backoff between retries.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Which topics a Metadata request names.
#[derive(Clone, Copy, Debug)]
pub enum Topics<'a> {
    None,
    All,
    Named(&'a [String]),
}

/// A client for one cluster. It connects to brokers on demand, and caches the addresses of leaders, coordinators and the controller. The
/// cache is cleared when a broker's error shows that it is stale.
pub struct Cluster {
    options: ClientOptions,
    security: Security,
    /// The first broker that responded. It gets the requests that any broker can handle.
    contact: String,
    /// All bootstrap and discovered broker addresses, for use when `contact` stops responding.
    known: BTreeSet<String>,
    connections: BTreeMap<String, Connection>,
    leaders: BTreeMap<TopicPartition, String>,
    coordinators: BTreeMap<String, String>,
    controller: Option<String>,
    isolation: IsolationLevel,
    wait: Wait,
    pub(super) sequences: Sequences,
}

impl Cluster {
    /// Connects to the first `host:port` in `addresses` at which a broker responds.
    pub fn connect(addresses: &[String], options: ClientOptions) -> Result<Self, ClientError> {
        Self::connect_supervised(addresses, options, Wait::default())
    }

    /// Like `connect`, but `wait` sets a time limit for connecting and for every later operation of the client.
    pub fn connect_supervised(
        addresses: &[String],
        options: ClientOptions,
        wait: Wait,
    ) -> Result<Self, ClientError> {
        Self::connect_secured(addresses, options, Security::default(), wait)
    }

    /// Like `connect_supervised`, and every connection uses `security`.
    pub fn connect_secured(
        addresses: &[String],
        options: ClientOptions,
        security: Security,
        wait: Wait,
    ) -> Result<Self, ClientError> {
        let (contact, connection) = wait.step(ClientError::is_final, || {
            first_that_answers(addresses, &options, &security, &wait)
        })?;
        Ok(Self {
            wait,
            security,
            options,
            connections: BTreeMap::from([(contact.clone(), connection)]),
            contact,
            known: addresses.iter().cloned().collect(),
            leaders: BTreeMap::new(),
            coordinators: BTreeMap::new(),
            controller: None,
            isolation: IsolationLevel::ReadUncommitted,
            sequences: Sequences::default(),
        })
    }

    /// Reconnects to the first known broker that responds, and makes it the contact broker.
    pub fn reconnect(&mut self) -> Result<(), ClientError> {
        let known: Vec<String> = self.known.iter().cloned().collect();
        let (contact, connection) =
            first_that_answers(&known, &self.options, &self.security, &self.wait)?;
        self.forget_routes();
        self.connections = BTreeMap::from([(contact.clone(), connection)]);
        self.contact = contact;
        Ok(())
    }

    pub fn options(&self) -> &ClientOptions {
        &self.options
    }

    pub fn isolation(&self) -> IsolationLevel {
        self.isolation
    }

    /// Sets `isolation.level`. Under `ReadCommitted`, fetches and offset lookups end at the last stable offset, and fetches hide aborted
    /// records. Reading a group's committed offsets then also waits for pending transactional offset commits.
    pub fn set_isolation(&mut self, isolation: IsolationLevel) {
        self.isolation = isolation;
    }

    pub fn wait(&self) -> &Wait {
        &self.wait
    }

    /// Runs `work`, with all its requests and retries, under a single time limit (one step of `Wait`).
    pub(super) fn step<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        self.wait.clone().step(ClientError::is_final, || work(self))
    }

    /// Returns the connection to a broker, and opens it if needed.
    pub(super) fn at(&mut self, address: &str) -> Result<&mut Connection, ClientError> {
        if !self.connections.contains_key(address) {
            let connection =
                Connection::open_supervised(address, &self.options, &self.security, &self.wait)?;
            self.connections.insert(address.to_owned(), connection);
        }
        Ok(self
            .connections
            .get_mut(address)
            .expect("the connection was found or opened above"))
    }

    /// Runs `question` on the connection to `address`. A broken connection is closed, so that the next request opens a new connection.
    pub(super) fn ask<T>(
        &mut self,
        address: &str,
        question: impl FnOnce(&mut Connection) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let answer = self.step(|cluster| {
            if cluster.wait.is_over() {
                return Err(ClientError::Connect {
                    address: address.to_owned(),
                    source: io::Error::new(
                        io::ErrorKind::TimedOut,
                        "the timeout expired before the request was sent",
                    ),
                });
            }
            question(cluster.at(address)?)
        });
        if answer.as_ref().is_err_and(ClientError::breaks_connection) {
            self.connections.remove(address);
        }
        answer
    }

    /// Closes a connection that may still receive the response to an abandoned request.
    pub(super) fn disconnect(&mut self, address: &str) {
        self.connections.remove(address);
    }

    pub(super) fn contact(&self) -> String {
        self.contact.clone()
    }

    /// Retries `question` after transient errors, until the response timeout expires.
    pub(super) fn until_ready<T>(
        &mut self,
        mut question: impl FnMut(&mut Self) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let deadline = Instant::now() + self.options.response_timeout;
        self.step(|cluster| {
            loop {
                match question(cluster) {
                    Err(error) if error.is_transient() && Instant::now() < deadline => {
                        cluster.forget_routes();
                        if !cluster.wait.back_off(&error, RETRY_INTERVAL) {
                            return Err(error);
                        }
                    }
                    answer => return answer,
                }
            }
        })
    }

    /// Clears the cached leaders, coordinators and controller, so that they are looked up again.
    pub fn forget_routes(&mut self) {
        self.leaders.clear();
        self.coordinators.clear();
        self.controller = None;
    }

    /// Requests metadata. Never auto-creates a topic, regardless of `auto.create.topics.enable`.
    pub fn metadata(&mut self, topics: Topics<'_>) -> Result<ClusterMetadata, ClientError> {
        let topics = match topics {
            Topics::None => Some(Vec::new()),
            Topics::All => None,
            Topics::Named(names) => Some(
                names
                    .iter()
                    .map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))))
                    .collect(),
            ),
        };
        let request = MetadataRequest::default()
            .with_topics(topics)
            .with_allow_auto_topic_creation(false);
        let response = self.ask(&self.contact(), |broker| broker.call(&request))?;
        let metadata = ClusterMetadata::from(&response);
        let met = metadata.brokers.iter().map(|broker| &broker.address);
        self.known.extend(met.cloned());
        Ok(metadata)
    }

    pub fn brokers(&mut self) -> Result<Vec<Broker>, ClientError> {
        Ok(self.metadata(Topics::None)?.brokers)
    }

    /// Returns a topic's metadata and caches its partition leaders. Fails if the topic does not exist.
    pub fn topic(&mut self, name: &str) -> Result<TopicMetadata, ClientError> {
        self.until_ready(|cluster| cluster.topic_now(name))
    }

    /// Like `topic`, for a topic that was just created: the broker that is asked may learn of it later than the controller.
    pub fn created_topic(&mut self, name: &str) -> Result<TopicMetadata, ClientError> {
        let deadline = Instant::now() + self.options.response_timeout;
        let is_unknown =
            |error: &ClientError| error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        self.step(|cluster| {
            loop {
                match cluster.topic(name) {
                    Err(error) if is_unknown(&error) && Instant::now() < deadline => {
                        if !cluster.wait.back_off(&error, RETRY_INTERVAL) {
                            return Err(error);
                        }
                    }
                    found => return found,
                }
            }
        })
    }

    fn topic_now(&mut self, name: &str) -> Result<TopicMetadata, ClientError> {
        let names = [name.to_owned()];
        let mut metadata = self.metadata(Topics::Named(&names))?;
        let contact = self.contact();
        let Some(topic) = metadata.topics.pop() else {
            return Err(ClientError::Protocol {
                address: contact,
                reason: format!("a Metadata response without the requested topic '{name}'"),
            });
        };
        let about = format!("topic '{name}'");
        self.at(&contact)?
            .refuse_error(ApiKey::Metadata, &about, topic.error.0, None)?;
        if topic.partitions.is_empty() {
            return Err(ClientError::Protocol {
                address: contact,
                reason: format!("a Metadata response in which topic '{name}' has no partitions"),
            });
        }
        for partition in &topic.partitions {
            if let Some(address) = partition.leader.and_then(|node| metadata.address_of(node)) {
                let at = TopicPartition::new(name, partition.index);
                self.leaders.insert(at, address.to_owned());
            }
        }
        Ok(topic)
    }

    /// The address of the partition's leader.
    pub(super) fn leader(&mut self, at: &TopicPartition) -> Result<String, ClientError> {
        if let Some(address) = self.leaders.get(at) {
            return Ok(address.clone());
        }
        let topic = self.topic_now(&at.topic)?;
        if let Some(address) = self.leaders.get(at) {
            return Ok(address.clone());
        }
        let code = match topic.partitions.iter().any(|p| p.index == at.partition) {
            true => ErrorCode::LEADER_NOT_AVAILABLE,
            false => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        };
        Err(ClientError::Refused {
            address: self.contact(),
            api: ApiKey::Metadata,
            about: format!("partition {at}"),
            code,
            message: None,
        })
    }

    /// Groups the partitions by the address of their leader.
    pub(super) fn by_leader<'a>(
        &mut self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> Result<BTreeMap<String, Vec<&'a TopicPartition>>, ClientError> {
        let mut leaders: BTreeMap<String, Vec<_>> = BTreeMap::new();
        for at in partitions {
            leaders.entry(self.leader(at)?).or_default().push(at);
        }
        Ok(leaders)
    }

    /// The address of the controller, or of the contact broker if the controller is unreachable.
    pub(super) fn controller(&mut self) -> Result<String, ClientError> {
        if let Some(address) = &self.controller {
            return Ok(address.clone());
        }
        let metadata = self.metadata(Topics::None)?;
        let address = metadata
            .controller
            .and_then(|node| metadata.address_of(node))
            // Metadata names a dead controller until the next election. Any broker forwards admin requests, so fall back to the contact broker.
            .filter(|address| self.at(address).is_ok())
            .map_or_else(|| self.contact(), str::to_owned);
        self.controller = Some(address.clone());
        Ok(address)
    }

    /// The address of one broker, by its id.
    pub(super) fn node(&mut self, node: NodeId) -> Result<String, ClientError> {
        let metadata = self.metadata(Topics::None)?;
        metadata
            .address_of(node)
            .map(str::to_owned)
            .ok_or_else(|| ClientError::UnknownNode {
                node,
                known: metadata.brokers.iter().map(|broker| broker.node).collect(),
            })
    }

    pub(super) fn remember_coordinator(&mut self, group: &str, address: &str) {
        self.coordinators
            .insert(group.to_owned(), address.to_owned());
    }

    /// The address of the broker that coordinates the group.
    pub(super) fn coordinator(&mut self, group: &str) -> Result<String, ClientError> {
        if let Some(address) = self.coordinators.get(group) {
            return Ok(address.clone());
        }
        let request = FindCoordinatorRequest::default().with_key(text(group));
        let response = self.ask(&self.contact(), |broker| {
            let response = broker.call(&request)?;
            broker.refuse_error(
                ApiKey::FindCoordinator,
                &format!("group '{group}'"),
                response.error_code,
                response.error_message.as_deref(),
            )?;
            Ok(response)
        })?;
        let address = host_and_port(&response.host, response.port);
        self.remember_coordinator(group, &address);
        Ok(address)
    }
}

fn first_that_answers(
    addresses: &[String],
    options: &ClientOptions,
    security: &Security,
    wait: &Wait,
) -> Result<(String, Connection), ClientError> {
    let mut errors = Vec::new();
    for (index, address) in addresses.iter().enumerate() {
        // Divide the remaining time, so that an unresponsive broker leaves time for the later addresses.
        let untried = u32::try_from(addresses.len() - index).unwrap_or(u32::MAX);
        let share = wait
            .remaining()
            .map_or(Duration::MAX, |left| (left / untried).max(POLL_INTERVAL));
        let options = ClientOptions {
            connect_timeout: options.connect_timeout.min(share),
            greeting_timeout: options.greeting_timeout.min(share),
            ..*options
        };
        match Connection::open_supervised(address, &options, security, wait) {
            Ok(connection) => return Ok((address.clone(), connection)),
            Err(error) => errors.push(error),
        }
        if wait.is_over() {
            break;
        }
    }
    // A TLS or login failure is more informative than the errors of brokers that are down, and is not retried.
    if let Some(index) = errors
        .iter()
        .position(|error| error.security_failure().is_some())
    {
        return Err(errors.swap_remove(index));
    }
    match errors.len() {
        1 => Err(errors.remove(0)),
        _ => Err(ClientError::NoBroker {
            reasons: errors.iter().map(ClientError::to_string).collect(),
        }),
    }
}
