//! Limits how much preallocated space a partition may hold, and releases the excess.
//!
//! The limit covers the unused end of the active segment and the spare file. It is the smaller of:
//! - a quarter of the partition's log plus `BASE_BYTES`;
//! - an equal share, among the active partitions, of half the space left below `log.dirs.high.watermark`.
//!
//! The second term falls to zero as the disk fills, so the disk guard trips on records and not on preallocated space.

use std::rc::Rc;
use std::time::Duration;

use crate::context::ShardContext;
use crate::hosted::directory::DirectoryLock;
use crate::hosted::partition::HostedPartition;
use crate::write::activity::Activity;
use crate::write::space_check::check_space;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::PREPARE_STEP_BYTES_MIN;
use corelog_io::executor;
use corelog_io::turns::Turns;

/// What an active partition may preallocate on top of a quarter of its log.
const BASE_BYTES: u64 = 256 * 1024;

/// How often the active partitions are compared with their limits.
const RELEASE_INTERVAL: Duration = Duration::from_millis(250);

pub struct Preallocation {
    context: Rc<ShardContext>,
    activity: Rc<Activity>,
    /// Allocations that exhaust the guard's budget together share one measurement.
    checks: Turns,
}

impl Preallocation {
    pub fn new(context: &Rc<ShardContext>, activity: &Rc<Activity>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            activity: activity.clone(),
            checks: Turns::default(),
        })
    }

    pub fn limit_bytes(&self, partition: &HostedPartition) -> u64 {
        let of_log_bytes = partition.replica().log().size_bytes() / 4 + BASE_BYTES;
        // Partitions are spread evenly, so this shard's count stands for the others'.
        let active_count = self.activity.active_count().max(1) as u64
            * u64::from(self.context.router().shard_count());
        of_log_bytes.min(self.context.log_dir().guard().headroom_bytes() / 2 / active_count)
    }

    /// Completes when the disk guard is recent enough to judge an allocation of `bytes`. The limits may have changed by then.
    pub async fn refresh_guard(&self, bytes: u64) {
        let guard = self.context.log_dir().guard();
        if guard.budget_covers(bytes) {
            return;
        }
        let _turn = self.checks.take().await;
        if !guard.budget_covers(bytes) {
            check_space(&self.context).await;
        }
    }

    /// Runs as long as the shard does.
    pub async fn run(self: Rc<Self>) {
        loop {
            executor::sleep(RELEASE_INTERVAL).await;
            self.release_excess().await;
        }
    }

    /// Limits fall when the disk fills, when more partitions become active, and when retention shortens a log.
    async fn release_excess(&self) {
        for partition in self.activity.active() {
            let limit_bytes = self.limit_bytes(&partition);
            // The slack keeps a limit that wavers from causing a truncation and an allocation in alternation.
            let is_over =
                partition.preallocated_bytes() > limit_bytes * 3 / 2 + PREPARE_STEP_BYTES_MIN;
            if is_over
                && !partition.preparation().is_running()
                && partition.check_usable().is_ok()
                && !self.context.is_stopping()
                && let Some(turn) = partition.directory().try_lock()
            {
                self.release(&partition, limit_bytes, &turn).await;
            }
            executor::yield_if_needed().await;
        }
    }

    async fn release(&self, partition: &HostedPartition, kept_bytes: u64, turn: &DirectoryLock) {
        let end = partition.replica().log().active().size();
        // Rounded up, because writes in flight cover whole pages.
        let kept = FilePosition((end.0 + kept_bytes).next_multiple_of(PREPARE_STEP_BYTES_MIN));
        self.activity.release_space(partition, kept, turn).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{DeleteBefore, PartitionError};
    use crate::disk_guard::Room;
    use crate::test_shard::TestShard;
    use corelog_io::disk::FileSystemSpace;
    use corelog_io::fs;

    const MIB: u64 = 1 << 20;
    const LARGE_SEGMENTS: (&str, &str) = ("segment.bytes", "1073741824");

    /// By the lengths of its files.
    fn unused_bytes(partition: &HostedPartition) -> u64 {
        let paths = fs::read_dir(partition.directory().path()).unwrap();
        let file_bytes: u64 = paths
            .map(|entry| entry.unwrap().path())
            .filter(|path| {
                path.extension()
                    .is_some_and(|end| end == "log" || end == "tmp")
            })
            .map(|path| fs::metadata(path).unwrap().size_bytes())
            .sum();
        file_bytes - partition.replica().log().size_bytes()
    }

    async fn produce_mib(shard: &TestShard, partition: &HostedPartition, mib: u64) {
        for _ in 0..4 * mib {
            shard.produce(partition, MIB as usize / 4).await.unwrap();
        }
    }

    fn space(shard: &TestShard) -> FileSystemSpace {
        FileSystemSpace::of(shard.parts.context.log_dir().path()).unwrap()
    }

    #[test]
    fn a_partition_preallocates_at_most_a_quarter_of_its_log_plus_a_small_amount() {
        TestShard::run(async |shard| {
            for segment_bytes in ["1048576", "4194304", "1073741824"] {
                let settings = [("segment.bytes", segment_bytes)];
                let partition = shard.create(segment_bytes, &settings).await;
                for _ in 0..60 {
                    shard.produce(&partition, 150_000).await.unwrap();
                    executor::sleep(Duration::from_millis(500)).await;
                    let log_bytes = partition.replica().log().size_bytes();
                    let unused_bytes = unused_bytes(&partition);
                    assert!(
                        unused_bytes <= log_bytes / 4 + BASE_BYTES + PREPARE_STEP_BYTES_MIN,
                        "{unused_bytes} for a log of {log_bytes} in segments of {segment_bytes}"
                    );
                }
            }
        });
    }

    #[test]
    fn the_guard_trips_at_its_mark_without_a_periodic_check_and_on_records_alone() {
        TestShard::run(async |shard| {
            let mut partitions = Vec::new();
            for name in ["a", "b", "c"] {
                partitions.push(shard.create(name, &[LARGE_SEGMENTS]).await);
            }
            shard.disk.set_free_bytes(24 * MIB);
            check_space(&shard.parts.context).await;
            // A release can follow the allocation that trips the guard, so the highest usage counts.
            let mut used_ratio = 0.0;
            for partition in partitions.iter().cycle() {
                if let Err(why) = shard.produce(partition, 100_000).await {
                    assert!(
                        matches!(why, PartitionError::NoRoom(Room::Reserve)),
                        "{why}"
                    );
                    break;
                }
                used_ratio = space(&shard).used_ratio().max(used_ratio);
                shard.parts.preallocation.release_excess().await;
            }
            let used_ratio = space(&shard).used_ratio().max(used_ratio);
            assert!((0.95..0.98).contains(&used_ratio), "{used_ratio}");
            let unused_bytes: u64 = partitions.iter().map(|it| unused_bytes(it)).sum();
            assert!(unused_bytes < MIB / 2, "{unused_bytes}");
        });
    }

    #[test]
    fn an_active_partition_releases_its_space_and_its_spare_when_the_disk_fills() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("segment.bytes", "16777216")]).await;
            produce_mib(&shard, &partition, 12).await;
            shard.pass(1).await;
            assert!(unused_bytes(&partition) > MIB);
            shard.disk.set_full(true);
            check_space(&shard.parts.context).await;
            shard.parts.preallocation.release_excess().await;
            assert!(unused_bytes(&partition) < PREPARE_STEP_BYTES_MIN);
            assert!(space(&shard).free_bytes > MIB);

            shard.disk.set_full(false);
            check_space(&shard.parts.context).await;
            produce_mib(&shard, &partition, 1).await;
            assert_eq!(shard.offsets(&partition, 47).await.unwrap().len(), 5);
        });
    }

    #[test]
    fn a_log_that_retention_has_shortened_releases_its_excess() {
        TestShard::run(async |shard| {
            let partition = shard.create("t", &[("segment.bytes", "8388608")]).await;
            produce_mib(&shard, &partition, 16).await;
            let base = partition.replica().log().active().base_offset();
            let retention = &shard.parts.retention;
            let deleted = retention.delete_before(partition.id(), DeleteBefore::Offset(base));
            deleted.await.unwrap();
            shard.pass(1).await;
            assert!(partition.preallocated_bytes() > MIB);
            shard.parts.preallocation.release_excess().await;
            assert!(partition.preallocated_bytes() < MIB / 2);
        });
    }
}
