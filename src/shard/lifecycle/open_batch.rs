//! Opens several partitions of a running shard in one blocking call, so that they share the syncs of their log directories.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use crate::lifecycle::created_replicas::ShardList;
use crate::lifecycle::opening::{
    OpenError, PartitionToOpen, RecoveredPartition, is_postponed, replay_journal, sync_opened,
};
use crate::log_dirs::LogDirs;
use corelog_base::config::TopicConfig;
use corelog_base::model::TopicPartition;
use corelog_io::file_error::{FileError, SALVAGE};
use corelog_writer::log_dir::LogDir;

pub(super) type Wanted = (PartitionToOpen, Result<TopicConfig, OpenError>);

/// The results of opening several partitions.
#[derive(Default)]
pub(super) struct Opened {
    pub hosted: Vec<(PartitionToOpen, RecoveredPartition)>,
    pub lost: Vec<(PartitionToOpen, OpenError)>,
    pub failed: Vec<(PartitionToOpen, Arc<str>)>,
    /// Those of `failed` that need a long recovery.
    pub postponed: Vec<TopicPartition>,
    pub displaced: Vec<PathBuf>,
}

/// Opens the partitions, which must already be assigned to log directories. `created`, the list of created replicas, is written once their
/// directories are synced. Does blocking I/O.
pub(super) fn open_all(
    wanted: Vec<Wanted>,
    created: Option<ShardList>,
    log_dirs: &LogDirs,
    now_ns: u64,
) -> Opened {
    let mut opened = Opened::default();
    let mut by_directory = BTreeMap::<_, Vec<_>>::new();
    for (partition, config) in wanted {
        match log_dirs.directory_to_open(partition.partition) {
            Ok(index) => by_directory
                .entry(index)
                .or_default()
                .push((partition, config)),
            Err(why) => opened.failed.push((partition, why)),
        }
    }
    let mut has_changed = false;
    for (index, wanted) in by_directory {
        let log_dir = log_dirs.get(index);
        log_dirs.check_present(log_dir);
        match log_dir.failure().filter(|_| log_dirs.has_table()) {
            Some(why) => {
                let failed = wanted.into_iter().map(|(wanted, _)| (wanted, why.clone()));
                opened.failed.extend(failed);
            }
            None => has_changed |= opened.open_in(log_dir, wanted, now_ns),
        }
    }
    if let Some(list) = created.filter(|_| has_changed) {
        let hosted = opened.hosted.iter().map(|(wanted, _)| wanted.partition);
        let hosted: Vec<_> = hosted.collect();
        let mut uncreated = log_dirs.uncreated();
        for id in &hosted {
            uncreated.remove(id);
        }
        match list.write(log_dirs.home(), uncreated) {
            Ok(()) => log_dirs.mark_created(&hosted),
            Err(error) => {
                let home = (log_dirs.all().iter()).find(|dir| dir.path() == log_dirs.home());
                let hosted = std::mem::take(&mut opened.hosted);
                opened.fail_unsynced(hosted.into_iter().map(|(wanted, _)| wanted), &error, home);
            }
        }
    }
    opened.settle_extra_copies(log_dirs);
    opened
}

/// Renames the extra copies of the `opened` replicas, and returns the new paths. Does blocking I/O.
pub fn remove_extra_copies<'a>(
    log_dirs: &LogDirs,
    opened: impl Iterator<Item = &'a RecoveredPartition>,
) -> Vec<PathBuf> {
    let mut ids = BTreeSet::new();
    for replica in opened {
        if replica.has_had_damage() {
            log_dirs.spare_extra_copies(replica.partition());
        }
        ids.insert(replica.partition());
    }
    log_dirs.remove_extra_copies(|id| ids.contains(&id))
}

impl Opened {
    fn settle_extra_copies(&mut self, log_dirs: &LogDirs) {
        for (lost, _) in &self.lost {
            log_dirs.keep_extra_copies(lost.partition);
        }
        let hosted = self.hosted.iter().map(|(_, found)| found);
        self.displaced.extend(remove_extra_copies(log_dirs, hosted));
    }

    /// Opens the partitions of one log directory. Returns whether it has changed and synced that directory. Once a partition has failed for
    /// lack of a resource, such as disk space or file descriptors, the remaining ones are not tried.
    fn open_in(&mut self, log_dir: &LogDir, wanted: Vec<Wanted>, now_ns: u64) -> bool {
        let (mut hosted, mut hosted_of) = (Vec::new(), Vec::new());
        let displaced_before = self.displaced.len();
        let mut shortage: Option<Arc<str>> = None;
        replay_journal(wanted.iter().map(|(partition, _)| partition), log_dir, 1);
        for (partition, config) in wanted {
            if let Some(why) = &shortage {
                self.failed.push((partition, why.clone()));
                continue;
            }
            match config.and_then(|config| self.open_one(&partition, log_dir, config, now_ns)) {
                Ok(found) => {
                    hosted.push(found);
                    hosted_of.push(partition);
                }
                Err(error) if error.is_loss() => self.lost.push((partition, error)),
                Err(error) => {
                    let why: Arc<str> = error.to_string().into();
                    self.postponed
                        .extend(is_postponed(&error).then_some(partition.partition));
                    let is_salvage = (error.file_error()).is_some_and(|at| at.operation == SALVAGE);
                    if error.is_disk_failure() {
                        log_dir.fail(&error);
                    } else if error.is_shortage() && !is_salvage {
                        shortage = Some(why.clone());
                    }
                    self.failed.push((partition, why));
                }
            }
        }
        let has_changed = !hosted.is_empty() || self.displaced.len() > displaced_before;
        let needs_sync = has_changed && log_dir.failure().is_none();
        let make_durable = || {
            sync_opened(log_dir.path(), &hosted)?;
            let replayed = hosted.iter().map(RecoveredPartition::partition).collect();
            log_dir.stored_journal().release(&replayed)
        };
        if needs_sync && let Err(error) = make_durable() {
            self.fail_unsynced(hosted_of.into_iter(), &error, Some(log_dir));
            return false;
        }
        self.hosted.extend(hosted_of.into_iter().zip(hosted));
        needs_sync
    }

    fn open_one(
        &mut self,
        partition: &PartitionToOpen,
        log_dir: &LogDir,
        config: TopicConfig,
        now_ns: u64,
    ) -> Result<RecoveredPartition, OpenError> {
        let mut found = partition.open(log_dir, config, now_ns, &mut self.displaced);
        if matches!(found, Err(OpenError::StaleJournal)) && log_dir.failure().is_none() {
            let journal = log_dir.stored_journal();
            journal.release(&[partition.partition].into())?;
            found = partition.open(log_dir, config, now_ns, &mut self.displaced);
        }
        let mut found = found?;
        found.restore_high_watermark(log_dir)?;
        Ok(found)
    }

    fn fail_unsynced(
        &mut self,
        partitions: impl Iterator<Item = PartitionToOpen>,
        error: &FileError,
        log_dir: Option<&LogDir>,
    ) {
        // Take the log directory offline, unless a resource such as file descriptors was exhausted. In that case the failed call never reached
        // the disk, and opening the partitions is retried later.
        if let Some(log_dir) = log_dir.filter(|_| error.shortage().is_none()) {
            log_dir.fail(error);
        }
        let why: Arc<str> = error.to_string().into();
        (self.failed).extend(partitions.map(|partition| (partition, why.clone())));
    }
}
