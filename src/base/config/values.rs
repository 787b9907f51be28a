//! Reads the effective values of broker configs, for the whole broker or with the overrides of one listener.

use super::broker_table::broker_setting;
use super::check::parse_long;
use super::error::ConfigError;
use super::layers::Layers;
use super::listener_override;
use crate::model::Secret;

/// A view that reads effective broker config values by name. Asking for a name that is not in `BROKER_SETTINGS` is a bug.
#[derive(Clone, Copy)]
pub(super) struct Values<'a> {
    pub layers: &'a Layers,
    listener: Option<&'a str>,
    mechanism: Option<&'a str>,
}

impl<'a> Values<'a> {
    pub fn new(layers: &'a Layers) -> Self {
        Self {
            layers,
            listener: None,
            mechanism: None,
        }
    }

    /// Returns a view in which `listener.name.LISTENER.NAME` overrides `NAME`.
    pub fn for_listener(&self, listener: &'a str) -> Self {
        Self {
            listener: Some(listener),
            ..Self::new(self.layers)
        }
    }

    /// Returns a view in which `listener.name.LISTENER.MECHANISM.NAME` overrides the listener's and the broker's value.
    pub fn for_mechanism(&self, mechanism: &'a str) -> Self {
        assert!(self.listener.is_some(), "a mechanism belongs to a listener");
        Self {
            mechanism: Some(mechanism),
            ..*self
        }
    }

    /// The name of the listener whose overrides this view applies. Empty if the view is for the whole broker.
    pub fn listener_name(&self) -> &str {
        self.listener.unwrap_or_default()
    }

    pub fn text(&self, name: &str) -> Option<String> {
        let setting =
            broker_setting(name).expect("BROKER_SETTINGS has every config that BrokerConfig reads");
        self.own_text(name)
            .or_else(|| self.mechanism.and_then(|_| self.prefixed(None, name)))
            .or_else(|| Some(self.layers.effective(setting)?.trim().to_owned()))
    }

    /// The value set with this view's full prefix (listener, and mechanism if there is one), without falling back to a shorter prefix.
    pub fn own_text(&self, name: &str) -> Option<String> {
        self.prefixed(self.mechanism, name)
    }

    fn prefixed(&self, mechanism: Option<&str>, name: &str) -> Option<String> {
        let name = listener_override::name_of(self.listener?, mechanism, name);
        let (_, value) = self.layers.explicit(&name).next()?;
        Some(value.trim().to_owned())
    }

    /// The value of a password config, or `None` if it is unset or empty.
    pub fn secret(&self, name: &str) -> Option<Secret> {
        self.text(name)
            .filter(|value| !value.is_empty())
            .map(Secret::new)
    }

    pub fn parsed<T>(
        &self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<T, ConfigError> {
        let raw = self
            .text(name)
            .ok_or_else(|| ConfigError::NoValue(name.into()))?;
        parse(&raw).map_err(|reason| ConfigError::invalid(name, &raw, reason))
    }

    pub fn number<T: TryFrom<i64>>(&self, name: &str) -> Result<T, ConfigError> {
        self.parsed(name, |raw| {
            T::try_from(parse_long(raw)?).map_err(|_| "is out of range".into())
        })
    }

    pub fn optional_number<T: TryFrom<i64>>(&self, name: &str) -> Result<Option<T>, ConfigError> {
        match self.text(name) {
            Some(_) => self.number(name).map(Some),
            None => Ok(None),
        }
    }
}
