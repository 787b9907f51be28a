//! Inspects each path in `log.dirs` at startup, and matches it to a directory in the stored table of replica locations. Changes nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::error::{LogDirsError, is_process_shortage};
use super::stamp::{self, Stamp};
use super::table::{Directory, LogDirIndex, Table};
use corelog_base::config::BrokerConfig;
use corelog_base::config::log_dirs::absolute_path;
use corelog_controller::{DataDirectoryError, check_identity, evidence_of_use};
use corelog_io::fs;
use corelog_io::planted::Planted;
use corelog_metadata::{ClusterId, DirectoryId};
use corelog_storage::journal::guard::META_PROPERTIES;

pub(super) struct Survey {
    /// In the order of `log.dirs`.
    pub directories: Vec<Surveyed>,
    /// The location table as the last process left it. Empty if there is none.
    pub table: Table,
    pub is_table_lost: bool,
}

pub(super) struct Surveyed {
    pub path: PathBuf,
    pub found: Found,
    /// The directory's index in the stored location table. `None`: it is new, replaces another, or returns after it was removed from `log.dirs`.
    pub known: Option<LogDirIndex>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The directory belongs to this node. It has no `directory.stamp` file if it has been the node's only directory, or if that file is lost.
    Own(Option<Stamp>),
    /// The directory is empty or missing. `is_declared`: an operator has run `corelog log replace-dir` on it.
    Blank {
        is_declared: bool,
    },
    Unreadable(String),
}

impl Survey {
    /// Inspects all log directories. `cluster` is `None` while the node has not joined a cluster. Does blocking I/O.
    pub fn take(config: &BrokerConfig, cluster: Option<ClusterId>) -> Result<Self, LogDirsError> {
        let stored = Table::read(&config.log_dir)?;
        let has_table = stored.is_some();
        let mut survey = Self {
            directories: Vec::new(),
            table: stored.unwrap_or_default(),
            is_table_lost: false,
        };
        for path in config.log_dirs() {
            let found = survey.look_at(&path, config, cluster)?;
            survey.add(path, found)?;
        }
        let mut all = survey.directories.iter();
        survey.is_table_lost = !has_table && all.any(|directory| directory.stamp().is_some());
        let is_undeclared = |directory: &&Surveyed| directory.found == Found::UNDECLARED;
        if survey.is_table_lost
            && let Some(blank) = survey.directories.iter().find(is_undeclared)
        {
            let path = blank.path.clone();
            return Err(LogDirsError::Undeclared { path });
        }
        survey.match_missing();
        survey.check_all_listed(&survey.failures())?;
        survey.check_removals()?;
        Ok(survey)
    }

    /// Fails if the location table is lost and a directory is offline. That directory's replicas are then unknown, and would be created again
    /// elsewhere.
    pub fn check_all_listed(&self, failures: &[Option<String>]) -> Result<(), LogDirsError> {
        let mut all = self.directories.iter().zip(failures);
        let offline = all.find_map(|(directory, why)| Some((directory.path.clone(), why.clone()?)));
        match offline.filter(|_| self.is_table_lost) {
            Some((path, reason)) => Err(LogDirsError::Unlisted { path, reason }),
            None => Ok(()),
        }
    }

    /// Fails if a directory with replicas has left `log.dirs` while an empty or unreadable one was added. A mistyped path looks like that, and
    /// so does a new mount point whose disk is not mounted. Each directory that is declared replaced accounts for one removal.
    fn check_removals(&self) -> Result<(), LogDirsError> {
        let new = || self.directories.iter().filter(|at| at.known.is_none());
        let is_unexplained =
            |at: &&Surveyed| matches!(at.found, Found::UNDECLARED | Found::Unreadable(_));
        let Some(added) = new().find(is_unexplained) else {
            return Ok(());
        };
        let mut replica_counts = BTreeMap::<_, usize>::new();
        for location in self.table.replicas.values() {
            *replica_counts.entry(location.directory).or_default() += 1;
        }
        replica_counts.retain(|stored, _| self.place_of(*stored).is_none());
        let path_of = |stored: LogDirIndex| &self.table.directories[stored.position()].path;
        let mut removed = Vec::from_iter(replica_counts);
        let declared = new().filter(|at| at.found == Found::DECLARED);
        let declared: Vec<_> = declared.map(|at| absolute_path(&at.path)).collect();
        removed.sort_by_key(|(stored, _)| !declared.contains(&path_of(*stored).into()));
        match removed.get(declared.len()) {
            Some(&(stored, replica_count)) => Err(LogDirsError::Mistyped {
                added: added.path.clone(),
                removed: path_of(stored).into(),
                replica_count,
            }),
            None => Ok(()),
        }
    }

    /// The stored location table's entry for a surveyed directory.
    pub fn entry(&self, directory: &Surveyed) -> Option<&Directory> {
        Some(&self.table.directories[directory.known?.position()])
    }

    /// Maps a directory's index in the stored location table to its index in `log.dirs`. `None` if the directory was removed or replaced.
    pub fn place_of(&self, stored: LogDirIndex) -> Option<LogDirIndex> {
        let mut all = self.directories.iter();
        let place = all.position(|directory| directory.known == Some(stored));
        place.map(LogDirIndex::new)
    }

    /// Whether the directory may lack data that this broker has synced in it, for example because it was restored from a disk snapshot.
    pub fn is_stale(&self, directory: &Surveyed) -> bool {
        let number = directory.stamp().map_or(0, |stamp| stamp.number);
        match (&directory.found, self.entry(directory)) {
            (Found::Own(_), Some(entry)) => {
                number < entry.stamp_number && !Planted::StaleDiskTrusted.is_here()
            }
            (Found::Own(stamp), None) => stamp.is_some() && !self.table.directories.is_empty(),
            (Found::Blank { .. } | Found::Unreadable(_), _) => false,
        }
    }

    /// For each directory in the order of `log.dirs`: why it must stay offline, if it must.
    pub fn failures(&self) -> Vec<Option<String>> {
        let all = self.directories.iter();
        all.map(|directory| self.failure(directory)).collect()
    }

    /// Why the directory must stay offline, if it must.
    pub fn failure(&self, directory: &Surveyed) -> Option<String> {
        let was_formatted = (self.entry(directory)).is_some_and(|entry| entry.stamp_number > 0);
        match &directory.found {
            Found::Unreadable(why) => Some(why.clone()),
            Found::Blank { .. } if was_formatted && !Planted::MissingDiskFormatted.is_here() => {
                Some(format!(
                    "it is empty or missing: mount its disk, or run `corelog log replace-dir {}`",
                    directory.path.display()
                ))
            }
            Found::Blank { .. } | Found::Own(_) => None,
        }
    }

    fn look_at(
        &self,
        path: &Path,
        config: &BrokerConfig,
        cluster: Option<ClusterId>,
    ) -> Result<Found, LogDirsError> {
        if path == config.log_dir {
            // This directory holds the metadata log, and opening that log has already checked the directory's identity.
            return Ok(Found::Own(Stamp::read(path)?));
        }
        match self.identify(path, config, cluster) {
            Err(
                error @ (LogDirsError::File(_)
                | LogDirsError::Identity(DataDirectoryError::Io { .. })),
            ) if !is_process_shortage(&error) => Ok(Found::Unreadable(error.to_string())),
            found => found,
        }
    }

    fn identify(
        &self,
        path: &Path,
        config: &BrokerConfig,
        cluster: Option<ClusterId>,
    ) -> Result<Found, LogDirsError> {
        let stamp = Stamp::read(path)?;
        let is_listed = stamp.is_some_and(|stamp| self.stored_place(stamp.id).is_some());
        match check_identity(path, config.node_id, cluster) {
            // Tolerate a bad `meta.properties` in two cases. If the location table lists the directory, startup rewrites the file. If the node
            // has no cluster yet, the file is checked once the node has joined.
            Err(DataDirectoryError::MetaProperties { .. }) if is_listed || cluster.is_none() => {}
            checked => checked?,
        }
        match evidence_of_use(path)? {
            _ if is_listed => Ok(Found::Own(stamp)),
            None => Ok(Found::Blank {
                is_declared: stamp::is_declared_replaced(path)?,
            }),
            Some(_) if fs::metadata(path.join(META_PROPERTIES)).is_ok() => Ok(Found::Own(stamp)),
            Some(evidence) => Err(LogDirsError::Foreign {
                path: path.to_owned(),
                evidence,
            }),
        }
    }

    fn add(&mut self, path: PathBuf, found: Found) -> Result<(), LogDirsError> {
        let mut directory = Surveyed {
            path,
            found,
            known: None,
        };
        if let Some(Stamp { id, .. }) = directory.stamp() {
            let has_id = |other: &&Surveyed| other.stamp().is_some_and(|stamp| stamp.id == id);
            if let Some(first) = self.directories.iter().find(has_id) {
                return Err(LogDirsError::Duplicate {
                    first: first.path.clone(),
                    second: directory.path,
                });
            }
            directory.known = self.stored_place(id);
        }
        self.directories.push(directory);
        Ok(())
    }

    /// Pairs each directory of the location table whose id was not found on disk with a path that has no `directory.stamp` file, normally the
    /// path that it had last. If another disk is now at that path, the mounts were swapped, and the directory gets one of the empty paths.
    fn match_missing(&mut self) {
        let paths: Vec<_> = (self.directories.iter())
            .map(|directory| absolute_path(&directory.path))
            .collect();
        let mut swapped = Vec::new();
        for (stored, entry) in self.table.directories.iter().enumerate() {
            let stored = LogDirIndex::new(stored);
            if self.place_of(stored).is_none()
                && let Some(place) = paths.iter().position(|path| path == Path::new(&entry.path))
            {
                match &mut self.directories[place] {
                    taken if taken.stamp().is_some() => swapped.push(stored),
                    free => free.known = Some(stored),
                }
            }
        }
        let is_free = |directory: &&mut Surveyed| {
            directory.known.is_none() && !matches!(directory.found, Found::Own(_))
        };
        for (directory, stored) in self.directories.iter_mut().filter(is_free).zip(swapped) {
            directory.known = Some(stored);
        }
        for directory in &mut self.directories {
            if directory.found == Found::DECLARED {
                directory.known = None;
            }
        }
    }

    fn stored_place(&self, id: DirectoryId) -> Option<LogDirIndex> {
        let mut stored = self.table.directories.iter();
        stored
            .position(|entry| entry.id == id)
            .map(LogDirIndex::new)
    }
}

impl Found {
    pub const DECLARED: Self = Self::Blank { is_declared: true };
    pub const UNDECLARED: Self = Self::Blank { is_declared: false };
}

impl Surveyed {
    pub fn stamp(&self) -> Option<Stamp> {
        match self.found {
            Found::Own(stamp) => stamp,
            Found::Blank { .. } | Found::Unreadable(_) => None,
        }
    }
}
