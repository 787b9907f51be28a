use std::collections::BTreeMap;
use std::path::Path;

use rkyv::rancor;
use smallvec::SmallVec;

use crate::directory::partition_files::PartitionFiles;
use crate::producers::producer_state::FOLLOWED_PRODUCERS_MAX;
use crate::producers::producer_state::PRODUCER_BATCHES_REMEMBERED;
use crate::transactions::aborted_index::{self, AbortedIndex, IndexDigest};
use crate::transactions::index_file::TransactionIndexDamage;
use crate::transactions::stored_state::{STORED_BYTES_MAX, StoredState};
use corelog_base::model::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::producer_state::{ProducerEntry, ProducerState, RememberedBatch};
use crate::segment::segment_name::{SegmentFileKind, SegmentFileName};
use corelog_io::atomic_file;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::{ChecksumFrame, FrameDamage};
use corelog_io::file_error::FileError;

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLPS",
    version: 1,
};

/// The frame of format version 2. It is used only if the partition has transactional state, so that earlier releases can read all other
/// producer snapshots.
const TRANSACTIONAL_FRAME: ChecksumFrame = ChecksumFrame {
    version: 2,
    ..FRAME
};

/// An upper bound on the file's size, checked before the file is read.
pub(crate) const FILE_BYTES_MAX: u64 = 1024
    + STORED_BYTES_MAX
    + FOLLOWED_PRODUCERS_MAX as u64 * (64 + 48 * PRODUCER_BATCHES_REMEMBERED as u64);

/// The producers' state after every batch below an offset, in `<20 digits of the offset>.producers`:
///
/// ```text
/// | checksum frame "CLPS", 16 bytes | rkyv: offset i64, producers sorted by id |
/// each producer: id i64, epoch i16, sequences known u32, 1 to 5 batches
/// each batch: first and last sequence i32, base and last offset i64, timestamp i64
/// ```
///
/// Kafka's `.snapshot` keeps one batch per producer. This file keeps all five, so a retry of any of them is recognised even after `kill -9`.
#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct SnapshotBody {
    offset: i64,
    producers: Vec<ProducerRow>,
}

/// The body of a producer snapshot in format version 2, which adds the transaction state.
#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct TransactionalBody {
    sequences: SnapshotBody,
    transactions: StoredState,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct ProducerRow {
    producer_id: i64,
    epoch: i16,
    sequences_known: u32,
    batches: Vec<BatchRow>,
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct BatchRow {
    first_sequence: i32,
    last_sequence: i32,
    base_offset: i64,
    last_offset: i64,
    timestamp: i64,
}

/// Why there is no usable producer snapshot. Recovery then rebuilds the producer state from the batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotDamage {
    #[error("the file is missing")]
    Missing,
    #[error(transparent)]
    Frame(#[from] FrameDamage),
    #[error("the snapshot was taken at offset {found}")]
    OtherOffset { found: Offset },
    #[error("aborted-transaction index: {0}")]
    TransactionIndex(#[from] TransactionIndexDamage),
}

/// Encodes the snapshot file. `state` must reflect exactly the batches below `offset`.
pub fn encode(state: &ProducerState, offset: Offset) -> Vec<u8> {
    let producers = state
        .sorted()
        .into_iter()
        .map(|(producer_id, entry)| ProducerRow {
            producer_id: producer_id.0,
            epoch: entry.epoch.0,
            sequences_known: entry.sequences_known,
            batches: entry.batches.iter().map(BatchRow::of).collect(),
        });
    let body = SnapshotBody {
        offset: offset.0,
        producers: producers.collect(),
    };
    let (frame, bytes) = if state.transactions().is_empty() {
        (FRAME, rkyv::to_bytes::<rancor::Error>(&body))
    } else {
        let body = TransactionalBody {
            sequences: body,
            transactions: StoredState::of(state.transactions()),
        };
        (TRANSACTIONAL_FRAME, rkyv::to_bytes(&body))
    };
    frame.wrap(&bytes.expect("plain numbers always serialize"))
}

/// Decodes the producer snapshot for `offset`. `now_ns` (monotonic clock) becomes the time at which each producer was last seen. The
/// aborted-transaction index is left empty; [`read`] loads it too.
pub fn decode(file: &[u8], offset: Offset, now_ns: u64) -> Result<ProducerState, SnapshotDamage> {
    decode_with_digest(file, offset, now_ns).map(|(state, _)| state)
}

fn decode_body(file: &[u8]) -> Result<(SnapshotBody, Option<StoredState>), FrameDamage> {
    let decoded = match FRAME.unwrap(file) {
        Err(FrameDamage::Version { .. }) => {
            let body = TRANSACTIONAL_FRAME.unwrap(file)?;
            rkyv::from_bytes::<TransactionalBody, rancor::Error>(&body)
                .map(|body| (body.sequences, Some(body.transactions)))
        }
        body => rkyv::from_bytes::<SnapshotBody, rancor::Error>(&body?).map(|body| (body, None)),
    };
    decoded.map_err(|_| FrameDamage::Body)
}

fn decode_with_digest(
    file: &[u8],
    offset: Offset,
    now_ns: u64,
) -> Result<(ProducerState, IndexDigest), SnapshotDamage> {
    let (body, transactions) = decode_body(file)?;
    if body.offset != offset.0 {
        return Err(SnapshotDamage::OtherOffset {
            found: Offset(body.offset),
        });
    }
    let mut state = ProducerState::default();
    for row in body.producers {
        if row.batches.is_empty() || row.batches.len() > PRODUCER_BATCHES_REMEMBERED {
            return Err(FrameDamage::Body.into());
        }
        let batches: SmallVec<_, _> = row.batches.iter().map(BatchRow::remembered).collect();
        let entry = ProducerEntry::restored(
            ProducerEpoch(row.epoch),
            batches,
            row.sequences_known,
            now_ns,
        );
        state.restore(ProducerId(row.producer_id), entry);
    }
    let (transactions, digest) = transactions.map(StoredState::restore).unwrap_or_default();
    *state.transactions_mut() = transactions;
    Ok((state, digest))
}

/// Writes the result of `encode` to the snapshot file. The file survives a power loss once this returns.
pub fn write(dir: &Path, offset: Offset, file: &[u8]) -> Result<(), FileError> {
    atomic_file::replace(
        &dir.join(SegmentFileName::new(offset, SegmentFileKind::Producers).to_string()),
        file,
    )
}

pub fn read(
    dir: &Path,
    offset: Offset,
    now_ns: u64,
) -> Result<Result<ProducerState, SnapshotDamage>, FileError> {
    read_with(dir, offset, now_ns, |digest| {
        let files = PartitionFiles::list_names(dir)?;
        aborted_index::load(dir, &files, BTreeMap::new(), digest, offset)
    })
}

pub(crate) fn read_bytes(dir: &Path, offset: Offset) -> Result<Option<Vec<u8>>, FileError> {
    let path = dir.join(SegmentFileName::new(offset, SegmentFileKind::Producers).to_string());
    bad_sectors::read(&path, FILE_BYTES_MAX)
}

/// Like [`read`]. `load` supplies the aborted-transaction index that matches the snapshot's digest.
pub(crate) fn read_with(
    dir: &Path,
    offset: Offset,
    now_ns: u64,
    load: impl FnOnce(IndexDigest) -> Result<Result<AbortedIndex, TransactionIndexDamage>, FileError>,
) -> Result<Result<ProducerState, SnapshotDamage>, FileError> {
    let Some(file) = read_bytes(dir, offset)? else {
        return Ok(Err(SnapshotDamage::Missing));
    };
    let (mut state, digest) = match decode_with_digest(&file, offset, now_ns) {
        Ok(decoded) => decoded,
        Err(damage) => return Ok(Err(damage)),
    };
    let loaded = load(digest)?.map(|index| {
        *state.transactions_mut().aborted_mut() = index;
        state
    });
    Ok(loaded.map_err(SnapshotDamage::from))
}

impl BatchRow {
    fn of(batch: &RememberedBatch) -> Self {
        Self {
            first_sequence: batch.first_sequence.0,
            last_sequence: batch.last_sequence.0,
            base_offset: batch.base_offset.0,
            last_offset: batch.last_offset.0,
            timestamp: batch.timestamp.0,
        }
    }

    fn remembered(&self) -> RememberedBatch {
        RememberedBatch {
            first_sequence: Sequence(self.first_sequence),
            last_sequence: Sequence(self.last_sequence),
            base_offset: Offset(self.base_offset),
            last_offset: Offset(self.last_offset),
            timestamp: TimestampMs(self.timestamp),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::producer_state::Verdict;
    use super::*;
    use crate::producers::stored_batches::ProducerBatch;

    fn batch(producer: i64, first: i32) -> ProducerBatch {
        ProducerBatch {
            producer_id: ProducerId(producer),
            epoch: ProducerEpoch(2),
            first_sequence: Sequence(first),
            last_sequence: Sequence(first + 9),
        }
    }

    fn state(producer_count: i64) -> ProducerState {
        let mut state = ProducerState::default();
        for number in 0..8 {
            for producer in 0..producer_count {
                let base = (i64::from(number) * producer_count + producer) * 10;
                state.record(
                    &batch(producer, number * 10),
                    Offset(base),
                    Offset(base + 9),
                    TimestampMs(base),
                    0,
                );
            }
        }
        state
    }

    #[test]
    fn a_restored_snapshot_recognises_retries_of_remembered_and_forgotten_batches() {
        let before = state(3);
        let after = decode(&encode(&before, Offset(240)), Offset(240), 99).unwrap();
        for number in 0..9 {
            for producer in 0..4 {
                let batch = batch(producer, number * 10);
                assert_eq!(after.check(&batch), before.check(&batch), "{batch:?}");
            }
        }
        assert!(matches!(
            after.check(&batch(1, 30)),
            Verdict::Duplicate {
                base_offset: Offset(100),
                ..
            }
        ));
        assert_eq!(after.active_producers(), before.active_producers());
    }

    #[test]
    fn the_largest_state_stays_below_the_bound() {
        let mut largest = ProducerState::default();
        for number in 0..PRODUCER_BATCHES_REMEMBERED as i32 {
            for producer in 0..FOLLOWED_PRODUCERS_MAX as i64 {
                largest.record(
                    &batch(producer, number * 10),
                    Offset(producer),
                    Offset(producer),
                    TimestampMs(0),
                    0,
                );
            }
        }
        assert!(encode(&largest, Offset(1)).len() as u64 <= FILE_BYTES_MAX);
    }

    #[test]
    fn a_snapshot_of_another_offset_or_a_damaged_one_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(
            read(dir.path(), Offset(240), 0).unwrap().unwrap_err(),
            SnapshotDamage::Missing
        );
        let file = encode(&state(3), Offset(240));
        write(dir.path(), Offset(250), &file).unwrap();
        let found = SnapshotDamage::OtherOffset { found: Offset(240) };
        assert_eq!(
            read(dir.path(), Offset(250), 0).unwrap().unwrap_err(),
            found
        );
        write(dir.path(), Offset(240), &file[..file.len() - 1]).unwrap();
        assert!(matches!(
            read(dir.path(), Offset(240), 0).unwrap(),
            Err(SnapshotDamage::Frame(_))
        ));
        write(dir.path(), Offset(240), &file).unwrap();
        assert_eq!(read(dir.path(), Offset(240), 0).unwrap().unwrap().len(), 3);
    }
}
