//! The tiered storage configs of one topic, and the rules that relate them to its other configs.

use super::broker::BrokerConfig;
use super::check::{parse_boolean, parse_long};
use super::error::ConfigError;
use super::overrides::Overrides;
use super::topic::TopicConfig;

const ENABLE: &str = "remote.storage.enable";

/// The value of `local.retention.bytes` or `local.retention.ms` that means "the same as `retention.bytes` or `retention.ms`".
const AS_RETENTION: i64 = -2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicTiering {
    /// `remote.storage.enable`. Without it the other fields have no effect.
    pub is_enabled: bool,
    /// `remote.log.copy.disable`
    pub is_copy_disabled: bool,
    deletes_on_disable: bool,
    local_retention_bytes: i64,
    local_retention_ms: i64,
    copy_lag_bytes: i64,
    copy_lag_ms: i64,
}

impl TopicTiering {
    pub fn is_enabled_in(overrides: &Overrides) -> bool {
        let value = overrides.get(ENABLE);
        value.is_some_and(|value| parse_boolean(value.trim()) == Ok(true))
    }

    /// Parses `raw` into the field for the tiered storage config `name`. Any other name is ignored.
    pub(super) fn set(&mut self, name: &str, raw: &str) -> Result<(), String> {
        match name {
            ENABLE => self.is_enabled = parse_boolean(raw)?,
            "local.retention.bytes" => self.local_retention_bytes = parse_long(raw)?,
            "local.retention.ms" => self.local_retention_ms = parse_long(raw)?,
            "remote.copy.lag.bytes" => self.copy_lag_bytes = parse_long(raw)?,
            "remote.copy.lag.ms" => self.copy_lag_ms = parse_long(raw)?,
            "remote.log.copy.disable" => self.is_copy_disabled = parse_boolean(raw)?,
            "remote.log.delete.on.disable" => self.deletes_on_disable = parse_boolean(raw)?,
            _ => {}
        }
        Ok(())
    }
}

/// The effective tiered storage limits of a topic. Where a method returns an `Option`, `None` means no limit.
impl TopicConfig {
    pub fn local_retention_bytes(&self) -> Option<u64> {
        local_limit(self.tiering.local_retention_bytes, self.retention_bytes)
    }

    pub fn local_retention_ms(&self) -> Option<u64> {
        local_limit(self.tiering.local_retention_ms, self.retention_ms)
    }

    /// Whether every replica keeps all records on its disk until retention deletes them.
    pub fn keeps_whole_log(&self) -> bool {
        let tiering = &self.tiering;
        !tiering.is_enabled
            || tiering.is_copy_disabled
            || tiering.local_retention_bytes < 0 && tiering.local_retention_ms < 0
    }

    /// A sealed segment is uploaded once this many newer bytes follow it, or at the age of [`Self::copy_lag_ms`].
    pub fn copy_lag_bytes(&self) -> Option<u64> {
        let lag = u64::try_from(self.tiering.copy_lag_bytes).ok();
        lag.or(self.local_retention_bytes())
    }

    pub fn copy_lag_ms(&self) -> Option<u64> {
        let lag = u64::try_from(self.tiering.copy_lag_ms).ok();
        lag.or(self.local_retention_ms())
    }

    /// Checks that the local retention is within the retention, and the copy lag within the local retention.
    pub fn check_tiered_limits(&self) -> Result<(), ConfigError> {
        let tiering = &self.tiering;
        let bytes = (tiering.local_retention_bytes, tiering.copy_lag_bytes);
        let ms = (tiering.local_retention_ms, tiering.copy_lag_ms);
        for (unit, total, (local, lag)) in [
            ("bytes", self.retention_bytes, bytes),
            ("ms", self.retention_ms, ms),
        ] {
            let refuse = |name: &str, value: i64, reason| {
                let name = format!("{name}.{unit}");
                Err(ConfigError::invalid(&name, &value.to_string(), reason))
            };
            let effective = local_limit(local, total);
            if let Some(total) = total
                && effective.is_none_or(|effective| effective > total)
            {
                let reason =
                    format!("must not be -1 or more than retention.{unit}, which is {total}");
                return refuse("local.retention", local, reason);
            }
            if let Some(effective) = effective
                && u64::try_from(lag).is_ok_and(|lag| lag > effective)
            {
                let reason =
                    format!("must not be more than the local retention, which is {effective}");
                return refuse("remote.copy.lag", lag, reason);
            }
            if tiering.is_copy_disabled && effective != total {
                let reason = format!(
                    "must be -2 or equal to retention.{unit} with remote.log.copy.disable=true, because no more segments are copied"
                );
                return refuse("local.retention", local, reason);
            }
        }
        Ok(())
    }
}

fn local_limit(local: i64, total: Option<u64>) -> Option<u64> {
    if local == AS_RETENTION {
        total
    } else {
        u64::try_from(local).ok()
    }
}

impl BrokerConfig {
    /// Checks the change of a topic's overrides from `before` to `after` by Kafka's rules for tiered storage.
    pub fn check_topic_tiering(
        &self,
        before: &Overrides,
        after: &Overrides,
        is_internal: bool,
    ) -> Result<(), ConfigError> {
        let refuse = |value, reason: &str| Err(ConfigError::invalid(ENABLE, value, reason.into()));
        let (was_enabled, is_enabled) = (
            TopicTiering::is_enabled_in(before),
            TopicTiering::is_enabled_in(after),
        );
        if !was_enabled && !is_enabled {
            return Ok(());
        }
        let config = self.topic_defaults.with_literal_overrides(after)?;
        if !is_enabled {
            if config.tiering.deletes_on_disable {
                return Ok(());
            }
            return refuse(
                "false",
                "It is invalid to disable remote storage without deleting remote data. To delete the data, also set \
                 remote.log.delete.on.disable=true. To keep it, set remote.storage.enable=true and remote.log.copy.disable=true",
            );
        }
        if !self.remote_log.is_system_enabled {
            return refuse(
                "true",
                "Tiered Storage functionality is disabled in the broker. Set remote.log.storage.system.enable=true and \
                 remote.storage.url on every broker",
            );
        }
        if is_internal {
            return refuse("true", "an internal topic cannot be tiered");
        }
        if config.cleanup_policy.compact {
            return refuse(
                "true",
                "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list",
            );
        }
        config.check_tiered_limits()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ON: &str = "remote.storage.enable=true";

    fn overrides(text: &str) -> Overrides {
        let entries = text.split_whitespace();
        entries.filter_map(|entry| entry.split_once('=')).collect()
    }

    fn check(before: &str, after: &str) -> Result<(), String> {
        let mut broker = BrokerConfig::default();
        broker.remote_log.is_system_enabled = true;
        let checked = broker.check_topic_tiering(&overrides(before), &overrides(after), false);
        checked.map_err(|error| error.to_string())
    }

    #[test]
    fn related_limits_are_checked_only_for_a_tiered_topic() {
        for (configs, refused) in [
            (
                "cleanup.policy=compact,delete",
                "remote.storage.enable=true",
            ),
            (
                "retention.ms=5 local.retention.ms=6",
                "local.retention.ms=6",
            ),
            ("local.retention.ms=-1", "local.retention.ms=-1"),
            (
                "retention.bytes=5 local.retention.bytes=6",
                "local.retention.bytes=6",
            ),
            (
                "local.retention.ms=5 remote.copy.lag.ms=6",
                "remote.copy.lag.ms=6",
            ),
            (
                "retention.bytes=5 remote.copy.lag.bytes=6",
                "remote.copy.lag.bytes=6",
            ),
            (
                "remote.log.copy.disable=true local.retention.ms=5",
                "local.retention.ms=5",
            ),
        ] {
            assert_eq!(check("", configs), Ok(()));
            let error = check(ON, &format!("{ON} {configs}")).unwrap_err();
            assert!(error.starts_with(refused), "{error}");
        }
        for configs in [
            "cleanup.policy=",
            "retention.ms=-1 local.retention.ms=-1 remote.copy.lag.ms=9",
            "remote.log.copy.disable=true retention.ms=5 local.retention.ms=5",
        ] {
            assert_eq!(check("", &format!("{ON} {configs}")), Ok(()));
        }
    }

    #[test]
    fn switching_off_needs_consent_to_delete() {
        assert!(check(ON, "").is_err() && check(ON, "remote.storage.enable=false").is_err());
        assert_eq!(check(ON, "remote.log.delete.on.disable=true"), Ok(()));
    }

    #[test]
    fn tiering_needs_the_broker_config_and_a_topic_that_is_not_internal() {
        let (mut broker, none) = (BrokerConfig::default(), Overrides::default());
        assert!(
            broker
                .check_topic_tiering(&none, &overrides(ON), false)
                .is_err()
        );
        broker.remote_log.is_system_enabled = true;
        assert!(
            broker
                .check_topic_tiering(&none, &overrides(ON), true)
                .is_err()
        );
    }

    #[test]
    fn unset_limits_follow_the_next_larger_one() {
        let text = "retention.bytes=9 local.retention.ms=4 remote.copy.lag.ms=-1";
        let config = TopicConfig::default()
            .with_overrides(&overrides(text))
            .unwrap();
        assert_eq!(
            (config.local_retention_bytes(), config.copy_lag_bytes()),
            (Some(9), Some(9))
        );
        assert_eq!(
            (config.local_retention_ms(), config.copy_lag_ms()),
            (Some(4), Some(4))
        );
    }

    #[test]
    fn a_tiered_topic_does_not_inherit_compaction() {
        let broker = BrokerConfig::from_file_settings(overrides("log.cleanup.policy=compact"));
        let config = broker.unwrap().topic_config(&overrides(ON)).unwrap();
        assert!(!config.cleanup_policy.compact);
    }
}
