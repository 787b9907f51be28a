//! Stores the high watermarks of replicated partitions within `replica.high.watermark.checkpoint.interval.ms`.
//!
//! A restarted leader below `min.insync.replicas` cannot advance its high watermark, so it serves only up to the stored high watermark.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::table::PartitionTable;
use corelog_io::{blocking, executor};
use corelog_metadata::Partition;
use corelog_storage::high_watermarks::{self, StoredHighWatermark};
use corelog_writer::log_dir::LogDir;

/// How often the saver runs in each checkpoint interval. A new high watermark waits up to one round to be collected on its shard, and one more to be
/// written to disk by the first shard. The rest of the interval allows for sending the high watermark to the followers, and for the disk write.
const ROUNDS_PER_INTERVAL: u32 = 5;

/// The shortest time between two saves of the high watermarks. Saving more often would only keep the disk busy.
const ROUND_MIN: Duration = Duration::from_millis(20);

pub struct HighWatermarkSaver {
    context: Rc<ShardContext>,
    table: Rc<PartitionTable>,
}

impl HighWatermarkSaver {
    pub fn new(context: &Rc<ShardContext>, table: &Rc<PartitionTable>) -> Self {
        Self {
            context: context.clone(),
            table: table.clone(),
        }
    }

    /// Runs until the shard stops. No final save is needed, because stopping checkpoints every partition.
    pub async fn run(self) {
        let interval_ms = self.context.config().replication.high_watermark_interval_ms;
        let round = (Duration::from_millis(interval_ms) / ROUNDS_PER_INTERVAL).max(ROUND_MIN);
        loop {
            executor::sleep_at_most(round).await;
            let all = self.context.log_dirs().all();
            if self.context.is_stopping() || all.iter().all(|dir| dir.failure().is_some()) {
                return;
            }
            self.collect().await;
            if self.context.is_first() {
                for (_, log_dir) in self.context.log_dirs().in_use() {
                    self.save(log_dir).await;
                }
            }
        }
    }

    async fn collect(&self) {
        let mut entries = BTreeMap::<_, Vec<_>>::new();
        for partition in self.table.all() {
            if partition.replication().is_replicated() && !partition.is_gone() {
                let replica = partition.replica();
                let entry =
                    StoredHighWatermark::new(replica.committed_mark(), replica.log().epochs());
                let of_directory = entries.entry(partition.log_dir_index()).or_default();
                of_directory.push((partition.id(), entry));
            }
            executor::yield_if_needed().await;
        }
        for (index, entries) in entries {
            let log_dir = self.context.log_dirs().get(index);
            log_dir.high_watermarks().update(&entries);
        }
    }

    async fn save(&self, log_dir: &LogDir) {
        let image = self.context.newest_image();
        let shared = log_dir.high_watermarks();
        let is_assigned = |state: &Partition| state.replicas.contains(&self.context.me());
        let exists = |id| image.partition(id).is_some_and(is_assigned);
        let Some(all) = shared.take_unsaved(exists) else {
            return;
        };
        let path = log_dir.path().to_owned();
        if let Err(error) = blocking::run(move || high_watermarks::write(&path, &all)).await {
            shared.on_save_failed();
            if error.is_disk_failure() {
                log_dir.fail(&error);
            } else {
                tracing::warn!(%error, "cannot store the high watermarks; retrying");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosted::partition::HostedPartition;
    use crate::partition_error::PartitionError;
    use crate::test_shard::TestShard;
    use corelog_base::model::{NodeId, Offset};
    use corelog_io::{atomic_file, fs};
    use corelog_storage::high_watermarks::HIGH_WATERMARKS_FILE;

    /// Creates a partition with two replicas, of which only the leader is in the ISR.
    async fn replicated(shard: &TestShard, name: &str) -> Rc<HostedPartition> {
        let partition = shard.create(name, &[("min.insync.replicas", "1")]).await;
        shard
            .change_partition(&partition, |state| state.replicas.push(NodeId(2)))
            .await;
        partition
    }

    async fn append(shard: &TestShard, partition: &HostedPartition, count: usize, bytes: usize) {
        shard.parts.context.grant_lease();
        for _ in 0..count {
            let _ack = shard.produce(partition, bytes);
            shard.pass(1).await;
        }
    }

    async fn save(shard: &TestShard) {
        let saver = HighWatermarkSaver::new(&shard.parts.context, &shard.parts.table);
        saver.collect().await;
        saver.save(shard.parts.context.log_dir()).await;
    }

    fn reopened(shard: &TestShard, before: &HostedPartition) -> Rc<HostedPartition> {
        shard.parts.table.get(before.id()).unwrap()
    }

    fn high_watermark(shard: &TestShard, before: &HostedPartition) -> i64 {
        reopened(shard, before).replica().high_watermark().0
    }

    #[test]
    fn a_killed_leader_serves_what_was_acknowledged_and_nothing_more() {
        TestShard::run(async |mut shard| {
            for (name, bytes, unacknowledged_count, is_checkpointed) in [
                ("at-the-end", 10, 0, false),
                ("within-a-segment", 10, 2, false),
                ("below-the-recovery-point", 10, 2, true),
                ("between-segments", TestShard::LARGE_BYTES, 2, false),
            ] {
                let partition = replicated(&shard, name).await;
                append(&shard, &partition, 3, bytes).await;
                shard.add_silent_follower(&partition).await;
                append(&shard, &partition, unacknowledged_count, bytes).await;
                if is_checkpointed {
                    let checkpoint = partition.checkpoint();
                    checkpoint.await.unwrap();
                }
                let saver = HighWatermarkSaver::new(&shard.parts.context, &shard.parts.table);
                let _running = executor::timeout(Duration::from_secs(5), saver.run()).await;
                shard = shard.restart_after_kill().await;
                assert_eq!(high_watermark(&shard, &partition), 3, "{name}");
                // The stored high watermark survives a run of the broker in which the high watermark does not move.
                append(&shard, &reopened(&shard, &partition), 1, 10).await;
                save(&shard).await;
                shard = shard.restart_after_kill().await;
                assert_eq!(high_watermark(&shard, &partition), 3, "{name}");
            }
        });
    }

    #[test]
    fn an_entry_from_before_a_truncation_does_not_cover_the_records_that_replaced_its_own() {
        TestShard::run(async |shard| {
            let partition = replicated(&shard, "t").await;
            append(&shard, &partition, 3, 10).await;
            shard.add_silent_follower(&partition).await;
            save(&shard).await;
            let (parts, lock) = (&shard.parts, shard.parts.hosting.lock().await);
            parts.roles.resign(&partition, &PartitionError::NotLeader);
            let truncated = parts.truncator.truncate_to(&partition, Offset(1), &lock);
            truncated.await.unwrap();
            drop(lock);
            let partition = reopened(&shard, &partition);
            shard.elect(&partition, Some(TestShard::NODE)).await;
            let mut shard = shard;
            // The log ends below the stored high watermark, at it, and above it.
            for end in 2..5 {
                append(&shard, &reopened(&shard, &partition), 1, 10).await;
                shard = shard.restart_after_kill().await;
                let log_end = reopened(&shard, &partition).replica().log_end();
                assert_eq!(log_end.offset, Offset(end));
                assert_eq!(high_watermark(&shard, &partition), 1);
            }
        });
    }

    #[test]
    fn a_recreated_topic_does_not_inherit_the_entry_of_the_deleted_one() {
        TestShard::run(async |shard| {
            let deleted = replicated(&shard, "t").await;
            append(&shard, &deleted, 3, 10).await;
            save(&shard).await;
            shard.delete(&deleted).await;
            let partition = replicated(&shard, "t").await;
            shard.add_silent_follower(&partition).await;
            append(&shard, &partition, 3, 10).await;
            let shard = shard.restart_after_kill().await;
            assert_eq!(high_watermark(&shard, &partition), 0);
            save(&shard).await;
            let stored = high_watermarks::read(shard.parts.context.log_dir().path()).unwrap();
            assert!(stored.keys().eq([&partition.id()]));
        });
    }

    #[test]
    fn the_file_is_updated_on_a_full_disk_and_created_when_space_returns() {
        TestShard::run(async |shard| {
            let partition = replicated(&shard, "t").await;
            let stored = || {
                let all = high_watermarks::read(shard.parts.context.log_dir().path()).unwrap();
                all.get(&partition.id()).map(|it| it.mark.offset.0)
            };
            for (append_count, is_full, expected) in
                [(1, true, None), (0, false, Some(1)), (2, true, Some(3))]
            {
                append(&shard, &partition, append_count, 10).await;
                shard.disk.set_full(is_full);
                save(&shard).await;
                assert_eq!(stored(), expected);
            }
            assert!(partition.check_usable().is_ok());
        });
    }

    #[test]
    fn a_torn_or_missing_file_leaves_the_high_watermark_of_the_partition_checkpoint() {
        TestShard::run(async |shard| {
            let partition = replicated(&shard, "t").await;
            append(&shard, &partition, 1, 10).await;
            let checkpoint = partition.checkpoint();
            checkpoint.await.unwrap();
            append(&shard, &partition, 2, 10).await;
            shard.add_silent_follower(&partition).await;
            save(&shard).await;
            let log_dir = shard.parts.context.log_dir().path();
            let path = log_dir.join(HIGH_WATERMARKS_FILE);
            atomic_file::replace(&path, &fs::read(&path).unwrap()[..40]).unwrap();
            let shard = shard.restart_after_kill().await;
            assert_eq!(high_watermark(&shard, &partition), 1);
            atomic_file::remove(&path).unwrap();
            assert_eq!(
                high_watermark(&shard.restart_after_kill().await, &partition),
                1
            );
        });
    }
}
