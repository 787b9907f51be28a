use super::*;
use crate::journal::overlay::PartitionOverlay;
use crate::loss_marks::LossMark;
use crate::recovery::crash::Crash;
use crate::recovery::recover::{Repair, recover_after};
use crate::verify::verify_partition;

const ONLY_REPLICA: Repair = Repair::Salvage {
    lost_entries: None,
    remote_end: None,
};

const SECTOR: usize = SECTOR_BYTES as usize;

#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    end: i64,
    is_set_aside: bool,
    is_reported_by_verify: bool,
}

impl TestLog {
    /// Two segments of six batches, as a running broker leaves them.
    fn active(value_bytes: usize) -> Self {
        let log = Self::unsynced(vec![data(&vec![7; value_bytes]); 12], 6);
        [0, 6]
            .into_iter()
            .for_each(|segment| log.resize(segment, 4 * PAGE_BYTES));
        log
    }

    fn after_power_loss(&self, synced_end: i64, repair: Repair) -> Outcome {
        let crash = Crash::PowerLoss {
            synced_end: Offset(synced_end),
        };
        let mut overlay = PartitionOverlay::default();
        overlay.crash = crash;
        let verified = verify_partition(&self.dir(), overlay, true).unwrap();
        let recovered = recover_after(crash, &self.dir(), PARTITION, &RULES, repair).unwrap();
        Outcome {
            end: recovered.log_end_offset.0,
            is_set_aside: self.set_aside_count() > 0,
            is_reported_by_verify: !verified.problems.is_empty(),
        }
    }
}

/// Journal replay writes the later batches again, so the zeros end with the batch or with its sector.
#[test]
fn a_lost_unsynced_sector_ends_the_log_without_a_report() {
    for value_bytes in (20..1_100).step_by(7) {
        for (lacks_start, repair) in [
            (true, ONLY_REPLICA),
            (false, ONLY_REPLICA),
            (true, Repair::FromLeader),
        ] {
            let log = TestLog::active(value_bytes);
            let (_, start, batch) = &log.batches[3];
            let first_bytes = batch.len().min(SECTOR - start % SECTOR);
            let last_from = ((start + batch.len() - 1) / SECTOR * SECTOR).saturating_sub(*start);
            let lost = if lacks_start {
                0..first_bytes
            } else {
                last_from..batch.len()
            };
            if batch[lost.clone()].iter().all(|byte| *byte == 0) {
                continue;
            }
            log.damage(3, |bytes| bytes[lost.clone()].fill(0));
            let quiet = Outcome {
                end: 3,
                is_set_aside: false,
                is_reported_by_verify: false,
            };
            assert_eq!(
                log.after_power_loss(3, repair),
                quiet,
                "{value_bytes} bytes, {lost:?}"
            );
            assert_eq!(LossMark::list(&log.dir()).unwrap(), []);
        }
    }
}

#[test]
fn zeros_below_the_synced_end_and_a_flipped_bit_above_it_are_damage() {
    let zero: fn(&mut [u8]) = |bytes| bytes[..SECTOR].fill(0);
    let flip: fn(&mut [u8]) = |bytes| bytes[300] ^= 1;
    for (synced_end, change) in [(12, zero), (0, flip)] {
        for (repair, end) in [(ONLY_REPLICA, 12), (Repair::FromLeader, 3)] {
            let log = TestLog::active(700);
            log.damage(3, change);
            let reported = Outcome {
                end,
                is_set_aside: true,
                is_reported_by_verify: true,
            };
            assert_eq!(log.after_power_loss(synced_end, repair), reported);
        }
    }
}

#[test]
fn a_salvage_skips_the_synced_offsets_that_a_log_lacks_and_leaves_a_mark() {
    let log = TestLog::active(700);
    log.erase(11);
    assert_eq!(log.after_power_loss(12, ONLY_REPLICA).end, 12);
    let marks = LossMark::list(&log.dir()).unwrap();
    assert!(matches!(marks[..], [LossMark::Damage(_)]), "{marks:?}");
}
