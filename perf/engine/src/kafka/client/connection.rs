//! Wraps Corelog's client connection with the load generator's client id and timeouts. The caller names the API versions, so that all
//! brokers get the same requests. `producer/` and `fetch.rs` handle the load's own traffic directly on the socket.

use std::io;
use std::sync::{LazyLock, RwLock};
use std::time::Duration;

use corelog_client::connection::{self, ClientOptions, Sent, SupportedVersions};
use corelog_client::security::Security;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::Request;

pub use corelog_client::connection::{NonblockingConnection, Traffic, frame_size, is_throttled};

use super::client_id::ClientId;
use super::error::ClientError;
use super::named_cluster;
use crate::input::withheld_login;

fn options(client_id: ClientId) -> ClientOptions {
    ClientOptions {
        client_id: client_id.name(),
        connect_timeout: Duration::from_secs(5),
        greeting_timeout: Duration::from_secs(4),
        response_timeout: Duration::from_secs(30),
    }
}

/// The TLS and SASL settings of all connections of this process, which measures one cluster at a time. They are global to keep credentials
/// out of the load plans, which are sent to workers (load generators on other machines) and written to reports.
static SECURITY: LazyLock<RwLock<Security>> = LazyLock::new(RwLock::default);

pub fn security() -> Security {
    SECURITY
        .read()
        .expect("nothing panics under this lock")
        .clone()
}

/// A guard that overrides the global TLS and SASL settings for new connections. Dropping it restores the previous settings.
#[must_use]
pub struct SecurityScope {
    outer: Security,
}

impl SecurityScope {
    pub fn enter(security: Security) -> Self {
        let mut current = SECURITY.write().expect("nothing panics under this lock");
        let outer = std::mem::replace(&mut *current, security);
        Self { outer }
    }
}

impl Drop for SecurityScope {
    fn drop(&mut self) {
        *SECURITY.write().expect("nothing panics under this lock") = self.outer.clone();
    }
}

pub struct Connection(connection::Connection);

impl Connection {
    /// Connects and fetches the broker's API versions.
    pub fn open(address: &str) -> Result<Self, ClientError> {
        Self::open_as(address, ClientId::OWN)
    }

    /// Like `open`, for a producer or a consumer of the load.
    pub fn open_as(address: &str, client_id: ClientId) -> Result<Self, ClientError> {
        let login = Self::login_for(address)?;
        connection::Connection::open_secured(address, &options(client_id), &login).map(Self)
    }

    /// Like `open_as`, but fails at once if the broker throttles logins.
    pub fn open_without_backoff(address: &str, client_id: ClientId) -> Result<Self, ClientError> {
        let login = Self::login_for(address)?;
        connection::Connection::open_without_backoff(address, &options(client_id), &login).map(Self)
    }

    fn login_for(address: &str) -> Result<Security, ClientError> {
        named_cluster::admit(address)?;
        let security = security();
        withheld_login::check(&security).map_err(|reason| ClientError::Connect {
            address: address.to_owned(),
            source: io::Error::other(reason),
        })?;
        Ok(security)
    }

    /// Converts the connection for a caller that does its own non-blocking I/O.
    pub fn into_nonblocking(self) -> Result<NonblockingConnection, ClientError> {
        self.0.into_nonblocking()
    }

    pub fn set_response_timeout(&mut self, timeout: Duration) -> Result<(), ClientError> {
        self.0.set_response_timeout(timeout)
    }

    pub(super) fn inner(&mut self) -> &mut connection::Connection {
        &mut self.0
    }

    pub fn address(&self) -> &str {
        self.0.address()
    }

    pub fn versions(&self) -> &SupportedVersions {
        self.0.versions()
    }

    /// Returns the connection's network traffic since the last call.
    pub fn take_traffic(&mut self) -> Traffic {
        self.0.take_traffic()
    }

    /// Sends `request` in the highest supported version up to `max` and waits for the response.
    pub fn call<R: Request>(
        &mut self,
        request: &R,
        min: i16,
        max: i16,
    ) -> Result<R::Response, ClientError> {
        self.0.call_between(request, min, max)
    }

    /// Waits for the response with this correlation id, which must belong to the oldest request in flight.
    pub fn answer<R: Request>(
        &mut self,
        correlation_id: i32,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        self.0
            .receive_response::<R>(Sent::new(correlation_id, version))
    }

    /// Sends `request` without waiting and returns its correlation id.
    pub fn send<R: Request>(&mut self, request: &R, version: i16) -> Result<i32, ClientError> {
        self.0
            .send_version(request, version)
            .map(|sent| sent.correlation_id())
    }

    /// Reads the next frame, without its size, into the start of `buffer` and returns its length. The buffer
    /// only grows, so that its memory is cleared once and not for every frame.
    pub fn receive(&mut self, buffer: &mut Vec<u8>) -> Result<usize, ClientError> {
        self.0.receive(buffer)
    }

    /// Turns an error code other than 0 into an error.
    pub fn refuse_error(
        &self,
        api: ApiKey,
        code: i16,
        message: Option<&str>,
    ) -> Result<(), ClientError> {
        self.0
            .refuse_error(api, ClientId::OWN.name(), code, message)
    }

    pub fn protocol(&self, reason: String) -> ClientError {
        self.0.protocol(reason)
    }
}
