//! The first phase of a connection on an SSL or SASL_SSL listener.

use std::net::SocketAddr;
use std::time::Duration;

use crate::io::executor::timeout;
use crate::io::net::Connection;
use crate::io::tls::{ServerTls, TlsFailure};
use crate::model::Principal;

/// Returns the principal of the client's certificate. `None`: the handshake has failed, and that is counted and logged.
pub async fn run(
    connection: &Connection,
    tls: &ServerTls,
    peer: SocketAddr,
    limit: Duration,
) -> Option<Principal> {
    let presented = timeout(limit, connection.accept_tls(tls)).await;
    let presented = presented.unwrap_or_else(|_| Err(TlsFailure::timeout(limit)));
    match presented.and_then(|certificate| tls.principal(Some(certificate.as_slice()))) {
        Ok(principal) => {
            tls.note_handshake();
            tracing::debug!(%peer, principal = ?principal.as_str(), "TLS handshake completed");
            Some(principal)
        }
        Err(failure) => {
            tls.note_failure(peer, &failure);
            None
        }
    }
}
