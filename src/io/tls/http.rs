//! An HTTP client that uses a given rustls configuration. The TLS settings of the `ureq` crate cannot express Kafka's key stores, trust stores
//! and `ssl.endpoint.identification.algorithm`.

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, TcpConnector,
    Transport, TransportAdapter,
};

use super::resolver::HostResolver;
use super::{client_config, explain};
use corelog_base::model::TlsSettings;

/// Builds an HTTP client. Without `tls`, https trusts the system's certificates. Redirects are not followed, and an HTTP error status is
/// returned as a normal response.
pub fn agent(tls: Option<Arc<ClientConfig>>, timeout: Duration) -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .timeout_global(Some(timeout))
        .proxy(None)
        .max_redirects(0)
        .http_status_as_error(false)
        .build();
    let connector = ().chain(TcpConnector::default()).chain(TlsConnector(tls));
    ureq::Agent::with_parts(config, connector, HostResolver)
}

#[derive(Debug)]
struct TlsConnector(Option<Arc<ClientConfig>>);

impl<In: Transport> Connector<In> for TlsConnector {
    type Out = Either<In, TlsTransport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        socket: Option<In>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let socket = match socket {
            Some(socket) if details.needs_tls() => socket,
            other => return Ok(other.map(Either::A)),
        };
        let config = match &self.0 {
            Some(config) => Arc::clone(config),
            None => client_config(&TlsSettings::default())
                .map_err(|error| io::Error::other(error.to_string()))?,
        };
        let host = details.uri.host().unwrap_or_default();
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        let session = ClientConnection::new(config, name.map_err(io::Error::other)?);
        Ok(Some(Either::B(TlsTransport {
            stream: StreamOwned::new(
                session.map_err(io::Error::other)?,
                TransportAdapter::new(socket.boxed(), Arc::clone(&details.current_time)),
            ),
            buffers: LazyBuffers::new(
                details.config.input_buffer_size(),
                details.config.output_buffer_size(),
            ),
        })))
    }
}

struct TlsTransport {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let output = &self.buffers.output()[..amount];
        self.stream.write_all(output).map_err(explained)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let input = self.buffers.input_append_buf();
        let count = self.stream.read(input).map_err(explained)?;
        self.buffers.input_appended(count);
        Ok(count > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsTransport")
    }
}

fn explained(error: io::Error) -> ureq::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(cause) => io::Error::other(format!("TLS failed: {}", explain(cause))).into(),
        None => error.into(),
    }
}
