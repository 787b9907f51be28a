//! Why security settings are invalid, and why a secured connection failed. No message contains a secret.

use std::io;
use std::path::PathBuf;

use crate::error::ClientError;

pub(super) const NO_KERBEROS: &str = "Kerberos (GSSAPI) is not supported; connect to a listener with PLAIN, SCRAM, OAUTHBEARER or client certificates";

#[derive(Debug, thiserror::Error)]
pub enum SecurityConfigError {
    #[error("cannot read {}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    #[error("client property {name}: {reason}")]
    Property { name: String, reason: String },
    #[error("{0}")]
    Incomplete(&'static str),
    #[error("cannot set up TLS: {0}")]
    Tls(String),
}

impl SecurityConfigError {
    pub(super) fn property(name: &str, reason: impl ToString) -> Self {
        Self::Property {
            name: name.to_owned(),
            reason: reason.to_string(),
        }
    }
}

/// The cause of a [`ClientError::Connect`] that a retry does not fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SecurityFailure {
    #[error(transparent)]
    Settings(#[from] SecurityConfigError),
    #[error("the listener uses TLS; pass --tls, or set security.protocol to SSL or SASL_SSL")]
    TlsRequired,
    #[error("TLS failed: {0}")]
    Tls(String),
    #[error(
        "the listener requires a SASL login with {}{}",
        mechanisms.join(" or "),
        advice(mechanisms).unwrap_or("; pass --sasl-username, or set security.protocol and sasl.* in --command-config".to_owned())
    )]
    LoginRequired { mechanisms: Vec<String> },
    #[error("the listener does not use SASL; connect without a login, or to another listener")]
    LoginNotUsed,
    #[error("the listener does not accept the SASL mechanism {asked}; it accepts {}{}", enabled.join(", "), advice(enabled).unwrap_or_default())]
    Mechanism {
        asked: &'static str,
        enabled: Vec<String>,
    },
    #[error("the SASL login failed: {0}")]
    Login(String),
    #[error("cannot get an OAUTHBEARER token from {from}: {reason}")]
    Token { from: String, reason: String },
}

/// The end of a message about a listener with these mechanisms, if no password can help.
fn advice(mechanisms: &[String]) -> Option<String> {
    if mechanisms == ["GSSAPI"] {
        return Some(format!(", but {NO_KERBEROS}"));
    }
    let is_msk = mechanisms.iter().any(|name| name == super::aws::MECHANISM);
    is_msk.then(|| {
        "; pass --sasl-mechanism AWS_MSK_IAM, or MSK's client.properties with --command-config"
            .to_owned()
    })
}

impl SecurityFailure {
    pub fn at(self, address: &str) -> ClientError {
        ClientError::Connect {
            address: address.to_owned(),
            source: io::Error::other(self),
        }
    }
}
