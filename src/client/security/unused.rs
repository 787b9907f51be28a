//! Finds the properties of a client's file that a connection does not use, so that a command can report them.

use std::collections::BTreeMap;
use std::path::Path;

use super::properties::{Properties, is_read};

/// The longest one-word property name, such as `retries`, that a warning shows. A longer word may be part of a secret.
const WORD_BYTES_MAX: usize = 16;

/// Lists the names of the unused properties, for a warning. `entries` are the result of
/// [`SecurityArguments::properties`](super::SecurityArguments::properties), without those that the caller uses itself. The list has no values,
/// and no name that may be a stray part of a password or a key.
pub fn unused_properties(entries: &BTreeMap<String, String>) -> Vec<String> {
    let protocol = Properties::checked(entries).and_then(|properties| properties.protocol());
    let (uses_tls, uses_sasl) = protocol.map_or((true, true), |protocol| {
        (protocol.uses_tls(), protocol.uses_sasl())
    });
    let (mut names, mut hidden_count) = (Vec::new(), 0);
    for (name, value) in entries {
        // Do not report librdkafka's `sasl.oauthbearer.method=oidc` as unused: this client always uses a token endpoint that way.
        let is_implied = name == "sasl.oauthbearer.method" && value.eq_ignore_ascii_case("oidc");
        if is_implied || name.starts_with("config.providers") {
            continue;
        }
        if !is_read(name) {
            if is_safe_to_show(name, value) {
                names.push(name.clone());
            } else {
                hidden_count += 1;
            }
        } else if name.starts_with("ssl.") && !uses_tls {
            names.push(format!(
                "{name} (only for https; security.protocol has no TLS)"
            ));
        // Never report `sasl.password`, because it may come from $CORELOG_SASL_PASSWORD and not from the file.
        } else if name.starts_with("sasl.") && !uses_sasl && name != "sasl.password" {
            names.push(format!("{name} (security.protocol has no SASL)"));
        }
    }
    match hidden_count {
        0 => {}
        1 => names.push("1 line without a valid name or a value".to_owned()),
        count => names.push(format!("{count} lines without a valid name or a value")),
    }
    names
}

/// Builds the warning about unused properties, for a command that uses `file` only to connect. `None` if every property is used.
pub fn unused_warning(file: &Path, entries: &BTreeMap<String, String>) -> Option<String> {
    let names = unused_properties(entries).join(", ");
    (!names.is_empty()).then(|| {
        let file = file.display();
        format!("warning: this command uses {file} only to connect, and does not apply: {names}")
    })
}

/// Whether `name` looks like a real property name and not like part of a secret. If a multi-line key lacks a continuation backslash, its next
/// line parses as a name. The value of such a base64 line is empty or only `=` padding.
fn is_safe_to_show(name: &str, value: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_word =
        name.len() <= WORD_BYTES_MAX && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    name.bytes().all(is_plain)
        && (name.contains(['.', '_', '-']) || is_word)
        && !value.trim_matches('=').is_empty()
}

#[cfg(test)]
mod tests {
    use corelog_base::config::parse_properties;

    use super::*;

    fn unused(text: &str) -> Vec<String> {
        unused_properties(&parse_properties(text).unwrap().into_iter().collect())
    }

    #[test]
    fn every_property_that_the_connection_does_not_use_is_named() {
        let login = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nssl.ca.location=a\nconfig.providers=env\n";
        assert!(unused(login).is_empty());
        assert_eq!(
            unused(&format!("{login}acks=1\nssl.provider=a\nSasl.Username=a")),
            ["Sasl.Username", "acks", "ssl.provider"]
        );
        assert_eq!(
            unused("Security.Protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN"),
            [
                "Security.Protocol",
                "sasl.mechanism (security.protocol has no SASL)"
            ]
        );
    }

    #[test]
    fn stray_parts_of_secrets_are_only_counted() {
        assert_eq!(
            unused("hunter.2\nMIIEvQIBADANBgkq==\nMIIE/vQ=\nbasic.auth.user.info=a:hunter2"),
            [
                "basic.auth.user.info",
                "3 lines without a valid name or a value"
            ]
        );
    }
}
