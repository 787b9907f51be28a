//! Tracks the replicas that have no directory: those whose log is missing, and those that have never been created.
//! A log that has lost its end with a journal file waits like a missing one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{MutexGuard, PoisonError};

use super::LogDirs;
use crate::log_dirs::table::LogDirIndex;
use corelog_base::model::TopicPartition;
use corelog_io::clock::Monotonic;
use corelog_writer::log_dir::LogDir;

#[derive(Default)]
pub(super) struct Absences {
    /// The replicas whose log may have had records, and is in none of the log directories. They are offline, and are not created again.
    /// Each has the time since which the metadata has shown its log on another broker.
    pub missing: BTreeMap<TopicPartition, Option<Monotonic>>,
    /// Those of `missing` whose directory exists, but may lack the records of a journal file.
    pub incomplete: BTreeSet<TopicPartition>,
    /// The files that mark such losses of replicated partitions, until the controller knows of them.
    pub marks_to_report: Vec<PathBuf>,
    /// The replicas whose creation has not succeeded yet. They have had no records.
    pub uncreated: BTreeSet<TopicPartition>,
}

impl LogDirs {
    /// Keeps the replica offline until [`Self::release_missing`], because its log is missing.
    pub fn hold_missing(&self, id: TopicPartition) {
        self.absences().missing.insert(id, None);
    }

    /// Like [`Self::hold_missing`], for a log that may lack the records of a journal file.
    pub fn hold_incomplete(&self, id: TopicPartition) {
        self.hold_missing(id);
        self.absences().incomplete.insert(id);
    }

    pub fn is_incomplete(&self, id: TopicPartition) -> bool {
        self.absences().incomplete.contains(&id)
    }

    pub fn add_mark_to_report(&self, mark: PathBuf) {
        self.absences().marks_to_report.push(mark);
    }

    pub fn take_marks_to_report(&self) -> Vec<PathBuf> {
        std::mem::take(&mut self.absences().marks_to_report)
    }

    pub fn is_missing(&self, id: TopicPartition) -> bool {
        self.absences().missing.contains_key(&id)
    }

    /// The replicas whose log is missing, sorted.
    pub fn missing(&self) -> Vec<TopicPartition> {
        self.absences().missing.keys().copied().collect()
    }

    /// Notes whether the metadata shows the missing log on another broker now. Returns since when it has done so without a break.
    pub fn note_sighting(
        &self,
        id: TopicPartition,
        is_seen: bool,
        now: Monotonic,
    ) -> Option<Monotonic> {
        let mut absences = self.absences();
        let since = absences.missing.get_mut(&id)?;
        *since = is_seen.then(|| since.unwrap_or(now));
        *since
    }

    /// Allows an empty replica in place of a missing log.
    pub fn release_missing(&self, id: TopicPartition) {
        let mut absences = self.absences();
        absences.missing.remove(&id);
        absences.incomplete.remove(&id);
    }

    /// Records that another broker supplies the records of a replica in an unlisted directory. The old copy is then outdated, as after a move.
    pub fn outdate_unlisted_copy(&self, id: TopicPartition) {
        if let Some(mut state) = self.lock()
            && let Some(location) = state.table.replicas.get_mut(&id)
            && self.is_unlisted(location.directory)
        {
            location.rank.move_count += 1;
        }
    }

    /// Whether the directory had replicas when it left `log.dirs`, or when another disk took its place.
    pub fn is_unlisted(&self, index: LogDirIndex) -> bool {
        index.position() >= self.0.listed_count
    }

    /// Whether the directory is unlisted, and no other disk is at its path.
    pub fn has_left_log_dirs(&self, index: LogDirIndex) -> bool {
        self.is_unlisted(index) && self.find(self.get(index).path()).is_none()
    }

    /// The directories that have left `log.dirs` and still have replicas. They are offline.
    pub fn unlisted(&self) -> Vec<(LogDirIndex, &LogDir)> {
        let all = (0..).map(LogDirIndex::new).zip(&self.0.directories);
        let has_replicas = |(index, _): &(LogDirIndex, _)| {
            let state = self.state();
            self.has_left_log_dirs(*index)
                && (state.table.replicas.values()).any(|location| location.directory == *index)
        };
        all.skip(self.0.listed_count).filter(has_replicas).collect()
    }

    pub fn mark_uncreated(&self, ids: impl IntoIterator<Item = TopicPartition>) {
        // Collect before locking, because the iterator may ask which replicas are missing.
        let ids = Vec::from_iter(ids);
        self.absences().uncreated.extend(ids);
    }

    pub fn mark_created(&self, ids: &[TopicPartition]) {
        let mut absences = self.absences();
        for id in ids {
            absences.uncreated.remove(id);
        }
    }

    pub fn is_uncreated(&self, id: TopicPartition) -> bool {
        self.absences().uncreated.contains(&id)
    }

    pub fn uncreated(&self) -> BTreeSet<TopicPartition> {
        self.absences().uncreated.clone()
    }

    /// The lock is never held during I/O, or while the table is locked.
    pub(super) fn absences(&self) -> MutexGuard<'_, Absences> {
        (self.0.absences.lock()).unwrap_or_else(PoisonError::into_inner)
    }
}
