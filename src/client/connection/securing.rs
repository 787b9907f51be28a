//! The TLS handshake, the SASL login and re-authentication (KIP-368), and the errors for a client whose security protocol does not match the
//! listener's.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::error::{ClientError, ErrorCode};
use crate::security::{Exchange, Security, SecurityFailure};
use crate::wait::Wait;
use corelog_io::tls::explain;

use super::socket::handshake;
use super::{ClientOptions, Connection};

/// The fraction of a SASL session's lifetime after which the client re-authenticates.
const RENEWAL_SHARE: f64 = 0.85;

/// The first bytes of a TLS alert record, with which a TLS listener answers a Kafka request.
const TLS_ALERT: [u8; 2] = [21, 3];

/// Amazon MSK refuses a login above its connection rate with this text. The error code is that of
/// wrong credentials.
const THROTTLED_TEXT: &str = "Too many connects";

/// Kafka refuses a re-authentication as another principal with this text. EKS Pod Identity causes
/// that at every renewal, because its session name changes with the credentials.
const NEW_PRINCIPAL_TEXT: &str = "Cannot change principals";

/// A throttled login is an outage and no `SecurityFailure`, because a retry can succeed.
pub fn is_throttled(error: &ClientError) -> bool {
    matches!(error, ClientError::Connect { source, .. } if source.kind() == ErrorKind::ResourceBusy)
}

fn is_new_principal(error: &ClientError) -> bool {
    let failure = error.security_failure();
    matches!(failure, Some(SecurityFailure::Login(reason)) if reason.contains(NEW_PRINCIPAL_TEXT))
}

impl Connection {
    pub(super) fn shake_hands(&mut self) -> Result<(), ClientError> {
        self.wait
            .awaits(|| format!("the TLS handshake with {}", self.address));
        let deadline = Instant::now() + self.options.greeting_timeout;
        handshake(&mut self.stream, deadline, &self.wait).map_err(|error| {
            // A stopping broker also closes connections or stays silent, so both cases count as an outage rather than a TLS failure.
            let what = match error.kind() {
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                    "it closed the connection during the TLS handshake"
                }
                ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                    "it did not answer the TLS handshake"
                }
                _ => return self.io("the TLS handshake", error),
            };
            let reason = format!("{what}; check that the listener uses TLS");
            ClientError::Connect {
                address: self.address.clone(),
                source: io::Error::new(error.kind(), reason),
            }
        })
    }

    /// Converts an I/O error into a TLS failure if rustls caused it. Returns `None` for any other error.
    pub(super) fn tls_failure(&self, error: &io::Error) -> Option<ClientError> {
        let cause = error.get_ref()?.downcast_ref::<rustls::Error>()?;
        Some(SecurityFailure::Tls(explain(cause)).at(&self.address))
    }

    /// Fails with `TlsRequired` if the first response starts with a TLS alert instead of a size prefix, as when a plaintext client reaches a TLS
    /// listener.
    pub(super) fn refuse_tls_alert(&self, prefix: [u8; 4]) -> Result<(), ClientError> {
        let is_greeting = self.next_correlation_id == 1;
        if is_greeting && prefix.starts_with(&TLS_ALERT) {
            return Err(SecurityFailure::TlsRequired.at(&self.address));
        }
        Ok(())
    }

    /// Returns a `LoginRequired` error if the broker closed the connection because it requires SASL. A SASL listener does that, without giving a
    /// reason, at the first request after ApiVersions. To find out, this sends a SaslHandshake with an empty mechanism on a second connection.
    pub(super) fn missing_login(&self, correlation_id: i32) -> Option<ClientError> {
        let may_be_missing = correlation_id == 1 && self.security.login().is_none();
        if !may_be_missing || self.wait.is_over() {
            return None;
        }
        let mut probe =
            Self::open_supervised(&self.address, &self.options, &self.security, &self.wait).ok()?;
        let response = probe.offer_mechanism("").ok()?;
        (ErrorCode(response.error_code) == ErrorCode::UNSUPPORTED_SASL_MECHANISM).then(|| {
            let mechanisms = names(&response);
            SecurityFailure::LoginRequired { mechanisms }.at(&self.address)
        })
    }

    pub(super) fn is_login_due(&self) -> bool {
        self.login_due_at.is_some_and(|at| Instant::now() >= at)
    }

    /// Re-authenticates. If the broker would accept the login only on a new connection, this
    /// replaces the socket. No response is lost: all earlier ones arrive before SaslHandshake's.
    pub(super) fn renew_login(
        &mut self,
        open: fn(&str, &ClientOptions, &Security, &Wait) -> Result<Self, ClientError>,
    ) -> Result<(), ClientError> {
        match self.log_in() {
            Err(error) if is_new_principal(&error) || is_throttled(&error) => {
                let new = open(&self.address, &self.options, &self.security, &self.wait)?;
                (self.stream, self.login_due_at) = (new.stream, new.login_due_at);
                Ok(())
            }
            renewed => renewed,
        }
    }

    /// Logs in, or logs in again. Does nothing without credentials.
    pub(super) fn log_in(&mut self) -> Result<(), ClientError> {
        let Some(login) = self.security.login().cloned() else {
            return Ok(());
        };
        let host = self.address.rsplit_once(':').map_or("", |(host, _)| host);
        let (exchange, first) = login
            .start(host.trim_matches(['[', ']']))
            .map_err(|failure| failure.at(&self.address))?;
        self.login_due_at = None;
        self.choose_mechanism(login.mechanism())?;
        // Set aside the buffered responses to the caller's earlier requests, so that the SASL exchange reads only its own responses.
        let early = std::mem::take(&mut self.early_responses);
        let authenticated = self.authenticate(exchange, first);
        self.early_responses = early;
        authenticated
    }

    fn authenticate(&mut self, mut exchange: Exchange, first: Vec<u8>) -> Result<(), ClientError> {
        let mut next = Some(first);
        let mut lifetime_ms = 0;
        let mut sent_at = Instant::now();
        while let Some(message) = next {
            sent_at = Instant::now();
            let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let response = self.call(&request)?;
            let failed = |reason| SecurityFailure::Login(reason).at(&self.address);
            if response.error_code != 0 {
                let code = ErrorCode(response.error_code);
                let reason = response
                    .error_message
                    .as_deref()
                    .unwrap_or("no reason given");
                if reason.contains(THROTTLED_TEXT) {
                    let reason = format!("it limits the rate of logins: {reason}");
                    return Err(ClientError::Connect {
                        address: self.address.clone(),
                        source: io::Error::new(ErrorKind::ResourceBusy, reason),
                    });
                }
                return Err(failed(format!("{code}: {reason}")));
            }
            lifetime_ms = response.session_lifetime_ms;
            next = exchange.step(&response.auth_bytes).map_err(failed)?;
        }
        if let Ok(lifetime_ms @ 1..) = u64::try_from(lifetime_ms) {
            let lifetime = Duration::from_millis(lifetime_ms);
            self.login_due_at = sent_at.checked_add(lifetime.mul_f64(RENEWAL_SHARE));
        }
        Ok(())
    }

    fn choose_mechanism(&mut self, asked: &'static str) -> Result<(), ClientError> {
        let failure = match self.offer_mechanism(asked) {
            Err(ClientError::Version { .. }) => SecurityFailure::LoginNotUsed,
            Err(error) => return Err(error),
            Ok(response) => match ErrorCode(response.error_code) {
                ErrorCode::NONE => return Ok(()),
                ErrorCode::ILLEGAL_SASL_STATE => SecurityFailure::LoginNotUsed,
                ErrorCode::UNSUPPORTED_SASL_MECHANISM => SecurityFailure::Mechanism {
                    asked,
                    enabled: names(&response),
                },
                code => SecurityFailure::Login(code.to_string()),
            },
        };
        Err(failure.at(&self.address))
    }

    /// Sends SaslHandshake and returns its response. Responses to earlier requests that are still in flight arrive first, and are kept in
    /// `early_responses` for the caller.
    fn offer_mechanism(
        &mut self,
        name: &'static str,
    ) -> Result<SaslHandshakeResponse, ClientError> {
        let request =
            SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(name));
        let first_unsent = self.next_correlation_id;
        let sent = self.send(&request)?;
        let timeout = self.options.response_timeout;
        let deadline = Instant::now() + timeout;
        loop {
            let mut frame = Vec::new();
            let left = deadline.saturating_duration_since(Instant::now());
            self.read_frame(&mut frame, left)
                .map_err(|error| self.unanswered(ApiKey::SaslHandshake, timeout, error))?;
            let id = frame.first_chunk().copied().map(i32::from_be_bytes);
            let is_earlier = id.is_some_and(|id| first_unsent.wrapping_sub(id) > 0);
            if !is_earlier || self.early_responses.len() >= EARLY_RESPONSES_MAX {
                return self.decode::<SaslHandshakeRequest>(sent, Bytes::from(frame));
            }
            self.early_responses.push_back(frame);
        }
    }
}

/// The most responses that are buffered during re-authentication. No caller has this many in flight, so one more is a protocol error.
const EARLY_RESPONSES_MAX: usize = 4096;

fn names(response: &SaslHandshakeResponse) -> Vec<String> {
    response
        .mechanisms
        .iter()
        .map(ToString::to_string)
        .collect()
}
