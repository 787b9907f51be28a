//! Config names with a prefix: `listener.name.LISTENER.NAME` and `listener.name.LISTENER.MECHANISM.NAME`.

use super::broker_table::broker_setting;
use super::setting::{Scope, Setting, ValueType};

const PREFIX: &str = "listener.name.";

/// Builds the prefixed name `listener.name.LISTENER.[MECHANISM.]NAME`. It is in lower case, which is the only form that Kafka reads.
pub(super) fn name_of(listener: &str, mechanism: Option<&str>, name: &str) -> String {
    let mut name = match mechanism {
        Some(mechanism) => format!("{PREFIX}{listener}.{mechanism}.{name}"),
        None => format!("{PREFIX}{listener}.{name}"),
    };
    name.make_ascii_lowercase();
    name
}

/// Splits a `listener.name.*` config name into the listener and the config that it overrides. `None` if that config allows no such prefix.
pub fn listener_override(name: &str) -> Option<(&str, &'static Setting)> {
    let (listener, rest) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let setting = match broker_setting(rest) {
        Some(setting) => Some(setting).filter(|setting| setting.scope != Scope::Broker),
        None => broker_setting(rest.split_once('.')?.1)
            .filter(|setting| setting.scope == Scope::Mechanism),
    };
    Some((listener, setting?))
}

/// The name under which `setting` is stored if it was given as `name`.
pub(super) fn stored_name(name: &str, setting: &Setting) -> String {
    match listener_override(name) {
        Some(_) => name.to_ascii_lowercase(),
        None => setting.name.to_owned(),
    }
}

/// Whether the config's value must be hidden. A config that Corelog does not define is secret if its name suggests so, as "password" does.
pub(super) fn is_secret(name: &str) -> bool {
    match broker_setting(name).or_else(|| Some(listener_override(name)?.1)) {
        Some(setting) => setting.value_type == ValueType::Password,
        None => [
            "password",
            "passphrase",
            "secret",
            "jaas.config",
            "master.key",
            "keystore.key",
        ]
        .iter()
        .any(|word| name.contains(word)),
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{BrokerConfig, Loaded};
    use crate::model::{ClientAuth, KeyStore};

    fn load(configs: &str) -> Result<BrokerConfig, String> {
        let configs: Vec<String> = configs.split_whitespace().map(str::to_owned).collect();
        let loaded = Loaded::from_command_line(None, &configs, None);
        loaded
            .map(|loaded| loaded.config)
            .map_err(|error| error.to_string())
    }

    const TWO_LISTENERS: &str = "listeners=A://h:1,B://h:2 listener.security.protocol.map=A:SSL,B:SSL ssl.keystore.location=all \
        ssl.keystore.password=hunter2 listener.name.B.ssl.keystore.location=own listener.name.b.ssl.key.password=hunter2 \
        listener.name.b.ssl.client.auth=required";

    #[test]
    fn a_prefixed_config_applies_to_its_listener_only() {
        let config = load(TWO_LISTENERS).unwrap();
        for (listener, file, auth) in [
            ("A", "all", ClientAuth::None),
            ("B", "own", ClientAuth::Required),
        ] {
            let settings = config.tls_settings(listener).unwrap();
            assert!(
                matches!(settings.key_store, Some(KeyStore::File { path, .. }) if path.as_os_str() == file)
            );
            assert_eq!(settings.client_auth, auth);
        }
        assert!(
            load("listener.name.a.num.partitions=2")
                .unwrap_err()
                .contains("unknown config")
        );
    }

    #[test]
    fn a_password_is_not_described_printed_or_quoted_in_an_error() {
        let config = load(TWO_LISTENERS).unwrap();
        let described = config.describe_broker(1);
        assert!(
            described
                .iter()
                .any(|entry| entry.name == "listener.name.b.ssl.key.password")
        );
        let printed = format!("{config:?} {described:?} {:?}", config.tls_settings("B"));
        assert!(!printed.contains("hunter2"));
        let refused = load(&format!(
            "listener.name.b.ssl.key.password={}",
            "hunter2".repeat(5000)
        ))
        .unwrap_err();
        assert!(
            refused.contains("[hidden]") && !refused.contains("hunter2"),
            "{refused}"
        );
    }
}
