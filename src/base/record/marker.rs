//! Transaction markers: the control batches that commit or abort a producer's transaction in one partition.
//!
//! ```text
//! header  attributes transactional and control, base sequence -1, one record, one offset
//! key     | version i16 = 0 | type i16: 0 abort, 1 commit |
//! value   | version i16 = 0 | coordinator epoch i32       |
//! ```

use crate::model::limits::RECORD_BATCH_HEADER_BYTES;
use crate::model::{CoordinatorEpoch, Marker, Sequence, TimestampMs, TransactionOutcome};

use super::compression::Codec;
use super::encode::BatchBuilder;
use super::header::{Attributes, RecordBatchHeader};
use super::records::{RecordBody, split_record};

/// An upper bound on the size of a transaction marker's batch. A new marker has 78 bytes, and a delete horizon adds up to 9.
pub const MARKER_BYTES_MAX: usize = 128;

const ABORT: i16 = 0;
const COMMIT: i16 = 1;

/// Encodes the marker's control batch. The base offset and leader epoch are not set yet.
pub fn encode(marker: &Marker, timestamp: TimestampMs) -> Vec<u8> {
    let control_type = match marker.outcome {
        TransactionOutcome::Abort => ABORT,
        TransactionOutcome::Commit => COMMIT,
    };
    let (mut key, mut value) = ([0; 4], [0; 6]);
    key[2..].copy_from_slice(&control_type.to_be_bytes());
    value[2..].copy_from_slice(&marker.coordinator_epoch.0.to_be_bytes());
    BatchBuilder::new()
        .attributes(Attributes(0).with_transactional().with_control())
        .producer(marker.producer_id, marker.producer_epoch, Sequence::NONE)
        .record(timestamp, Some(&key), Some(&value))
        .build()
}

/// Whether a batch with this header is worth passing to [`decode`].
pub fn may_be_marker(header: &RecordBatchHeader) -> bool {
    header.attributes.is_control()
        && header.attributes.is_transactional()
        && header.attributes.codec() == Ok(Codec::None)
        && header.record_count == 1
        && header.size_bytes() <= MARKER_BYTES_MAX
}

/// Decodes a transaction marker. Returns `None` if `batch` is not one. The CRC is not checked.
pub fn decode(batch: &[u8]) -> Option<Marker> {
    let header = RecordBatchHeader::parse(batch).ok().filter(may_be_marker)?;
    let mut records = batch.get(RECORD_BATCH_HEADER_BYTES..header.size_bytes())?;
    let record = RecordBody::parse(split_record(&mut records).ok()?).ok()?;
    let outcome = outcome_of(record.key?)?;
    let coordinator_epoch = i32::from_be_bytes(*record.value?.get(2..)?.first_chunk()?);
    Some(Marker {
        producer_id: header.producer_id,
        producer_epoch: header.producer_epoch,
        coordinator_epoch: CoordinatorEpoch(coordinator_epoch),
        outcome,
    })
}

/// Reads commit or abort from a control record's `key`. Returns `None` for another type of control record.
pub fn outcome_of(key: &[u8]) -> Option<TransactionOutcome> {
    match i16::from_be_bytes(*key.get(2..)?.first_chunk()?) {
        ABORT => Some(TransactionOutcome::Abort),
        COMMIT => Some(TransactionOutcome::Commit),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::model::{ProducerEpoch, ProducerId};

    fn marker(outcome: TransactionOutcome) -> Marker {
        Marker {
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(3),
            coordinator_epoch: CoordinatorEpoch(258),
            outcome,
        }
    }

    #[test]
    fn a_marker_has_kafkas_bytes() {
        for (outcome, code) in [
            (TransactionOutcome::Abort, 0),
            (TransactionOutcome::Commit, 1),
        ] {
            let batch = encode(&marker(outcome), TimestampMs(1_000));
            assert_eq!(batch[21..23], [0, 0x30]);
            assert_eq!(batch[53..57], [0xff; 4]);
            let record = [32, 0, 0, 0, 8, 0, 0, 0, code, 12, 0, 0, 0, 0, 1, 2, 0];
            assert_eq!(batch[RECORD_BATCH_HEADER_BYTES..], record);
            assert_eq!(decode(&batch), Some(marker(outcome)));
        }
    }

    proptest! {
        #[test]
        fn a_damaged_marker_never_panics_and_a_short_one_is_refused(at in 0..78_usize, byte: u8) {
            let mut batch = encode(&marker(TransactionOutcome::Commit), TimestampMs(1));
            prop_assert_eq!(decode(&batch[..at]), None);
            batch[at] = byte;
            let _any = decode(&batch);
        }
    }
}
