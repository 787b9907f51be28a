//! Tests of the limits on preallocated space.

use std::rc::Rc;
use std::time::Duration;

use super::fixture::{TestWriter, stored_offsets};
use super::owner::TestPartition;
use crate::disk_guard::Room;
use crate::error::WriteError;
use crate::partition::OpenPartition;
use crate::preallocation::BASE_BYTES;
use corelog_base::model::limits::PREPARE_STEP_BYTES_MIN;
use corelog_io::disk::FileSystemSpace;
use corelog_io::{executor, fs};

const MIB: u64 = 1 << 20;
const LARGE_SEGMENTS: (&str, &str) = ("segment.bytes", "1073741824");

/// The partition's preallocated but unused bytes, computed from the lengths of its files.
fn unused_bytes(partition: &OpenPartition) -> u64 {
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

async fn produce_mib(test: &TestWriter, partition: &Rc<TestPartition>, mib: u64) {
    for _ in 0..4 * mib {
        test.produce(partition, MIB as usize / 4).await.unwrap();
    }
}

fn space(test: &TestWriter) -> FileSystemSpace {
    FileSystemSpace::of(test.writer.context.log_dir().path()).unwrap()
}

#[test]
fn a_partition_preallocates_at_most_a_quarter_of_its_log_plus_a_small_amount() {
    TestWriter::run(async |test| {
        for segment_bytes in ["1048576", "4194304", "1073741824"] {
            let settings = [("segment.bytes", segment_bytes)];
            let partition = test.open(segment_bytes, &settings);
            for _ in 0..60 {
                test.produce(&partition, 150_000).await.unwrap();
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
    TestWriter::run(async |test| {
        let mut partitions = Vec::new();
        for name in ["a", "b", "c"] {
            partitions.push(test.open(name, &[LARGE_SEGMENTS]));
        }
        test.disk.set_free_bytes(24 * MIB);
        test.writer.check_space().await;
        // Track the highest disk usage, because space may be released right after the allocation that made the disk guard refuse writes.
        let mut used_ratio = 0.0;
        for partition in partitions.iter().cycle() {
            if let Err(why) = test.produce(partition, 100_000).await {
                assert!(matches!(why, WriteError::NoRoom(Room::Reserve)), "{why}");
                break;
            }
            used_ratio = space(&test).used_ratio().max(used_ratio);
            test.writer.preallocation.release_excess().await;
        }
        let used_ratio = space(&test).used_ratio().max(used_ratio);
        assert!((0.95..0.98).contains(&used_ratio), "{used_ratio}");
        let unused_bytes: u64 = partitions
            .iter()
            .map(|partition| unused_bytes(partition))
            .sum();
        assert!(unused_bytes < MIB / 2, "{unused_bytes}");
    });
}

#[test]
fn an_active_partition_releases_its_space_and_its_spare_when_the_disk_fills() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[("segment.bytes", "16777216")]);
        produce_mib(&test, &partition, 12).await;
        test.pass(1).await;
        assert!(unused_bytes(&partition) > MIB);
        test.disk.set_full(true);
        test.writer.check_space().await;
        test.writer.preallocation.release_excess().await;
        assert!(unused_bytes(&partition) < PREPARE_STEP_BYTES_MIN);
        assert!(space(&test).free_bytes > MIB);

        test.disk.set_full(false);
        test.writer.check_space().await;
        produce_mib(&test, &partition, 1).await;
        partition.writer.checkpoint().await.unwrap();
        assert_eq!(stored_offsets(&partition), Vec::from_iter(0..52));
    });
}

#[test]
fn a_log_that_retention_has_shortened_releases_its_excess() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[("segment.bytes", "8388608")]);
        produce_mib(&test, &partition, 16).await;
        let base = partition.replica().log().active().base_offset();
        test.pass(1).await;
        partition.replica_mut().log_mut().plan_start(base);
        partition.replica_mut().log_mut().drop_below(base);
        assert!(partition.preallocated_bytes() > MIB);
        test.writer.preallocation.release_excess().await;
        assert!(partition.preallocated_bytes() < MIB / 2);
    });
}
