//! Finds the home directory: the directory that holds the metadata log, the node's Raft voter identity and the table of replica locations.

use std::path::{Path, PathBuf};

use super::error::{LogDirsError, is_process_shortage};
use super::last_start::{self, Declaration, LastStart, Recorded};
use super::stamp::{self, Stamp};
use super::table::{LogDirIndex, Table};
use super::{home_move, survey};
use corelog_base::config::log_dirs::absolute_path;
use corelog_base::config::{BrokerConfig, parse_properties};
use corelog_controller::{METADATA_DIRECTORY, evidence_of_use};
use corelog_io::fs;
use corelog_storage::journal::guard::read_meta_properties;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Home {
    /// The directory that holds the metadata log, or will hold it.
    pub path: PathBuf,
    /// The directory that holds the metadata log now, if the start has to move it to `path`.
    pub source: Option<PathBuf>,
}

/// Finds the home directory. Does blocking I/O, but changes nothing.
pub fn find_home(config: &BrokerConfig) -> Result<Home, LogDirsError> {
    let (all, configured) = (survey::all_paths(config), config.metadata_log_dir());
    let mut homes = all.iter().filter(|dir| has_metadata(dir));
    let found = match (homes.next().cloned(), homes.next().cloned()) {
        (Some(first), Some(second)) => return Err(LogDirsError::TwoHomes { first, second }),
        (Some(found), None) => Some(found),
        (None, _) => former_home(&all)?,
    };
    let Some(found) = found else {
        let path = new_home(config, &all)?;
        return Ok(Home { path, source: None });
    };
    let path = match configured.filter(|_| config.has_several_directories()) {
        Some(configured) => configured,
        None if all.contains(&found) => found.clone(),
        None => formatted(&all).next().unwrap_or(&all[0]).clone(),
    };
    if path == found && has_metadata(&found) {
        return Ok(Home { path, source: None });
    } else if path != found {
        check_target(&found, &path)?;
    }
    let source = Some(found);
    Ok(Home { path, source })
}

/// Like `find_home`, but also moves the metadata log. No other process may use the directories.
pub fn settle_home(config: &BrokerConfig) -> Result<PathBuf, LogDirsError> {
    let Home { path, source } = find_home(config)?;
    if let Some(source) = source {
        if !has_metadata(&source) {
            home_move::undo(&source)?;
        }
        if source != path {
            check_target(&source, &path)?;
            home_move::run(&source, &path)?;
        }
    }
    // The home's `last-start` names another directory only until a start has followed the move.
    let mut others = survey::all_paths(config);
    let recorded = last_start::read(&path).ok().flatten();
    others.extend(recorded.map(|recorded| recorded.home));
    for source in others.iter().filter(|dir| home_move::is_interrupted(dir)) {
        if let Err(error) = home_move::finish(source) {
            tracing::warn!(%error, "cannot rename the former metadata log");
        }
    }
    Ok(path)
}

/// Whether the node keeps a table of replica locations, given that its metadata log is marked as that of several directories. It keeps none
/// if it is back at its only directory after a start that failed to add another.
pub fn keeps_table(config: &BrokerConfig) -> Result<bool, LogDirsError> {
    if config.has_several_directories() || stamp::is_formatted(&config.log_dir)? {
        return Ok(true);
    }
    let directories = Table::read(&config.log_dir)?
        .unwrap_or_default()
        .directories;
    Ok(directories.iter().any(|entry| entry.stamp_number > 0))
}

fn has_metadata(directory: &Path) -> bool {
    fs::is_dir(directory.join(METADATA_DIRECTORY))
}

fn formatted(all: &[PathBuf]) -> impl Iterator<Item = &PathBuf> {
    (all.iter()).filter(|dir| stamp::is_formatted(dir).unwrap_or(false))
}

/// Finds the metadata log when none of the directories in `all` has it: at either end of a move that no start has followed, or in the home of the
/// last start, if that has left the config and holds no replica.
fn former_home(all: &[PathBuf]) -> Result<Option<PathBuf>, LogDirsError> {
    let last_start = LastStart::among(all);
    let is_declared =
        |dir: &PathBuf| last_start.declaration_in(dir).ok() == Some(Declaration::Current);
    // Do not touch a disk that an operator has declared lost, because it may hang.
    let may_look = !all.iter().any(is_declared);
    for source in all {
        // The config has changed again, before a start could record the new home in the log directories.
        if let Some(target) = home_move::target_of(source)
            && (may_look || home_move::is_interrupted(source))
            && has_metadata(&target)
            && last_start::read(&target)?.is_none_or(|recorded| recorded.home != target)
            && (evidence_of_use(&target)?.is_none() || owner_of(&target)? == owner_of(source)?)
        {
            return Ok(Some(target));
        } else if home_move::is_interrupted(source) {
            return Ok(Some(source.clone()));
        }
    }
    // Ask each directory, because the last start may have omitted some.
    let mut recorded = formatted(all)
        .filter(|_| may_look)
        .map(|used| recorded_home(used, all));
    recorded.find_map(Result::transpose).transpose()
}

/// The home of the last start that used the directory `used`, if the metadata log is still there.
fn recorded_home(used: &Path, all: &[PathBuf]) -> Result<Option<PathBuf>, LogDirsError> {
    let Some(Recorded { home: former, .. }) = last_start::read(used)? else {
        return Ok(None);
    };
    if !has_metadata(&former) {
        return Ok(home_move::is_interrupted(&former).then_some(former));
    }
    let table = Table::read(&former)?.unwrap_or_default();
    let position = |path: &Path| {
        let mut entries = table.directories.iter();
        entries.position(|entry| Path::new(&entry.path) == absolute_path(path))
    };
    // Compare the paths as well as the id, so that a copy of the log directory cannot take the original's metadata log away. The disks may have
    // swapped their mount points.
    let id = Stamp::read(used)?.map(|stamp| stamp.id);
    let mut listed = all.iter().filter_map(|dir| position(dir));
    if !listed.any(|at| Some(table.directories[at].id) == id) {
        return Ok(None);
    }
    let index = position(&former).map(LogDirIndex::new);
    match (table.replicas.values())
        .filter(|at| Some(at.directory) == index)
        .count()
    {
        0 => Ok(Some(former)),
        replica_count => Err(LogDirsError::HomeNotDrained {
            home: former,
            replica_count,
        }),
    }
}

/// Fails if `target` must not get the metadata log of `source`: it is a log directory whose disk is missing, or another node has used it.
fn check_target(source: &Path, target: &Path) -> Result<(), LogDirsError> {
    let table = Table::read(source)?.unwrap_or_default();
    let was_formatted = (table.directories.iter())
        .any(|entry| entry.stamp_number > 0 && Path::new(&entry.path) == absolute_path(target));
    let reason = match evidence_of_use(target)? {
        None if was_formatted => "is a log directory whose disk is not mounted",
        // A source without `meta.properties` is the target of a move that no start has followed, and this undoes that move.
        Some(_) if evidence_of_use(source)?.is_none() => return Ok(()),
        Some(_) if owner_of(target)? != owner_of(source)? => "is not a directory of this node",
        None | Some(_) => return Ok(()),
    };
    Err(LogDirsError::UnfitHome {
        found: source.to_owned(),
        target: target.to_owned(),
        reason,
    })
}

/// The cluster id and the node id in the directory's `meta.properties`.
fn owner_of(directory: &Path) -> Result<[Option<String>; 2], LogDirsError> {
    let file = read_meta_properties(directory)?;
    let text = String::from_utf8_lossy(file.as_deref().unwrap_or_default()).into_owned();
    let entries = parse_properties(&text).unwrap_or_default();
    Ok(["cluster.id", "node.id"].map(|wanted| {
        let entry = entries.iter().rfind(|(name, _)| name == wanted);
        entry.map(|(_, value)| value.clone())
    }))
}

/// Chooses the home directory when no directory has a metadata log. A node that has been in use gets a new home only after
/// `corelog log replace-dir`, because the old home may just be unmounted. Any empty or unreadable directory may be the old home, so it is
/// not enough that some other directory is declared replaced.
fn new_home(config: &BrokerConfig, all: &[PathBuf]) -> Result<PathBuf, LogDirsError> {
    if !config.has_several_directories() {
        let only = config.log_dir.clone();
        // Ignore a lookup error here: opening the metadata log will report it.
        let lacks_home = matches!(fs::try_exists(only.join(METADATA_DIRECTORY)), Ok(false));
        if lacks_home && stamp::is_formatted(&only)? {
            return Err(LogDirsError::HomeMissing { used: only });
        }
        return Ok(only);
    }
    let last_start = LastStart::among(all);
    let (mut used, mut unreadable) = (None, None);
    let (mut declared, mut undeclared) = (Vec::new(), None);
    for dir in all {
        match evidence_of_use(dir) {
            Ok(Some(_)) => used = used.or(Some(dir.clone())),
            Ok(None) if last_start.declaration_in(dir)? == Declaration::Current => {
                declared.push(dir.clone())
            }
            Ok(None) => undeclared = undeclared.or(Some(dir.clone())),
            Err(error) if is_process_shortage(&error) => return Err(error.into()),
            Err(error) => unreadable = unreadable.or(Some(error)),
        }
    }
    let home = config.metadata_log_dir().or(declared.first().cloned());
    let home = home.unwrap_or_else(|| all[0].clone());
    match (used, unreadable, undeclared) {
        (Some(used), ..) if !declared.contains(&home) => Err(LogDirsError::HomeMissing { used }),
        (_, Some(error), _) => Err(error.into()),
        (.., Some(path)) if !declared.is_empty() => Err(LogDirsError::Undeclared { path }),
        // Refuse to start: a single node without its metadata log would create a new cluster, while its data belongs to the old one.
        (Some(used), ..) if config.cluster.is_single => Err(LogDirsError::TopicsLost { used }),
        _ => Ok(home),
    }
}
