//! Deletes a shard's partitions of a deleted topic. The right column says what a restart does after a crash at that step.
//!
//! ```text
//! TopicDeleted is stored                                renames the directories to -stray: no topic has their id
//!   -> requests are no longer served, the files are closed
//!     -> the directories are renamed to -delete         removes those directories
//!       -> the log directory is synced: the names are durably free, and the client gets its response
//!         -> the files are removed gradually
//! ```

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use crate::io::{blocking, dir, executor};
use crate::metadata::MetadataDelta;
use crate::metrics::Deletion;
use crate::model::limits::SHORTAGE_RETRY_MS;
use crate::shard::command::PartitionError;
use crate::shard::context::ShardContext;
use crate::shard::hosted::table::PartitionTable;
use crate::shard::lifecycle::hosting::Hosting;
use crate::shard::upkeep::remover::Remover;
use crate::shard::upkeep::slow_removal;
use crate::storage::directory::partition_directory::PartitionDirectory;
use crate::storage::log::Log;

pub struct TopicDeleter {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
    hosting: Rc<Hosting>,
    remover: Rc<Remover>,
}

impl TopicDeleter {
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

    /// Lets go of the partitions of deleted topics. Completes when their names are free; their files go in the background.
    pub async fn delete_topics(&self, delta: &MetadataDelta) {
        let mut directories = Vec::new();
        let mut closed = Vec::new();
        let no_truncation = self.hosting.turn().await;
        for topic in delta.deleted_topics() {
            for (id, _) in topic.partitions_from(0) {
                let open = self.table.get(id);
                if self.table.remove(id) {
                    directories.push(PartitionDirectory::new(
                        self.context.log_dir().path(),
                        &topic.name,
                        id,
                    ));
                }
                if let Some(partition) = open {
                    self.count_deleted(partition.replica.borrow().log());
                    self.hosting.close(&partition, &PartitionError::Unknown(id));
                    closed.push(partition);
                    executor::yield_if_needed().await;
                }
            }
        }
        drop(no_truncation);
        let mut turns = Vec::with_capacity(closed.len());
        for partition in closed {
            turns.push(self.hosting.release(&partition).await);
            executor::yield_if_needed().await;
        }
        if directories.is_empty() {
            return;
        }
        let paths: Vec<PathBuf> = directories.iter().map(|it| it.path().to_owned()).collect();
        let log_dir = self.context.log_dir().clone();
        let set_aside = blocking::run(move || {
            let set_aside: Vec<PathBuf> = directories
                .iter()
                .filter_map(|directory| {
                    directory.set_aside().unwrap_or_else(|error| {
                        tracing::warn!(%error, "cannot rename a deleted partition's directory; retrying at the next \
                             start, or when another partition needs the name");
                        None
                    })
                })
                .collect();
            while let Err(error) = dir::sync_dir(log_dir.path()) {
                if error.shortage().is_none() || log_dir.failure().is_some() {
                    log_dir.fail(&error);
                    break;
                }
                // Nothing was asked of the disk yet.
                blocking::pause(Duration::from_millis(SHORTAGE_RETRY_MS));
            }
            set_aside
        });
        let set_aside = set_aside.await;
        drop(turns);
        for path in &paths {
            self.remover.forget(path);
        }
        let context = self.context.clone();
        executor::spawn_background(async move {
            for path in set_aside {
                slow_removal::remove_directory(path, &context).await;
            }
        })
        .detach();
    }

    fn count_deleted(&self, log: &Log) {
        self.context.metrics().count_deleted(
            Deletion::DeletedTopic,
            log.segment_count() as u64,
            log.size_bytes(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::fs;
    use crate::io::simulation::DiskFaults;
    use crate::model::Offset;
    use crate::shard::test_shard::TestShard;
    use futures_lite::future;

    #[test]
    fn a_deletion_answers_who_waits_and_frees_the_name_after_the_turn_under_way() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            shard.fill_segments(&partition, 1).await;
            let turn = partition.directory.turn().await;
            let parked = shard.produce(&partition, TestShard::LARGE_BYTES);
            let meanwhile = async {
                assert!(matches!(parked.await, Err(PartitionError::Unknown(_))));
                shard.pass(5).await;
                assert!(fs::is_dir(partition.directory.path()));
                drop(turn);
            };
            future::zip(shard.delete(&partition), meanwhile).await;
            assert!(!fs::is_dir(partition.directory.path()));
            let again = shard.create("t", &[]).await;
            assert_eq!(shard.produce(&again, 10).await.unwrap(), Offset(0));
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
