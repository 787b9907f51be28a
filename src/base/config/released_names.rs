//! Keeps released names working. New code calls the functions that these forward to.

use super::healing::check_cordoned_among;
use super::load::{LoadError, Loaded, Sources};
use super::{Alteration, BrokerConfig, ConfigError, Overrides, ResourceKind, alter_resource};
use std::path::Path;

/// The type of resource whose configs are altered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterScope {
    Topic,
    Broker,
}

impl From<AlterScope> for ResourceKind {
    fn from(scope: AlterScope) -> Self {
        match scope {
            AlterScope::Topic => Self::Topic,
            AlterScope::Broker => Self::Broker,
        }
    }
}

/// Returns the overrides with all alterations applied, or the first error. The alterations apply together or not at all.
pub fn alter(
    scope: AlterScope,
    current: &Overrides,
    alterations: &[Alteration],
    broker: &BrokerConfig,
) -> Result<Overrides, ConfigError> {
    alter_resource(scope.into(), current, alterations, broker)
}

/// Checks that `cordoned.log.dirs` is `*` or names `log_dir`, which is `None` if the broker's directory is unknown.
pub fn check_cordoned_dirs(
    overrides: &Overrides,
    log_dir: Option<&Path>,
) -> Result<(), ConfigError> {
    check_cordoned_among(overrides, &Vec::from_iter(log_dir.map(Path::to_owned)))
}

impl Loaded {
    /// Like `from_sources`, but without environment variables and the host name lookup.
    pub fn from_command_line(
        file: Option<&Path>,
        assignments: &[String],
        data: Option<&Path>,
    ) -> Result<Self, LoadError> {
        Self::from_sources(&Sources {
            file,
            assignments,
            data,
            ..Sources::default()
        })
    }
}
