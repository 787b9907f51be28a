//! How the admin listener and the schema registry inherit the security of a client listener.

use super::broker::BrokerConfig;
use super::error::ConfigError;
use super::listener::Listener;
use super::peer_security::check_protocol;
use super::tls_settings;
use super::values::Values;
use crate::model::{ClientAuth, SecurityProtocol, TlsSettings};

#[derive(Clone, Debug)]
pub struct AdminSecurityConfig {
    pub listener_name: String,
    pub tls: Option<TlsSettings>,
    /// `ssl.client.auth=required`. Health probes have no client certificate, so the TLS handshake
    /// only requests one. Every HTTP route except the probes then requires the certificate.
    pub needs_certificate: bool,
    pub uses_sasl: bool,
}

/// What the operator wrote for one HTTP listener. The rest is inherited.
pub(super) struct HttpChoice {
    pub protocol: Option<SecurityProtocol>,
    /// The listener whose `ssl.*` and `sasl.*` overrides apply.
    pub listener_name: Option<String>,
}

pub(super) fn check_optional_protocol(raw: &str) -> Result<(), String> {
    if raw.is_empty() {
        return Ok(());
    }
    check_protocol(raw)
}

impl BrokerConfig {
    pub(super) fn http_choice(&self, protocol_config: &str, name_config: &str) -> HttpChoice {
        let values = Values::new(self.layers());
        let text = |name| values.text(name).filter(|text| !text.is_empty());
        HttpChoice {
            protocol: text(protocol_config).and_then(|name| SecurityProtocol::parse(&name)),
            listener_name: text(name_config),
        }
    }

    /// Completes `choice` from the client listener that it names, or else from the most secure one.
    pub(super) fn http_security(
        &self,
        choice: HttpChoice,
    ) -> Result<AdminSecurityConfig, ConfigError> {
        let name = choice.listener_name;
        let mut listeners = self.listeners.iter();
        let model = listeners
            .find(|own| (name.as_ref()).is_some_and(|name| own.name.eq_ignore_ascii_case(name)))
            .or_else(|| self.most_secure_listener());
        let inherited = model.map(|listener| listener.protocol);
        let protocol = choice
            .protocol
            .or(inherited)
            .unwrap_or(SecurityProtocol::Plaintext);
        let name = name.or_else(|| model.map(|listener| listener.name.clone()));
        let listener_name = name.unwrap_or_else(|| protocol.name().to_owned());
        let own = Values::new(self.layers()).for_listener(&listener_name);
        let mut tls = match protocol {
            SecurityProtocol::Ssl => Some(tls_settings::read(&own)?),
            SecurityProtocol::SaslSsl => Some(tls_settings::read_for_sasl(&own)?),
            SecurityProtocol::Plaintext | SecurityProtocol::SaslPlaintext => None,
        };
        // Overrides under another name may replace the model's certificate, but not drop its login.
        let inherits_need = choice.protocol.is_none()
            && protocol == SecurityProtocol::Ssl
            && model.is_some_and(|listener| self.listener_asks_for_login(listener));
        let mut needs_certificate = false;
        if let Some(tls) = &mut tls
            && (inherits_need || tls.client_auth == ClientAuth::Required)
        {
            (tls.client_auth, needs_certificate) = (ClientAuth::Requested, true);
        }
        Ok(AdminSecurityConfig {
            needs_certificate,
            listener_name,
            tls,
            uses_sasl: protocol.uses_sasl(),
        })
    }

    /// A login ranks above TLS alone. Among equally secure listeners, returns the first one that is
    /// not the inter-broker listener.
    fn most_secure_listener(&self) -> Option<&Listener> {
        self.listeners.iter().rev().max_by_key(|listener| {
            (
                self.listener_asks_for_login(listener),
                listener.protocol.uses_tls(),
                listener.name != self.inter_broker_listener,
            )
        })
    }
}
