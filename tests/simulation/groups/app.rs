//! One run of a consumer application, under either protocol: its connection, its lifetime and its partitions.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use corelog_io::clock::Monotonic;
use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use corelog_io::simulation::NodeId as Host;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId};
use kafka_protocol::protocol::Request;

use super::owners::{Owners, Partitions, SESSION_TIMEOUT};
use crate::admin::text;
use crate::broker::PORT;
use crate::wire::Client;

/// Members always finish a revocation, so only a session timeout removes them.
pub const REBALANCE_TIMEOUT_MS: i32 = 600_000;

/// Longer than the network delays a request. Neither protocol can recognize a request that arrives after its retry.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

pub struct ConsumerApp {
    pub owners: Rc<Owners>,
    pub group: &'static str,
    pub client: usize,
    pub topics: Vec<&'static str>,
    owned: Partitions,
    /// The session lasts at least until then.
    lease: Monotonic,
    ends: Monotonic,
    coordinator: Option<Client>,
}

impl ConsumerApp {
    pub fn new(owners: &Rc<Owners>, group: &'static str, client: usize) -> Self {
        let app = Self {
            owners: owners.clone(),
            group,
            client,
            topics: some_topics(),
            owned: Partitions::new(),
            lease: Monotonic::ZERO,
            ends: owners.clock.monotonic() + Duration::from_millis(up_to(12_000)),
            coordinator: None,
        };
        app.claim();
        app
    }

    pub fn group_id(&self) -> GroupId {
        GroupId(text(self.group))
    }

    pub fn now(&self) -> Monotonic {
        self.owners.clock.monotonic()
    }

    pub fn is_over(&self) -> bool {
        !self.owners.is_calm.get() && self.now() >= self.ends
    }

    /// True with a chance of one in `count`, until the faults end.
    pub fn happens(&self, count: u64) -> bool {
        !self.owners.is_calm.get() && up_to(count - 1) == 0
    }

    pub fn owned(&self) -> &Partitions {
        &self.owned
    }

    pub fn has_lease(&self) -> bool {
        self.now() < self.lease
    }

    /// The coordinator has accepted a request that was sent at `sent`.
    pub fn renew(&mut self, sent: Monotonic) {
        self.lease = sent + SESSION_TIMEOUT;
        self.claim();
    }

    /// Takes new partitions at once, and needs some time to give up the others.
    pub async fn adopt(&mut self, assigned: Partitions) {
        self.owners.counts.borrow_mut().assignments += u64::from(assigned != self.owned);
        self.owned.extend(&assigned);
        self.claim();
        if assigned != self.owned {
            sleep(Duration::from_millis(up_to(300))).await;
            self.owned = assigned;
            self.claim();
        }
    }

    pub fn abandon(&mut self) {
        self.owned.clear();
        self.claim();
    }

    fn claim(&self) {
        self.owners.claim(
            (self.group, self.client),
            &self.topics,
            &self.owned,
            self.lease,
        );
    }

    /// Returns the response with the time of its request. `None`: the response was lost or asks for a retry, and the backoff has passed.
    pub async fn ask<R: Request<Response: Debug> + Debug>(
        &mut self,
        version: i16,
        request: &R,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Option<(R::Response, Option<ResponseError>, Monotonic)> {
        if self.coordinator.is_none() {
            self.coordinator = self.find_coordinator().await;
        }
        let sent = self.now();
        let response = match &mut self.coordinator {
            Some(coordinator) => coordinator.ask(version, request).await.ok(),
            None => None,
        };
        if let Some(response) = response.filter(|_| !self.happens(15)) {
            let error = ResponseError::try_from_code(error_code(&response));
            if !matches!(
                error,
                Some(
                    ResponseError::NotCoordinator
                        | ResponseError::CoordinatorLoadInProgress
                        | ResponseError::CoordinatorNotAvailable
                )
            ) {
                return Some((response, error, sent));
            }
        }
        self.coordinator = None;
        sleep(RETRY_BACKOFF).await;
        None
    }

    async fn find_coordinator(&self) -> Option<Client> {
        let request = FindCoordinatorRequest::default().with_key(text(self.group));
        let found = any_broker(&self.owners).ask(3, &request).await.ok()?;
        (found.error_code == 0).then(|| connect(found.node_id.0 as usize))
    }
}

pub fn some_topics() -> Vec<&'static str> {
    [&["a", "b"][..], &["a", "b"], &["a"], &["b"]][up_to(3) as usize].to_vec()
}

pub fn any_broker(owners: &Owners) -> Client {
    connect(owners.brokers.start + up_to(owners.brokers.len() as u64 - 1) as usize)
}

fn connect(broker: usize) -> Client {
    Client::new(
        SocketAddr::new(Host(broker as u16).address(), PORT),
        "member",
    )
}
