//! The broker configs of the schema registry.

use super::broker::BrokerConfig;
use super::check::Check;
use super::error::ConfigError;
use super::http_security::{AdminSecurityConfig, check_optional_protocol};
use super::listener::{HostPort, check_host_port};
use super::setting::Setting;
use super::values::Values;

const LISTENER: &str = "schema.registry.listener";
const LISTENER_NAME: &str = "schema.registry.listener.name";
const MEMORY_BYTES: &str = "schema.registry.memory.bytes";
const PROTOCOL: &str = "schema.registry.security.protocol";

pub(super) const REGISTRY_SETTINGS: &[Setting] = &[
    Setting::string(LISTENER, "").check(Check::Form(check_address)).doc(
        "HOST:PORT on which this node serves the schema registry's REST API. If empty, the registry is off. Kafka has no such config.",
    ),
    Setting::string(LISTENER_NAME, "").doc(
        "The listener whose certificate, users and listener.name overrides the schema registry uses. If empty, the most secure client \
         listener. Kafka has no such config.",
    ),
    Setting::long(MEMORY_BYTES, "0").at_least(0).bytes().low().doc(
        "Memory for the schema registry's schemas and subjects. At the limit registrations are refused. 0 is an eighth of the \
         process's memory. Kafka has no such config.",
    ),
    Setting::string(PROTOCOL, "").check(Check::Form(check_optional_protocol)).doc(
        "Security of the schema registry: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. SSL means HTTPS, and SASL means HTTP Basic or Bearer \
         credentials. If empty, the protocol of schema.registry.listener.name, or else of the most secure client listener. Kafka has no such config.",
    ),
];

/// The name of the schema registry's listener in the logs and metrics of TLS.
pub const REGISTRY_TLS_NAME: &str = "schema registry HTTP";

/// The topic that holds the schema registry's state.
pub const REGISTRY_TOPIC: &str = "_schemas";

#[derive(Clone, Debug)]
pub struct RegistryConfig {
    pub listener: HostPort,
    pub security: AdminSecurityConfig,
    /// The node is only a controller, and so has nothing to inherit, while the operator has not
    /// chosen a protocol either. Such a registry closes once a broker asks for a login.
    pub is_security_undecided: bool,
    /// The schema registry's memory limit. `None`: it is derived from the process's memory limit.
    pub memory_bytes: Option<u64>,
}

fn check_address(raw: &str) -> Result<(), String> {
    if raw.is_empty() {
        return Ok(());
    }
    check_host_port(raw)
}

impl BrokerConfig {
    /// Whether `topic` is `_schemas` and this node runs a schema registry, which keeps that topic's contents in memory.
    pub fn is_registry_topic(&self, topic: &str) -> bool {
        topic == REGISTRY_TOPIC
            && (Values::new(self.layers()).text(LISTENER)).is_some_and(|text| !text.is_empty())
    }

    /// The schema registry's configs, or `None` if the registry is disabled.
    pub fn schema_registry(&self) -> Result<Option<RegistryConfig>, ConfigError> {
        let values = Values::new(self.layers());
        let text = |name| values.text(name).filter(|text| !text.is_empty());
        if text(LISTENER).is_none() {
            return Ok(None);
        }
        let choice = self.http_choice(PROTOCOL, LISTENER_NAME);
        let is_security_undecided = choice.protocol.is_none() && self.listeners.is_empty();
        if is_security_undecided && self.admin_client_config_file().is_some() {
            let reason = "must be set, because this node has no client listener to take it from";
            return Err(ConfigError::invalid(PROTOCOL, "", reason.into()));
        }
        Ok(Some(RegistryConfig {
            listener: values.parsed(LISTENER, HostPort::parse)?,
            security: self.http_security(choice)?,
            is_security_undecided,
            memory_bytes: Some(values.number::<u64>(MEMORY_BYTES)?).filter(|bytes| *bytes > 0),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Loaded;

    fn registry(configs: &str) -> Option<RegistryConfig> {
        let configs: Vec<String> = configs.split_whitespace().map(str::to_owned).collect();
        let loaded = Loaded::from_command_line(None, &configs, None).unwrap();
        loaded.config.schema_registry().unwrap()
    }

    #[test]
    fn the_registry_is_as_secure_as_the_most_secure_listener_unless_configured_otherwise() {
        assert!(registry("").is_none());
        let base = "schema.registry.listener=h:9 listeners=A://h:1,B://h:2,C://h:3 inter.broker.listener.name=A \
            listener.security.protocol.map=A:PLAINTEXT,B:SASL_SSL,C:SSL ssl.keystore.location=store";
        for (more, name, uses_tls, uses_sasl) in [
            ("", "B", true, true),
            ("schema.registry.listener.name=a", "a", false, false),
            ("schema.registry.listener.name=OWN", "OWN", true, true),
            (
                "schema.registry.security.protocol=SASL_PLAINTEXT",
                "B",
                false,
                true,
            ),
        ] {
            let security = registry(&format!("{base} {more}")).unwrap().security;
            assert_eq!(
                (
                    &*security.listener_name,
                    security.tls.is_some(),
                    security.uses_sasl
                ),
                (name, uses_tls, uses_sasl),
            );
        }
    }
}
