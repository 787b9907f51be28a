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
