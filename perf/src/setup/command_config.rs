//! The producer and consumer properties of `--command-config` and `--command-property`.
//!
//! Unlike a benchmark driver file, a client properties file is shared with other programs. So an unknown or unsupported property only warns.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileTypeExt;

use corelog_client::security::{
    SecurityArguments, SecurityConfigError, is_security_property, read_properties,
    unused_properties,
};

use crate::input::settings_file::FileError;
use crate::setup::driver::Clients;
use crate::setup::run_flags::{ClientFileUse, RunArgs};

type Entries = BTreeMap<String, String>;

/// librdkafka's names, and the Java client's for the same property.
const ALIASES: [(&str, &str); 7] = [
    ("compression.codec", "compression.type"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("message.send.max.retries", "retries"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("request.required.acks", "acks"),
];

#[derive(Debug, thiserror::Error)]
pub enum CommandConfigError {
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    #[error(transparent)]
    Value(#[from] FileError),
    #[error(
        "--command-config {0} is an empty pipe; this command may read it several times, so use a regular file"
    )]
    EmptyPipe(String),
    #[error(
        "--command-property takes only the producer and consumer properties that the load applies, not {0}; put TLS and SASL properties in --command-config"
    )]
    Property(String),
}

pub struct CommandConfig {
    /// The name of the file or flag that supplied the properties, for use in messages.
    pub source: String,
    /// `bootstrap.servers` and the TLS and SASL properties. They may hold secrets.
    pub connection: Entries,
    /// The properties that the load supports. They hold no secrets.
    pub supported: Entries,
    /// The names of the remaining properties, which the load does not apply.
    pub not_applied: Vec<String>,
    /// The TLS and SASL properties of the OpenMessaging Benchmark driver file that the connection does not use.
    pub unused_of_driver: Vec<String>,
}

impl CommandConfig {
    /// Reads the `--command-config` file once. Its TLS and SASL properties override those in `security`, which are the benchmark driver file's.
    pub fn read(arguments: &RunArgs, mut security: Entries) -> Result<Self, CommandConfigError> {
        let mut own_names = BTreeSet::new();
        let mut flags: SecurityArguments = arguments.security.clone();
        let mut source = "--command-property".to_owned();
        if let Some(path) = flags.command_config.take() {
            source = path.display().to_string();
            let entries = read_properties(&path)?;
            let is_pipe = path.metadata().is_ok_and(|file| file.file_type().is_fifo());
            if entries.is_empty() && is_pipe {
                return Err(CommandConfigError::EmptyPipe(source));
            }
            own_names.extend(entries.keys().cloned());
            security.extend(entries);
        }
        let mut entries = with_java_names(flags.properties(security)?);
        let bootstrap = entries.remove_entry("bootstrap.servers");
        let mut supported = match arguments.embedding.client_file_use {
            ClientFileUse::Everything => take_supported(&mut entries),
            ClientFileUse::Recorded | ClientFileUse::Connection => Entries::new(),
        };
        let mut of_flags = with_java_names(arguments.command_properties.iter().cloned().collect());
        let supported_of_flags = take_supported(&mut of_flags);
        if let Some(name) = of_flags.into_keys().next() {
            return Err(CommandConfigError::Property(name));
        }
        Clients::of_properties("--command-property", &supported_of_flags)?;
        supported.extend(supported_of_flags);
        entries.retain(|name, value| supported.get(name) != Some(value));
        let unused = |is_own: bool| {
            let mut part = entries.clone();
            part.retain(|name, _| {
                name == "security.protocol"
                    || is_own == (own_names.contains(name) || !is_security_property(name))
            });
            unused_properties(&part)
        };
        let unused_of_driver = unused(false);
        let not_applied = match arguments.embedding.client_file_use {
            ClientFileUse::Everything | ClientFileUse::Recorded => unused(true),
            ClientFileUse::Connection => Vec::new(),
        };
        entries.retain(|name, _| is_security_property(name));
        entries.extend(bootstrap);
        Ok(Self {
            source,
            connection: entries,
            supported,
            not_applied,
            unused_of_driver,
        })
    }

    /// Removes a property, if it is set, and lists it in `not_applied` with `reason`.
    pub fn drop_property(&mut self, name: &str, reason: &str) {
        if self.supported.remove(name).is_some() {
            self.not_applied.push(format!("{name} ({reason})"));
        }
    }

    pub fn clients(&self) -> Result<Clients, FileError> {
        Clients::of_properties(&self.source, &self.supported)
    }
}

/// Renames librdkafka's properties to their Java names. If both names are set, the Java name wins and the other is reported as not applied.
fn with_java_names(mut entries: Entries) -> Entries {
    for (alias, name) in ALIASES {
        if !entries.contains_key(name)
            && let Some(value) = entries.remove(alias)
        {
            entries.insert(name.to_owned(), value);
        }
    }
    entries
}

fn take_supported(entries: &mut Entries) -> Entries {
    let all = std::mem::take(entries).into_iter();
    let (supported, others) = all.partition(|(name, value)| Clients::supports(name, value));
    *entries = others;
    supported
}
