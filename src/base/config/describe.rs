//! Builds the entries that DescribeConfigs returns.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::broker::BrokerConfig;
use super::broker_table::BROKER_SETTINGS;
use super::group_settings::GROUP_SETTINGS;
use super::layers::{Candidate, Source};
use super::listener_override::listener_override;
use super::no_effect_settings::NO_EFFECT_SETTINGS;
use super::overrides::Overrides;
use super::setting::{Scope, Setting, ValueType};
use super::topic::TopicConfig;
use super::topic_settings::TOPIC_SETTINGS;
use crate::model::without_secret;

/// Kafka describes these configs only while they are set. Cruise Control deletes a throttle, and then waits until it is no longer described.
const DESCRIBED_ONLY_IF_SET: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// One config entry of a DescribeConfigs response.
#[derive(Clone, Debug)]
pub struct DescribedSetting {
    /// The setting's name, with a listener's prefix if this is an override.
    pub name: Cow<'static, str>,
    pub setting: &'static Setting,
    /// `None` is Kafka's null: the config is unset, or is a password.
    pub value: Option<String>,
    pub source: Source,
    /// The config's synonyms in DescribeConfigs: its value in each source, in order of precedence.
    pub candidates: Vec<Candidate>,
}

impl DescribedSetting {
    pub fn is_sensitive(&self) -> bool {
        self.setting.value_type == ValueType::Password
    }

    pub fn is_read_only(&self) -> bool {
        let is_override = self.name != self.setting.name;
        self.setting.is_read_only() && !(is_override && self.setting.scope == Scope::OnlineListener)
    }

    fn without_secret(mut self) -> Self {
        if self.is_sensitive() {
            self.value = None;
            for candidate in &mut self.candidates {
                candidate.value.clear();
            }
        } else if self.setting.name.ends_with(".url") {
            let candidates = (self.candidates.iter_mut()).map(|candidate| &mut candidate.value);
            for url in candidates.chain(&mut self.value) {
                *url = without_secret(url);
            }
        }
        self
    }
}

impl BrokerConfig {
    /// Describes every config of a topic with these overrides and this replication factor.
    pub fn describe_topic(
        &self,
        overrides: &Overrides,
        replication_factor: i16,
    ) -> Vec<DescribedSetting> {
        let describe = |setting: &'static Setting| {
            let own = overrides
                .get(setting.name)
                .map(|value| Candidate::of_resource(setting, value, Source::Topic));
            let candidates: Vec<Candidate> = own
                .into_iter()
                .chain(self.layers().topic_candidates(setting))
                .collect();
            let value = candidates
                .first()
                .map(|candidate| setting.canonical(&candidate.converted()))
                .or_else(|| match setting.name {
                    "min.insync.replicas" => Some(
                        TopicConfig::default()
                            .min_in_sync_count(replication_factor as usize)
                            .to_string(),
                    ),
                    _ => setting.default.map(str::to_owned),
                });
            DescribedSetting {
                name: setting.name.into(),
                setting,
                value,
                source: source_of(&candidates),
                candidates,
            }
        };
        TOPIC_SETTINGS.iter().map(describe).collect()
    }

    /// Describes every config of a consumer group with these overrides.
    pub fn describe_group(&self, overrides: Option<&Overrides>) -> Vec<DescribedSetting> {
        let describe = |setting: &'static Setting| {
            let own = overrides
                .and_then(|overrides| overrides.get(setting.name))
                .map(|value| Candidate::of_resource(setting, value, Source::Group));
            let inherited = self.layers().topic_candidates(setting);
            let candidates: Vec<Candidate> = (own.into_iter().chain(inherited))
                .chain(Candidate::of_own_default(setting))
                .collect();
            let value = candidates.first().map(|candidate| candidate.value.as_str());
            DescribedSetting {
                name: setting.name.into(),
                setting,
                value: value
                    .or(setting.default)
                    .map(|value| setting.canonical(value)),
                source: source_of(&candidates),
                candidates,
            }
        };
        GROUP_SETTINGS.iter().map(describe).collect()
    }

    /// Describes every config of this broker. Some defaults depend on `broker_count`, the number of registered brokers.
    pub fn describe_broker(&self, broker_count: usize) -> Vec<DescribedSetting> {
        let describe = |setting: &'static Setting| {
            let candidates = self.layers().candidates(setting);
            let computed = match source_of(&candidates) {
                Source::Default => self.computed_default(setting.name, broker_count),
                _ => None,
            };
            let value = (self.layers().in_force.get(setting.name).map(str::to_owned))
                .or(computed)
                .or_else(|| Some(setting.canonical(&candidates.first()?.converted())));
            DescribedSetting {
                name: setting.name.into(),
                setting,
                value,
                source: source_of(&candidates),
                candidates,
            }
        };
        let described = BROKER_SETTINGS
            .iter()
            .chain(NO_EFFECT_SETTINGS)
            .map(describe)
            .filter(|entry| {
                entry.source != Source::Default
                    || !DESCRIBED_ONLY_IF_SET.contains(&entry.setting.name)
            })
            .chain(self.describe_listener_overrides());
        described.map(DescribedSetting::without_secret).collect()
    }

    fn describe_listener_overrides(&self) -> impl Iterator<Item = DescribedSetting> {
        let layers = self.layers();
        let set = layers
            .node
            .iter()
            .chain(layers.cluster.iter())
            .chain(layers.file.iter());
        let names: BTreeSet<&str> = set.map(|(name, _)| name).collect();
        names.into_iter().filter_map(move |name| {
            let (_, setting) = listener_override(name)?;
            let candidates = layers.override_candidates(name, setting);
            Some(DescribedSetting {
                name: name.to_owned().into(),
                setting,
                value: candidates.first().map(Candidate::converted),
                source: source_of(&candidates),
                candidates,
            })
        })
    }

    /// The value of an unset config whose default is computed rather than taken from its definition.
    fn computed_default(&self, name: &str, broker_count: usize) -> Option<String> {
        let default_factor = self.replication.default_factor(broker_count);
        Some(match name {
            "advertised.listeners" => {
                let listeners = self.listeners.iter();
                let listeners = listeners
                    .map(|listener| format!("{}://{}", listener.name, listener.advertised));
                listeners.collect::<Vec<_>>().join(",")
            }
            "advertised.peer.listener" => self.cluster.advertised_peer_listener.to_string(),
            "default.replication.factor" => default_factor.to_string(),
            "inter.broker.listener.name" if !self.listeners.is_empty() => {
                self.inter_broker_listener.clone()
            }
            "log.retention.minutes" => match self.topic_defaults.retention_ms {
                Some(retention_ms) => (retention_ms / 60_000).min(i32::MAX as u64).to_string(),
                None => "-1".to_owned(),
            },
            "min.insync.replicas" => self
                .topic_defaults
                .min_in_sync_count(default_factor as usize)
                .to_string(),
            "offsets.topic.replication.factor" => {
                self.replication.offsets_factor(broker_count).to_string()
            }
            "transaction.state.log.min.isr" => {
                let factor = self.transactions.state_factor(broker_count);
                let count = self.topic_defaults.min_in_sync_count(factor as usize);
                count.to_string()
            }
            "transaction.state.log.replication.factor" => {
                self.transactions.state_factor(broker_count).to_string()
            }
            "peer.listener" => self.cluster.peer_listener.to_string(),
            _ => return None,
        })
    }

    /// Describes only the dynamic cluster-wide defaults, as Kafka does for the broker resource named "".
    pub fn describe_all_brokers(&self) -> Vec<DescribedSetting> {
        let mut described = self.describe_broker(0);
        for setting in &mut described {
            setting
                .candidates
                .retain(|candidate| candidate.source == Source::DynamicDefault);
            setting.value = setting
                .candidates
                .first()
                .map(|candidate| candidate.value.clone());
            setting.source = Source::DynamicDefault;
        }
        described.retain(|setting| setting.value.is_some());
        described
    }
}

fn source_of(candidates: &[Candidate]) -> Source {
    candidates
        .first()
        .map_or(Source::Default, |candidate| candidate.source)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(described: Vec<DescribedSetting>, name: &str) -> DescribedSetting {
        described
            .into_iter()
            .find(|entry| entry.setting.name == name)
            .expect(name)
    }

    fn candidates(described: &DescribedSetting) -> Vec<(&str, &str, Source)> {
        described
            .candidates
            .iter()
            .map(|c| (&*c.name, c.value.as_str(), c.source))
            .collect()
    }

    fn broker(file: &[(&str, &str)], cluster: &[(&str, &str)]) -> BrokerConfig {
        let config = BrokerConfig::from_file_settings(file.iter().copied().collect()).unwrap();
        config
            .with_online(&cluster.iter().copied().collect(), &Overrides::default())
            .unwrap()
    }

    #[test]
    fn a_topic_shows_every_setting_with_its_default() {
        let described = BrokerConfig::default().describe_topic(&Overrides::default(), 1);
        assert_eq!(described.len(), TOPIC_SETTINGS.len());
        for entry in described {
            assert_eq!(
                entry.value.as_deref(),
                entry.setting.default,
                "{}",
                entry.setting.name
            );
            assert_eq!(entry.source, Source::Default);
        }
    }

    #[test]
    fn a_topic_config_lists_its_synonyms() {
        let config = broker(
            &[("log.retention.hours", "2")],
            &[("log.retention.ms", "7")],
        );
        let inherited = find(
            config.describe_topic(&Overrides::default(), 1),
            "retention.ms",
        );
        assert_eq!(
            (inherited.value.as_deref(), inherited.source),
            (Some("7"), Source::DynamicDefault)
        );
        let own = [("retention.ms", "5")].into_iter().collect();
        let own = find(config.describe_topic(&own, 1), "retention.ms");
        assert_eq!(
            (own.value.as_deref(), own.source),
            (Some("5"), Source::Topic)
        );
        let expected = [
            ("retention.ms", "5", Source::Topic),
            ("log.retention.ms", "7", Source::DynamicDefault),
            ("log.retention.hours", "2", Source::Static),
            ("log.retention.hours", "168", Source::Default),
        ];
        assert_eq!(candidates(&own), expected);
    }

    #[test]
    fn a_coarser_unit_is_converted_where_it_takes_effect() {
        let config = broker(&[("log.retention.hours", "2")], &[]);
        let described = find(
            config.describe_topic(&Overrides::default(), 1),
            "retention.ms",
        );
        assert_eq!(
            (described.value.as_deref(), described.source),
            (Some("7200000"), Source::Static)
        );
    }

    #[test]
    fn a_broker_shows_the_value_in_force_of_every_computed_default() {
        let mut config = broker(&[("log.retention.hours", "2")], &[]);
        config.note_in_force("log.tail.cache.bytes", 1 << 26);
        config.note_in_force("log.journal.bytes", 1 << 28);
        config.note_in_force("log.ack.buffer.bytes", 1 << 23);
        config.note_in_force("shard.count", 2);
        let config = config
            .with_online(&Overrides::default(), &Overrides::default())
            .unwrap();
        let unset = config
            .describe_broker(1)
            .into_iter()
            .filter(|entry| !entry.is_sensitive() && !entry.name.ends_with("store.location"))
            .filter(|entry| entry.value.is_none());
        assert_eq!(
            unset.map(|entry| entry.setting.name).collect::<Vec<_>>(),
            [
                "admin.client.config",
                "admin.records.visible",
                "broker.rack",
                "cluster.level.pin",
                "metadata.log.dir",
                "remote.storage.endpoint",
                "remote.storage.takeover",
                "remote.storage.url",
                "replica.selector.class",
                "unclean.recovery.timeout.ms"
            ]
        );
        for (broker_count, name, value, source) in [
            (1, "default.replication.factor", "1", Source::Default),
            (5, "default.replication.factor", "3", Source::Default),
            (2, "offsets.topic.replication.factor", "2", Source::Default),
            (2, "min.insync.replicas", "1", Source::Default),
            (3, "min.insync.replicas", "2", Source::Default),
            (1, "log.retention.ms", "7200000", Source::Static),
            (1, "log.retention.minutes", "120", Source::Default),
            (1, "log.retention.hours", "2", Source::Static),
            (1, "log.dirs", "./corelog-data", Source::Default),
            (1, "log.tail.cache.bytes", "67108864", Source::Default),
            (
                1,
                "advertised.listeners",
                "PLAINTEXT://127.0.0.1:9092",
                Source::Default,
            ),
        ] {
            let described = find(config.describe_broker(broker_count), name);
            assert_eq!(
                (described.value.as_deref(), described.source),
                (Some(value), source),
                "{name}"
            );
        }
    }

    #[test]
    fn a_throttle_is_described_only_while_it_is_set() {
        for name in DESCRIBED_ONLY_IF_SET {
            let unset = broker(&[], &[]).describe_broker(1);
            assert!(unset.iter().all(|entry| entry.name != name), "{name}");
            let set = find(broker(&[], &[(name, "5")]).describe_broker(1), name);
            assert_eq!(set.value.as_deref(), Some("5"));
        }
    }

    #[test]
    fn values_are_described_in_canonical_form_except_for_the_default_broker() {
        let config = broker(&[], &[("log.cleaner.min.cleanable.ratio", "1")]);
        let own = [("cleanup.policy", "compact, delete")]
            .into_iter()
            .collect();
        for (described, name, value) in [
            (
                config.describe_topic(&own, 1),
                "cleanup.policy",
                "compact,delete",
            ),
            (
                config.describe_topic(&own, 1),
                "min.cleanable.dirty.ratio",
                "1.0",
            ),
            (
                config.describe_broker(1),
                "log.cleaner.min.cleanable.ratio",
                "1.0",
            ),
            (
                config.describe_all_brokers(),
                "log.cleaner.min.cleanable.ratio",
                "1",
            ),
        ] {
            assert_eq!(find(described, name).value.as_deref(), Some(value));
        }
    }

    #[test]
    fn the_default_broker_shows_only_cluster_wide_dynamic_configs() {
        let config = broker(
            &[("log.retention.hours", "2")],
            &[("log.flush.interval.ms", "9")],
        );
        let described = config.describe_all_brokers();
        assert_eq!(described.len(), 1);
        assert_eq!(described[0].value.as_deref(), Some("9"));
    }
}
