//! The identity under which a connection's requests are authorized and its quotas are counted.

use std::fmt;
use std::sync::Arc;

/// A user, which ACLs and `super.users` write as `User:NAME`. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Principal(Arc<str>);

impl Principal {
    const PREFIX: &str = "User:";

    pub fn user(name: &str) -> Self {
        Self(format!("{}{name}", Self::PREFIX).into())
    }

    /// The principal of a connection that has neither a client certificate nor a SASL login.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// The name without `User:`.
    pub fn name(&self) -> &str {
        &self.0[Self::PREFIX.len()..]
    }

    /// The form `User:NAME`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
