//! The configs for self-healing and for draining a broker.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::check::parse_list;
use super::error::ConfigError;
use super::log_dirs::absolute_path;
use super::overrides::Overrides;

/// Kafka's config for log directories that get no new replicas (KIP-1066).
pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HealingConfig {
    pub is_enabled: bool,
    /// `self.healing.delay.ms`: how long a broker must be down before its replicas are replaced, or up before it gets its share of replicas.
    pub delay: Duration,
    pub down_brokers_max: usize,
    pub moves_max: usize,
    /// `self.healing.disk.usage.max`: the disk usage, from 0 to 1, up to which self-healing fills a disk. Never above `log.dirs.high.watermark`.
    pub disk_usage_max: f64,
}

/// Whether these configs of one broker cordon any of its log directories.
pub fn is_cordoned(overrides: &Overrides) -> bool {
    let dirs = overrides.get(CORDONED_LOG_DIRS).unwrap_or_default();
    parse_list(dirs).next().is_some()
}

/// Whether this value of `cordoned.log.dirs` names `log_dir`, which must be absolute. A relative entry never matches, because every node
/// must reach the same result whatever its working directory is.
pub fn cordons(value: &str, log_dir: &Path) -> bool {
    let names = |entry: &Path| entry.is_absolute() && absolute_path(entry) == log_dir;
    parse_list(value).any(|entry| entry == "*" || names(Path::new(entry)))
}

/// Checks that each entry of `cordoned.log.dirs` is `*` or one of `log_dirs`. `log_dirs` is empty if the broker's directories are unknown.
pub fn check_cordoned_dirs(overrides: &Overrides, log_dirs: &[PathBuf]) -> Result<(), ConfigError> {
    let value = overrides.get(CORDONED_LOG_DIRS).unwrap_or_default();
    let log_dirs: Vec<_> = log_dirs.iter().map(|dir| absolute_path(dir)).collect();
    let is_known =
        |entry: &&str| *entry == "*" || log_dirs.contains(&absolute_path(Path::new(entry)));
    let Some(unknown) = parse_list(value).find(|entry| !is_known(entry)) else {
        return Ok(());
    };
    let names: Vec<_> = log_dirs.iter().map(|dir| dir.to_string_lossy()).collect();
    let reason = match &names[..] {
        [] => "must be *, unless the request is sent to that broker".to_owned(),
        [only] => format!("must be * or the broker's log directory, {only}"),
        _ => format!(
            "{unknown} is not one of the broker's log directories: {}",
            names.join(", ")
        ),
    };
    Err(ConfigError::invalid(CORDONED_LOG_DIRS, value, reason))
}

/// Rejects `cordoned.log.dirs` as a dynamic cluster-wide default. It may be set only for a single broker.
pub fn check_not_cordoned(overrides: &Overrides) -> Result<(), ConfigError> {
    if !is_cordoned(overrides) {
        return Ok(());
    }
    let dirs = overrides.get(CORDONED_LOG_DIRS).unwrap_or_default();
    let reason = "can only be set as a dynamic config of one broker, for example with `corelog cluster drain`, or in its properties file";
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
        let own = &["/data/a".into()];
        assert!(check_cordoned_dirs(&cordoning("*"), &[]).is_ok());
        assert!(check_cordoned_dirs(&cordoning("/data/a/"), own).is_ok());
        assert!(check_cordoned_dirs(&cordoning("/data/b"), own).is_err());
        assert!(check_cordoned_dirs(&cordoning("/data/a"), &[]).is_err());
    }

    #[test]
    fn the_properties_file_may_cordon_any_of_its_log_directories_and_no_other() {
        let config = |cordoned| {
            let settings = [("log.dirs", "/a,/b"), (CORDONED_LOG_DIRS, cordoned)];
            BrokerConfig::from_file_settings(settings.into_iter().collect())
        };
        for (cordoned, expected) in [("", [false; 2]), ("/b/", [false, true]), ("*", [true; 2])] {
            let config = config(cordoned).unwrap();
            let lifted = (config.with_online(&Overrides::default(), &cordoning(""))).unwrap();
            for (dir, expected) in ["/a", "/b"].map(Path::new).into_iter().zip(expected) {
                assert_eq!(config.is_log_dir_cordoned(dir), expected);
                assert_eq!(lifted.is_log_dir_cordoned_in_file(dir), expected);
                assert!(!lifted.is_log_dir_cordoned(dir));
            }
        }
        let refused = config("/a,/c").unwrap_err().to_string();
        assert!(refused.contains("/c is not one of"), "{refused}");
    }
}
