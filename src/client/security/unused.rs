//! Finds the properties of a client's file that a connection does not use, so that a command can report them.

use std::collections::BTreeMap;
use std::path::Path;

use super::properties::{Properties, is_read};

/// The longest name without a dot that is shown, such as `retries`.
const WORD_BYTES_MAX: usize = 16;

/// The names for a message. `entries` are the result of [`SecurityArguments::properties`](super::SecurityArguments::properties),
/// without those that the caller uses itself. No value is shown, and no line that may be a stray part of a password or a key.
pub fn unused_properties(entries: &BTreeMap<String, String>) -> Vec<String> {
    let protocol = Properties::checked(entries).and_then(|properties| properties.protocol());
    let (uses_tls, uses_sasl) = protocol.map_or((true, true), |protocol| {
        (protocol.uses_tls(), protocol.uses_sasl())
    });
    let (mut names, mut hidden_count) = (Vec::new(), 0);
    for (name, value) in entries {
        // A token endpoint is always used as librdkafka's method `oidc` does.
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
        // $CORELOG_SASL_PASSWORD sets this property even without a file.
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

/// The warning of a command that uses `file` only to connect. `None` if it uses every property.
pub fn unused_warning(file: &Path, entries: &BTreeMap<String, String>) -> Option<String> {
    let names = unused_properties(entries).join(", ");
    (!names.is_empty()).then(|| {
        let file = file.display();
        format!("warning: this command uses {file} only to connect, and does not apply: {names}")
    })
}

/// A line that lost the backslash before it becomes a name. Base64 ends in `=`, so it has no other value.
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
