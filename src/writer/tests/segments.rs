//! Tests of creating and sealing segments.

use super::fixture::{TestWriter, file_count, stored_checkpoint};
use crate::disk_guard::Room;
use crate::error::WriteError;
use crate::partition::preparation::Spare;
use corelog_base::model::Offset;
use corelog_base::model::limits::PREPARE_STEP_BYTES_MIN;
use corelog_io::fs;

#[test]
fn a_full_disk_refuses_a_batch_before_it_has_an_offset() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.disk.set_full(true);
        assert!(matches!(
            test.produce(&partition, 100).await,
            Err(WriteError::DiskFull(_))
        ));
        assert_eq!(test.writer.context.log_dir().room(), Room::Full);
        test.disk.set_full(false);
        test.writer.check_space().await;
        assert_eq!(test.produce(&partition, 100).await.unwrap(), Offset(0));
    });
}

#[test]
fn a_half_full_segment_has_a_spare_so_that_its_roll_needs_no_space() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        // Grow the log first: the preallocation limit of a shorter log is too small for a spare file that holds a batch of this size.
        test.fill_segments(&partition, 12).await;
        assert!(matches!(partition.preparation().spare(), Spare::Ready(_)));
        test.disk.set_full(true);
        test.fill_segments(&partition, 1).await;
        assert_eq!(file_count(&partition, ".log"), 13);
    });
}

#[test]
fn a_small_segment_that_is_rolled_for_its_age_is_followed_by_little_space() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[("segment.ms", "1000")]);
        test.produce(&partition, 10).await.unwrap();
        test.pass(2).await;
        test.produce(&partition, 10).await.unwrap();
        let path = partition.replica().log().segment_path(Offset(1));
        assert_eq!(
            fs::metadata(path).unwrap().size_bytes(),
            PREPARE_STEP_BYTES_MIN
        );
    });
}

#[test]
fn a_full_segment_is_truncated_to_its_batches_and_the_recovery_point_leaves_it() {
    TestWriter::run(async |test| {
        let partition = test.open("t", &[]);
        test.fill_segments(&partition, 2).await;
        let sealed = partition
            .replica()
            .log()
            .sealed()
            .find(Offset(0))
            .cloned()
            .unwrap();
        assert_eq!(
            fs::metadata(sealed.path()).unwrap().size_bytes(),
            sealed.size().0
        );
        assert_eq!(file_count(&partition, "00.timeindex"), 1);
        assert_eq!(
            stored_checkpoint(&partition).recovery_point.segment,
            Offset(1)
        );
    });
}
