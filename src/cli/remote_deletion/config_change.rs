//! Finds the tiered topics whose remote logs a config change shortens or discards.

use std::collections::BTreeMap;

use super::extent::Cause;
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::configs::{ConfigChange, ConfigEntry, ConfigSource, Resource};
use corelog_client::error::ClientError;

const ENABLE: &str = "remote.storage.enable";
const POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const NAMES: [&str; 4] = [ENABLE, POLICY, RETENTION_MS, RETENTION_BYTES];

/// The broker config that is the default of a topic config has this prefix, as in `log.retention.ms`.
const BROKER_PREFIX: &str = "log.";

/// The values of the configs in [`NAMES`], by topic config name.
type Values = BTreeMap<&'static str, String>;

pub(in crate::cli) fn is_tiered(configs: &[ConfigEntry]) -> bool {
    is_enabled(&values_of(configs, ""))
}

pub(super) fn causes(
    cluster: &mut Cluster,
    resource: &Resource,
    changes: &[ConfigChange],
) -> Result<BTreeMap<String, Cause>, ClientError> {
    let is_broker = matches!(resource, Resource::Broker(_));
    let prefix = if is_broker { BROKER_PREFIX } else { "" };
    let changes: Vec<_> = changes
        .iter()
        .filter_map(|change| {
            let (ConfigChange::Set { name, .. } | ConfigChange::Delete { name }) = change;
            Some((topic_name_of(name, prefix)?, change))
        })
        .collect();
    if changes.is_empty() {
        return Ok(BTreeMap::new());
    }
    let topics = tiered_topics(cluster, resource)?;
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }
    let before = values_of(&cluster.describe_configs(resource)?, prefix);
    let mut after = before.clone();
    for (topic_name, change) in changes {
        let value = match change {
            ConfigChange::Set { value, .. } => Some(value.clone()),
            ConfigChange::Delete { name } => {
                cluster.inherited_config(resource, name)?.map(in_base_unit)
            }
        };
        after.insert(topic_name, value.unwrap_or_default());
    }
    let causes = topics.into_iter().filter_map(|(topic, mut configs)| {
        // If a broker default changes, the topic's own configs still override it. If the topic itself changes, `before` and `after` already
        // include them.
        configs.retain(|entry| is_broker && entry.source == ConfigSource::Topic);
        let effective = |values: &Values| {
            values
                .clone()
                .into_iter()
                .chain(values_of(&configs, ""))
                .collect()
        };
        Some((topic, cause_of(&effective(&before), &effective(&after))?))
    });
    Ok(causes.collect())
}

fn tiered_topics(
    cluster: &mut Cluster,
    resource: &Resource,
) -> Result<Vec<(String, Vec<ConfigEntry>)>, ClientError> {
    let names = match resource {
        Resource::Topic(name) => vec![name.clone()],
        Resource::Broker(_) => {
            let topics = cluster.metadata(Topics::All)?.topics;
            topics.into_iter().map(|topic| topic.name).collect()
        }
    };
    let described = cluster.describe_topic_configs(&names)?.into_iter();
    let readable = described.filter_map(|(topic, configs)| Some((topic, configs.ok()?)));
    Ok(readable.filter(|(_, configs)| is_tiered(configs)).collect())
}

fn topic_name_of(name: &str, prefix: &str) -> Option<&'static str> {
    NAMES
        .into_iter()
        .find(|known| name.strip_prefix(prefix) == Some(known))
}

fn values_of(configs: &[ConfigEntry], prefix: &str) -> Values {
    let value =
        |entry: &ConfigEntry| Some((topic_name_of(&entry.name, prefix)?, entry.value.clone()?));
    configs.iter().filter_map(value).collect()
}

fn in_base_unit((name, value): (String, String)) -> String {
    match (name.as_str(), value.trim().parse::<i64>()) {
        ("log.retention.hours", Ok(hours)) => hours.saturating_mul(3_600_000).to_string(),
        ("log.retention.minutes", Ok(minutes)) => minutes.saturating_mul(60_000).to_string(),
        _ => value,
    }
}

fn is_enabled(values: &Values) -> bool {
    values
        .get(ENABLE)
        .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The effective value of the retention config `name`. `None` means unlimited, which includes a `cleanup.policy` without `delete`.
fn limit(values: &Values, name: &str) -> Option<u64> {
    let deletes = values
        .get(POLICY)
        .is_none_or(|policy| policy.contains("delete"));
    values.get(name).filter(|_| deletes)?.trim().parse().ok()
}

fn cause_of(before: &Values, after: &Values) -> Option<Cause> {
    if !is_enabled(after) {
        return Some(Cause::TieringOff);
    }
    let lowered =
        |name| limit(after, name).filter(|&new| limit(before, name).is_none_or(|old| new < old));
    let (ms, bytes) = (lowered(RETENTION_MS), lowered(RETENTION_BYTES));
    ms.or(bytes).map(|_| Cause::Retention { ms, bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(name: &'static str, before: &str, after: &str) -> Option<Cause> {
        let values = |value| {
            let values = [(ENABLE, "true"), (RETENTION_MS, "50"), (name, value)];
            Values::from(values.map(|(name, value)| (name, value.to_owned())))
        };
        cause_of(&values(before), &values(after))
    }

    #[test]
    fn only_a_change_that_keeps_less_is_a_cause() {
        let lowered = |ms, bytes| Some(Cause::Retention { ms, bytes });
        assert_eq!(changed(RETENTION_MS, "50", "49"), lowered(Some(49), None));
        assert_eq!(changed(RETENTION_BYTES, "-1", " 0"), lowered(None, Some(0)));
        assert_eq!(changed(POLICY, "", "delete"), lowered(Some(50), None));
        assert_eq!(changed(ENABLE, "true", ""), Some(Cause::TieringOff));
        assert_eq!(changed(ENABLE, "true", "TRUE"), None);
        for after in ["50", "51", "-1"] {
            assert_eq!(changed(RETENTION_MS, "50", after), None);
        }
    }
}
