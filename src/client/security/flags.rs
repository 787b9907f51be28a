//! The connection flags of `corelog` and `corelog-perf`. No flag takes a secret as its value, because other users can read command lines.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

use clap::Args;

use corelog_base::config::{ConfigProviders, Latin1, decode_text, parse_properties};

use super::Security;
use super::error::SecurityConfigError;
use super::login::TOKEN_URL;
use super::properties::{Properties, is_security_property};
use super::unused::unused_warning;
use crate::bootstrap::without_login;

const HEADING: &str = "TLS and SASL";
const PASSWORD_VARIABLE: &str = "CORELOG_SASL_PASSWORD";
const MECHANISM_DEFAULT: &str = "SCRAM-SHA-512";
const MECHANISMS: [&str; 5] = [
    "PLAIN",
    "SCRAM-SHA-256",
    "SCRAM-SHA-512",
    "OAUTHBEARER",
    "AWS_MSK_IAM",
];

// A flag overrides the same setting in the properties file.
#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SecurityArguments {
    /// Kafka client properties file with security.protocol, ssl.* and sasl.*, under the names of the Java client or of librdkafka
    #[arg(help_heading = HEADING, long, value_name = "FILE", env = "CORELOG_COMMAND_CONFIG", overrides_with = "command_config")]
    pub command_config: Option<PathBuf>,
    /// Connect with TLS; the other --tls flags imply it
    #[arg(help_heading = HEADING, long)]
    pub tls: bool,
    /// Trust the CA certificates in this PEM file [default: the system's]
    #[arg(help_heading = HEADING, long, value_name = "FILE")]
    pub tls_ca: Option<PathBuf>,
    /// Present the client certificate in this PEM file
    #[arg(help_heading = HEADING, long, value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// PEM file with the key of --tls-cert [default: the same file]
    #[arg(help_heading = HEADING, long, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    /// Log in with this SASL mechanism [default: SCRAM-SHA-512, or OAUTHBEARER with --sasl-token-file]
    #[arg(help_heading = HEADING, long, value_name = "MECHANISM", value_parser = MECHANISMS, ignore_case = true)]
    pub sasl_mechanism: Option<String>,
    /// Log in as this user
    #[arg(help_heading = HEADING, long, value_name = "USER")]
    pub sasl_username: Option<String>,
    /// File with the user's password [default: $CORELOG_SASL_PASSWORD]
    #[arg(help_heading = HEADING, long, value_name = "FILE")]
    pub sasl_password_file: Option<PathBuf>,
    /// Log in with the OAUTHBEARER token in this file, which is read again for each login
    #[arg(help_heading = HEADING, long, value_name = "FILE", conflicts_with_all = ["sasl_username", "sasl_password_file"])]
    pub sasl_token_file: Option<PathBuf>,
}

impl SecurityArguments {
    /// All flags that take a value. `--tls` is the only other one.
    pub const VALUE_FLAGS: [&str; 8] = [
        "--command-config",
        "--tls-ca",
        "--tls-cert",
        "--tls-key",
        "--sasl-mechanism",
        "--sasl-username",
        "--sasl-password-file",
        "--sasl-token-file",
    ];

    /// Converts the flags back to arguments, to pass them to another command.
    pub fn words(&self) -> Vec<String> {
        let values = [
            text_of(&self.command_config),
            text_of(&self.tls_ca),
            text_of(&self.tls_cert),
            text_of(&self.tls_key),
            self.sasl_mechanism.clone(),
            self.sasl_username.clone(),
            text_of(&self.sasl_password_file),
            text_of(&self.sasl_token_file),
        ];
        let flags = Self::VALUE_FLAGS.iter().zip(values);
        flags
            .filter_map(|(flag, value)| Some(format!("{flag}={}", value?)))
            .chain(self.tls.then(|| "--tls".to_owned()))
            .collect()
    }

    pub fn load(&self) -> Result<Security, SecurityConfigError> {
        Security::from_properties(&self.properties(BTreeMap::new())?)
    }

    /// Like `load`, for a command that uses the `--command-config` file only to connect. Calls `warn` if the file has properties that go unused.
    pub fn load_and_warn(&self, warn: impl FnOnce(&str)) -> Result<Security, SecurityConfigError> {
        let properties = self.properties(BTreeMap::new())?;
        let file = self.command_config.as_deref();
        if let Some(warning) = file.and_then(|file| unused_warning(file, &properties)) {
            warn(&warning);
        }
        Security::from_properties(&properties)
    }

    /// Returns the client properties: `entries`, overridden by the `--command-config` file and then by the flags.
    pub fn properties(
        &self,
        mut entries: BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, SecurityConfigError> {
        if let Some(path) = &self.command_config {
            entries.extend(read_properties(path)?);
        }
        let protocol = Properties::checked(&entries)?.protocol()?;
        let password = match &self.sasl_password_file {
            Some(path) => Some(read(path)?.trim_end_matches(['\r', '\n']).to_owned()),
            None => None,
        };
        let token_url = text_of(&self.sasl_token_file).map(|path| format!("file://{path}"));
        let token_mechanism = token_url.as_ref().map(|_| "OAUTHBEARER".to_owned());
        let of_tls = [
            ("ssl.ca.location", text_of(&self.tls_ca)),
            ("ssl.certificate.location", text_of(&self.tls_cert)),
            (
                "ssl.key.location",
                text_of(&self.tls_key).or(text_of(&self.tls_cert)),
            ),
        ];
        let of_sasl = [
            (
                "sasl.mechanism",
                self.sasl_mechanism.clone().or(token_mechanism),
            ),
            ("sasl.username", self.sasl_username.clone()),
            ("sasl.password", password),
            (TOKEN_URL, token_url),
        ];
        let has_tls_flag = set(&mut entries, of_tls) || self.tls;
        let has_sasl_flag = set(&mut entries, of_sasl);
        if has_sasl_flag && !entries.contains_key("sasl.mechanisms") {
            let mechanism = entries.entry("sasl.mechanism".to_owned());
            mechanism.or_insert_with(|| MECHANISM_DEFAULT.to_owned());
        }
        // With --sasl-username, $CORELOG_SASL_PASSWORD overrides a password in the properties file. Without it, the variable is used only if the
        // file has no password. --sasl-password-file takes precedence over both.
        let is_from_variable = self.sasl_password_file.is_none()
            && (self.sasl_username.is_some()
                || !(entries.contains_key("sasl.password")
                    || entries.contains_key("sasl.jaas.config")));
        if is_from_variable {
            set(
                &mut entries,
                [("sasl.password", env::var(PASSWORD_VARIABLE).ok())],
            );
        }
        let protocol = match (
            has_sasl_flag || protocol.uses_sasl(),
            has_tls_flag || protocol.uses_tls(),
        ) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        };
        entries.insert("security.protocol".to_owned(), protocol.to_owned());
        Ok(entries)
    }
}

/// Reads a client properties file. Config providers are resolved only in the security properties and `bootstrap.servers`, because the files that
/// other properties refer to may not exist on this machine.
pub fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, SecurityConfigError> {
    // Report only the line number. The parser's own message may quote the line, which may hold a password.
    let parsed = parse_properties(&read(path)?).map_err(|error| SecurityConfigError::File {
        path: path.to_owned(),
        reason: format!("line {} has an invalid \\u escape", error.line),
    });
    let mut entries = BTreeMap::from_iter(parsed?);
    let providers = ConfigProviders::declared_in(&entries);
    for (name, value) in &mut entries {
        if is_security_property(name) || name == "bootstrap.servers" {
            let resolved = providers.resolve(value);
            *value = resolved.map_err(|reason| SecurityConfigError::property(name, reason))?;
        }
    }
    // Strip the scheme from addresses like `SASL_SSL://host:9093`. Kafka's clients accept it too, but only `security.protocol` decides how they
    // connect.
    if let Some(servers) = entries.get_mut("bootstrap.servers") {
        without_login(servers)
            .map_err(|reason| SecurityConfigError::property("bootstrap.servers", reason))?;
        let addresses = servers
            .split(',')
            .filter_map(|server| server.rsplit("://").next());
        *servers = addresses.collect::<Vec<_>>().join(",");
    }
    Ok(entries)
}

/// Inserts those `values` that are `Some` into `entries`. Returns whether there were any.
fn set<const N: usize>(
    entries: &mut BTreeMap<String, String>,
    values: [(&str, Option<String>); N],
) -> bool {
    let has_value = values.iter().any(|(_, value)| value.is_some());
    let values = values.into_iter();
    entries.extend(values.filter_map(|(name, value)| Some((name.to_owned(), value?))));
    has_value
}

fn text_of(path: &Option<PathBuf>) -> Option<String> {
    path.as_ref().map(|path| path.display().to_string())
}

fn read(path: &Path) -> Result<String, SecurityConfigError> {
    let text = fs::read(path).and_then(|bytes| decode_text(&bytes, Latin1::Lines));
    text.map_err(|error| SecurityConfigError::File {
        path: path.to_owned(),
        reason: error.to_string(),
    })
}
