//! Loads a Kafka broker's configs as `corelog broker` would, from a file or from DescribeConfigs.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use super::findings::{Area, Findings, Verdict};
use super::old_releases::{self, FUTURE_LIMIT};
use crate::cli::exit::CliError;
use corelog_base::config::{
    BROKER_SETTINGS, BrokerConfig, HostName, Latin1, LoadError, Loaded, ResourceKind, Sources,
    decode_text, no_effect_setting, parse_properties,
};
use corelog_base::model::SecurityProtocol;
use corelog_client::configs::{ConfigEntry, ConfigSource};
use corelog_io::net;
use corelog_sasl::Authenticator;

/// A placeholder for a sensitive config value, which DescribeConfigs does not return.
const HIDDEN: &str = "hidden";
const TOKEN_KEYS: [&str; 2] = ["delegation.token.secret.key", "delegation.token.master.key"];
const EDIT: &str =
    "change or remove the config in Corelog's server.properties, and check that file with --config";

type Configs = BTreeMap<String, String>;

pub(super) fn check_file(path: &Path, findings: &mut Findings) -> Result<(), CliError> {
    let subject = path.display().to_string();
    let text = fs::read(path)
        .and_then(|bytes| decode_text(&bytes, Latin1::Lines))
        .map_err(|error| CliError::Usage(format!("cannot read {subject}: {error}")))?;
    let configs = parse_properties(&text);
    // Load a regular file again by its path, so that error messages have line numbers. A pipe can be read only once, so use the parsed configs.
    let is_file = path.is_file();
    let configs: Configs = match configs {
        Ok(configs) => configs.into_iter().collect(),
        Err(_) if is_file => Configs::new(),
        Err(_) => {
            return Err(CliError::Usage(format!(
                "{subject} is not a properties file"
            )));
        }
    };
    let loaded = if is_file {
        load(Some(path), &[])
    } else {
        load_configs(&configs)
    };
    check(&subject, &configs, loaded, findings);
    old_releases::check_file(&subject, &configs, findings);
    Ok(())
}

pub(super) fn check_described(
    subject: &str,
    entries: &[ConfigEntry],
    broker_count: usize,
    findings: &mut Findings,
) {
    let mut configs = Configs::new();
    for entry in entries
        .iter()
        .filter(|entry| entry.source != ConfigSource::Default)
    {
        let name = &entry.name;
        let value = match entry.value.as_deref() {
            Some(value) => value,
            // Skip a config that has no value. For example, if log.retention.hours is set, Kafka also reports log.retention.ms as set, with a
            // null value.
            None if !entry.is_sensitive => continue,
            None if is_value_decisive(name) => {
                // If Corelog implements the config, such as super.users, it accepts any value that Kafka does, so the hidden value cannot cause
                // a refusal.
                let is_implemented = BROKER_SETTINGS.iter().any(|setting| setting.name == name);
                let verdict = if is_implemented {
                    Verdict::Differs
                } else {
                    Verdict::Unread
                };
                let remedy = "take them from the broker's file, and check that file with --config";
                findings.add(
                    verdict,
                    Area::Brokers,
                    name,
                    "Kafka hides the values of these configs",
                    remedy,
                );
                continue;
            }
            None => HIDDEN,
        };
        configs.insert(name.clone(), value.to_owned());
        if matches!(
            entry.source,
            ConfigSource::Broker | ConfigSource::AllBrokers
        ) {
            findings.add(
                Verdict::Differs,
                Area::Brokers,
                &format!("{name}={value}"),
                "these configs were set at run time, so server.properties may lack them",
                "add them to Corelog's server.properties",
            );
        }
    }
    check(subject, &configs, load_configs(&configs), findings);
    compare_defaults(subject, entries, broker_count, findings);
}

/// Whether the config's value decides if Corelog accepts it, so that a hidden value cannot be checked. False for passwords and unknown configs.
fn is_value_decisive(name: &str) -> bool {
    ResourceKind::Broker.check_name(name).is_ok() && load_one(name, HIDDEN).is_err()
}

fn check(
    subject: &str,
    configs: &Configs,
    loaded: Result<Loaded, LoadError>,
    findings: &mut Findings,
) {
    findings.checked(Area::Brokers, 1);
    old_releases::check_broker_format(subject, configs, findings);
    let mut add = |verdict, problem: &str, remedy: &str| {
        findings.add(verdict, Area::Brokers, subject, problem, remedy)
    };
    let without_effect = match loaded {
        Ok(loaded) => {
            for warning in &loaded.warnings {
                add(
                    Verdict::Differs,
                    warning,
                    "review this before the first start, which logs it as a warning",
                );
            }
            loaded.without_effect
        }
        Err(error) => {
            error
                .messages()
                .for_each(|message| add(Verdict::Refused, &message, EDIT));
            let alone = configs
                .iter()
                .filter_map(|(name, value)| load_one(name, value).ok());
            alone.flat_map(|loaded| loaded.without_effect).collect()
        }
    };
    for problem in sasl_problems(configs) {
        add(Verdict::Refused, &problem, EDIT);
    }
    if TOKEN_KEYS
        .iter()
        .any(|name| configs.get(*name).is_some_and(|key| !key.is_empty()))
    {
        add(
            Verdict::Refused,
            "delegation tokens are enabled, but Corelog neither issues nor accepts them",
            "find their owners with kafka-delegation-tokens.sh --describe, move them to SCRAM or OAUTHBEARER, and remove the secret key",
        );
    }
    for name in without_effect {
        let problem = "these configs have no effect in Corelog";
        findings.add(
            Verdict::Differs,
            Area::Brokers,
            &name,
            problem,
            "keep or remove them",
        );
    }
}

/// Loads the SASL configs on their own, so that a refusal of another config does not hide their problems.
fn sasl_problems(configs: &Configs) -> Vec<String> {
    let mut sasl = configs.clone();
    sasl.retain(|name, _| name.contains("sasl.") || name.starts_with("config.providers"));
    let Ok(Loaded { config, .. }) = load_configs(&sasl) else {
        return Vec::new();
    };
    let pairs = |name: &str| {
        let elements = configs
            .get(name)
            .into_iter()
            .flat_map(|list| list.split(','));
        elements
            .filter_map(|element| element.split_once(':'))
            .map(|(name, rest)| (name.trim(), rest.trim()))
    };
    let is_controller = |listener: &str| {
        let mut names = configs
            .get("controller.listener.names")
            .into_iter()
            .flat_map(|list| list.split(','));
        names.any(|name| name.trim().eq_ignore_ascii_case(listener))
    };
    let uses_sasl = |listener: &str| {
        let mapped = pairs("listener.security.protocol.map")
            .find(|(name, _)| name.eq_ignore_ascii_case(listener));
        SecurityProtocol::parse(mapped.map_or(listener, |(_, protocol)| protocol))
            .is_some_and(SecurityProtocol::uses_sasl)
    };
    pairs("listeners")
        .filter(|(listener, _)| uses_sasl(listener) && !is_controller(listener))
        .filter_map(|(listener, _)| Authenticator::check_configs(&config, listener).err())
        .map(|error| error.to_string())
        .collect()
}

fn compare_defaults(
    subject: &str,
    entries: &[ConfigEntry],
    broker_count: usize,
    findings: &mut Findings,
) {
    let defaults = BrokerConfig::default().describe_broker(broker_count);
    for (name, theirs) in old_releases::defaults(entries) {
        if name == FUTURE_LIMIT {
            old_releases::check_future_limit(subject, theirs, findings);
        } else if let Some(default) = defaults.iter().find(|default| default.name == name)
            && let Some(ours) = &default.value
            && !theirs.eq_ignore_ascii_case(ours)
            && !theirs.is_empty()
            && !ours.is_empty()
            && no_effect_setting(name).is_none()
        {
            findings.add(
                Verdict::Differs,
                Area::Brokers,
                &format!("{name}: {theirs} here, {ours} in Corelog"),
                "these configs are not set, and Corelog has another default",
                "set a config explicitly if you rely on its value; `corelog config` describes each",
            );
        }
    }
}

fn load_one(name: &str, value: &str) -> Result<Loaded, LoadError> {
    load(None, &[format!("{name}={value}")])
}

fn load_configs(configs: &Configs) -> Result<Loaded, LoadError> {
    let assignments = configs
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    load(None, &assignments.collect::<Vec<_>>())
}

fn load(file: Option<&Path>, assignments: &[String]) -> Result<Loaded, LoadError> {
    Loaded::from_sources(&Sources {
        file,
        assignments,
        host_name: HostName(net::host_name),
        ..Sources::default()
    })
}
