//! One thread's connections to the brokers of one cluster.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest};
use kafka_protocol::protocol::Request;

use corelog_client::cluster::Cluster;
use corelog_client::connection::{ClientOptions, Connection};
use corelog_client::error::ClientError;
use corelog_client::security::Security;
use corelog_client::wait::Wait;

use super::{Failure, Layout, topic_name};

/// A broker's `host:port`.
pub(crate) type Address = Arc<str>;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The first version of Metadata with authorized operations (Kafka 2.3).
const RIGHTS_VERSION: i16 = 8;

/// How to reach a cluster.
#[derive(Clone)]
pub struct Endpoint {
    /// The bootstrap servers. For a source, none means those that `mirror run` recorded.
    pub addresses: Vec<String>,
    pub security: Security,
    /// The limit for one request, and for the retries of one step.
    pub timeout: Duration,
}

impl Endpoint {
    fn options(&self) -> ClientOptions {
        let brief = self.timeout.min(CONNECT_TIMEOUT);
        ClientOptions {
            client_id: "corelog-mirror",
            connect_timeout: brief,
            greeting_timeout: brief,
            response_timeout: self.timeout,
        }
    }

    /// An ordinary client, for requests that concern few partitions.
    pub fn client(&self) -> Result<Cluster, ClientError> {
        let wait = Wait::new(self.timeout, |_| {});
        Cluster::connect_secured(&self.addresses, self.options(), self.security.clone(), wait)
    }
}

pub(crate) struct Link {
    endpoint: Endpoint,
    /// The bootstrap servers and the current brokers. The first one gets the requests that any
    /// broker can answer.
    contacts: VecDeque<Address>,
    connections: BTreeMap<Address, Connection>,
    /// A failed broker is avoided for as long as its failure took, so that a broker that hangs
    /// leaves time for the others.
    avoided: BTreeMap<Address, (Instant, Failure)>,
}

impl Link {
    pub(crate) fn new(endpoint: &Endpoint) -> Self {
        Self {
            contacts: endpoint
                .addresses
                .iter()
                .map(|address| address.as_str().into())
                .collect(),
            endpoint: endpoint.clone(),
            connections: BTreeMap::new(),
            avoided: BTreeMap::new(),
        }
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.endpoint.timeout
    }

    /// The `timeout_ms` of a request. The broker gives up before the connection does.
    pub(crate) fn broker_timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout().as_millis() / 2).unwrap_or(i32::MAX)
    }

    /// The endpoint with every known broker, since the bootstrap servers may be down by now.
    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint {
            addresses: self.contacts.iter().map(Address::to_string).collect(),
            ..self.endpoint.clone()
        }
    }

    /// Runs `exchange` on the connection to `address`, which is opened if necessary.
    pub(crate) fn ask<T>(
        &mut self,
        address: &Address,
        exchange: impl FnOnce(&mut Connection) -> Result<T, ClientError>,
    ) -> Result<T, Failure> {
        if !self.connections.contains_key(address) {
            let began = Instant::now();
            self.avoided.retain(|_, (until, _)| began < *until);
            if let Some((_, failure)) = self.avoided.get(address) {
                return Err(failure.clone());
            }
            let connection = Connection::open_secured(
                address,
                &self.endpoint.options(),
                &self.endpoint.security,
            )
            .map_err(|error| self.close(address, began, error))?;
            self.connections.insert(address.clone(), connection);
        }
        self.resume(address, exchange)
    }

    /// Like `ask`, but only on the open connection, which has the responses to earlier requests.
    pub(crate) fn resume<T>(
        &mut self,
        address: &Address,
        exchange: impl FnOnce(&mut Connection) -> Result<T, ClientError>,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        let Some(connection) = self.connections.get_mut(address) else {
            return Err(Failure::retriable(format!(
                "the connection to {address} was lost"
            )));
        };
        exchange(connection).map_err(|error| self.close(address, began, error))
    }

    fn close(&mut self, address: &Address, began: Instant, error: ClientError) -> Failure {
        let failure = Failure::from(error);
        self.connections.remove(address);
        self.avoided.insert(
            address.clone(),
            (Instant::now() + began.elapsed(), failure.clone()),
        );
        failure
    }

    /// The highest version in `min..=max` that the broker supports.
    pub(crate) fn version(
        &mut self,
        address: &Address,
        api: ApiKey,
        min: i16,
        max: i16,
    ) -> Result<i16, Failure> {
        self.ask(address, |broker| {
            broker.versions().choose(address, api, min, max)
        })
    }

    pub(crate) fn call<R: Request>(
        &mut self,
        address: &Address,
        request: &R,
    ) -> Result<R::Response, Failure> {
        self.ask(address, |broker| broker.call(request))
    }

    /// Sends the request to the first broker that answers.
    pub(crate) fn call_any<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        self.ask_any(|broker| broker.call(request))
    }

    /// Runs `exchange` with the first broker that answers.
    pub(crate) fn ask_any<T>(
        &mut self,
        mut exchange: impl FnMut(&mut Connection) -> Result<T, ClientError>,
    ) -> Result<T, Failure> {
        let mut failures = BTreeMap::new();
        for _ in 0..self.contacts.len() {
            let contact = self.contacts[0].clone();
            let failure = match self.ask(&contact, &mut exchange) {
                Err(failure) => failure,
                response => return response,
            };
            self.contacts.rotate_left(1);
            if !failure.is_retriable {
                return Err(failure);
            }
            failures.insert(contact, failure);
        }
        // Always name the same broker, so that a long outage is printed once.
        Err(failures
            .into_values()
            .next()
            .unwrap_or_else(|| Failure::lasting("no broker is known")))
    }

    /// Sends the request to the controller, because with ZooKeeper no other broker accepts it.
    pub(crate) fn call_controller<R: Request>(
        &mut self,
        request: &R,
    ) -> Result<R::Response, Failure> {
        match self.layout_of(&[])?.controller {
            // Metadata names a dead controller until the next election.
            Some(controller) if self.ask(&controller, |_| Ok(())).is_ok() => {
                self.call(&controller, request)
            }
            _ => self.call_any(request),
        }
    }

    /// The brokers and all topics that the user may describe.
    pub(crate) fn layout(&mut self) -> Result<Layout, Failure> {
        self.metadata(MetadataRequest::default().with_topics(None))
    }

    /// Like `layout`, with the user's rights on each topic if the cluster can report them.
    pub(crate) fn layout_with_rights(&mut self) -> Result<Layout, Failure> {
        let has_rights = self.newest_version(ApiKey::Metadata)? >= RIGHTS_VERSION;
        let request = MetadataRequest::default().with_topics(None);
        self.metadata(request.with_include_topic_authorized_operations(has_rights))
    }

    /// The highest version of `api` that some broker supports.
    pub(crate) fn newest_version(&mut self, api: ApiKey) -> Result<i16, Failure> {
        // This leaves a broker that answers as the first contact.
        self.layout_of(&[])?;
        self.version(&self.contacts[0].clone(), api, 0, i16::MAX)
    }

    pub(crate) fn layout_of(&mut self, topics: &[&str]) -> Result<Layout, Failure> {
        let named = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        self.metadata(
            MetadataRequest::default().with_topics(Some(topics.iter().map(named).collect())),
        )
    }

    fn metadata(&mut self, request: MetadataRequest) -> Result<Layout, Failure> {
        let request = request.with_allow_auto_topic_creation(false);
        let layout = Layout::from(self.call_any(&request)?);
        if layout.brokers.is_empty() {
            // A broker that is starting knows no topics yet, which must not look like deletions.
            self.contacts.rotate_left(1);
            return Err(Failure::retriable("the cluster lists no brokers"));
        }
        let bootstrap = &self.endpoint.addresses;
        self.contacts.retain(|known| {
            layout.brokers.contains(known) || bootstrap.iter().any(|given| **given == **known)
        });
        for broker in &layout.brokers {
            if !self.contacts.contains(broker) {
                self.contacts.push_back(broker.clone());
            }
        }
        Ok(layout)
    }

    /// Asks another broker from now on, in case this one is cut off and has stale metadata.
    pub(crate) fn change_contact(&mut self) {
        self.contacts.rotate_left(self.contacts.len().min(1));
    }
}
