//! Measures the log directory's file system periodically, to notice deletions and the writes of other programs. One shard does this for the
//! whole broker, makes the disk report when the controller asks for one, and reports a missing remote store.

use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::upkeep::deletion_reserve;
use corelog_base::metrics::Gauge;
use corelog_base::model::TopicPartition;
use corelog_io::{blocking, executor};
use corelog_peer::DiskReport;
use corelog_storage::set_aside;
use corelog_writer::Writer;

/// How often the log directory's file system is looked at.
const DISK_GUARD_MS: u64 = 500;

/// The set-aside files are counted, and the reserve for deletions is refilled, at one in this many measurements.
const FILE_CHECK_INTERVAL: u64 = 10;

/// How long a report waits for the other shards. The disk guard is not refreshed meanwhile.
const SIZES_WAIT_MAX: Duration = Duration::from_millis(500);

pub struct DiskWatch {
    context: Rc<ShardContext>,
    writer: Rc<Writer>,
}

impl DiskWatch {
    pub fn new(context: &Rc<ShardContext>, writer: &Rc<Writer>) -> Self {
        Self {
            context: context.clone(),
            writer: writer.clone(),
        }
    }

    /// Runs as long as the shard does. `replica_sizes` collects the sizes of the replicas of all shards.
    pub async fn run(self, replica_sizes: impl AsyncFn() -> Vec<(TopicPartition, u64)>) {
        let healing = self.context.cluster().healing();
        for round in 0_u64.. {
            let space = self.writer.check_space().await;
            if let Some(space) = space
                && healing.wants_report()
                && let Ok(sizes) = executor::timeout(SIZES_WAIT_MAX, replica_sizes()).await
            {
                healing.set_report(DiskReport::new(
                    space.total_bytes(),
                    space.used_bytes,
                    sizes,
                ));
            }
            // With a store, the identity check sets this gauge.
            if self.context.store().is_none() {
                let is_needed = self.context.committed_image().needs_store();
                self.context
                    .metrics()
                    .set_gauge(Gauge::RemoteStoreUnusable, is_needed.into());
            }
            if round.is_multiple_of(FILE_CHECK_INTERVAL) {
                self.count_set_aside_files().await;
                if let Some(space) = space {
                    deletion_reserve::refill(&self.context, space).await;
                }
            }
            executor::sleep(Duration::from_millis(DISK_GUARD_MS)).await;
        }
    }

    /// After an error the gauge keeps its value.
    async fn count_set_aside_files(&self) {
        let log_dir = self.context.log_dir().path().to_owned();
        if let Ok(count) = blocking::run(move || set_aside::file_count(&log_dir)).await {
            self.context
                .metrics()
                .set_gauge(Gauge::SetAsideFiles, count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::PartitionError;
    use crate::test_shard::TestShard;
    use corelog_writer::disk_guard::Room;

    #[test]
    fn produce_is_refused_while_the_disk_is_full_and_taken_again_after() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[]).await;
            let _watch = executor::spawn_local(
                DiskWatch::new(&shard.parts.context, &shard.parts.writer).run(async || Vec::new()),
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
