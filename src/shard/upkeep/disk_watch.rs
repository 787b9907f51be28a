//! Measures the log directories' free space periodically, to notice deletions and the writes of other programs. One shard does this for the
//! whole broker. It also reports disk usage when the controller asks for it, and reports offline directories and a missing remote store.

use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::log_dirs::LogDirIndex;
use crate::upkeep::deletion_reserve;
use crate::upkeep::log_dir_reporter::LogDirReporter;
use corelog_base::metrics::Gauge;
use corelog_base::model::TopicPartition;
use corelog_io::disk::FileSystemSpace;
use corelog_io::{blocking, executor};
use corelog_peer::DiskReport;
use corelog_storage::set_aside;
use corelog_writer::Writer;

/// How often the free space of the log directory's file system is measured.
const DISK_GUARD_MS: u64 = 500;

/// Once in this many measurements, the files in `__set_aside/` are counted and `.deletion-reserve` is restored to its size.
const FILE_CHECK_INTERVAL: u64 = 10;

/// How long the disk usage report waits for the other shards' replica sizes. The free space is not measured meanwhile.
const SIZES_WAIT_MAX: Duration = Duration::from_millis(500);

pub struct DiskWatch {
    context: Rc<ShardContext>,
    writers: Vec<Rc<Writer>>,
}

impl DiskWatch {
    pub fn new(context: &Rc<ShardContext>, writers: &[Rc<Writer>]) -> Self {
        Self {
            context: context.clone(),
            writers: writers.to_vec(),
        }
    }

    /// Runs for the lifetime of the shard. `replica_sizes` collects the sizes of the replicas of all shards.
    pub async fn run(self, replica_sizes: impl AsyncFn() -> Vec<(TopicPartition, u64)>) {
        let (healing, log_dirs) = (self.context.cluster().healing(), self.context.log_dirs());
        let reporter = LogDirReporter::new(&self.context);
        for round in 0..u64::MAX {
            let spaces = self.measure().await;
            self.publish();
            reporter.report_if_due();
            if !spaces.is_empty()
                && healing.wants_report()
                && let Ok(sizes) = executor::timeout(SIZES_WAIT_MAX, replica_sizes()).await
            {
                // Leave out cordoned directories: the controller's self-healing must not count on their free space.
                let config = self.context.config();
                let is_open = |index| {
                    !log_dirs.has_table() || !config.is_log_dir_cordoned(log_dirs.get(index).path())
                };
                let total = |bytes: fn(FileSystemSpace) -> u64| {
                    let all = spaces.iter().filter(|(index, _)| is_open(*index));
                    all.map(|(index, space)| bytes(*space) / log_dirs.sharer_count(*index))
                        .sum()
                };
                let used_bytes = total(|space| space.used_bytes);
                let total_bytes = total(FileSystemSpace::total_bytes);
                healing.set_report(DiskReport::new(total_bytes, used_bytes, sizes));
            }
            // Raise the gauge if the metadata needs a remote store and none is configured. If one is configured, its identity check sets the gauge.
            if self.context.store().is_none() {
                let is_needed = self.context.committed_image().needs_store();
                self.context
                    .metrics()
                    .set_gauge(Gauge::RemoteStoreUnusable, is_needed.into());
            }
            if round.is_multiple_of(FILE_CHECK_INTERVAL) {
                self.count_set_aside_files().await;
                for (index, space) in spaces {
                    deletion_reserve::restore(log_dirs.get(index), space).await;
                }
                // Save the table that maps replicas to log directories. Deletions and cancelled moves change that table without waiting for a save.
                let _repeated_later = log_dirs.save().await;
            }
            executor::sleep_at_most(Duration::from_millis(DISK_GUARD_MS)).await;
        }
    }

    /// Measures the space of each log directory in use. Leaves out the directories that could not be measured.
    async fn measure(&self) -> Vec<(LogDirIndex, FileSystemSpace)> {
        let log_dirs = self.context.log_dirs();
        if log_dirs.has_table() {
            let all = log_dirs.clone();
            blocking::run(move || all.all().iter().for_each(|dir| all.check_present(dir))).await;
        }
        let mut spaces = Vec::new();
        for (index, _) in log_dirs.in_use() {
            let space = self.writers[index.position()].check_space().await;
            spaces.extend(space.map(|space| (index, space)));
        }
        spaces
    }

    fn publish(&self) {
        let (log_dirs, metrics) = (self.context.log_dirs(), self.context.metrics());
        metrics.record_log_dirs(log_dirs.statuses(&self.context.config()));
        let spaces = log_dirs.in_use().map(|(_, log_dir)| log_dir.space());
        if let Some(fullest) = spaces.max_by(|a, b| a.used_ratio().total_cmp(&b.used_ratio())) {
            metrics.record_directory(fullest);
        }
    }

    /// Updates the gauge of the files in `__set_aside/`. After an error the gauge keeps its value.
    async fn count_set_aside_files(&self) {
        let log_dirs = self.context.log_dirs().clone();
        let count = move || -> std::io::Result<u64> {
            let all = log_dirs.in_use();
            all.map(|(_, dir)| set_aside::file_count(dir.path())).sum()
        };
        if let Ok(count) = blocking::run(count).await {
            self.context
                .metrics()
                .set_gauge(Gauge::SetAsideFiles, count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition_error::PartitionError;
    use crate::test_shard::TestShard;
    use corelog_writer::disk_guard::Room;

    #[test]
    fn produce_is_refused_while_the_disk_is_full_and_accepted_again_afterwards() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let _watch = executor::spawn_local(
                DiskWatch::new(&shard.parts.context, &shard.parts.writers).run(async || Vec::new()),
            );
            shard.disk.set_full(true);
            shard.pass(1).await;
            assert!(matches!(
                shard.produce(&partition, 10).await,
                Err(PartitionError::NoRoom(Room::Full))
            ));
            shard.disk.set_full(false);
            shard.pass(1).await;
            shard.produce(&partition, 10).await.unwrap();
        });
    }
}
