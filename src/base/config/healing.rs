//! The configs for self-healing and for draining a broker.

use std::path::Path;
use std::time::Duration;

use super::check::parse_list;
use super::error::ConfigError;
use super::overrides::Overrides;

/// Kafka's config for log directories that get no new replicas (KIP-1066).
pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HealingConfig {
    pub is_enabled: bool,
    /// How long a broker must have been down, or up, before its replicas change.
    pub delay: Duration,
    pub down_brokers_max: usize,
    pub moves_max: usize,
    /// From 0 to 1. Never above `log.dirs.high.watermark`.
    pub disk_usage_max: f64,
}

/// Whether these configs of one broker cordon its log directory. A broker has only one, so any entry does.
pub fn is_cordoned(overrides: &Overrides) -> bool {
    let dirs = overrides.get(CORDONED_LOG_DIRS).unwrap_or_default();
    parse_list(dirs).next().is_some()
}

/// Checks that `cordoned.log.dirs` is `*` or names `log_dir`, which is `None` if the broker's directory is unknown.
pub fn check_cordoned_dirs(
    overrides: &Overrides,
    log_dir: Option<&Path>,
) -> Result<(), ConfigError> {
    let dirs = overrides.get(CORDONED_LOG_DIRS).unwrap_or_default();
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let log_dir = log_dir.map(absolute);
    if parse_list(dirs).all(|dir| dir == "*" || Some(absolute(Path::new(dir))) == log_dir) {
        return Ok(());
    }
    let reason = match log_dir {
        Some(log_dir) => format!(
            "must be * or the broker's log directory, {}",
            log_dir.display()
        ),
        None => "must be *, unless the request is sent to that broker".to_owned(),
    };
    Err(ConfigError::invalid(CORDONED_LOG_DIRS, dirs, reason))
}

/// Rejects a cordon in the properties file, which the controller would not see, or in the defaults of all brokers.
pub fn check_not_cordoned(overrides: &Overrides) -> Result<(), ConfigError> {
    if !is_cordoned(overrides) {
        return Ok(());
    }
    let dirs = overrides.get(CORDONED_LOG_DIRS).unwrap_or_default();
    let reason = "can only be set as a dynamic config of one broker, for example with `corelog cluster drain`";
    Err(ConfigError::invalid(CORDONED_LOG_DIRS, dirs, reason.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::BrokerConfig;

    fn cordoning(dirs: &str) -> Overrides {
        [(CORDONED_LOG_DIRS, dirs)].into_iter().collect()
    }

    #[test]
    fn a_cordon_names_all_directories_or_the_brokers_own() {
        let own = Some(Path::new("/data/a"));
        assert!(check_cordoned_dirs(&cordoning("*"), None).is_ok());
        assert!(check_cordoned_dirs(&cordoning("/data/a/"), own).is_ok());
        assert!(check_cordoned_dirs(&cordoning("/data/b"), own).is_err());
        assert!(check_cordoned_dirs(&cordoning("/data/a"), None).is_err());
    }

    #[test]
    fn a_cordon_in_the_properties_file_is_refused() {
        assert!(BrokerConfig::from_file_settings(cordoning("")).is_ok());
        assert!(BrokerConfig::from_file_settings(cordoning("*")).is_err());
    }
}
