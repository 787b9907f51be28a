//! The TLS settings and the login with which the console, the lag metrics and the schema registry connect to brokers.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use corelog_base::config::BrokerConfig;
use corelog_base::model::SecurityProtocol;
use corelog_client::security::{Security, read_properties, unused_properties};
use corelog_sasl::jaas;

/// The names of the properties in `admin.client.config` that had no effect when the file was last read. Kept to avoid repeating the warning.
static UNUSED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Returns the TLS and SASL settings of the node's own Kafka client. Does blocking I/O: it reads the files on each call, so that renewed
/// certificates and passwords apply without a restart.
pub fn security(config: &BrokerConfig) -> Result<Security, String> {
    let Some(path) = config.admin_client_config_file() else {
        let properties = of_inter_broker_listener(config)?;
        return Security::from_properties(&properties).map_err(|error| {
            format!("cannot use the inter-broker listener's settings, so set admin.client.config: {error}")
        });
    };
    let warn = |properties: &BTreeMap<String, String>| {
        let mut earlier = UNUSED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(names) = newly_unused(properties, &mut earlier) {
            tracing::warn!(
                target: "corelog::http::own_client",
                file = %path.display(),
                properties = names,
                "admin.client.config is used only to connect, and these properties have no effect"
            );
        }
    };
    read_properties(&path)
        .inspect(warn)
        .and_then(|properties| Security::from_properties(&properties))
        .map_err(|error| format!("admin.client.config={}: {error}", path.display()))
}

/// Returns the names of the unused properties, for a warning. Returns `None` if there are none or they equal `earlier`: the file is read
/// again for every connection, and the warning should not repeat.
fn newly_unused(
    properties: &BTreeMap<String, String>,
    earlier: &mut Vec<String>,
) -> Option<String> {
    let unused = unused_properties(properties);
    let is_new = !unused.is_empty() && unused != *earlier;
    *earlier = unused;
    is_new.then(|| earlier.join(", "))
}

fn of_inter_broker_listener(config: &BrokerConfig) -> Result<BTreeMap<String, String>, String> {
    let mut properties = config.inter_broker_client_properties();
    let protocol = SecurityProtocol::parse(&properties["security.protocol"]);
    if !protocol.is_some_and(SecurityProtocol::uses_sasl) {
        return Ok(properties);
    }
    let settings = config.sasl_settings(&config.inter_broker_listener);
    for mechanism in settings.map_err(|error| error.to_string())?.mechanisms {
        if let Some(text) = mechanism.own_jaas.or(mechanism.shared_jaas)
            && jaas::parse_config(text.expose())
                .is_ok_and(|module| module.option("username").is_some())
        {
            properties.insert("sasl.mechanism".into(), mechanism.name);
            properties.insert("sasl.jaas.config".into(), text.expose().into());
            return Ok(properties);
        }
    }
    Err("the inter-broker listener needs a login, but its sasl.jaas.config has no username; set admin.client.config".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_properties_are_named_once_and_again_after_the_file_has_changed() {
        let mut earlier = Vec::new();
        let mut read = |name: &str| {
            let properties = [(name.to_owned(), "PLAINTEXT".to_owned())];
            newly_unused(&properties.into(), &mut earlier)
        };
        assert_eq!(
            read("security.protocl").as_deref(),
            Some("security.protocl")
        );
        assert_eq!(read("security.protocl"), None);
        assert_eq!(read("security.protocol"), None);
        assert_eq!(read("acks").as_deref(), Some("acks"));
    }
}
