//! Subject names. `:.context:name` is a subject in a context, which is a namespace with its own schema ids. Any other name is in the default context.

use crate::error::{ApiError, Code};

pub(crate) const DEFAULT_CONTEXT: &str = ".";

/// The scope of the global config and mode. No subject has this name.
pub(crate) const GLOBAL: &str = "";

/// The scope of the fallback config and mode, which apply only where not even [`GLOBAL`] sets a value.
pub(crate) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";

const SUBJECT_BYTES_MAX: usize = 1024;

/// Splits a subject into its context and its name. `:.context` and `:.context:` have an empty name and stand for the whole context.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    match subject
        .strip_prefix(':')
        .filter(|rest| rest.starts_with('.'))
    {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

pub(crate) fn context_of(subject: &str) -> &str {
    split(subject).0
}

/// Returns the canonical form of `subject`. The subject is placed in `context` unless it names its own context.
pub(crate) fn qualified(context: &str, subject: &str) -> String {
    let (context, name) = if subject.starts_with(":.") {
        split(subject)
    } else {
        (context, subject)
    };
    if context == DEFAULT_CONTEXT && !name.starts_with(":.") {
        name.to_owned()
    } else {
        format!(":{context}:{name}")
    }
}

/// Whether the config and mode of `scope` apply to `subject`.
pub(crate) fn is_within(subject: &str, scope: &str) -> bool {
    match split(scope) {
        (DEFAULT_CONTEXT, "") => true,
        (context, "") => context_of(subject) == context,
        _ => subject == scope,
    }
}

/// Validates the name of a subject or a context that is about to be stored.
pub(crate) fn check_scope(scope: &str) -> Result<(), ApiError> {
    let reason = if scope.len() > SUBJECT_BYTES_MAX {
        format!("has more than {SUBJECT_BYTES_MAX} bytes")
    } else if scope.contains(char::is_control) {
        "has a control character".to_owned()
    } else if ["__GLOBAL", "__EMPTY"].contains(&split(scope).1) {
        "is reserved".to_owned()
    } else {
        return Ok(());
    };
    Err(Code::InvalidSubject.with(format!("Invalid subject: the name {reason}")))
}

pub(crate) fn check(subject: &str) -> Result<(), ApiError> {
    if split(subject).1.is_empty() {
        return Err(Code::InvalidSubject.with("Invalid subject: the name is empty"));
    }
    check_scope(subject)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_has_one_spelling() {
        for (context, given, expected) in [
            (".", "a:b", "a:b"),
            (".", ":.:a", "a"),
            (".", ":.x", ":.x:"),
            (".x", "a", ":.x:a"),
            (".x", ":.:a", "a"),
            (".x", ":.y:a", ":.y:a"),
            (".", ":.::.x:a", ":.::.x:a"),
        ] {
            assert_eq!(qualified(context, given), expected);
            assert_eq!(qualified(DEFAULT_CONTEXT, expected), expected);
        }
    }
}
