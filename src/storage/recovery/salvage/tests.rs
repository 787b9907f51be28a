mod power_loss;

use std::fs;
use std::path::PathBuf;

use super::*;
use crate::appender::{Appender, Urgency};
use crate::checkpoint::CHECKPOINT_FILE;
use crate::directory::partition_files::PartitionFiles;
use crate::recovery::recover::{Recovered, RecoveryError};
use crate::recovery::rules::RecoveryRules;
use crate::set_aside;
use crate::shorthands::{recover, recover_only_replica};
use corelog_base::model::limits::{PAGE_BYTES, SECTOR_BYTES};
use corelog_base::model::{
    CoordinatorEpoch, LogMark, Marker, PartitionIndex, ProducerEpoch, ProducerId, Sequence,
    TimestampMs, TopicId, TopicPartition, TransactionOutcome,
};
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::header::{Attributes, stamp};
use corelog_base::record::{RecordBatchHeader, marker};
use corelog_io::chunk::ChunkPool;
use corelog_io::fault_point::planned::{self, Fault};
use corelog_io::file_error::SYNC_LOG;

const PARTITION: TopicPartition = TopicPartition {
    topic: TopicId(uuid::Uuid::from_u128(7)),
    partition: PartitionIndex(0),
};

const RULES: RecoveryRules = RecoveryRules {
    index_interval_bytes: 100,
    now_ns: 0,
    may_lack_synced: true,
};

/// The names or suffixes of the files that a partition has besides its segments.
const STATE_FILES: [&str; 6] = [
    CHECKPOINT_FILE,
    ".producers",
    ".txnindex",
    ".index",
    ".timeindex",
    "leader-epoch-checkpoint",
];

/// A log whose batches have one offset each.
struct TestLog {
    log_dir: tempfile::TempDir,
    /// For each offset: the segment that holds its batch, the batch's position there, and its bytes.
    batches: Vec<(i64, usize, Vec<u8>)>,
}

fn data(value: &[u8]) -> Vec<u8> {
    BatchBuilder::new()
        .record(TimestampMs(1), None, Some(value))
        .build()
}

fn plain(count: usize) -> Vec<Vec<u8>> {
    vec![data(&[7; 700]); count]
}

/// Builds one batch for each word of `text`. `a` is a transactional batch of producer a, `a+` is its commit marker and `a-` its abort marker.
/// `.` is a non-transactional batch.
fn script(text: &str) -> Vec<Vec<u8>> {
    let mut sequences = BTreeMap::new();
    let batch = |word: &str| {
        let producer_id = ProducerId(word.as_bytes()[0].into());
        let outcome = match &word[1..] {
            _ if word == "." => return data(&[7; 200]),
            "+" => TransactionOutcome::Commit,
            "-" => TransactionOutcome::Abort,
            _ => {
                let sequence = sequences.entry(producer_id).or_insert(-1);
                *sequence += 1;
                return BatchBuilder::new()
                    .attributes(Attributes(0).with_transactional())
                    .producer(producer_id, ProducerEpoch(0), Sequence(*sequence))
                    .record(TimestampMs(1), None, Some(b"value"))
                    .build();
            }
        };
        let marker = Marker {
            producer_id,
            producer_epoch: ProducerEpoch(0),
            coordinator_epoch: CoordinatorEpoch(0),
            outcome,
        };
        marker::encode(&marker, TimestampMs(1))
    };
    text.split(' ').map(batch).collect()
}

impl TestLog {
    fn unsynced(batches: Vec<Vec<u8>>, per_segment: usize) -> Self {
        let log_dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
        let mut log = Self {
            log_dir: log_dir.unwrap(),
            batches: Vec::new(),
        };
        fs::create_dir(log.dir()).unwrap();
        let mut file = Vec::new();
        for (offset, mut batch) in batches.into_iter().enumerate() {
            if offset % per_segment == 0 {
                file.clear();
            }
            stamp(
                batch.first_chunk_mut().unwrap(),
                Offset(offset as i64),
                LeaderEpoch(3),
            );
            let segment = (offset - offset % per_segment) as i64;
            log.batches.push((segment, file.len(), batch.clone()));
            file.extend(batch);
            fs::write(log.path(segment), &file).unwrap();
        }
        log
    }

    /// A log of several segments with a checkpoint at its end, and all the files that a checkpoint refers to.
    fn checkpointed(batches: Vec<Vec<u8>>, per_segment: usize) -> Self {
        let log = Self::unsynced(batches, per_segment);
        let recovered = recover(&log.dir(), PARTITION, &RULES).unwrap();
        assert_eq!(recovered.recovery_point.offset, recovered.log_end_offset);
        log
    }

    fn dir(&self) -> PathBuf {
        self.log_dir.path().join("t-0")
    }

    fn path(&self, segment: i64) -> PathBuf {
        log_path(&self.dir(), Offset(segment))
    }

    /// Damages the batch at `offset`. `change` gets the segment file's bytes from the start of that batch on.
    fn damage(&self, offset: usize, change: impl FnOnce(&mut [u8])) {
        let (segment, position, _) = self.batches[offset];
        let mut file = fs::read(self.path(segment)).unwrap();
        change(&mut file[position..]);
        fs::write(self.path(segment), file).unwrap();
    }

    fn erase(&self, offset: usize) {
        self.damage(offset, |bytes| {
            bytes[..self.batches[offset].2.len()].fill(0)
        });
    }

    fn resize(&self, segment: i64, size_bytes: usize) {
        let file = fs::File::options().write(true).open(self.path(segment));
        file.unwrap().set_len(size_bytes as u64).unwrap();
    }

    fn remove(&self, suffix: &str) {
        for entry in fs::read_dir(self.dir()).unwrap() {
            let path = entry.unwrap().path();
            if path.to_str().unwrap().ends_with(suffix) {
                fs::remove_file(path).unwrap();
            }
        }
    }

    fn try_recover(&self) -> Result<Recovered, RecoveryError> {
        recover_only_replica(&self.dir(), PARTITION, &RULES, false)
    }

    /// Recovers the log, and returns its end and the offsets whose batches are gone. Every stored batch must verify.
    fn recover(&self) -> (i64, Vec<usize>) {
        let recovered = self.try_recover().unwrap();
        let mut lost: Vec<_> = (0..self.batches.len()).collect();
        let mut next = Offset::ZERO;
        for segment in PartitionFiles::list(&self.dir()).unwrap().segments.keys() {
            let file = fs::read(self.path(segment.0)).unwrap();
            let mut rest = &file[..];
            while !rest.is_empty() {
                let header = RecordBatchHeader::parse(rest).unwrap();
                let batch = rest.split_off(..header.size_bytes()).unwrap();
                assert!(
                    header.crc_fits(batch) && header.base_offset == next,
                    "{header:?}"
                );
                let offset = next.0 as usize;
                if batch == self.batches[offset].2 {
                    lost.retain(|other| *other != offset);
                } else {
                    assert!(
                        header.record_count == 0 || header.attributes.is_control(),
                        "{header:?}"
                    );
                }
                next = header.next_offset();
            }
        }
        assert_eq!(next, recovered.log_end_offset);
        let again = self.try_recover().unwrap();
        assert_eq!((again.log_end_offset, again.truncations.len()), (next, 0));
        (next.0, lost)
    }

    /// The transactional batches that a `read_committed` consumer gets.
    fn committed(&self) -> Vec<usize> {
        let (_, lost) = self.recover();
        let recovered = self.try_recover().unwrap();
        let transactions = recovered.producers.transactions();
        assert_eq!(transactions.open_transactions().len(), 0, "none hangs");
        let is_committed = |offset: &usize| {
            let header = RecordBatchHeader::parse(&self.batches[*offset].2).unwrap();
            let outcome = transactions.outcome_at(header.producer_id, header.base_offset);
            header.base_sequence.0 >= 0
                && !lost.contains(offset)
                && outcome == Some(TransactionOutcome::Commit)
        };
        (0..self.batches.len()).filter(is_committed).collect()
    }

    fn set_aside_count(&self) -> u64 {
        set_aside::file_count(self.log_dir.path()).unwrap()
    }
}

#[test]
fn a_flipped_bit_anywhere_costs_at_most_its_batch_and_no_offset() {
    let size_bytes = data(&[0; 30]).len();
    // Damage a batch in the middle of a sealed segment, one at its end, and one in the active segment.
    for offset in [1, 2, 4] {
        for byte in 0..size_bytes {
            let log = TestLog::unsynced(vec![data(&[0; 30]); 6], 3);
            log.damage(offset, |bytes| bytes[byte] ^= 0x40 >> (byte % 7));
            let expected = if byte < 17 { vec![] } else { vec![offset] };
            assert_eq!(log.recover(), (6, expected), "byte {byte} of {offset}");
            assert_eq!(log.set_aside_count(), 1, "byte {byte} of {offset}");
        }
    }
}

#[test]
fn damage_together_with_any_missing_state_files_costs_only_the_damaged_batches() {
    type Harm = fn(&TestLog);
    let harms: [(Harm, &[usize]); 5] = [
        (|log| log.damage(1, |bytes| bytes[90..200].fill(0xa5)), &[1]),
        (
            |log| log.damage(4, |bytes| bytes[..800].fill(0xa5)),
            &[4, 5],
        ),
        (|log| log.erase(0), &[0]),
        (|log| log.resize(4, 1_000), &[5, 6, 7]),
        (|log| fs::remove_file(log.path(4)).unwrap(), &[4, 5, 6, 7]),
    ];
    for (number, (harm, lost)) in harms.into_iter().enumerate() {
        for missing in 0..1 << STATE_FILES.len() {
            let log = TestLog::checkpointed([plain(8), script("a a- . . a a+")].concat(), 4);
            harm(&log);
            let suffixes = STATE_FILES
                .iter()
                .enumerate()
                .filter(|(bit, _)| missing & (1 << bit) != 0);
            suffixes.for_each(|(_, suffix)| log.remove(suffix));
            let recovered = log.try_recover().unwrap();
            assert_eq!(
                recovered.log_end_offset,
                Offset(14),
                "{number}, {missing:b}"
            );
            // Force a full scan: recovery does not read sealed segments that the checkpoint and their indexes cover.
            log.remove(".producers");
            assert_eq!(log.recover(), (14, lost.to_vec()), "{number}, {missing:b}");
            assert_eq!(log.committed(), [12]);
        }
    }
}

#[test]
fn a_first_segment_that_a_power_loss_returns_to_its_recovered_length_ends_the_log() {
    let log = TestLog::unsynced(plain(6), 4);
    log.resize(0, log.batches[2].1);
    log.resize(4, 2 * PAGE_BYTES);
    assert_eq!(log.recover(), (2, vec![2, 3, 4, 5]));
}

#[test]
fn offsets_that_are_known_to_have_been_used_are_not_used_again() {
    let log = TestLog::checkpointed(plain(7), 4);
    log.resize(4, 1_000);
    assert_eq!(log.recover(), (7, vec![5, 6]));

    let log = TestLog::checkpointed(plain(7), 4);
    fs::remove_file(log.path(4)).unwrap();
    assert_eq!(log.recover(), (7, vec![4, 5, 6]));

    let log = TestLog::unsynced(vec![data(&[0; 9_000]); 2], 4);
    log.resize(0, 100_000);
    log.damage(1, |bytes| bytes[100] ^= 1);
    assert_eq!(log.recover(), (2, vec![1]));
}

#[test]
fn a_torn_log_ends_at_its_first_unwritten_sector_and_nothing_after_it_returns() {
    let size_bytes = plain(1)[0].len();
    for sector in 0..8 * size_bytes / 512 {
        let log = TestLog::unsynced(plain(8), 8);
        log.resize(0, 16_384);
        log.damage(0, |bytes| bytes[sector * 512..][..512].fill(0));
        let first_lost = (0..8).find(|offset| {
            let (_, position, batch) = &log.batches[*offset];
            fs::read(log.path(0)).unwrap()[*position..][..size_bytes] != batch[..]
        });
        let end = first_lost.unwrap();
        assert_eq!(
            log.recover(),
            (end as i64, (end..8).collect()),
            "sector {sector}"
        );
    }
}

#[test]
fn a_batch_inside_a_torn_record_is_not_taken_for_the_logs_next_batch() {
    let mut inner = data(b"inner");
    stamp(inner.first_chunk_mut().unwrap(), Offset(2), LeaderEpoch(3));
    let log = TestLog::unsynced(
        vec![data(b"first"), data(&[inner, vec![7; 10_000]].concat())],
        4,
    );
    let mut torn = fs::read(log.path(0)).unwrap()[..4096].to_vec();
    torn.resize(4 * 4096, 0);
    fs::write(log.path(0), torn).unwrap();
    assert_eq!(log.recover(), (1, vec![1]));
    assert_eq!(log.set_aside_count(), 0);
}

#[test]
fn a_misdirected_batch_costs_only_the_batches_that_it_has_overwritten() {
    let log = TestLog::checkpointed(plain(40), 20);
    log.erase(2);
    log.damage(3, |bytes| {
        let later = &log.batches[15].2;
        bytes[..later.len()].copy_from_slice(later);
    });
    log.erase(4);
    log.remove(".index");
    assert_eq!(log.recover(), (40, vec![2, 3, 4]));
}

#[test]
fn batches_after_a_long_run_of_zeros_are_set_aside() {
    let log = TestLog::unsynced(plain(400), 400);
    log.damage(10, |bytes| bytes[..80 * 1024].fill(0));
    assert_eq!(log.recover().0, 10);
    assert_eq!(log.set_aside_count(), 1);
}

#[test]
fn a_replica_with_a_leader_is_truncated_at_its_damage_and_sets_the_rest_aside() {
    let log = TestLog::unsynced(plain(10), 4);
    log.damage(1, |bytes| bytes[100] ^= 1);
    let recovered = recover(&log.dir(), PARTITION, &RULES).unwrap();
    assert!(recovered.may_have_lost() && recovered.log_end_offset == Offset(1));
    assert_eq!(log.set_aside_count(), 3);
}

#[test]
fn a_lost_marker_never_commits_aborted_records_and_leaves_no_transaction_open() {
    const SCRIPT: &str = "a b a- . b+ a b a+ b- . . .";
    // The erased offsets, the missing files, and the batches that stay committed.
    let cases: [(&[usize], &str, &[usize]); 6] = [
        (&[2], ".index", &[1, 5]),
        (&[4], ".index", &[1, 5]),
        (&[7], ".index", &[1, 5]),
        (&[2, 3], ".txnindex", &[5]),
        // The hole has one offset, but either of two transactions may have ended there.
        (&[2], ".txnindex", &[5]),
        (&[8], CHECKPOINT_FILE, &[1, 5]),
    ];
    for (erased, missing, committed) in cases {
        let log = TestLog::checkpointed(script(SCRIPT), 10);
        erased.iter().for_each(|offset| log.erase(*offset));
        log.remove(missing);
        assert_eq!(log.committed(), committed, "{erased:?}, {missing}");
    }
}

#[test]
fn a_flipped_bit_changes_the_outcome_of_no_transaction() {
    let batches = script("a b . a- b+ a a+ .");
    for offset in [2, 3, 4] {
        for byte in 17..78 {
            let log = TestLog::unsynced(batches.clone(), 7);
            log.damage(offset, |bytes| bytes[byte] ^= 0x20);
            assert_eq!(log.committed(), [1, 5], "byte {byte} of {offset}");
        }
    }
}

#[test]
fn a_crash_or_a_full_disk_at_any_change_of_a_salvage_loses_nothing_more() {
    for fault in [Fault::Dies, Fault::DiskFull] {
        planned::for_each_change(|at| {
            let log = TestLog::checkpointed([plain(8), script("a a- a a+")].concat(), 5);
            log.damage(1, |bytes| bytes[100] ^= 1);
            log.erase(9);
            log.remove(".txnindex");
            let (_, has_met) = planned::with(at, fault, || log.try_recover());
            assert_eq!(log.recover().0, 12, "{fault:?} at {at}");
            assert!(log.recover().1.iter().all(|offset| [1, 9].contains(offset)));
            assert_eq!(log.committed(), [10], "{fault:?} at {at}");
            assert!(log.set_aside_count() >= 2, "{fault:?} at {at}");
            has_met
        });
    }
}

/// Builds the segment file as a crash leaves it. The journal has the first and the last batch. The batches between them went to the segment
/// in one write, of which only the sectors whose bits are set in `kept_sectors` reached the disk.
fn torn_between_entries(log: &TestLog, kept_sectors: u32) -> Vec<u8> {
    let start = LogMark::segment_start(Offset::ZERO);
    let mut appender = Appender::new(ChunkPool::new(0), start, Box::new([]));
    let (mut file, mut whole, mut entries) = (vec![0; PAGE_BYTES], Vec::new(), Vec::new());
    for (offset, (_, _, batch)) in log.batches.iter().enumerate() {
        let is_last = offset == log.batches.len() - 1;
        if is_last {
            appender.write_back(Urgency::Awaited);
            let write = appender.next_write().unwrap();
            for (at, byte) in write.chunk.bytes().iter().enumerate() {
                if kept_sectors & (1 << (at as u64 / SECTOR_BYTES)) != 0 {
                    file[at] = *byte;
                }
            }
        }
        appender.append(batch, &[], Offset(offset as i64 + 1));
        whole.extend(batch);
        if offset == 0 || is_last {
            entries.extend(appender.take_for_journal(PAGE_BYTES as u64));
        }
    }
    for entry in entries {
        let bytes = entry.start_bytes as usize..entry.end.bytes as usize;
        file[bytes.clone()].copy_from_slice(&whole[bytes]);
    }
    file
}

#[test]
fn a_torn_write_before_a_journal_entry_leaves_a_prefix_and_no_gap() {
    for value_bytes in (10..400).step_by(13) {
        for kept_sectors in 0..8 {
            let log = TestLog::unsynced(vec![data(&vec![7; value_bytes]); 4], 4);
            fs::write(log.path(0), torn_between_entries(&log, kept_sectors)).unwrap();
            let (end, lost) = log.recover();
            let after_end: Vec<_> = (end as usize..4).collect();
            assert!(end >= 1, "the first batch was acknowledged");
            assert_eq!(lost, after_end, "{value_bytes} bytes, {kept_sectors:b}");
        }
    }
}

#[test]
fn a_truncation_that_drops_data_after_zeros_is_synced() {
    let mut is_synced = false;
    planned::for_each_change(|at| {
        let log = TestLog::checkpointed(plain(8), 4);
        let mut file = fs::read(log.path(4)).unwrap();
        file.resize(2 * PAGE_BYTES, 0);
        file.resize(3 * PAGE_BYTES, 7);
        fs::write(log.path(4), file).unwrap();
        let fault = Fault::Fails(std::io::ErrorKind::Other);
        let (recovered, has_met) = planned::with(at, fault, || log.try_recover());
        is_synced |= matches!(recovered, Err(RecoveryError::File(error))
            if error.operation == SYNC_LOG && error.path == log.path(4));
        has_met
    });
    assert!(is_synced);
}
