//! The definitions of the broker configs for the admin listener's TLS, login and access to records.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::broker::BrokerConfig;
use super::check::{Check, parse_boolean, parse_list};
use super::error::ConfigError;
use super::http_security::{AdminSecurityConfig, check_optional_protocol};
use super::listener_override::listener_override;
use super::setting::Setting;
use super::values::Values;
use crate::model::SecurityProtocol;

const ALLOWED_HOSTS: &str = "admin.allowed.hosts";
const LISTENER_NAME: &str = "admin.listener.name";
const PROTOCOL: &str = "admin.security.protocol";

/// The name in the admin listener's own overrides, `listener.name.admin.*`.
const OWN_NAME: &str = "ADMIN";

pub(super) const ADMIN_SETTINGS: &[Setting] = &[
    Setting::list(ALLOWED_HOSTS, "").doc(
        "Further host names that an admin listener or a schema registry without a login accepts in the Host header, such as a \
         proxy's. * accepts all. Kafka has no such config.",
    ),
    Setting::string("admin.client.config", "").unset().doc(
        "A Kafka client properties file with which the console, the lag metrics and the schema registry use the inter-broker listeners. If unset, they use \
         that listener's own certificate, and the username and password of its sasl.jaas.config. Kafka has no such config.",
    ),
    Setting::string(LISTENER_NAME, "").doc(
        "The listener whose certificate, users and listener.name overrides the admin listener uses. If empty, the most secure client \
         listener, or ADMIN if admin.security.protocol or a listener.name.admin override is set. Kafka has no such config.",
    ),
    Setting::boolean("admin.records.visible", "").unset().doc(
        "Whether this node's console shows the keys, values and headers of records. With ACLs, a user also needs Read on the topic. \
         Unset: to signed-in users, and on a loopback admin.listener to everybody unless clients must log in, admin.allowed.hosts is set or the request names a proxy. Kafka has no such config.",
    ),
    Setting::string(PROTOCOL, "").check(Check::Form(check_optional_protocol)).doc(
        "Security of the admin listener. SSL and SASL_SSL serve HTTPS. SASL_SSL and SASL_PLAINTEXT require HTTP Basic or Bearer \
         credentials of a SASL user, except for health checks. If empty, it is PLAINTEXT unless a client listener asks for a login, and \
         then the protocol of admin.listener.name, or else of the most secure client listener. Kafka has no such config.",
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

/// To whom the console shows records. The ACLs apply too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordViewers {
    None,
    SignedIn,
    All,
}

impl BrokerConfig {
    pub fn admin_security(&self) -> Result<AdminSecurityConfig, ConfigError> {
        let mut choice = self.http_choice(PROTOCOL, LISTENER_NAME);
        if choice.protocol.is_none() && !self.asks_for_login() {
            choice.protocol = Some(SecurityProtocol::Plaintext);
        }
        let has_overrides = self.layers().file.iter().any(|(name, _)| {
            listener_override(name)
                .is_some_and(|(listener, _)| listener.eq_ignore_ascii_case(OWN_NAME))
        });
        // A client listener with that name owns these overrides, and it may lack a login.
        let is_name_taken =
            (self.listeners.iter()).any(|own| own.name.eq_ignore_ascii_case(OWN_NAME));
        if choice.protocol.is_some() || (has_overrides && !is_name_taken) {
            choice
                .listener_name
                .get_or_insert_with(|| OWN_NAME.to_owned());
        }
        self.http_security(choice)
    }

    /// Whether this node is only a controller, and so has nothing to inherit, while the operator
    /// has not chosen the admin listener's security either.
    pub fn is_admin_security_undecided(&self) -> bool {
        self.listeners.is_empty() && self.http_choice(PROTOCOL, LISTENER_NAME).protocol.is_none()
    }

    /// Whether a node without client listeners has a config that only a secured cluster needs.
    pub fn belongs_to_secured_cluster(&self) -> bool {
        self.peer_tls.is_some()
            || self.authorizer.is_enabled
            || self.admin_client_config_file().is_some()
            || self.is_set_at_start("sasl.enabled.mechanisms")
    }

    pub fn admin_allowed_hosts(&self) -> Vec<String> {
        let hosts = Values::new(self.layers()).text(ALLOWED_HOSTS);
        parse_list(&hosts.unwrap_or_default())
            .map(str::to_owned)
            .collect()
    }

    pub fn record_viewers(&self) -> RecordViewers {
        let values = Values::new(self.layers());
        let text = values.text("admin.records.visible").unwrap_or_default();
        // The console's own client has a login, which must not open the records to others.
        let needs_login =
            self.asks_for_login() || self.listeners.is_empty() && self.belongs_to_secured_cluster();
        match parse_boolean(&text) {
            Ok(true) => RecordViewers::All,
            Ok(false) => RecordViewers::None,
            Err(_) if self.admin_listener.is_loopback() && !needs_login => RecordViewers::All,
            Err(_) => RecordViewers::SignedIn,
        }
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
