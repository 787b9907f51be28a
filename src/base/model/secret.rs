//! Text that must not appear in logs, errors or responses.

use std::fmt;

/// A password, a token or a private key. It has no `Display`, and `Debug` hides it. `==` is not constant-time, so it must not check a login.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The text that messages show in place of a secret, as in Kafka.
    pub const HIDDEN: &str = "[hidden]";

    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::HIDDEN)
    }
}

/// A config, a property or a URL's parameter holds a secret if its name ends in one of these.
const SECRET_NAMES: [&str; 13] = [
    "access.key",
    "api_key",
    "apikey",
    "credentials",
    "jaas.config",
    "key.pem",
    "keystore.key",
    "passwd",
    "password",
    "secret",
    "token",
    "user.info",
    "users",
];

/// Hides the secrets in one argument or URL, such as `--set=ssl.key.password=...`, a JVM's `-D`
/// option or `https://user:password@host`.
pub fn without_secret(word: &str) -> String {
    let mut parts = word.split("://");
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        shown.push_str("://");
        // Search beyond the host, because a password may hold an unescaped slash or comma. The
        // user's name is hidden too, because it may be a token.
        match part.rsplit_once('@') {
            Some((_, rest)) => shown.extend([Secret::HIDDEN, "@", rest]),
            None => shown.push_str(part),
        }
    }
    let lowercase = shown.to_ascii_lowercase();
    let is_secret = |end: &usize| {
        let name = lowercase[..*end].trim_end();
        SECRET_NAMES.iter().any(|secret| name.ends_with(secret))
    };
    match shown.match_indices('=').map(|(at, _)| at).find(is_secret) {
        Some(end) => format!("{}={}", &shown[..end], Secret::HIDDEN),
        None => shown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secrets_of_urls_and_properties_are_hidden_and_nothing_else() {
        for (word, shown) in [
            (
                "http://u:p@a:1,https://u:p/@,q@b/m",
                "http://[hidden]@a:1,https://[hidden]@b/m",
            ),
            ("http://a/m?token=t", "http://a/m?token=[hidden]"),
            (
                "--set=ssl.key.password=a=b",
                "--set=ssl.key.password=[hidden]",
            ),
            ("voters=1@a:1,2@b:1", "voters=1@a:1,2@b:1"),
            ("--sasl-token-file=f", "--sasl-token-file=f"),
        ] {
            assert_eq!(without_secret(word), shown);
        }
    }
}
