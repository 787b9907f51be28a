//! The leader epochs that a full scan finds in a compacted log.

use corelog_base::model::{LeaderEpoch, Offset, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_storage::leader_epochs::LEADER_EPOCHS_FILE;
use corelog_storage::shorthands::recover;

use crate::recovery::writer::{RULES, log_name, partition};

/// Recovers a log without a checkpoint that has offset 2 of epoch 1 and offset 9 of epoch 4. Returns its epoch file.
fn recovered_epochs(stored: Option<&str>) -> String {
    let dir = tempfile::tempdir().unwrap();
    let batches = [(1, 2), (4, 9)].map(|(epoch, offset)| {
        BatchBuilder::new()
            .base_offset(Offset(offset))
            .leader_epoch(LeaderEpoch(epoch))
            .record(TimestampMs(1), Some(b"key"), Some(b"value"))
            .build()
    });
    std::fs::write(dir.path().join(log_name(Offset(0))), batches.concat()).unwrap();
    std::fs::write(dir.path().join(log_name(Offset(10))), []).unwrap();
    let file = dir.path().join(LEADER_EPOCHS_FILE);
    if let Some(stored) = stored {
        std::fs::write(&file, stored).unwrap();
    }
    let recovered = recover(dir.path(), partition(), &RULES).unwrap();
    assert!(recovered.distrust.is_some());
    std::fs::read_to_string(file).unwrap()
}

#[test]
fn a_full_scan_keeps_the_stored_epochs_that_start_in_compaction_gaps() {
    let stored = "0\n4\n0 0\n1 2\n3 5\n4 7\n";
    assert_eq!(recovered_epochs(Some(stored)), stored);
}

#[test]
fn an_epoch_without_a_plausible_stored_start_begins_at_its_first_batch() {
    let contradicted = "0\n2\n4 1\n5 8\n";
    for stored in [None, Some("damaged"), Some(contradicted)] {
        assert_eq!(recovered_epochs(stored), "0\n2\n1 2\n4 9\n", "{stored:?}");
    }
}
