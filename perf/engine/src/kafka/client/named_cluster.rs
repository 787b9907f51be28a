//! Confines a worker to the cluster that its own operator named, whatever addresses a run sends.
//!
//! The brokers are the named servers, and those that the named servers list in their metadata.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use kafka_protocol::messages::MetadataRequest;

use super::connection::Connection;
use super::error::ClientError;

/// An unknown address may be a new broker's, and causes a look-up at most this often.
const LOOK_UP_INTERVAL: Duration = Duration::from_secs(1);

static NAMED: OnceLock<NamedCluster> = OnceLock::new();

struct NamedCluster {
    servers: Vec<String>,
    /// Only grows, because the metadata omits a broker while it is down.
    brokers: Mutex<BTreeSet<String>>,
    /// The time and the error of the last look-up. A look-up holds this lock and not `brokers`, so
    /// that it delays no connection to a known broker.
    last_look_up: Mutex<Option<(Instant, Option<String>)>>,
}

/// From now on, this process connects only to `servers`, a comma-separated list, and their brokers.
pub fn confine_to(servers: &str) {
    let servers: Vec<_> = servers.split(',').map(str::to_owned).collect();
    let cluster = NamedCluster {
        brokers: Mutex::new(servers.iter().cloned().collect()),
        servers,
        last_look_up: Mutex::default(),
    };
    assert!(NAMED.set(cluster).is_ok(), "a process is confined once");
}

/// Fails if this process may not connect to `address`.
pub fn admit(address: &str) -> Result<(), ClientError> {
    let Some(cluster) = NAMED.get().filter(|cluster| !cluster.knows(address)) else {
        return Ok(());
    };
    let mut last = lock(&cluster.last_look_up);
    if last
        .as_ref()
        .is_none_or(|(at, _)| at.elapsed() >= LOOK_UP_INTERVAL)
    {
        let error = cluster
            .look_up(address)
            .err()
            .map(|error| error.to_string());
        *last = Some((Instant::now(), error));
    }
    if cluster.knows(address) {
        return Ok(());
    }
    let servers = cluster.servers.join(",");
    let reason = match &*last {
        Some((_, Some(error))) => {
            format!("the worker cannot list the brokers of its --bootstrap {servers}: {error}")
        }
        _ => format!("it is not a broker of the worker's --bootstrap {servers}"),
    };
    Err(ClientError::Connect {
        address: address.to_owned(),
        source: io::Error::other(reason),
    })
}

impl NamedCluster {
    fn knows(&self, address: &str) -> bool {
        lock(&self.brokers).contains(address)
    }

    /// Asks the named servers in order, until one lists `address`. For `versus`, they belong to two
    /// clusters. Fails if no server answers.
    fn look_up(&self, address: &str) -> Result<(), ClientError> {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let (mut has_response, mut last_error) = (false, None);
        for server in &self.servers {
            match Connection::open(server).and_then(|mut server| server.call(&request, 1, 8)) {
                Ok(metadata) => {
                    has_response = true;
                    let listed = metadata.brokers.iter();
                    lock(&self.brokers)
                        .extend(listed.map(|broker| format!("{}:{}", &*broker.host, broker.port)));
                }
                Err(error) => last_error = Some(error),
            }
            if self.knows(address) {
                break;
            }
        }
        last_error.filter(|_| !has_response).map_or(Ok(()), Err)
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
