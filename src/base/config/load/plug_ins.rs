//! Refuses the one config of Kafka's tiered storage plug-ins that must not be ignored: the encryption of objects.

use super::{BrokerConfig, Entry, Given};

pub(super) fn asks_for_encryption(entry: &Entry) -> bool {
    entry.name == "rsm.config.encryption.enabled" && entry.value.eq_ignore_ascii_case("true")
}

impl Given {
    pub(super) fn check_plug_in_encryption(&mut self, config: &BrokerConfig) {
        let advice =
            "the broker does not encrypt objects: enable the bucket's own encryption instead";
        match self.plug_in_encryption.take() {
            Some(entry) if config.remote_log.is_system_enabled => self.refuse(entry, advice.into()),
            entry => self.without_effect.extend(entry.map(|entry| entry.name)),
        }
    }
}
