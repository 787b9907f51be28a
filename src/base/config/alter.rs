//! Validates and applies changes to dynamic configs.

use std::collections::BTreeSet;

use super::broker::BrokerConfig;
use super::broker_table::{BROKER_SETTINGS, broker_setting};
use super::check::parse_list;
use super::connection_limits::check_per_ip_change;
use super::error::ConfigError;
use super::group_settings::{GROUP_SETTINGS, group_setting};
use super::kafka_settings::kafka_setting;
use super::listener_override::{listener_override, stored_name};
use super::overrides::Overrides;
use super::setting::{Scope, Setting, ValueType};
use super::topic::check_topic_value;
use super::topic_settings::{TOPIC_SETTINGS, topic_setting};

/// Limits on the number of `listener.name.NAME.*` overrides and on the length of NAME. A client can choose any NAME, so without these limits
/// a broker's dynamic configs could grow without bound.
const LISTENER_OVERRIDES_MAX: usize = 64;
const LISTENER_NAME_BYTES_MAX: usize = 255;

/// An IncrementalAlterConfigs operation on one config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterOperation {
    Set,
    /// Removes the override, so that the config falls back to the next source.
    Delete,
    /// Adds elements to a list.
    Append,
    /// Removes elements from a list.
    Subtract,
}

impl AlterOperation {
    pub fn from_wire_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Set),
            1 => Some(Self::Delete),
            2 => Some(Self::Append),
            3 => Some(Self::Subtract),
            _ => None,
        }
    }
}

/// A client's requested change to one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alteration {
    pub name: String,
    pub operation: AlterOperation,
    pub value: Option<String>,
}

/// The type of resource whose configs are altered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceKind {
    Topic,
    Broker,
    Group,
}

/// Returns the overrides with all alterations applied, or the first error. The alterations apply together or not at all.
pub fn alter_resource(
    kind: ResourceKind,
    current: &Overrides,
    alterations: &[Alteration],
    broker: &BrokerConfig,
) -> Result<Overrides, ConfigError> {
    let mut result = current.clone();
    let mut seen = BTreeSet::new();
    for alteration in alterations {
        let Alteration {
            name,
            operation,
            value,
        } = alteration;
        if !seen.insert(name) {
            return Err(ConfigError::Twice(name.clone()));
        }
        if *operation == AlterOperation::Delete {
            // As in Kafka, deleting a config that is not set succeeds, even if it is unknown or read-only.
            match listener_override(name) {
                Some((_, setting)) => result.remove(&stored_name(name, setting)),
                None => result.remove(name),
            }
            continue;
        }
        kind.check_name(name)?;
        // A name that passed `check_name` but has no `Setting` is one of Kafka's static configs, so report it as read-only.
        let setting = kind
            .setting(name)
            .map_err(|_| ConfigError::ReadOnly(name.clone()))?;
        check_is_alterable(name, setting)?;
        let name = &stored_name(name, setting);
        let value = value
            .as_deref()
            .ok_or_else(|| ConfigError::NoValue(name.clone()))?;
        let value = match operation {
            AlterOperation::Append => edited_list(kind, setting, current, value, broker, true)?,
            AlterOperation::Subtract => edited_list(kind, setting, current, value, broker, false)?,
            AlterOperation::Set | AlterOperation::Delete => value.to_owned(),
        };
        setting.check_value(&value)?;
        if kind == ResourceKind::Group {
            // Store the canonical form. Otherwise a client could pad each value, for example with spaces, to take 32 KiB of cluster metadata.
            result.set(name, &setting.canonical(&value));
        } else {
            result.set(name, &value);
        }
        if let Some((listener, _)) = listener_override(name) {
            check_listener_overrides(listener, &result)
                .map_err(|reason| ConfigError::invalid(name, &value, reason))?;
        }
    }
    match kind {
        ResourceKind::Topic => {}
        ResourceKind::Broker => {
            check_per_ip_change(current, &result, broker.layers())?;
            broker
                .consumer_groups
                .check_broker_change(current, &result)?;
        }
        ResourceKind::Group => {
            broker.consumer_groups.check_group(&result)?;
            broker.share_groups.check_group(&result)?;
        }
    }
    Ok(result)
}

fn check_listener_overrides(listener: &str, overrides: &Overrides) -> Result<(), String> {
    if listener.len() > LISTENER_NAME_BYTES_MAX {
        return Err(format!(
            "a listener's name has at most {LISTENER_NAME_BYTES_MAX} bytes"
        ));
    }
    let of_listeners = overrides
        .iter()
        .filter_map(|(name, _)| listener_override(name));
    if of_listeners.count() > LISTENER_OVERRIDES_MAX {
        return Err(format!(
            "at most {LISTENER_OVERRIDES_MAX} dynamic configs may have a listener's prefix"
        ));
    }
    Ok(())
}

/// Fails if the config is a password or cannot be changed at run time. `name` is the name of `setting`, with or without a listener's prefix.
fn check_is_alterable(name: &str, setting: &Setting) -> Result<(), ConfigError> {
    if setting.value_type == ValueType::Password {
        return Err(ConfigError::DynamicPassword(name.into()));
    }
    let is_alterable = if setting.name == name {
        !setting.is_read_only()
    } else {
        setting.scope == Scope::OnlineListener
    };
    is_alterable
        .then_some(())
        .ok_or_else(|| ConfigError::ReadOnly(name.into()))
}

impl ResourceKind {
    /// Fails for a name that is not a config, such as a misspelt one.
    pub fn check_name(self, name: &str) -> Result<(), ConfigError> {
        match self {
            Self::Broker if kafka_setting(name).is_some() => Ok(()),
            _ => self.setting(name).map(drop),
        }
    }

    fn setting(self, name: &str) -> Result<&'static Setting, ConfigError> {
        let (setting, table) = match self {
            Self::Topic => (topic_setting(name), TOPIC_SETTINGS),
            Self::Group => (group_setting(name), GROUP_SETTINGS),
            Self::Broker => (
                broker_setting(name).or_else(|| Some(listener_override(name)?.1)),
                BROKER_SETTINGS,
            ),
        };
        setting.ok_or_else(|| ConfigError::unknown(name, table.iter().map(|setting| setting.name)))
    }
}

/// Returns the effective list (the override, or else the inherited value) with the elements of `value` appended or subtracted.
fn edited_list(
    kind: ResourceKind,
    setting: &Setting,
    current: &Overrides,
    value: &str,
    broker: &BrokerConfig,
    append: bool,
) -> Result<String, ConfigError> {
    if setting.value_type != ValueType::List {
        return Err(ConfigError::NotAList(setting.name.into()));
    }
    let inherited = || match kind {
        ResourceKind::Topic | ResourceKind::Group => broker.layers().topic_effective(setting),
        ResourceKind::Broker => broker.layers().effective(setting),
    };
    let base = current
        .get(setting.name)
        .map(str::to_owned)
        .or_else(inherited)
        .unwrap_or_default();
    let mut elements: Vec<&str> = parse_list(&base).collect();
    for element in parse_list(value) {
        elements.retain(|present| append || *present != element);
        if append && !elements.contains(&element) {
            elements.push(element);
        }
    }
    Ok(elements.join(","))
}

/// Validates the config overrides of a new topic.
pub fn check_topic_overrides(overrides: &Overrides) -> Result<(), ConfigError> {
    overrides
        .iter()
        .try_for_each(|(name, value)| check_topic_value(name, value))
}

/// Validates a static broker config from the properties file or `--set`.
pub fn check_broker_value(name: &str, value: &str) -> Result<(), ConfigError> {
    ResourceKind::Broker.setting(name)?.check_value(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alteration(name: &str, operation: AlterOperation, value: Option<&str>) -> Alteration {
        Alteration {
            name: name.into(),
            operation,
            value: value.map(str::to_owned),
        }
    }

    fn altered(
        scope: ResourceKind,
        current: &[(&str, &str)],
        change: Alteration,
    ) -> Result<Overrides, ConfigError> {
        alter_resource(
            scope,
            &current.iter().copied().collect(),
            &[change],
            &BrokerConfig::default(),
        )
    }

    #[test]
    fn the_overrides_of_listeners_are_bounded_in_number_and_length() {
        let set = |listener: String| {
            let name = format!("listener.name.{listener}.max.connections");
            alteration(&name, AlterOperation::Set, Some("5"))
        };
        let config = BrokerConfig::default();
        let all: Vec<_> = (0..LISTENER_OVERRIDES_MAX)
            .map(|index| set(index.to_string()))
            .collect();
        let full =
            alter_resource(ResourceKind::Broker, &Overrides::default(), &all, &config).unwrap();
        assert!(alter_resource(ResourceKind::Broker, &full, &all, &config).is_ok());
        assert!(
            alter_resource(ResourceKind::Broker, &full, &[set("more".into())], &config).is_err()
        );
        let long = set("x".repeat(LISTENER_NAME_BYTES_MAX + 1));
        assert!(altered(ResourceKind::Broker, &[], long).is_err());
    }

    #[test]
    fn set_and_delete_change_one_override() {
        let set = alteration("retention.ms", AlterOperation::Set, Some("5"));
        let result = altered(ResourceKind::Topic, &[("segment.ms", "9")], set).unwrap();
        assert_eq!(
            result,
            [("retention.ms", "5"), ("segment.ms", "9")]
                .into_iter()
                .collect()
        );
        let delete = alteration("segment.ms", AlterOperation::Delete, None);
        assert!(
            altered(ResourceKind::Topic, &[("segment.ms", "9")], delete)
                .unwrap()
                .is_empty()
        );
    }

    #[test]
    fn deleting_a_config_that_is_not_set_succeeds_and_changes_nothing() {
        for (scope, set, deleted) in [
            (ResourceKind::Topic, "retention.ms", "no.such.config"),
            (ResourceKind::Topic, "retention.ms", "RETENTION.MS"),
            (ResourceKind::Broker, "log.retention.ms", "node.id"),
            (ResourceKind::Broker, "log.retention.ms", "ssl.key.password"),
            (ResourceKind::Broker, "log.retention.ms", "metric.reporters"),
        ] {
            let delete = alteration(deleted, AlterOperation::Delete, None);
            let result = altered(scope, &[(set, "5")], delete).unwrap();
            assert_eq!(result.get(set), Some("5"), "{deleted}");
        }
    }

    #[test]
    fn append_and_subtract_start_from_the_value_in_effect() {
        let append = alteration("cleanup.policy", AlterOperation::Append, Some("compact"));
        let result = altered(ResourceKind::Topic, &[], append.clone()).unwrap();
        assert_eq!(
            result.get("cleanup.policy"),
            Some("delete,compact"),
            "the default was delete"
        );
        let again = altered(
            ResourceKind::Topic,
            &[("cleanup.policy", "compact")],
            append,
        )
        .unwrap();
        assert_eq!(
            again.get("cleanup.policy"),
            Some("compact"),
            "what is there is not added twice"
        );
        let subtract = alteration("cleanup.policy", AlterOperation::Subtract, Some("delete"));
        let result = altered(
            ResourceKind::Topic,
            &[("cleanup.policy", "delete,compact")],
            subtract,
        )
        .unwrap();
        assert_eq!(result.get("cleanup.policy"), Some("compact"));
    }

    #[test]
    fn invalid_alterations_are_rejected() {
        let refused = |scope, name, operation, value| {
            altered(scope, &[], alteration(name, operation, value)).unwrap_err()
        };
        use AlterOperation::{Append, Set};
        use ResourceKind::{Broker, Topic};
        let error = refused(Topic, "retention.ms", Append, Some("5"));
        assert_eq!(error, ConfigError::NotAList("retention.ms".into()));
        assert_eq!(
            refused(Topic, "retention.ms", Set, None),
            ConfigError::NoValue("retention.ms".into())
        );
        assert_eq!(
            refused(Broker, "node.id", Set, Some("2")),
            ConfigError::ReadOnly("node.id".into())
        );
        assert!(matches!(
            refused(Broker, "retention.ms", Set, Some("2")),
            ConfigError::Unknown { .. }
        ));
        assert!(matches!(
            refused(Topic, "retention.ms", Set, Some("x")),
            ConfigError::Invalid { .. }
        ));
        assert!(matches!(
            refused(Topic, "cleanup.policy", Append, Some("x")),
            ConfigError::Invalid { .. }
        ));
    }

    #[test]
    fn a_request_may_name_a_config_only_once() {
        let twice = [
            alteration("retention.ms", AlterOperation::Set, Some("1")),
            alteration("retention.ms", AlterOperation::Delete, None),
        ];
        let error = alter_resource(
            ResourceKind::Topic,
            &Overrides::default(),
            &twice,
            &BrokerConfig::default(),
        );
        assert_eq!(error, Err(ConfigError::Twice("retention.ms".into())));
    }
}
