//! Tests of checkpoints and of idle partitions.

use super::fixture::{TestWriter, batch};
use crate::error::WriteError;
use corelog_base::model::Offset;
use corelog_io::fs;

#[test]
fn a_checkpoint_on_a_full_disk_backs_off_and_succeeds_later() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.produce(&partition, 100).await.unwrap();
        let checkpoint = || test.writer.checkpointer.checkpoint(&partition);
        test.disk.set_full(true);
        assert!(matches!(checkpoint().await, Err(WriteError::Checkpoint(_))));
        assert!(
            !partition
                .checkpoints()
                .may_begin(test.writer.context.clock().monotonic())
        );
        test.disk.set_full(false);
        checkpoint().await.unwrap();
        assert!(!partition.needs_checkpoint());
    });
}

#[test]
fn an_idle_partition_is_checkpointed_and_releases_its_space_and_files() {
    TestWriter::run(async |test| {
        let (partition, _untouched) = (test.open("t", &[]), test.open("u", &[]));
        let activity = &test.writer.activity;
        test.produce(&partition, 100).await.unwrap();
        activity.maintain().await;
        assert_eq!(activity.active().len(), 1);
        for _ in 0..2 {
            test.pass(40).await;
            activity.maintain().await;
        }
        assert!(activity.active().is_empty() && !partition.needs_checkpoint());
        assert!(test.writer.context.files().is_empty());
        let path = partition.replica().log().segment_path(Offset(0));
        assert_eq!(
            fs::metadata(path).unwrap().size_bytes(),
            batch(100).len() as u64
        );
        test.produce(&partition, 100).await.unwrap();
    });
}
