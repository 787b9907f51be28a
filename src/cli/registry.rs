//! The schema registry client of `corelog schema`, `corelog produce` and `corelog consume`, with failover between URLs.

use std::env;
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde_json::Value;

use super::exit::CliError;
use corelog_client::security::{Security, SecurityArguments, SecurityFailure};
use corelog_registry::{CallError, Client, Method, path_segment};
use corelog_schema::Schema;
use corelog_schema::framing::{Part, SchemaName};

const URL_VARIABLE: &str = "CORELOG_SCHEMA_REGISTRY";
const URL_DEFAULT: &str = "127.0.0.1:8081";
const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Args, Debug)]
pub(super) struct RegistryFlag {
    /// URLs of the schema registry, comma-separated. The TLS and SASL flags apply to it too [default: $CORELOG_SCHEMA_REGISTRY, or
    /// 127.0.0.1:8081]
    #[arg(long, alias = "schema-registry", value_name = "URL")]
    registry: Option<String>,
}

/// Which parts of a record have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Parts {
    Key,
    Value,
    Both,
}

pub(super) struct Registry {
    /// One for each URL, and at least one.
    clients: Vec<Client>,
    current: usize,
    timeout: Duration,
    /// Whether any URL has answered yet. Until then `retry` does not wait and try again, because the address is probably wrong.
    has_answered: bool,
}

impl RegistryFlag {
    /// Whether the registry flag was given. `CORELOG_SCHEMA_REGISTRY` does not count: it must not make `produce` and `consume` start to use schemas.
    pub(super) fn is_given(&self) -> bool {
        self.registry.is_some()
    }

    pub(super) fn open(
        &self,
        security: &Security,
        timeout: Duration,
    ) -> Result<Registry, CliError> {
        let urls = self
            .registry
            .clone()
            .or_else(|| env::var(URL_VARIABLE).ok().filter(|urls| !urls.is_empty()));
        let urls = urls
            .as_deref()
            .unwrap_or(URL_DEFAULT)
            .trim_matches(',')
            .split(',');
        let clients: Result<_, _> = urls
            .map(|url| Client::new(url.trim(), security, timeout))
            .collect();
        Ok(Registry {
            clients: clients.map_err(|error| CliError::Input(format!("--registry: {error}")))?,
            current: 0,
            timeout,
            has_answered: false,
        })
    }

    pub(super) fn open_with_flags(
        &self,
        flags: &SecurityArguments,
        timeout: Duration,
    ) -> Result<Registry, CliError> {
        let security = flags
            .load_and_warn(super::print_notice)
            .map_err(|error| SecurityFailure::from(error).at(""))?;
        self.open(&security, timeout)
    }
}

impl Parts {
    pub(super) fn includes(self, part: Part) -> bool {
        matches!(
            (self, part),
            (Self::Both, _) | (Self::Key, Part::Key) | (Self::Value, Part::Value)
        )
    }
}

impl Registry {
    pub(super) fn call(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CallError> {
        self.retry(|client| client.call(method, path, body))
    }

    pub(super) fn get(&mut self, path: &str) -> Result<Value, CallError> {
        self.call(Method::Get, path, None)
    }

    /// Fetches a schema by its id or GUID. `subject` selects the schema context in which an id is looked up.
    pub(super) fn schema(&mut self, name: SchemaName, subject: &str) -> Result<Schema, CallError> {
        self.retry(|client| client.schema(name, Some(subject)))
    }

    /// Builds the schema of a subject version (the registry's JSON response), fetching the schemas that it references.
    pub(super) fn resolve(&mut self, version: &Value) -> Result<Schema, CallError> {
        self.retry(|client| client.resolve(version))
    }

    /// Runs `attempt` on each URL until one is available. If the registry has answered before, keeps retrying until `timeout`, to outlast its
    /// startup or a failover.
    fn retry<T>(
        &mut self,
        attempt: impl Fn(&Client) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        let started = Instant::now();
        let mut failure_count = 0;
        loop {
            let result = attempt(&self.clients[self.current]);
            self.has_answered |= !matches!(result, Err(CallError::Unreachable { .. }));
            if !matches!(
                result,
                Err(CallError::Unreachable { .. } | CallError::Refused { status: 500.., .. })
            ) {
                return result;
            }
            failure_count += 1;
            self.current = (self.current + 1) % self.clients.len();
            if failure_count >= self.clients.len() {
                if !self.has_answered || started.elapsed() >= self.timeout {
                    return result;
                }
                thread::sleep(RETRY_PAUSE);
            }
        }
    }
}

/// The REST path of a subject's version. `None` means the latest version.
pub(super) fn version_path(subject: &str, version: Option<i32>) -> String {
    let version = version.map_or("latest".to_owned(), |number| number.to_string());
    format!("/subjects/{}/versions/{version}", path_segment(subject))
}

/// Parses `SUBJECT[@VERSION]`. A subject may itself have an `@`.
pub(super) fn parse_subject_version(text: &str) -> Result<(String, Option<i32>), String> {
    let (subject, version) = match text.rsplit_once('@') {
        Some((subject, "latest")) => (subject, None),
        Some((subject, digits)) if digits.bytes().all(|digit| digit.is_ascii_digit()) => {
            let number = digits.parse().ok().filter(|number| *number > 0);
            (
                subject,
                Some(number.ok_or("a version is a positive number, or latest")?),
            )
        }
        _ => (text, None),
    };
    if subject.is_empty() {
        return Err("expected SUBJECT or SUBJECT@VERSION".to_owned());
    }
    Ok((subject.to_owned(), version))
}

impl From<CallError> for CliError {
    fn from(error: CallError) -> Self {
        Self::Input(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_or_latest_after_the_last_at_sign_is_a_version() {
        for (text, subject, version) in [
            ("a", "a", None),
            ("a@b", "a@b", None),
            (":.c:a@1@2", ":.c:a@1", Some(2)),
            ("a@1@latest", "a@1", None),
        ] {
            assert_eq!(
                parse_subject_version(text),
                Ok((subject.to_owned(), version))
            );
        }
        for wrong in ["", "@1", "a@", "a@0", "a@99999999999"] {
            assert!(parse_subject_version(wrong).is_err(), "{wrong}");
        }
    }
}
