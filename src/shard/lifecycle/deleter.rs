//! Deletes a shard's replicas of deleted topics, and those that a reassignment has removed. The right column says what a restart does after a
//! crash at that step.
//!
//! ```text
//! TopicDeleted is stored                                renames the directories to -stray, and removes them
//!   -> requests are no longer served, the files are closed
//!     -> the directories are renamed to -delete         removes those directories
//!       -> the log directory is synced: the names are durably free, and the client gets its response
//!         -> the files are removed gradually
//! ```
//!
//! A reassignment can bring a partition back under the same topic id. So a removed replica's entries in the journal (the shard's write-ahead
//! log) are revoked, which excludes them from replay, before its directory is renamed. If the broker crashes first, the next start deletes
//! the directory and drops the entries.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::table::PartitionTable;
use crate::lifecycle::hosting::Hosting;
use crate::partition_error::PartitionError;
use crate::upkeep::remover::Remover;
use crate::upkeep::slow_removal;
use corelog_base::metrics::Deletion;
use corelog_base::model::TopicPartition;
use corelog_base::model::limits::SHORTAGE_RETRY_MS;
use corelog_io::file_error::FileError;
use corelog_io::planted::Planted;
use corelog_io::reached::Reached;
use corelog_io::{blocking, dir, executor};
use corelog_metadata::{MetadataDelta, Topic};
use corelog_storage::directory::partition_directory::PartitionDirectory;
use corelog_storage::log::Log;
use corelog_writer::ClosedPartition;
use corelog_writer::log_dir::LogDir;

pub struct ReplicaDeleter {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    hosting: Rc<Hosting>,
    remover: Rc<Remover>,
}

impl ReplicaDeleter {
    pub fn new(
        context: &Rc<ShardContext>,
        table: &Rc<PartitionTable>,
        hosting: &Rc<Hosting>,
        remover: &Rc<Remover>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            table: table.clone(),
            hosting: hosting.clone(),
            remover: remover.clone(),
        })
    }

    /// Deletes the replicas that `delta` removes from this shard. Completes when their directory names are free. The files are removed later.
    pub async fn delete_replicas(&self, delta: &MetadataDelta) {
        let of_deleted_topics = delta
            .deleted_topics()
            .flat_map(|topic| topic.partitions_from(0).map(move |(id, _)| (topic, id)));
        self.delete(of_deleted_topics.collect(), Deletion::DeletedTopic)
            .await;
        let me = self.context.me();
        let changes = delta.topics.iter();
        let removed: Vec<_> = changes
            .flat_map(|change| change.removed_replicas(me))
            .collect();
        if !removed.is_empty() {
            self.delete(removed, Deletion::Reassigned).await;
        }
    }

    async fn delete(&self, replicas: Vec<(&Arc<Topic>, TopicPartition)>, reason: Deletion) {
        let is_reassigned = reason == Deletion::Reassigned;
        let log_dirs = self.context.log_dirs();
        let mut directories = BTreeMap::<_, Vec<_>>::new();
        let mut closed = Vec::new();
        let no_truncation = self.hosting.lock().await;
        for (topic, id) in replicas {
            let open = self.table.get(id);
            self.hosting.long_recoveries().cancel(id);
            if self.table.remove(id)
                && let Some(index) = log_dirs.index_of(id)
            {
                let log_dir = log_dirs.get(index);
                let directory = PartitionDirectory::new(log_dir.path(), &topic.name, id);
                directories.entry(index).or_default().push(directory);
                log_dirs.forget(id);
                if is_reassigned {
                    Reached::ReplicaRemoved.count();
                    log_dir.high_watermarks().forget(id);
                }
            }
            if let Some(partition) = open {
                self.count_deleted(partition.replica().log(), reason);
                let why = if is_reassigned {
                    PartitionError::NotLeader
                } else {
                    PartitionError::Unknown(id)
                };
                self.hosting.close(&partition, &why);
                closed.push(partition);
                executor::yield_if_needed().await;
            }
        }
        drop(no_truncation);
        self.hosting.long_recoveries().until_cancelled().await;
        let mut locked = Vec::with_capacity(closed.len());
        for partition in &closed {
            locked.push(partition.writer().close().await);
            executor::yield_if_needed().await;
        }
        if directories.is_empty() {
            return;
        }
        if is_reassigned {
            // Exclude these replicas' journal entries from replay, so that they cannot end up in a later replica of the same partition. If that
            // fails, the log directory goes offline and gets no new replica.
            if !Planted::RemovedReplicaNotRevoked.is_here() {
                ClosedPartition::revoke_all(&locked).await;
            }
            tracing::info!(
                replicas = directories.values().map(Vec::len).sum::<usize>(),
                "deleting replicas that a reassignment has removed from this broker"
            );
        }
        drop(closed);
        let paths = directories.values().flatten();
        let paths: Vec<PathBuf> = paths.map(|directory| directory.path().to_owned()).collect();
        let log_dirs = log_dirs.clone();
        let set_aside = blocking::run(move || {
            let mut set_aside = Vec::new();
            for (index, directories) in directories {
                // Skip a log directory that is offline and possibly unmounted. The first startup that finds it again removes what is left in it.
                let log_dir = log_dirs.get(index);
                if !log_dirs.is_abandoned(log_dir) {
                    set_aside.extend(set_all_aside(&directories, log_dir, reason));
                }
            }
            set_aside
        });
        let set_aside = set_aside.await;
        drop(locked);
        for path in &paths {
            self.remover.forget(path);
        }
        let context = self.context.clone();
        executor::spawn_background(async move {
            slow_removal::remove_directories(set_aside, &context).await;
        })
        .detach();
    }

    fn count_deleted(&self, log: &Log, reason: Deletion) {
        self.context
            .metrics()
            .count_deleted(reason, log.segment_count() as u64, log.size_bytes());
    }
}

/// Renames the partition directories for their deletion, syncs the log directory, and returns the new paths. Does blocking I/O.
pub(super) fn set_all_aside(
    directories: &[PartitionDirectory],
    log_dir: &LogDir,
    reason: Deletion,
) -> Vec<PathBuf> {
    let set_aside = directories.iter().filter_map(|directory| {
        let renamed = if reason == Deletion::Reassigned {
            set_aside_reassigned(directory, log_dir)
        } else {
            directory.set_aside()
        };
        renamed.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot rename a deleted partition's directory; retrying at the next \
                 start, or when another partition needs the name");
            None
        })
    });
    let set_aside = set_aside.collect();
    repeat_or_fail(log_dir, || dir::sync_dir(log_dir.path()));
    set_aside
}

/// Retries `work` while it fails for lack of disk space, file descriptors or memory. Any other error takes the log directory offline.
/// Does blocking I/O.
pub(super) fn repeat_or_fail(log_dir: &LogDir, mut work: impl FnMut() -> Result<(), FileError>) {
    while let Err(error) = work() {
        if error.shortage().is_none() || log_dir.failure().is_some() {
            return log_dir.fail(&error);
        }
        // The call failed before it reached the disk, so a retry is safe.
        blocking::pause(Duration::from_millis(SHORTAGE_RETRY_MS));
    }
}

/// Renames the directory of a replica that a reassignment has removed. Retries while file descriptors or memory are exhausted, because
/// otherwise only the next startup would try again. Does blocking I/O.
fn set_aside_reassigned(
    directory: &PartitionDirectory,
    log_dir: &LogDir,
) -> Result<Option<PathBuf>, FileError> {
    let is_brief = |error: &FileError| error.shortage().is_some() && !error.is_disk_full();
    loop {
        match directory.set_aside_reassigned() {
            Err(error) if is_brief(&error) && log_dir.failure().is_none() => {
                blocking::pause(Duration::from_millis(SHORTAGE_RETRY_MS));
            }
            renamed => return renamed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_shard::TestShard;
    use corelog_base::model::{NodeId, Offset};
    use corelog_io::fs;
    use corelog_io::simulation::DiskFaults;
    use corelog_metadata::{MetadataRecord, Nodes, Partition};
    use futures_lite::future;

    #[test]
    fn a_deletion_answers_waiting_requests_and_frees_the_name_once_the_directory_is_unlocked() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.fill_segments(&partition, 1).await;
            let lock = partition.directory().lock().await;
            let parked = shard.produce(&partition, TestShard::LARGE_BYTES);
            let meanwhile = async {
                assert!(matches!(parked.await, Err(PartitionError::Unknown(_))));
                shard.pass(5).await;
                assert!(fs::is_dir(partition.directory().path()));
                drop(lock);
            };
            future::zip(shard.delete(&partition), meanwhile).await;
            assert!(!fs::is_dir(partition.directory().path()));
            let again = shard.create("t", &[]).await;
            assert_eq!(shard.produce(&again, 10).await.unwrap(), Offset(0));
        });
    }

    /// Two successive partition states: node 2 has replaced node 1, and then node 1 is being added again.
    fn removed_and_returned(state: &Partition) -> [Partition; 2] {
        let (nodes, other) = (Nodes::example(), NodeId(2));
        let removed = state.changed(|state| {
            (state.replicas, state.isr) = (vec![other], vec![other]);
            state.set_leader(Some(other));
        });
        let returned = removed.reassigned(&[other, TestShard::NODE], 1, &nodes);
        [removed, returned.unwrap()]
    }

    #[test]
    fn a_replica_that_returns_starts_empty_even_if_the_shard_never_saw_it_gone() {
        TestShard::run(async |mut shard| {
            for (name, first_seen) in [("seen", 0), ("merged", 1)] {
                let old = shard.create(name, &[]).await;
                shard.produce(&old, 10).await.unwrap();
                let (id, image) = (old.id(), shard.parts.context.image());
                let states = removed_and_returned(image.partition(id).unwrap());
                let lock = old.directory().lock().await;
                let apply =
                    |state| shard.apply_all(&Vec::from_iter(MetadataRecord::setting(id, state)));
                let applied: Vec<_> = states[first_seen..].iter().map(apply).collect();
                assert!(old.leader_epoch().is_err() && old.follower().is_none());
                drop(lock);
                for update in applied {
                    update.await;
                }
                assert!(old.is_gone() && shard.parts.table.get(id).unwrap().follower().is_some());
                // The journal still had the old replica's record. It must not be replayed into the new replica.
                shard.pass(1).await;
                shard = shard.restart_after_kill().await;
                let new = shard.parts.table.get(id).unwrap();
                assert_eq!(new.replica().log().end().offset, Offset(0));
            }
        });
    }

    #[test]
    fn a_directory_whose_new_name_was_not_synced_keeps_its_files() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.disk.set_faults(DiskFaults {
                sync_fails: 1.0,
                ..DiskFaults::default()
            });
            shard.delete(&partition).await;
            shard.pass(5).await;
            let left = fs::read_dir(shard.parts.context.log_dir().path()).unwrap();
            let names = left.map(|entry| entry.unwrap().file_name());
            let of_topic = names.filter(|name| name.to_string_lossy().starts_with("t-0"));
            assert_eq!(of_topic.count(), 1);
        });
    }
}
