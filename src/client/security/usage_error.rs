//! Keeps secrets out of the usage errors of `corelog` and `corelog-perf`, which quote an argument.

use clap::error::{ContextKind, ContextValue};

use corelog_base::model::{Secret, without_secret};

/// Hides the value that `error` quotes, if it is a part of an argument with a secret.
pub fn without_quoted_secret(mut error: clap::Error, argv: &[String]) -> clap::Error {
    for kind in [
        ContextKind::InvalidValue,
        ContextKind::InvalidArg,
        ContextKind::InvalidSubcommand,
    ] {
        let Some(ContextValue::String(quoted)) = error.get(kind) else {
            continue;
        };
        let is_flag = kind == ContextKind::InvalidArg && quoted.starts_with('-');
        // A list is split at its commas, so the value may be any piece of a password.
        let is_secret = has_secret(quoted)
            || argv
                .iter()
                .any(|word| word.contains(quoted.as_str()) && has_secret(word));
        if is_secret && !is_flag && !quoted.is_empty() {
            error.insert(kind, ContextValue::String(Secret::HIDDEN.to_owned()));
        }
    }
    error
}

fn has_secret(word: &str) -> bool {
    let has_login = word
        .split_once('@')
        .is_some_and(|(login, _)| login.contains(':'));
    has_login || without_secret(word) != word
}
