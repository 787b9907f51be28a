//! Finds the home directory: the log directory that holds the metadata log, the node's Raft voter identity and the table of replica locations.

use std::path::PathBuf;

use super::error::{LogDirsError, is_process_shortage};
use super::stamp;
use corelog_base::config::BrokerConfig;
use corelog_controller::{METADATA_DIRECTORY, evidence_of_use};
use corelog_io::fs;

/// Returns the directory that holds the metadata log, or will hold it. Does blocking I/O, but changes nothing.
pub fn find_home(config: &BrokerConfig) -> Result<PathBuf, LogDirsError> {
    if !config.has_several_directories() {
        let only = config.log_dir.clone();
        // Ignore a lookup error here: opening the metadata log will report it.
        let lacks_home = matches!(fs::try_exists(only.join(METADATA_DIRECTORY)), Ok(false));
        if lacks_home && stamp::is_formatted(&only)? {
            return Err(LogDirsError::HomeMissing { used: only });
        }
        return Ok(only);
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
        (None, _, configured) => new_home(&all, configured, config.cluster.is_single),
    }
}

/// Chooses the home directory when no directory has a metadata log. A node that has been in use gets a new home only after
/// `corelog log replace-dir`, because the old home may just be unmounted. Any empty or unreadable directory may be the old home, so it is
/// not enough that some other directory is declared replaced.
fn new_home(
    all: &[PathBuf],
    configured: Option<PathBuf>,
    is_single: bool,
) -> Result<PathBuf, LogDirsError> {
    let (mut used, mut unreadable) = (None, None);
    let (mut declared, mut undeclared) = (Vec::new(), None);
    for dir in all {
        match evidence_of_use(dir) {
            Ok(Some(_)) => used = used.or(Some(dir.clone())),
            Ok(None) if stamp::is_declared_replaced(dir)? => declared.push(dir.clone()),
            Ok(None) => undeclared = undeclared.or(Some(dir.clone())),
            Err(error) if is_process_shortage(&error) => return Err(error.into()),
            Err(error) => unreadable = unreadable.or(Some(error)),
        }
    }
    let home = configured.or(declared.first().cloned());
    let home = home.unwrap_or_else(|| all[0].clone());
    match (used, unreadable, undeclared) {
        (Some(used), ..) if !declared.contains(&home) => Err(LogDirsError::HomeMissing { used }),
        (_, Some(error), _) => Err(error.into()),
        (.., Some(path)) if !declared.is_empty() => Err(LogDirsError::Undeclared { path }),
        // Refuse to start: a single node without its metadata log would create a new cluster, while its data belongs to the old one.
        (Some(used), ..) if is_single => Err(LogDirsError::TopicsLost { used }),
        _ => Ok(home),
    }
}
