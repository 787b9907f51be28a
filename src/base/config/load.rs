//! Builds a `BrokerConfig` from the properties file, the environment and the command line, or reports all errors in them.

mod group_protocols;
mod image_stores;
mod plug_ins;

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::broker::BrokerConfig;
use super::broker_table::{BROKER_SETTINGS, broker_setting};
use super::check::parse_list;
use super::cluster::ClusterConfig;
use super::connection_limits::check_some_client_is_admitted;
use super::environment::ConfigVariable;
use super::error::ConfigError;
use super::group_settings::PROTOCOLS;
use super::kafka_settings::{Meaning, is_kafka_default, kafka_setting};
use super::listener::{HostName, parse_endpoints};
use super::listener_override::{listener_override, stored_name};
use super::no_effect_settings::no_effect_setting;
use super::overrides::Overrides;
use super::peer_security::plaintext_controller_warning;
use super::properties::properties_entries;
use super::providers::ConfigProviders;
use super::setting::{Setting, ValueType};
use super::suggestion::is_misspelling;
use super::text::{Latin1, decode_text};
use super::topic_settings::{TOPIC_SETTINGS, topic_setting};
use super::values::Values;
use crate::model::{SecurityProtocol, without_secret};

/// A larger properties file is refused.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Configs for which Kafka reads an empty value as unset.
const UNSET_IF_EMPTY: [&str; 8] = [
    "advertised.listeners",
    "advertised.peer.listener",
    "allow.everyone.if.no.acl.found",
    "broker.rack",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "process.roles",
    "security.inter.broker.protocol",
];

/// The sources of static configs. Each source overrides the ones before it.
#[derive(Default)]
pub struct Sources<'a> {
    pub file: Option<&'a Path>,
    pub variables: &'a [ConfigVariable],
    /// `--set name=value`
    pub assignments: &'a [String],
    /// `--data`
    pub data: Option<&'a Path>,
    pub host_name: HostName,
}

/// The loaded configs, and the warnings to log at startup.
#[derive(Debug)]
pub struct Loaded {
    pub config: BrokerConfig,
    /// The Kafka and vendor configs that were set but have no effect in Corelog.
    pub without_effect: Vec<String>,
    /// Anything else that the operator should know, one log line each.
    pub warnings: Vec<String>,
}

/// All config errors, in input order.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub struct LoadError(Vec<Problem>);

#[derive(Debug, PartialEq, Eq)]
struct Problem {
    place: Place,
    error: ConfigError,
}

/// The place where a config was set, for error messages.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Place {
    File(PathBuf),
    Line(PathBuf, usize),
    Variable(String),
    CommandLine,
}

/// A name and a value as they were written.
struct Entry {
    place: Place,
    name: String,
    value: String,
}

impl Loaded {
    /// Loads and validates the configs. A topic config name sets the broker-wide default: `flush.messages` means `log.flush.interval.messages`.
    pub fn from_sources(sources: &Sources<'_>) -> Result<Self, LoadError> {
        let entries = read(sources);
        let mut given = Given::default();
        // As in Java, the last value of a name replaces the earlier ones, which are not checked.
        let last: BTreeMap<String, usize> = (entries.iter().enumerate())
            .filter_map(|(index, entry)| Some((entry.as_ref().ok()?.name.clone(), index)))
            .collect();
        let written = entries.iter().flatten();
        let written = written.map(|entry| (entry.name.clone(), entry.value.clone()));
        let providers = ConfigProviders::declared_in(&written.collect());
        for (index, entry) in entries.into_iter().enumerate() {
            match entry {
                Ok(entry) if ConfigProviders::is_declaration(&entry.name) => {}
                Ok(entry) if last[&entry.name] == index => given.resolve(entry, &providers),
                Ok(_replaced) => {}
                Err(problem) => given.problems.push(problem),
            }
        }
        given.finish(sources)
    }
}

fn read(sources: &Sources<'_>) -> Vec<Result<Entry, Problem>> {
    let entry = |place, name: &str, value: &str| {
        Ok(Entry {
            place,
            name: name.trim().into(),
            value: value.trim().into(),
        })
    };
    let problem = |place, error| Err(Problem { place, error });
    let mut entries = Vec::new();
    if let Some(path) = sources.file {
        let line = |line| Place::Line(path.into(), line);
        match read_text(path) {
            Ok(text) => entries.extend(properties_entries(&text).map(|parsed| match parsed {
                Ok(parsed) => entry(line(parsed.line), &parsed.name, &parsed.value),
                Err(error) => problem(line(error.line), ConfigError::Syntax(error.reason)),
            })),
            Err(error) => entries.push(problem(
                Place::File(path.into()),
                ConfigError::Unreadable(error.to_string()),
            )),
        }
    }
    for variable in sources.variables {
        let place = Place::Variable(variable.variable.clone());
        entries.push(entry(place, &variable.name, variable.value.expose()));
    }
    for assignment in sources.assignments {
        entries.push(match assignment.split_once('=') {
            Some((name, value)) => entry(Place::CommandLine, name, value),
            None => problem(
                Place::CommandLine,
                ConfigError::NotAnAssignment(without_secret(assignment)),
            ),
        });
    }
    if let Some(data) = sources.data {
        entries.push(entry(
            Place::CommandLine,
            "log.dirs",
            &data.to_string_lossy(),
        ));
    }
    entries
}

pub(super) fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "a properties file may have at most {FILE_BYTES_MAX} bytes"
        )));
    }
    decode_text(&bytes, Latin1::Lines)
}

/// The configs, warnings and errors collected so far.
#[derive(Default)]
struct Given {
    settings: Overrides,
    places: BTreeMap<String, Place>,
    /// The given configs that Kafka has removed, each with the name of the config that replaces it.
    replaced: Vec<(Entry, &'static str)>,
    /// Variables of Kafka's container images, such as `KAFKA_SSL_KEYSTORE_FILENAME`, each with the `ssl.*` config that is derived from it.
    image_stores: Vec<(Entry, &'static str)>,
    metadata_log_dir: Option<Entry>,
    /// `controller.quorum.auto.join.enable`, unless it is false.
    auto_join: Option<Entry>,
    /// A config that tells a tiered storage plug-in to encrypt the objects.
    plug_in_encryption: Option<Entry>,
    /// Ignored environment variables. They share one warning, because a container image may set dozens, and the log's rate limit would hide most.
    ignored_variables: Vec<String>,
    without_effect: Vec<String>,
    warnings: Vec<String>,
    problems: Vec<Problem>,
}

impl Given {
    fn resolve(&mut self, entry: Entry, providers: &ConfigProviders) {
        match providers.resolve(&entry.value) {
            Ok(value) => self.take(Entry { value, ..entry }),
            Err(reason) => self.problems.push(Problem {
                error: ConfigError::Unreadable(format!("{}: {reason}", entry.name)),
                place: entry.place,
            }),
        }
    }

    fn take(&mut self, entry: Entry) {
        match named(&entry.name) {
            _ if entry.name == "metadata.log.dir" => {
                self.metadata_log_dir = Some(entry).filter(|entry| !entry.value.is_empty());
            }
            Ok(Some(setting)) if no_effect_setting(setting.name).is_some() => {
                self.take_without_effect(setting, entry)
            }
            Ok(Some(setting)) => self.take_supported(setting, entry),
            Ok(None) => self.take_unsupported(entry),
            Err(reason) => self.refuse(entry, reason.into()),
        }
    }

    fn take_supported(&mut self, setting: &'static Setting, mut entry: Entry) {
        if setting.value_type == ValueType::Boolean || setting.name == PROTOCOLS {
            entry.value.make_ascii_lowercase();
        }
        let (name, value) = (entry.name.as_str(), entry.value.as_str());
        if value.is_empty() && UNSET_IF_EMPTY.contains(&name)
            || (name, value) == ("broker.id", "-1")
        {
            return;
        }
        if is_kafka_default(name, value) {
            return self.without_effect.push(entry.name);
        }
        if let Err(error) = setting.check_value(value) {
            let error = error.under_name(name);
            return self.problems.push(Problem {
                place: entry.place,
                error,
            });
        }
        let is_same_source = |earlier: &Place| {
            matches!(
                (earlier, &entry.place),
                (Place::Line(..), Place::Line(..)) | (Place::Variable(_), Place::Variable(_))
            )
        };
        if setting.name == "node.id"
            && self.places.get("node.id").is_some_and(is_same_source)
            && self.settings.get("node.id") != Some(value)
        {
            return self.refuse(entry, "node.id and broker.id must be equal".into());
        }
        let stored_name = stored_name(name, setting);
        self.settings.set(&stored_name, value);
        self.places.insert(stored_name, entry.place);
    }

    /// Accepts a config that has no effect in Corelog, whatever its value. A valid value of a dynamic config is kept for DescribeConfigs.
    fn take_without_effect(&mut self, setting: &Setting, Entry { name, value, .. }: Entry) {
        if !setting.is_read_only() && setting.check_value(&value).is_ok() {
            self.settings.set(&stored_name(&name, setting), &value);
        }
        self.without_effect.push(name);
    }

    fn take_unsupported(&mut self, entry: Entry) {
        if entry.name == "controller.quorum.auto.join.enable" {
            self.auto_join = Some(entry).filter(|entry| !entry.value.eq_ignore_ascii_case("false"));
            return;
        }
        if plug_ins::asks_for_encryption(&entry) {
            self.plug_in_encryption = Some(entry);
            return;
        }
        if let Some(config) = image_stores::derived_config(&entry.name) {
            return self.image_stores.push((entry, config));
        }
        match kafka_setting(&entry.name) {
            None => self.take_unknown(entry),
            Some(Meaning::Only(values, reason)) => {
                let is_accepted = |element: &str| {
                    values
                        .iter()
                        .any(|value| value.eq_ignore_ascii_case(element))
                };
                if !parse_list(&entry.value).all(is_accepted) {
                    let reason = match values.first() {
                        Some(value) => format!("only {value:?} is supported: {reason}"),
                        None => reason.to_owned(),
                    };
                    self.refuse(entry, reason);
                }
            }
            Some(Meaning::ReplacedBy(name)) if !entry.value.is_empty() => {
                self.replaced.push((entry, name))
            }
            Some(Meaning::NoEffect | Meaning::ReplacedBy(_)) => {
                self.without_effect.push(entry.name)
            }
        }
    }

    /// Rejects an unknown config name. An environment variable may belong to another program, so it is rejected only if it looks misspelt.
    fn take_unknown(&mut self, Entry { place, name, .. }: Entry) {
        match &place {
            Place::Variable(variable)
                if !known_names().any(|known| is_misspelling(&name, known)) =>
            {
                self.ignored_variables.push(variable.clone());
            }
            _ => {
                let error = ConfigError::unknown(&name, known_names());
                self.problems.push(Problem { place, error });
            }
        }
    }

    fn refuse(&mut self, entry: Entry, reason: String) {
        self.problems.push(Problem {
            error: ConfigError::invalid(&entry.name, &entry.value, reason),
            place: entry.place,
        });
    }

    fn finish(mut self, sources: &Sources<'_>) -> Result<Loaded, LoadError> {
        if !self.ignored_variables.is_empty() {
            self.warnings.push(format!(
                "ignoring environment variables that match no config: {}",
                self.ignored_variables.join(", ")
            ));
        }
        self.derive_listeners_as_images_do();
        self.derive_stores_as_images_do();
        self.check_replaced();
        self.drop_streams_protocol();
        self.place_metadata_log(sources.data.is_some());
        let made =
            BrokerConfig::on_host(self.settings.clone(), sources.host_name).and_then(|config| {
                check_some_client_is_admitted(
                    config.connections_per_ip_max,
                    &config.connections_per_ip_overrides,
                )?;
                Ok(config)
            });
        if let Ok(config) = &made {
            self.check_auto_join(&config.cluster);
            self.check_plug_in_encryption(config);
        }
        match made {
            Ok(config) if self.problems.is_empty() => {
                self.warn_of_listeners(&config);
                self.warn_of_stray_overrides(&config);
                Ok(Loaded {
                    config,
                    without_effect: self.without_effect,
                    warnings: self.warnings,
                })
            }
            Ok(_) => Err(LoadError(self.problems)),
            Err(error) => {
                let place = error.setting_name().and_then(|name| self.places.get(name));
                let place = place.cloned().unwrap_or(Place::CommandLine);
                self.problems.push(Problem { place, error });
                Err(LoadError(self.problems))
            }
        }
    }

    /// If `KAFKA_ADVERTISED_LISTENERS` is set but `listeners` is not, binds the advertised ports on every interface, as Kafka's images do.
    fn derive_listeners_as_images_do(&mut self) {
        if self.settings.get("listeners").is_none()
            && let Some(place @ Place::Variable(_)) =
                self.places.get("advertised.listeners").cloned()
            && let Some(Ok(advertised)) = self
                .settings
                .get("advertised.listeners")
                .map(parse_endpoints)
        {
            let bound = advertised
                .iter()
                .map(|(name, address)| format!("{name}://0.0.0.0:{}", address.port));
            self.settings
                .set("listeners", &bound.collect::<Vec<_>>().join(","));
            self.places.insert("listeners".into(), place);
        }
    }

    fn check_replaced(&mut self) {
        for (entry, replacement) in std::mem::take(&mut self.replaced) {
            if self.settings.get(replacement).is_some() {
                self.without_effect.push(entry.name);
            } else {
                self.refuse(
                    entry,
                    format!("Kafka 3.0 removed it: set {replacement} instead"),
                );
            }
        }
    }

    /// Applies `metadata.log.dir`. A controller-only node stores nothing else, so for it that config replaces `log.dirs`. `--data` with a single
    /// directory overrides both configs.
    fn place_metadata_log(&mut self, has_data_flag: bool) {
        let Some(entry) = self.metadata_log_dir.take() else {
            return;
        };
        // Exclude a controller with `peer.listener`: it may have run on an earlier Corelog release, which kept its metadata in `log.dirs`.
        let is_kafkas_controller = self.settings.get("process.roles") == Some("controller")
            && self.settings.get("peer.listener").is_none();
        let data = self.settings.get("log.dirs");
        let is_overridden = data.or(self.settings.get("log.dir")).is_some_and(|data| {
            has_data_flag && !data.contains(',') || Path::new(&entry.value).starts_with(data)
        });
        if is_kafkas_controller && !has_data_flag {
            self.settings.set("log.dirs", &entry.value);
        } else if is_overridden {
            self.without_effect.push(entry.name);
        } else {
            self.settings.set(&entry.name, &entry.value);
        }
    }

    /// Warns that `controller.quorum.auto.join.enable` has no effect: controllers that list each other as bootstrap servers are voters anyway.
    /// Rejects the config if this controller lists only one other node, because it would stay an observer.
    fn check_auto_join(&mut self, cluster: &ClusterConfig) {
        let Some(entry) = self.auto_join.take().filter(|_| cluster.roles.may_vote()) else {
            return;
        };
        let named = self
            .settings
            .get("controller.quorum.bootstrap.servers")
            .unwrap_or_default();
        let rule = "the initial voters are the controllers in controller.quorum.bootstrap.servers; add \
             further voters with `corelog cluster voter add`";
        if parse_list(named).count() == 1 && !cluster.bootstrap_servers.is_empty() {
            self.refuse(entry, rule.into());
        } else {
            self.warnings.push(format!("{}: {rule}", entry.name));
        }
    }

    /// Warns of `listener.name.*` overrides for unknown listeners. A misspelt name would silently turn off a check such as `ssl.client.auth`.
    fn warn_of_stray_overrides(&mut self, config: &BrokerConfig) {
        let values = Values::new(config.layers());
        let lists = [
            "listeners",
            "controller.listener.names",
            "inter.broker.listener.name",
            "security.inter.broker.protocol",
            "admin.listener.name",
            "schema.registry.listener.name",
        ];
        let lists = lists.map(|name| values.text(name).unwrap_or_default());
        let entries = lists.iter().flat_map(|list| parse_list(list));
        let listeners = entries.filter_map(|entry| entry.split("://").next());
        let listeners: Vec<_> = listeners.chain(["admin", "peer"]).collect();
        let is_stray = |name: &&str| {
            listener_override(name).is_some_and(|(listener, _)| {
                !(listeners.iter()).any(|known| known.eq_ignore_ascii_case(listener))
            })
        };
        let names = self.settings.iter().map(|(name, _)| name);
        let stray: Vec<_> = names.filter(is_stray).collect();
        if !stray.is_empty() {
            self.warnings.push(format!(
                "ignoring configs for listeners that this node does not have: {}",
                stray.join(", ")
            ));
        }
    }

    fn warn_of_listeners(&mut self, config: &BrokerConfig) {
        if self.settings.get("listeners").is_none()
            && let Some(listener) = config
                .listeners
                .iter()
                .find(|listener| !listener.advertised.is_loopback())
        {
            self.warnings.push(format!(
                "listeners is not set, so only {} accepts clients although {} is advertised; for Kafka's default set \
                 listeners=PLAINTEXT://:9092",
                listener.bind, listener.advertised
            ));
        }
        let is_secured = config
            .listeners
            .iter()
            .any(|listener| listener.protocol != SecurityProtocol::Plaintext);
        let peer = &config.cluster.peer_listener;
        let is_bound = config.opens_peer_listener(false) == Ok(true);
        let is_exposed = is_secured && is_bound && !peer.is_loopback();
        match &config.peer_tls {
            None if is_exposed => self.warnings.push(format!(
                "the peer listener {peer} has no TLS, so anyone who reaches it can read and change all data; set \
                 peer.security.protocol=SSL"
            )),
            Some(tls) if tls.accepts_plaintext => self.warnings.push(format!(
                "the peer listener {peer} accepts plaintext until peer.tls.migration is removed"
            )),
            Some(_) => self.warnings.extend(plaintext_controller_warning(&Values::new(config.layers()))),
            None => {}
        }
        let controller_names = self
            .settings
            .get("controller.listener.names")
            .unwrap_or_default();
        let bound = self.settings.get("listeners").map(parse_endpoints);
        for (name, address) in bound.into_iter().flatten().flatten() {
            if parse_list(controller_names).any(|other| other.eq_ignore_ascii_case(&name))
                && address.port != peer.port
            {
                self.warnings.push(format!("the controller listener {name}://{address} is not opened: the peer listener is {peer}"));
            }
        }
    }
}

/// Finds the broker config for a broker or topic config name. Returns `None` if Corelog does not define the name.
fn named(name: &str) -> Result<Option<&'static Setting>, &'static str> {
    if let Some(setting) = broker_setting(name) {
        return Ok(Some(setting));
    }
    if let Some((_, setting)) = listener_override(name) {
        return Ok(Some(setting));
    }
    if name == "broker.id" {
        return Ok(broker_setting("node.id"));
    }
    let Some(topic) = topic_setting(name) else {
        return Ok(None);
    };
    let default = topic.synonyms.first();
    default
        .and_then(|synonym| broker_setting(synonym.name))
        .map(Some)
        .ok_or("can be set only per topic; it has no broker-wide default")
}

/// The broker and topic config names with which an unknown name is compared, to detect a misspelling.
fn known_names() -> impl Iterator<Item = &'static str> {
    BROKER_SETTINGS
        .iter()
        .chain(TOPIC_SETTINGS)
        .map(|setting| setting.name)
}

impl LoadError {
    /// One message for each problem.
    pub fn messages(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(Problem::to_string)
    }
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [problem] = self.0.as_slice() {
            return write!(f, "{problem}");
        }
        write!(f, "{} configs are invalid:", self.0.len())?;
        for problem in &self.0 {
            write!(f, "\n  {problem}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Place::File(path) => write!(f, "{}: ", path.display())?,
            Place::Line(path, line) => write!(f, "{}: line {line}: ", path.display())?,
            Place::Variable(variable) => write!(f, "{variable}: ")?,
            Place::CommandLine => {}
        }
        write!(f, "{}", self.error)
    }
}

#[cfg(test)]
mod tests;
