//! Errors for unknown or invalid configs.

use super::listener_override::is_secret;
use super::remote_store::may_hold_credentials;
use super::suggestion::nearest;
use crate::model::{Secret, without_secret};

/// A config error. The user-facing message names the config and the reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error("unknown config {name:?}{hint}")]
    Unknown { name: String, hint: String },
    #[error("{name}={value}: {reason}")]
    Invalid {
        name: String,
        value: String,
        reason: String,
    },
    #[error(
        "{0} cannot be changed at run time; set it in the properties file or with --set, and restart"
    )]
    ReadOnly(String),
    #[error(
        "{0} is a secret, which the metadata log does not store; set it in the properties file and restart. To replace a certificate at \
         run time, keep the store's password, and overwrite its file or change only its location"
    )]
    DynamicPassword(String),
    #[error("{0} is not a list, so it does not support append or subtract")]
    NotAList(String),
    #[error("listener {listener}: {reason}")]
    Listener { listener: String, reason: String },
    #[error("{0} has no value")]
    NoValue(String),
    #[error("{0} appears twice in the request")]
    Twice(String),
    #[error("{0}")]
    Syntax(String),
    #[error("{0}")]
    Unreadable(String),
    #[error("--set {0:?} is not name=value")]
    NotAnAssignment(String),
}

impl ConfigError {
    pub(super) fn unknown<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Self {
        if is_line_of_pem(name) {
            return Self::Unknown {
                name: Secret::HIDDEN.into(),
                hint: "; it looks like PEM text: end the line before it with a backslash".into(),
            };
        }
        if is_line_of_jaas(name) {
            return Self::Unknown {
                name: shown(name),
                hint: "; it looks like part of sasl.jaas.config: end the line before it with a backslash, with no space after it".into(),
            };
        }
        let hint = nearest(name, names)
            .map(|near| format!("; did you mean {near}?"))
            .unwrap_or_default();
        Self::Unknown {
            name: shown(name),
            hint,
        }
    }

    /// Returns the same error with the config name that the user wrote.
    pub(super) fn under_name(self, name: &str) -> Self {
        match self {
            Self::Invalid { value, reason, .. } => Self::Invalid {
                name: shown(name),
                value,
                reason,
            },
            other => other,
        }
    }

    /// The name of the invalid config, if the error concerns a single config.
    pub(super) fn setting_name(&self) -> Option<&str> {
        match self {
            Self::Unknown { name, .. }
            | Self::Invalid { name, .. }
            | Self::ReadOnly(name)
            | Self::DynamicPassword(name)
            | Self::NotAList(name)
            | Self::NoValue(name)
            | Self::Twice(name) => Some(name),
            Self::Listener { .. }
            | Self::Syntax(_)
            | Self::Unreadable(_)
            | Self::NotAnAssignment(_) => None,
        }
    }

    pub(super) fn invalid(name: &str, value: &str, reason: String) -> Self {
        Self::Invalid {
            name: shown(name),
            value: if is_secret(name) || may_hold_credentials(name, value) {
                Secret::HIDDEN.to_owned()
            } else {
                shown(&without_secret(value))
            },
            reason,
        }
    }
}

/// Shortens a name or value for an error message, because a client's text may be as long as a whole request.
fn shown(text: &str) -> String {
    const CHARACTERS_MAX: usize = 100;
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into(),
    }
}

/// Whether an unknown config name looks like a line of PEM text, which errors must not quote. A line of an inline private key is parsed as
/// a config name if the previous line lacks its trailing backslash.
fn is_line_of_pem(name: &str) -> bool {
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/".contains(&byte);
    name.len() >= 20
        && name.bytes().all(is_base64)
        && name.bytes().any(|byte| byte.is_ascii_uppercase())
}

fn is_line_of_jaas(name: &str) -> bool {
    matches!(name, "username" | "password" | "clientId" | "clientSecret")
        || name.starts_with("user_")
}
