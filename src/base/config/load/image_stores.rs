//! Derives `ssl.*` configs from variables of the Apache and Confluent container images, such as `KAFKA_SSL_KEYSTORE_FILENAME`.

use std::path::Path;

use super::{Entry, Given, read_text};

/// The directory in which Kafka's container images expect key stores, trust stores and password files.
const SECRETS_DIRECTORY: &str = "/etc/kafka/secrets";

/// The `ssl.*` config that Kafka's container images derive from `name`, which is an environment variable converted to a config name.
pub(super) fn derived_config(name: &str) -> Option<&'static str> {
    match name {
        "ssl.key.credentials" => Some("ssl.key.password"),
        "ssl.keystore.credentials" => Some("ssl.keystore.password"),
        "ssl.keystore.filename" => Some("ssl.keystore.location"),
        "ssl.truststore.credentials" => Some("ssl.truststore.password"),
        "ssl.truststore.filename" => Some("ssl.truststore.location"),
        _ => None,
    }
}

impl Given {
    /// Sets the store locations and passwords that the container images' variables name. A config that is set explicitly wins. An unreadable
    /// password file is only a warning, because a broker without TLS does not need it.
    pub(super) fn derive_stores_as_images_do(&mut self) {
        for (entry, config) in std::mem::take(&mut self.image_stores) {
            if entry.value.is_empty() || self.settings.get(config).is_some() {
                self.without_effect.push(entry.name);
                continue;
            }
            let path = Path::new(SECRETS_DIRECTORY).join(&entry.value);
            let value = if config.ends_with(".location") {
                Ok(path.display().to_string())
            } else {
                read_text(&path)
            };
            match value {
                Ok(value) => self.take(Entry {
                    place: entry.place,
                    name: config.into(),
                    value: value.trim().into(),
                }),
                // The warning omits the variable's value, because a user may have put the password itself there instead of a file name.
                Err(error) => self.warnings.push(format!(
                    "{} must name a file in {SECRETS_DIRECTORY} that holds {config}: {error}",
                    entry.name
                )),
            }
        }
    }
}
