//! How a client secures its connections: TLS, a SASL login, or both, configured by Kafka's client properties.
//!
//! Owns: the property names of the Java client and of librdkafka, the connection flags that `corelog` and `corelog-perf` share, and
//! where passwords, tokens and AWS credentials come from.
//! Must never know: Kafka requests; `connection` runs the handshake and the login.
//! Runs on: the calling thread, which it blocks to read files and to fetch a token.
//! After a crash: nothing here survives.

mod aws;
mod error;
mod flags;
mod http;
mod login;
mod properties;
#[cfg(test)]
mod tests;
mod token;
mod unused;
mod usage_error;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::ClientConfig;

use corelog_base::model::{Secret, SecurityProtocol};
use corelog_io::tls::{client_config, http_agent};

pub use error::{SecurityConfigError, SecurityFailure};
pub use flags::SecurityArguments;
pub use flags::read_properties;
pub use http::{HttpClient, HttpError, HttpUrl, UrlError};
pub(super) use login::{Exchange, Login};
use properties::Properties;
pub use properties::is_security_property;
pub use unused::{unused_properties, unused_warning};
pub use usage_error::without_quoted_secret;

/// The TLS configuration and the credentials for all connections to a cluster. The default is plaintext without a login.
#[derive(Clone, Default)]
pub struct Security {
    tls: Option<Arc<ClientConfig>>,
    login: Option<Arc<Login>>,
    /// The TLS config for HTTPS requests. It uses the trust and key stores of the `ssl.*` properties even if the broker connections use no TLS.
    https: Option<Arc<ClientConfig>>,
}

impl Security {
    /// Builds the settings from Kafka client properties, and loads the key and trust stores. Properties that do not concern security are ignored.
    pub fn from_properties(
        entries: &BTreeMap<String, String>,
    ) -> Result<Self, SecurityConfigError> {
        let properties = Properties::checked(entries)?;
        let protocol = properties.protocol()?;
        let has_stores = entries.keys().any(|name| name.starts_with("ssl."));
        let load = || {
            client_config(&properties.tls_settings()?)
                .map_err(|error| SecurityConfigError::Tls(error.to_string()))
        };
        let tls = protocol.uses_tls().then(load).transpose()?;
        // Without TLS, ignore a key or trust store that fails to load, because Kafka's clients ignore `ssl.*` in that case.
        let https = tls.clone().or_else(|| has_stores.then(load)?.ok());
        let login = protocol.uses_sasl().then(|| Login::of(&properties));
        Ok(Self {
            tls,
            login: login.transpose()?.map(Arc::new),
            https,
        })
    }

    pub fn protocol(&self) -> SecurityProtocol {
        match (self.tls.is_some(), self.login.is_some()) {
            (false, false) => SecurityProtocol::Plaintext,
            (true, false) => SecurityProtocol::Ssl,
            (false, true) => SecurityProtocol::SaslPlaintext,
            (true, true) => SecurityProtocol::SaslSsl,
        }
    }

    /// Whether a connection proves an identity, by a login or a client certificate.
    pub fn has_credentials(&self) -> bool {
        self.login.is_some()
            || (self.tls.as_ref()).is_some_and(|tls| tls.client_auth_cert_resolver.has_certs())
    }

    /// An HTTP client that uses no proxy, and for https the same trust store and client certificate as the broker connections.
    pub fn http_agent(&self, timeout: std::time::Duration) -> ureq::Agent {
        http_agent(self.https.clone(), timeout)
    }

    /// The value of an `Authorization` header with the SASL credentials, if there are any.
    pub fn http_authorization(&self) -> Result<Option<Secret>, SecurityFailure> {
        let header = match self.login.as_deref() {
            // Only a broker of Amazon MSK can check an IAM login.
            None | Some(Login::Iam(_) | Login::IamToken(_)) => return Ok(None),
            Some(Login::Password { user, password, .. }) => basic(user, password.expose()),
            Some(Login::Token(source)) => format!("Bearer {}", source.token()?.expose()),
        };
        Ok(Some(Secret::new(header)))
    }

    pub(super) fn tls(&self) -> Option<&Arc<ClientConfig>> {
        self.tls.as_ref()
    }

    pub(super) fn login(&self) -> Option<&Arc<Login>> {
        self.login.as_ref()
    }
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.protocol().name())
    }
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}
