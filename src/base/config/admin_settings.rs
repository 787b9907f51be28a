//! The definitions of the broker configs for the admin listener's TLS, login and access to records.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::broker::BrokerConfig;
use super::check::{Check, parse_boolean};
use super::error::ConfigError;
use super::peer_security::check_protocol;
use super::setting::Setting;
use super::tls_settings;
use super::values::Values;
use crate::model::{ClientAuth, SecurityProtocol, TlsSettings};

pub(super) const ADMIN_SETTINGS: &[Setting] = &[
    Setting::string("admin.client.config", "").unset().doc(
        "A Kafka client properties file with which the console, the lag metrics and the schema registry use the inter-broker listeners. If unset, they use \
         that listener's own certificate, and the username and password of its sasl.jaas.config. Kafka has no such config.",
    ),
    Setting::string("admin.listener.name", "ADMIN").doc(
        "The listener whose listener.name overrides of ssl.* and sasl.* apply to the admin listener. Kafka has no such config.",
    ),
    Setting::boolean("admin.records.visible", "false").doc(
        "Whether this node's console shows the keys, values and headers of records. With ACLs, a user also needs Read on the topic. \
         Kafka has no such config.",
    ),
    Setting::string("admin.security.protocol", "PLAINTEXT").check(Check::Form(check_protocol)).doc(
        "Security of the admin listener. SSL and SASL_SSL serve HTTPS. SASL_SSL and SASL_PLAINTEXT require HTTP Basic or Bearer \
         credentials of a SASL user, except for health checks. Kafka has no such config.",
    ),
];

/// The admin listener's name in TLS logs and metrics. It cannot clash with a client listener, whose name cannot contain a space.
pub const ADMIN_TLS_NAME: &str = "admin HTTP";

/// The `ssl.*` configs that a listener and a client have in common.
const CLIENT_TLS_CONFIGS: [&str; 11] = [
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
];

#[derive(Clone, Debug)]
pub struct AdminSecurityConfig {
    pub listener_name: String,
    pub tls: Option<TlsSettings>,
    /// `ssl.client.auth=required`. Health probes have no client certificate, so the TLS handshake only requests one. If this is set, every
    /// HTTP route except the health probes then requires the certificate.
    pub needs_certificate: bool,
    pub uses_sasl: bool,
}

impl BrokerConfig {
    pub fn admin_security(&self) -> Result<AdminSecurityConfig, ConfigError> {
        let values = Values::new(self.layers());
        let protocol = values.parsed("admin.security.protocol", |name| {
            SecurityProtocol::parse(name).ok_or_else(|| "is no security protocol".to_owned())
        })?;
        let listener_name = values.text("admin.listener.name").unwrap_or_default();
        self.http_security(protocol, listener_name)
    }

    /// Builds the security settings of an HTTP listener (admin or schema registry) from the `ssl.*` and `sasl.*` configs of `listener_name`.
    pub(super) fn http_security(
        &self,
        protocol: SecurityProtocol,
        listener_name: String,
    ) -> Result<AdminSecurityConfig, ConfigError> {
        let own = Values::new(self.layers()).for_listener(&listener_name);
        let mut tls = match protocol {
            SecurityProtocol::Ssl => Some(tls_settings::read(&own)?),
            SecurityProtocol::SaslSsl => Some(tls_settings::read_for_sasl(&own)?),
            SecurityProtocol::Plaintext | SecurityProtocol::SaslPlaintext => None,
        };
        let mut needs_certificate = false;
        if let Some(tls) = tls
            .as_mut()
            .filter(|tls| tls.client_auth == ClientAuth::Required)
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

    pub fn are_admin_records_visible(&self) -> bool {
        let values = Values::new(self.layers());
        matches!(
            values.parsed("admin.records.visible", parse_boolean),
            Ok(true)
        )
    }

    pub fn admin_client_config_file(&self) -> Option<PathBuf> {
        let path = Values::new(self.layers()).text("admin.client.config")?;
        (!path.is_empty()).then(|| path.into())
    }

    /// The client properties with which a Kafka broker would connect to the inter-broker listener: `security.protocol` and `ssl.*`, but no `sasl.*`.
    pub fn inter_broker_client_properties(&self) -> BTreeMap<String, String> {
        let name = &self.inter_broker_listener;
        let mut listeners = self.listeners.iter();
        let named = listeners.find(|listener| listener.name.eq_ignore_ascii_case(name));
        let protocol = named.map_or(SecurityProtocol::Plaintext, |listener| listener.protocol);
        let values = Values::new(self.layers()).for_listener(name);
        let tls = CLIENT_TLS_CONFIGS.iter().filter(|_| protocol.uses_tls());
        tls.filter_map(|name| Some(((*name).to_owned(), values.text(name)?)))
            .chain([("security.protocol".into(), protocol.name().into())])
            .collect()
    }
}
