//! A consumer group config whose default, minimum and maximum are set by broker configs.

use std::time::Duration;

use super::check::parse_int;
use super::error::ConfigError;
use super::layers::Source;
use super::overrides::Overrides;
use super::values::Values;

/// The four config names that belong to one group config: the group's own, and the broker configs for its default, minimum and maximum.
pub(super) struct BoundedNames {
    pub of_group: &'static str,
    pub default: &'static str,
    pub min: &'static str,
    pub max: &'static str,
}

/// The broker's default, minimum and maximum for one group config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounded {
    default: i32,
    min: i32,
    max: i32,
}

impl Bounded {
    pub fn read(values: &Values<'_>, names: &BoundedNames) -> Result<Self, ConfigError> {
        let (min, max): (i32, i32) = (values.number(names.min)?, values.number(names.max)?);
        if max < min {
            let reason = format!("must be at least {}, which is {min}", names.min);
            return Err(ConfigError::invalid(names.max, &max.to_string(), reason));
        }
        let default = values.number(names.default)?;
        let bounded = Self { default, min, max };
        // Only a static or built-in default must be within the bounds. A dynamic default is clamped instead of rejected, because the broker that
        // accepted it may have had other bounds.
        let source = values.layers.explicit(names.default).next();
        if matches!(source, None | Some((Source::Static, _))) {
            bounded.check(names, names.default, default)?;
        }
        Ok(bounded)
    }

    pub fn check(self, names: &BoundedNames, name: &str, value: i32) -> Result<(), ConfigError> {
        let Self { min, max, .. } = self;
        if (min..=max).contains(&value) {
            return Ok(());
        }
        let reason = format!(
            "must be from {min} ({}) to {max} ({})",
            names.min, names.max
        );
        Err(ConfigError::invalid(name, &value.to_string(), reason))
    }

    /// The group's `own` value, or else the broker's default. As in Kafka, the result is clamped to this broker's minimum and maximum.
    pub fn effective(self, own: Option<i32>) -> u32 {
        own.unwrap_or(self.default)
            .clamp(self.min, self.max)
            .unsigned_abs()
    }

    pub fn duration(self, own_ms: Option<i32>) -> Duration {
        Duration::from_millis(self.effective(own_ms).into())
    }
}

pub(super) fn number_in(overrides: &Overrides, name: &str) -> Option<i32> {
    parse_int(overrides.get(name)?.trim()).ok()
}

/// Fails unless the heartbeat interval is shorter than the session timeout. The error reports the config `name` as invalid.
pub(super) fn check_heartbeat_fits_session(
    name: &str,
    heartbeat_interval: Duration,
    session_timeout: Duration,
) -> Result<(), ConfigError> {
    if heartbeat_interval < session_timeout {
        return Ok(());
    }
    let reason = format!(
        "must be less than the session timeout, which is {}",
        session_timeout.as_millis()
    );
    let value = heartbeat_interval.as_millis().to_string();
    Err(ConfigError::invalid(name, &value, reason))
}
