//! The precedence of config sources, from the default to a topic override.

use std::borrow::Cow;

use super::broker_table::broker_setting;
use super::listener::HostName;
use super::overrides::Overrides;
use super::setting::{Setting, Synonym};

/// The source of a config value, as DescribeConfigs reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set for this topic, or for this group.
    Topic,
    Group,
    /// A dynamic config of this broker.
    DynamicBroker,
    /// A dynamic cluster-wide default.
    DynamicDefault,
    /// From the properties file, the environment or `--set`.
    Static,
    Default,
}

impl Source {
    pub fn wire_code(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::DynamicBroker => 2,
            Self::DynamicDefault => 3,
            Self::Static => 4,
            Self::Default => 5,
            Self::Group => 8,
        }
    }
}

/// The value that one source has for a config or for one of its synonyms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub name: Cow<'static, str>,
    /// The value as written, in the unit of `name`.
    pub value: String,
    pub source: Source,
    factor: i64,
}

impl Candidate {
    /// The value that a topic or a group has set for itself.
    pub(super) fn of_resource(setting: &'static Setting, value: &str, source: Source) -> Self {
        Self {
            name: setting.name.into(),
            value: setting.canonical(value),
            source,
            factor: 1,
        }
    }

    /// The default of a config that inherits from no broker config.
    pub(super) fn of_own_default(setting: &'static Setting) -> Option<Self> {
        let default = setting.default.filter(|_| setting.synonyms.is_empty())?;
        Some(Self::of_resource(setting, default, Source::Default))
    }

    /// The value in the unit of the requested config: `log.retention.hours=2` is `retention.ms=7200000`.
    /// A negative value means "no limit" in every unit, as in Kafka.
    pub fn converted(&self) -> String {
        match self.value.trim().parse::<i64>() {
            Ok(number) if number > 0 && self.factor != 1 => {
                number.saturating_mul(self.factor).to_string()
            }
            _ => self.value.clone(),
        }
    }
}

/// The three sources that override the defaults of broker configs: dynamic per-broker, dynamic cluster-wide and static.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Layers {
    pub node: Overrides,
    pub cluster: Overrides,
    pub file: Overrides,
    /// Values that the broker determined at startup. DescribeConfigs reports them, but they take no part in precedence.
    pub in_force: Overrides,
    pub host_name: HostName,
}

impl Layers {
    /// All values of a broker config, the effective one first. They are ordered by source, and within a source the config itself comes
    /// before its synonyms.
    pub fn candidates(&self, setting: &Setting) -> Vec<Candidate> {
        self.collect(&[&[Synonym::of(setting.name)], setting.synonyms])
    }

    /// The values that are set under exactly this name, the effective one first.
    pub fn explicit(&self, name: &str) -> impl Iterator<Item = (Source, &str)> {
        let layers = [
            (Source::DynamicBroker, &self.node),
            (Source::DynamicDefault, &self.cluster),
            (Source::Static, &self.file),
        ];
        layers
            .into_iter()
            .filter_map(move |(source, overrides)| Some((source, overrides.get(name)?)))
    }

    /// All values of the listener override `name`, in order of precedence: those set under `name` itself, then those of the unprefixed `setting`.
    pub fn override_candidates(&self, name: &str, setting: &Setting) -> Vec<Candidate> {
        let own = self.explicit(name).map(|(source, value)| Candidate {
            name: name.to_owned().into(),
            value: value.into(),
            source,
            factor: 1,
        });
        own.chain(self.candidates(setting)).collect()
    }

    /// All values that a topic or a group inherits from broker configs if it does not set `setting` itself, the effective one first.
    pub fn topic_candidates(&self, setting: &Setting) -> Vec<Candidate> {
        self.collect(&[setting.synonyms])
    }

    /// The effective value of a broker setting.
    pub fn effective(&self, setting: &Setting) -> Option<String> {
        self.candidates(setting).first().map(Candidate::converted)
    }

    /// The value that a topic inherits if it does not override `setting`.
    pub fn topic_effective(&self, setting: &Setting) -> Option<String> {
        self.topic_candidates(setting)
            .first()
            .map(Candidate::converted)
    }

    fn collect(&self, names: &[&[Synonym]]) -> Vec<Candidate> {
        let layers = [
            (Source::DynamicBroker, Some(&self.node)),
            (Source::DynamicDefault, Some(&self.cluster)),
            (Source::Static, Some(&self.file)),
            (Source::Default, None),
        ];
        let mut candidates = Vec::new();
        for (source, overrides) in layers {
            for synonym in names.iter().copied().flatten() {
                let value = match overrides {
                    Some(overrides) => overrides.get(synonym.name),
                    None => broker_setting(synonym.name).and_then(|setting| setting.default),
                };
                if let Some(value) = value {
                    candidates.push(Candidate {
                        name: synonym.name.into(),
                        value: value.into(),
                        source,
                        factor: synonym.factor,
                    });
                }
            }
        }
        candidates
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::topic_settings::topic_setting;

    fn overrides(entries: &[(&str, &str)]) -> Overrides {
        entries.iter().copied().collect()
    }

    fn retention_ms(layers: &Layers) -> Option<String> {
        layers.topic_effective(topic_setting("retention.ms").unwrap())
    }

    #[test]
    fn a_finer_unit_overrides_a_coarser_unit() {
        let mut layers = Layers::default();
        assert_eq!(retention_ms(&layers).as_deref(), Some("604800000"));
        layers.file.set("log.retention.hours", "2");
        assert_eq!(retention_ms(&layers).as_deref(), Some("7200000"));
        layers.file.set("log.retention.minutes", "3");
        assert_eq!(retention_ms(&layers).as_deref(), Some("180000"));
        layers.file.set("log.retention.ms", "4");
        assert_eq!(retention_ms(&layers).as_deref(), Some("4"));
        layers.file = overrides(&[("log.retention.hours", "-1")]);
        assert_eq!(
            retention_ms(&layers).as_deref(),
            Some("-1"),
            "no limit is no limit in every unit"
        );
        layers.file = overrides(&[("log.roll.hours", "2147483647")]);
        let segment_ms = layers.topic_effective(topic_setting("segment.ms").unwrap());
        assert_eq!(segment_ms.as_deref(), Some("7730941129200000"));
    }

    #[test]
    fn dynamic_configs_override_the_file() {
        let mut layers = Layers {
            file: overrides(&[("log.retention.ms", "1")]),
            ..Layers::default()
        };
        layers.cluster.set("log.retention.ms", "2");
        assert_eq!(retention_ms(&layers).as_deref(), Some("2"));
        layers.node.set("log.retention.ms", "3");
        assert_eq!(retention_ms(&layers).as_deref(), Some("3"));
        let sources: Vec<Source> = layers
            .topic_candidates(topic_setting("retention.ms").unwrap())
            .iter()
            .map(|c| c.source)
            .collect();
        assert_eq!(
            sources,
            [
                Source::DynamicBroker,
                Source::DynamicDefault,
                Source::Static,
                Source::Default
            ]
        );
    }
}
