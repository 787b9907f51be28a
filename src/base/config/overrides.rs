//! The configs that one source has set explicitly, as unparsed text.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::listener_override::is_secret;
use crate::model::Secret;

/// Explicitly set configs by name, with their values as written. An absent config takes its value from a lower-precedence source.
///
/// Clones share one map until one of them changes. So cloning a topic, or comparing it with its clone, takes the same time however large its
/// configs are. That matters because a list of throttled replicas can have up to 32 KiB.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Overrides(Arc<BTreeMap<String, String>>);

impl Overrides {
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn set(&mut self, name: &str, value: &str) {
        Arc::make_mut(&mut self.0).insert(name.into(), value.into());
    }

    pub fn remove(&mut self, name: &str) {
        Arc::make_mut(&mut self.0).remove(name);
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

impl fmt::Debug for Overrides {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |(name, value)| {
            (
                name,
                if is_secret(name) {
                    Secret::HIDDEN
                } else {
                    value
                },
            )
        };
        f.debug_map().entries(self.iter().map(shown)).finish()
    }
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Overrides {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(entries: I) -> Self {
        let entries = entries
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()));
        Self(Arc::new(entries.collect()))
    }
}
