//! The TLS settings and the login with which the console, the lag metrics and the schema registry connect to brokers.

use std::collections::BTreeMap;

use corelog_base::config::BrokerConfig;
use corelog_base::model::SecurityProtocol;
use corelog_client::security::{Security, read_properties};
use corelog_sasl::jaas;

/// Blocks. It reads the files on each call, so that renewed certificates and passwords apply without a restart.
pub fn security(config: &BrokerConfig) -> Result<Security, String> {
    let Some(path) = config.admin_client_config_file() else {
        let properties = of_inter_broker_listener(config)?;
        return Security::from_properties(&properties).map_err(|error| {
            format!("cannot use the inter-broker listener's settings, so set admin.client.config: {error}")
        });
    };
    read_properties(&path)
        .and_then(|properties| Security::from_properties(&properties))
        .map_err(|error| format!("admin.client.config={}: {error}", path.display()))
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
