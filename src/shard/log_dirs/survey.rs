//! Inspects each path in `log.dirs` at startup, and matches it to a directory in the stored table of replica locations. Changes nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::error::{LogDirsError, is_process_shortage};
use super::last_start::{self, Declaration, LastStart};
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
    /// In the order of `log.dirs`, followed by the unlisted directories.
    pub directories: Vec<Surveyed>,
    /// The location table as the last process left it. Empty if there is none.
    pub table: Table,
    pub is_table_lost: bool,
    /// The directories of the stored location table whose replicas an operator has given up with `corelog log replace-dir`.
    pub replaced: Vec<LogDirIndex>,
    last_start: LastStart,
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
    /// The directory is empty or missing.
    Blank(Declaration),
    Unreadable(String),
    /// The directory has replicas, and has left `log.dirs`. Its path is not touched, because its disk may hang.
    Unlisted,
}

/// The log directories, and `metadata.log.dir` if that is separate.
pub(super) fn all_paths(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut all = config.log_dirs();
    let separate = config
        .metadata_log_dir()
        .filter(|_| config.has_several_directories());
    all.extend(separate.filter(|home| !all.contains(home)));
    all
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
            replaced: Vec::new(),
            last_start: LastStart::among(&all_paths(config)),
        };
        for path in config.log_dirs() {
            let found = survey.look_at(&path, config, cluster)?;
            survey.add(path, found)?;
        }
        let mut all = survey.directories.iter();
        survey.is_table_lost = !has_table && all.any(|directory| directory.stamp().is_some());
        let is_undeclared = |directory: &&Surveyed| directory.found.is_undeclared();
        if survey.is_table_lost
            && let Some(blank) = survey.directories.iter().find(is_undeclared)
        {
            let path = blank.path.clone();
            return Err(LogDirsError::Undeclared { path });
        }
        survey.match_missing();
        survey.check_all_listed(&survey.failures())?;
        survey.settle_removals()?;
        Ok(survey)
    }

    /// Whether an operator has replaced a lost home directory, and has given up every log that is in none of the directories. The table that
    /// said where those logs were is lost, so that holds only if no directory has left `log.dirs` meanwhile.
    pub fn gives_up_all_missing(&self, home: &Path) -> Result<bool, LogDirsError> {
        if !self.is_table_lost || self.last_start.declaration_in(home)? != Declaration::Current {
            return Ok(false);
        }
        let mut count_before = 0;
        for directory in &self.directories {
            let recorded = last_start::read(&directory.path)?;
            count_before =
                count_before.max(recorded.map_or(0, |recorded| recorded.directory_count));
        }
        let has_lost_replicas =
            (self.directories.iter()).any(|at| at.path == home || at.found == Found::DECLARED);
        Ok(has_lost_replicas
            && count_before <= self.directories.len()
            && stamp::gives_up_records(home)?
            && self.give_up_records()?)
    }

    /// Whether no directory was declared replaced with `--keep-offline`.
    fn give_up_records(&self) -> Result<bool, LogDirsError> {
        for declared in (self.directories.iter()).filter(|at| at.found == Found::DECLARED) {
            if !stamp::gives_up_records(&declared.path)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the directory is unlisted, and another disk is at its path.
    pub fn is_shadowed(&self, directory: &Surveyed) -> bool {
        let mut listed = (self.directories.iter()).filter(|at| at.found != Found::Unlisted);
        directory.found == Found::Unlisted
            && listed.any(|at| absolute_path(&at.path) == directory.path)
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

    /// Handles the directories with replicas that have left `log.dirs`. They count as replaced if each has a new directory that is declared
    /// replaced. Otherwise, and with `--keep-offline`, they stay in the table as unlisted directories.
    ///
    /// Fails if an empty or unreadable directory was added at the same time. A mistyped path looks like that, and so does a new mount point whose
    /// disk is not mounted.
    fn settle_removals(&mut self) -> Result<(), LogDirsError> {
        let gives_up_records = self.give_up_records()?;
        if !gives_up_records {
            self.replaced.clear();
        }
        let mut removed = BTreeMap::<_, usize>::new();
        for location in self.table.replicas.values() {
            *removed.entry(location.directory).or_default() += 1;
        }
        removed.retain(|stored, _| {
            self.place_of(*stored).is_none() && !self.replaced.contains(stored)
        });
        let new = || self.directories.iter().filter(|at| at.known.is_none());
        let declared_count = new().filter(|at| at.found == Found::DECLARED).count();
        if gives_up_records && removed.len() + self.replaced.len() <= declared_count {
            self.replaced.extend(removed.keys());
            return Ok(());
        }
        let is_unexplained =
            |at: &&Surveyed| at.found.is_undeclared() || matches!(at.found, Found::Unreadable(_));
        let added = new()
            .find(is_unexplained)
            .filter(|_| removed.len() + self.replaced.len() > declared_count);
        let added = added.map(|added| added.path.clone());
        for (stored, replica_count) in removed {
            let path = PathBuf::from(&self.table.directories[stored.position()].path);
            if let Some(added) = added {
                return Err(LogDirsError::Mistyped {
                    added,
                    removed: path,
                    replica_count,
                });
            }
            self.directories.push(Surveyed {
                path,
                found: Found::Unlisted,
                known: Some(stored),
            });
        }
        Ok(())
    }

    /// The stored location table's entry for a surveyed directory.
    pub fn entry(&self, directory: &Surveyed) -> Option<&Directory> {
        Some(&self.table.directories[directory.known?.position()])
    }

    /// Maps a directory's index in the stored location table to its index in `directories`. `None` if the directory was replaced, or removed
    /// without replicas.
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
            (Found::Blank(_) | Found::Unreadable(_) | Found::Unlisted, _) => false,
        }
    }

    /// For each of `directories`: why it must stay offline, if it must.
    pub fn failures(&self) -> Vec<Option<String>> {
        let all = self.directories.iter();
        all.map(|directory| self.failure(directory)).collect()
    }

    /// Why the directory must stay offline, if it must.
    pub fn failure(&self, directory: &Surveyed) -> Option<String> {
        let was_formatted = (self.entry(directory)).is_some_and(|entry| entry.stamp_number > 0);
        match &directory.found {
            Found::Unreadable(why) => Some(why.clone()),
            Found::Blank(declaration)
                if was_formatted && !Planted::MissingDiskFormatted.is_here() =>
            {
                let note = if *declaration == Declaration::Outdated {
                    " again (its directory.replaced is older than the last start)"
                } else {
                    ""
                };
                Some(format!(
                    "it is empty or missing: mount its disk, or run `corelog log replace-dir {}`{note}",
                    directory.path.display()
                ))
            }
            Found::Unlisted if self.is_shadowed(directory) => {
                Some("another disk is in its place".to_owned())
            }
            Found::Unlisted => Some("it has replicas, but is not in log.dirs".to_owned()),
            Found::Blank(_) | Found::Own(_) => None,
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
            None => Ok(Found::Blank(self.last_start.declaration_in(path)?)),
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
                self.replaced.extend(directory.known.take());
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
    const DECLARED: Self = Self::Blank(Declaration::Current);

    fn is_undeclared(&self) -> bool {
        matches!(
            self,
            Self::Blank(Declaration::Absent | Declaration::Outdated)
        )
    }
}

impl Surveyed {
    pub fn stamp(&self) -> Option<Stamp> {
        match self.found {
            Found::Own(stamp) => stamp,
            Found::Blank(_) | Found::Unreadable(_) | Found::Unlisted => None,
        }
    }
}
