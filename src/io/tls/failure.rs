//! Names the cause of a failed handshake, for logs and metrics.

use std::time::Duration;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use super::defect::Defect;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureCause {
    /// The other side does not speak TLS.
    Plaintext,
    NoCertificate,
    /// The certificate has expired, or is not valid yet.
    Expired,
    UnknownCa,
    WrongHost,
    BadCertificate,
    /// The other side refused this side's certificate.
    Rejected,
    /// No common version, cipher suite or algorithm.
    Incompatible,
    /// The certificate is valid, but its subject is not acceptable.
    Principal,
    Timeout,
    Closed,
    Protocol,
}

impl FailureCause {
    pub const ALL: [Self; 12] = [
        Self::Plaintext,
        Self::NoCertificate,
        Self::Expired,
        Self::UnknownCa,
        Self::WrongHost,
        Self::BadCertificate,
        Self::Rejected,
        Self::Incompatible,
        Self::Principal,
        Self::Timeout,
        Self::Closed,
        Self::Protocol,
    ];

    /// The value of the metric label `reason`.
    pub fn label(self) -> &'static str {
        match self {
            Self::Plaintext => "plaintext",
            Self::NoCertificate => "no_certificate",
            Self::Expired => "expired",
            Self::UnknownCa => "unknown_ca",
            Self::WrongHost => "wrong_host",
            Self::BadCertificate => "bad_certificate",
            Self::Rejected => "rejected",
            Self::Incompatible => "incompatible",
            Self::Principal => "principal",
            Self::Timeout => "timeout",
            Self::Closed => "closed",
            Self::Protocol => "protocol",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct TlsFailure {
    pub cause: FailureCause,
    pub message: String,
}

impl TlsFailure {
    pub fn timeout(limit: Duration) -> Self {
        Self::new(
            FailureCause::Timeout,
            format!("it did not complete within {} ms", limit.as_millis()),
        )
    }

    pub fn new(cause: FailureCause, message: impl Into<String>) -> Self {
        Self {
            cause,
            message: message.into(),
        }
    }
}

/// Describes the cause in plain words. The text fits both the client's and the server's log.
pub fn explain(error: &Error) -> String {
    TlsFailure::from(error).message
}

impl From<&Error> for TlsFailure {
    fn from(error: &Error) -> Self {
        match error {
            Error::InvalidMessage(
                InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
            ) => Self::new(
                FailureCause::Plaintext,
                "the other side does not use TLS: it sent plaintext (check its security protocol and the port)",
            ),
            Error::NoCertificatesPresented => Self::new(
                FailureCause::NoCertificate,
                "the other side sent no certificate, but one is required",
            ),
            Error::InvalidCertificate(error) => of_certificate(error),
            Error::AlertReceived(alert) => of_alert(*alert),
            Error::PeerIncompatible(why) => Self::new(
                FailureCause::Incompatible,
                format!(
                    "no common TLS version, cipher suite or algorithm ({why:?}): check ssl.enabled.protocols and ssl.cipher.suites"
                ),
            ),
            other => Self::new(FailureCause::Protocol, other.to_string()),
        }
    }
}

fn of_certificate(error: &CertificateError) -> TlsFailure {
    use CertificateError as E;
    use FailureCause::{BadCertificate, Expired, UnknownCa, WrongHost};
    let (cause, what) = match error {
        E::Expired | E::ExpiredContext { .. } => (Expired, "has expired".into()),
        E::NotValidYet | E::NotValidYetContext { .. } => {
            (Expired, "is not valid yet (check the clocks)".into())
        }
        // A CA with the name of a trusted one but another key gives a bad signature.
        E::UnknownIssuer | E::BadSignature => {
            (UnknownCa, "is not signed by a CA in the trust store".into())
        }
        E::NotValidForName | E::NotValidForNameContext { .. } => (
            WrongHost,
            format!(
                "is for another host: {error} (only subject alternative names count, not the common name)"
            ),
        ),
        other => match Defect::within(other) {
            Some(defect) => (defect.cause(), defect.to_string()),
            None => (BadCertificate, format!("is invalid: {other}")),
        },
    };
    TlsFailure::new(cause, format!("the certificate {what}"))
}

fn of_alert(alert: AlertDescription) -> TlsFailure {
    use AlertDescription as A;
    use FailureCause::{Incompatible, Protocol, Rejected};
    let (cause, what) = match alert {
        A::CertificateRequired => (Rejected, "requires a client certificate"),
        A::CertificateExpired => (Rejected, "says that our certificate has expired"),
        A::UnknownCA | A::DecryptError => (Rejected, "does not trust the CA of our certificate"),
        A::BadCertificate
        | A::CertificateUnknown
        | A::UnsupportedCertificate
        | A::CertificateRevoked
        | A::AccessDenied => (
            Rejected,
            "refused our certificate: check its CA, host names and expiry",
        ),
        A::ProtocolVersion | A::HandshakeFailure | A::InsufficientSecurity => (
            Incompatible,
            "accepts none of our TLS versions or cipher suites, or requires a client certificate",
        ),
        _ => (Protocol, "ended the handshake"),
    };
    TlsFailure::new(cause, format!("the other side {what} (alert {alert:?})"))
}
