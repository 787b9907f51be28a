//! Finds what older Kafka releases do without saying so in a config that Corelog has too.

use std::collections::BTreeMap;

use super::findings::{Area, Findings, Verdict};
use corelog_base::config::BROKER_SETTINGS;
use corelog_client::configs::{ConfigEntry, ConfigSource};

pub(super) const FUTURE_LIMIT: &str = "log.message.timestamp.after.max.ms";
const BROKER_FORMAT: &str = "log.message.format.version";
pub(super) const TOPIC_FORMAT: &str = "message.format.version";

/// Corelog's configs that an older Kafka lacks, each with the config that decides there instead.
const PREDECESSORS: [(&str, &str); 3] = [
    (FUTURE_LIMIT, "log.message.timestamp.difference.max.ms"),
    (
        "log.message.timestamp.before.max.ms",
        "log.message.timestamp.difference.max.ms",
    ),
    (
        "producer.id.expiration.ms",
        "transactional.id.expiration.ms",
    ),
];

/// Corelog's configs that an older Kafka lacks, each with the value that describes its behaviour.
const FIXED_BEHAVIOUR: [(&str, &str); 1] = [("fetch.max.bytes", "2147483647")];

/// A file with one of these configs belongs to a release before Kafka 4.
const REMOVED_IN_KAFKA_4: [&str; 4] = [
    BROKER_FORMAT,
    "inter.broker.protocol.version",
    "log.message.timestamp.difference.max.ms",
    "zookeeper.connect",
];

/// The configs that a broker does not set, with the values that apply. This includes the configs
/// that its release lacks.
pub(super) fn defaults(entries: &[ConfigEntry]) -> BTreeMap<&str, &str> {
    let entry = |name: &str| entries.iter().find(|entry| entry.name == name);
    let inherited = PREDECESSORS
        .into_iter()
        .filter_map(|(name, old)| Some((name, entry(old)?.value.as_deref()?)));
    let implied = inherited
        .chain(FIXED_BEHAVIOUR)
        .filter(|(name, _)| entry(name).is_none() && entry(PREDECESSORS[0].1).is_some());
    let described = entries
        .iter()
        .filter(|entry| entry.source == ConfigSource::Default)
        .filter_map(|entry| Some((entry.name.as_str(), entry.value.as_deref()?)));
    implied.chain(described).collect()
}

/// A file does not name its release, so this finds only what its other configs reveal.
pub(super) fn check_file(
    subject: &str,
    configs: &BTreeMap<String, String>,
    findings: &mut Findings,
) {
    let is_old = REMOVED_IN_KAFKA_4
        .iter()
        .any(|name| configs.contains_key(*name));
    if is_old && !configs.contains_key(FUTURE_LIMIT) {
        let difference = configs.get(PREDECESSORS[0].1).cloned();
        let limit_ms = difference.unwrap_or(i64::MAX.to_string());
        check_future_limit(subject, &limit_ms, findings);
    }
}

/// `limit_ms` applies in Kafka, and Corelog's default would replace it.
pub(super) fn check_future_limit(subject: &str, limit_ms: &str, findings: &mut Findings) {
    let setting = BROKER_SETTINGS
        .iter()
        .find(|setting| setting.name == FUTURE_LIMIT);
    let ours = setting.and_then(|setting| setting.default);
    let ours = ours.expect("the limit has a default");
    if limit_ms.parse::<i64>().ok() > ours.parse().ok() {
        findings.add(
            Verdict::Differs,
            Area::Brokers,
            subject,
            &format!(
                "Kafka accepts future timestamps, but by default Corelog refuses a record that is more than {ours} ms ahead of its clock"
            ),
            &format!("set {FUTURE_LIMIT}={limit_ms} in Corelog's server.properties, unless no producer sends such timestamps"),
        );
    }
}

pub(super) fn check_broker_format(
    subject: &str,
    configs: &BTreeMap<String, String>,
    findings: &mut Findings,
) {
    if let Some(version) = configs.get(BROKER_FORMAT) {
        check_format(Area::Brokers, subject, (BROKER_FORMAT, version), findings);
    }
}

/// Returns whether the config pins a format from before Kafka 0.11.
pub(super) fn check_format(
    area: Area,
    subject: &str,
    (name, version): (&str, &str),
    findings: &mut Findings,
) -> bool {
    let mut parts = version.trim().split(['.', '-']);
    let format = match (parts.next(), parts.next()) {
        (Some("0"), Some("8" | "9")) => "v0",
        (Some("0"), Some("10")) => "v1",
        _ => return false,
    };
    findings.add(
        Verdict::Refused,
        area,
        subject,
        &format!(
            "{name}={version} pins message format {format}, but Corelog has only v2: `corelog mirror` stops at older records, and clients before Kafka 0.11 fail"
        ),
        "upgrade such clients, remove the config in Kafka, and wait until retention has deleted the older records (in a compacted topic, produce their keys again); or copy them with MirrorMaker",
    );
    true
}

#[cfg(test)]
mod tests {
    use super::super::{broker_configs, topics};
    use super::*;

    fn entries(source: ConfigSource, configs: &[(&str, &str)]) -> Vec<ConfigEntry> {
        let entry = |(name, value): &(&str, &str)| ConfigEntry {
            name: name.to_string(),
            value: Some(value.to_string()),
            source,
            is_read_only: false,
            is_sensitive: false,
        };
        configs.iter().map(entry).collect()
    }

    fn of_broker(source: ConfigSource, configs: &[(&str, &str)]) -> String {
        let mut findings = Findings::default();
        broker_configs::check_described("broker 1", &entries(source, configs), 1, &mut findings);
        findings.to_string()
    }

    #[test]
    fn a_default_differs_also_if_the_release_lacks_the_config() {
        let unlimited = "9223372036854775807";
        let remedy = format!("set {FUTURE_LIMIT}={unlimited}");
        let old = [
            ("zookeeper.connect", ""),
            ("log.message.timestamp.difference.max.ms", unlimited),
            ("transactional.id.expiration.ms", "604800000"),
        ];
        let text = of_broker(ConfigSource::Default, &old);
        assert!(text.contains(&remedy), "{text}");
        assert!(
            text.contains("producer.id.expiration.ms: 604800000 here"),
            "{text}"
        );
        assert!(!text.contains("before.max.ms"), "{text}");
        assert!(of_broker(ConfigSource::Default, &[(FUTURE_LIMIT, unlimited)]).contains(&remedy));
        let newest = of_broker(ConfigSource::Default, &[(FUTURE_LIMIT, "3600000")]);
        assert!(newest.contains("differs 0"), "{newest}");
    }

    #[test]
    fn only_a_message_format_before_v2_is_refused() {
        for (version, is_refused) in [
            ("0.9.0", true),
            ("0.10.2-IV0", true),
            ("0.11.0", false),
            ("2.8", false),
        ] {
            let text = of_broker(ConfigSource::StaticBroker, &[(BROKER_FORMAT, version)]);
            assert_eq!(text.contains("refused 1"), is_refused, "{text}");
            let mut findings = Findings::default();
            let inherited = entries(ConfigSource::StaticBroker, &[(TOPIC_FORMAT, version)]);
            topics::check_configs("orders", &inherited, &mut findings);
            assert_eq!(findings.count(Verdict::Refused), usize::from(is_refused));
        }
    }
}
