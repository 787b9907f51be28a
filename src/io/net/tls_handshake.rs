//! Performs the TLS handshake on a connection. There is no timeout here: callers must apply their own.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, ServerConnection};

use super::Connection;
use super::tls_session::{TlsSession, poll_feed, poll_flush};
use crate::executor::{sleep, timeout};
use crate::tls::{FailureCause, HandshakePriority, ServerTls, TlsFailure, handshake_threads};

/// How long a failed handshake waits for the peer to close. Closing with unread bytes would reset the connection, and the peer would not get
/// our TLS alert.
const ALERT_WAIT: Duration = Duration::from_millis(200);

const PEEK_PAUSE: Duration = Duration::from_millis(2);

/// The other side's verified certificate, if it has presented one.
type Presented = Option<CertificateDer<'static>>;

impl Connection {
    /// Performs the server's side of the TLS handshake. Afterwards all reads and writes on the connection are encrypted.
    pub async fn accept_tls(
        &self,
        server: &ServerTls,
        priority: HandshakePriority,
    ) -> Result<Presented, TlsFailure> {
        let tls =
            ServerConnection::new(server.config()).map_err(|error| TlsFailure::from(&error))?;
        self.handshake(tls.into(), priority).await
    }

    /// Performs the client's handshake. With TLS 1.3, if the server rejects our certificate, the first read fails instead of this call.
    pub async fn connect_tls(
        &self,
        config: Arc<ClientConfig>,
        host: &str,
    ) -> Result<Presented, TlsFailure> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            TlsFailure::new(
                FailureCause::WrongHost,
                format!("{host:?} is not a valid host name for TLS"),
            )
        })?;
        let tls = ClientConnection::new(config, name).map_err(|error| TlsFailure::from(&error))?;
        self.handshake(tls.into(), HandshakePriority::Immediate)
            .await
    }

    /// Waits for the first bytes without consuming them, and returns whether they start a TLS handshake record.
    pub async fn starts_with_tls(&self) -> bool {
        let mut start = [0; 3];
        while self
            .socket()
            .peek_now(&mut start)
            .is_some_and(|bytes| bytes < start.len())
        {
            sleep(PEEK_PAUSE).await;
        }
        matches!(start, [0x16, 3, 1..=3])
    }

    async fn handshake(
        &self,
        tls: rustls::Connection,
        priority: HandshakePriority,
    ) -> Result<Presented, TlsFailure> {
        let closed = || {
            TlsFailure::new(
                FailureCause::Closed,
                "the other side closed the connection during the TLS handshake",
            )
        };
        let (mut tls, socket) = (Box::new(tls), self.socket());
        loop {
            poll_fn(|cx| poll_flush(&mut tls, cx, socket))
                .await
                .map_err(|_| closed())?;
            if !tls.is_handshaking() {
                break;
            }
            match poll_fn(|cx| poll_feed(&mut tls, cx, socket)).await {
                Ok(0) | Err(_) => return Err(closed()),
                Ok(_) => {}
            }
            let processed;
            (tls, processed) = handshake_threads::process(tls, priority).await;
            if let Err(error) = processed {
                let _other_side_stays = timeout(ALERT_WAIT, self.send_alert(&mut tls)).await;
                return Err(TlsFailure::from(&error));
            }
        }
        let presented = tls
            .peer_certificates()
            .and_then(|chain| chain.first().cloned());
        self.encrypt_with(TlsSession::new(*tls));
        Ok(presented)
    }

    async fn send_alert(&self, tls: &mut rustls::Connection) {
        let socket = self.socket();
        let _closed = poll_fn(|cx| poll_flush(tls, cx, socket)).await;
        socket.shutdown(std::net::Shutdown::Write);
        let mut scrap = vec![0; 1024];
        // Discard incoming bytes until the peer closes, for at most 16 reads: a well-behaved client sends little more before it reads our alert.
        for _ in 0..16 {
            if !matches!(
                poll_fn(|cx| socket.poll_read(cx, &mut scrap)).await,
                Ok(1..)
            ) {
                break;
            }
        }
    }
}
