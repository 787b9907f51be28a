//! Finds the home directory: the one that holds the metadata log, the voter's identity and the table of replica locations.

use std::path::{Path, PathBuf};

use super::error::LogDirsError;
use super::stamp;
use corelog_base::config::BrokerConfig;
use corelog_controller::{METADATA_DIRECTORY, evidence_of_use};
use corelog_io::fs;

/// Changes nothing. Blocks.
pub fn find_home(config: &BrokerConfig) -> Result<PathBuf, LogDirsError> {
    if !config.has_several_directories() {
        return Ok(config.log_dir.clone());
    }
    let (mut all, configured) = (config.log_dirs(), config.metadata_log_dir());
    all.extend(configured.clone().filter(|home| !all.contains(home)));
    let mut homes = all
        .iter()
        .filter(|dir| fs::is_dir(dir.join(METADATA_DIRECTORY)));
    match (homes.next().cloned(), homes.next().cloned(), configured) {
        (Some(first), Some(second), _) => Err(LogDirsError::TwoHomes { first, second }),
        (Some(found), None, Some(configured)) if found != configured => {
            Err(LogDirsError::HomeElsewhere { configured, found })
        }
        (Some(found), None, _) => Ok(found),
        (None, _, configured) => new_home(&all, configured),
    }
}

/// A node that has been in use gets a new home only on an operator's word, because the old one may just be unmounted.
fn new_home(all: &[PathBuf], configured: Option<PathBuf>) -> Result<PathBuf, LogDirsError> {
    // A directory that cannot be read may be the home.
    let may_be_used = |dir: &Path| !matches!(evidence_of_use(dir), Ok(None));
    let is_used = |dir: &&PathBuf| matches!(evidence_of_use(dir), Ok(Some(_)));
    let Some(used) = all.iter().find(is_used) else {
        for dir in all {
            evidence_of_use(dir)?;
        }
        return Ok(configured.unwrap_or_else(|| all[0].clone()));
    };
    let declared = all.iter().find(|dir| {
        configured.as_ref().is_none_or(|home| home == *dir)
            && !may_be_used(dir)
            && stamp::is_declared_replaced(dir).unwrap_or(false)
    });
    let missing = || LogDirsError::HomeMissing { used: used.clone() };
    declared.cloned().ok_or_else(missing)
}
