//! Tests of `flush.ms` and of failed syncs.

use super::fixture::TestWriter;
use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use corelog_io::disk::{LogFile, OpenMode};
use corelog_io::simulation::DiskFaults;

fn synced(partition: &OpenPartition) -> i64 {
    partition.replica().log().marks().durable_synced().offset.0
}

#[test]
fn a_round_takes_what_is_due_or_half_due_and_leaves_the_rest() {
    TestWriter::run(async |test| {
        let mut partitions = Vec::new();
        for flush_ms in ["10000", "15000", "60000"] {
            let partition = test.open(flush_ms, &[("flush.ms", flush_ms)]);
            test.produce(&partition, 100).await.unwrap();
            partitions.push(partition);
        }
        for (wait_s, expected) in [(8, [0, 0, 0]), (2, [1, 1, 0])] {
            test.pass(wait_s).await;
            test.writer.syncer.sync_what_is_due();
            test.pass(1).await;
            assert!(
                partitions
                    .iter()
                    .map(|partition| synced(partition))
                    .eq(expected)
            );
        }
        let are_due = partitions
            .iter()
            .map(|partition| partition.places().due(Deadline::Sync).is_some());
        assert!(are_due.eq([false, false, true]));
    });
}

#[test]
fn a_shorter_flush_ms_holds_for_what_is_written_already() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[("flush.ms", "9223372036854775807")]);
        test.produce(&partition, 100).await.unwrap();
        partition
            .writer
            .set_config(test.topic_config(&[("flush.ms", "0")]));
        test.writer.syncer.sync_what_is_due();
        partition
            .until(|partition| synced(partition) == 1)
            .await
            .unwrap();
    });
}

#[test]
fn a_failed_sync_also_fails_concurrent_and_later_syncs_of_its_segment() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 100).await.unwrap();
        let path = partition.replica().log().active().path().to_owned();
        let file = LogFile::open(&path, OpenMode::Existing).await.unwrap();
        test.disk.set_faults(DiskFaults {
            sync_fails: 1.0,
            ..DiskFaults::default()
        });
        // The device fails only the first call.
        let sync = async || {
            file.fdatasync().await.unwrap_err();
            test.disk.set_faults(DiskFaults::default());
        };
        futures_lite::future::zip(sync(), sync()).await;
        sync().await;
    });
}
