//! The TLS handshake of a connection on an SSL or SASL_SSL listener. It counts towards the limits on connections that have not logged in.

use std::net::SocketAddr;
use std::time::Duration;

use crate::pending_logins::PendingLogins;
use corelog_base::model::Principal;
use corelog_io::executor::timeout;
use corelog_io::net::Connection;
use corelog_io::tls::{HandshakePriority, ServerTls, TlsFailure};
use corelog_shard::runtime::Shard;

/// Runs the TLS handshake and returns the client's principal. If the handshake fails, counts and logs the failure and returns `None`.
pub async fn run(
    connection: &Connection,
    tls: &ServerTls,
    peer: SocketAddr,
    shard: &Shard,
    pending: &PendingLogins,
) -> Option<Principal> {
    let _place = pending.enter(connection.closer());
    let limit = Duration::from_millis(shard.config().tls_handshake_timeout_ms);
    let presented = timeout(limit, connection.accept_tls(tls, HandshakePriority::Low)).await;
    let presented = presented.unwrap_or_else(|_| Err(TlsFailure::timeout(limit)));
    match presented.and_then(|certificate| tls.principal(Some(certificate.as_slice()))) {
        Ok(principal) => {
            tls.note_handshake();
            tracing::debug!(%peer, principal = ?principal.as_str(), "TLS handshake completed");
            Some(principal)
        }
        Err(failure) => {
            tls.note_failure(peer, &failure);
            pending.note_unfinished(shard.clock().monotonic());
            None
        }
    }
}
