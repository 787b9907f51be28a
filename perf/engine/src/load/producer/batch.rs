//! A record batch that is encoded once, as a template, and then only patched. The payload stays in place. Each send rewrites only the batch
//! header and each record's stamp (the header in its value that the audit checks).
//!
//! ```text
//! 0            8        12      16  17    21         23            27          35          43          51       53       57      61
//! | baseOffset | length | epoch | 2 | crc | attrs    | lastOffset- | base-      | max-      | producer  | producer| base   | record- | records
//! |            |        |       |   |     |          | Delta       | Timestamp  | Timestamp | Id        | Epoch   | Seq.   | Count   |
//! ```
//! A record: `length | attributes 0 | timestamp delta 0 | offset delta | key length | key | value length | stamp | filler | 0 headers`,
//! with the key length -1 and no key where records have none.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use corelog_base::record::crc;

use super::record_sums::{HEADER_COUNT_BYTES, RecordSums, Shares};
use super::span::BatchSpan;
use crate::kafka::checksum::Shift;
use crate::load::keys::{KEY_BYTES, Keys};
use crate::load::payload::PayloadPool;
use crate::load::record::{
    INTENDED_AT, ProducerNumber, RunId, SEQUENCE_AT, STAMP_BYTES, STAMP_CHECKED_BYTES, Stamp,
};
use crate::load::schedule::Schedule;
use crate::probe::clock::Clock;

/// The bytes of a batch before its first record.
pub const BATCH_HEADER_BYTES: usize = 61;

/// The position of the batch's length field, and the position from which that length counts.
pub const LENGTH_AT: usize = 8;
pub const LENGTH_COUNTS_FROM: usize = 12;

pub const CRC_AT: usize = 17;

/// The batch's CRC covers the bytes from this position on.
pub const CRC_COVERS_FROM: usize = 21;

pub const ATTRIBUTES_AT: usize = 21;

const TRANSACTIONAL_BIT: i16 = 0x10;

/// The producer id and epoch. Both are -1 without idempotence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdentity {
    pub id: i64,
    pub epoch: i16,
}

impl ProducerIdentity {
    pub const NONE: Self = Self { id: -1, epoch: -1 };
}

/// What the headers of one producer's batches have in common.
pub struct BatchHeader {
    identity: ProducerIdentity,
    attributes: i16,
    /// For each partition: its current producer id and epoch, and how many records were sent to it before that epoch. A missing entry means
    /// `identity` and 0. The audit's sequence numbers never restart, so the count is subtracted from them to get the header's base sequence.
    epochs: Vec<(ProducerIdentity, u64)>,
}

impl BatchHeader {
    pub fn new(identity: ProducerIdentity) -> Self {
        Self {
            identity,
            attributes: 0,
            epochs: Vec::new(),
        }
    }

    /// Marks all further batches as transactional, with this producer id and epoch, and restarts their sequences at 0. `sent_counts` has the
    /// number of records sent to each partition so far.
    pub fn begin_epoch(
        &mut self,
        identity: ProducerIdentity,
        sent_counts: impl Iterator<Item = u64>,
    ) {
        (self.identity, self.attributes) = (identity, TRANSACTIONAL_BIT);
        self.epochs.clear();
        let epochs = sent_counts.map(|count| (identity, count));
        self.epochs.extend(epochs);
    }

    /// Switches one partition to a new producer id and epoch, in which Kafka's sequence numbers restart at 0. `first_sequence` is the audit's
    /// sequence number, which never restarts, of the epoch's first record.
    pub fn begin_partition_epoch(
        &mut self,
        partition: usize,
        identity: ProducerIdentity,
        first_sequence: u64,
    ) {
        let count = self.epochs.len().max(partition + 1);
        self.epochs.resize(count, (self.identity, 0));
        self.epochs[partition] = (identity, first_sequence);
    }

    pub fn identity_in(&self, partition: usize) -> ProducerIdentity {
        self.epoch_of(partition).0
    }

    fn epoch_of(&self, partition: usize) -> (ProducerIdentity, u64) {
        let epoch = self.epochs.get(partition).copied();
        epoch.unwrap_or((self.identity, 0))
    }

    /// Writes all batch header fields except the CRC. The slice `batch` must be exactly as long as the batch.
    pub fn write(&self, batch: &mut [u8], span: &BatchSpan, schedule: &Schedule, clock: &Clock) {
        let (count, size_bytes) = (span.record_count, batch.len());
        let built_ms = clock.unix_ns(span.intended_ns(schedule, 0)) / 1_000_000;
        let (identity, epoch_start) = self.epoch_of(span.partition);
        let base_sequence = match identity {
            ProducerIdentity::NONE => -1,
            _ => ((span.first_sequence - epoch_start) & i32::MAX as u64) as i32,
        };
        batch[0..8].fill(0);
        batch[8..12].copy_from_slice(&(size_bytes as i32 - 12).to_be_bytes());
        batch[12..16].copy_from_slice(&(-1i32).to_be_bytes());
        batch[16] = 2;
        batch[21..23].copy_from_slice(&self.attributes.to_be_bytes());
        batch[23..27].copy_from_slice(&(count as i32 - 1).to_be_bytes());
        batch[27..35].copy_from_slice(&built_ms.to_be_bytes());
        batch[35..43].copy_from_slice(&built_ms.to_be_bytes());
        batch[43..51].copy_from_slice(&identity.id.to_be_bytes());
        batch[51..53].copy_from_slice(&identity.epoch.to_be_bytes());
        batch[53..57].copy_from_slice(&base_sequence.to_be_bytes());
        batch[57..61].copy_from_slice(&(count as i32).to_be_bytes());
    }
}

/// A full record batch that is encoded once per producer, with precomputed checksum parts. Each send only patches a copy of it.
pub struct BatchTemplate {
    pub header: BatchHeader,
    /// A full batch with first sequence 0 and all times 0. A shorter batch is a prefix of it.
    bytes: Vec<u8>,
    places: Vec<RecordPlace>,
    /// One `Shift` (a CRC look-up table) for each distinct record length. It extends the batch's CRC by one record, given that record's CRC.
    shifts: Vec<Shift>,
    sums: RecordSums,
    /// None: records have no keys.
    keys: Option<Arc<Keys>>,
    /// The bytes from the start of a record's key to the start of its value, which begins with the stamp (the audit's header).
    key_to_stamp_bytes: usize,
    /// The number of records after which the random payloads start to repeat.
    unrepeated_count: usize,
}

/// The position of one record within the template batch, and its precomputed checksums.
struct RecordPlace {
    stamp_start: u32,
    end: u32,
    /// The index into `shifts` for this record's length.
    shift: u32,
    /// The record's two checksums in the template, where its sequence number, scheduled send time and key bytes are all zero.
    shares: Shares,
}

impl BatchTemplate {
    /// Builds the template for batches of at most `batch_bytes_max`, but with at least one record. `message_bytes` is at least `STAMP_BYTES`.
    pub fn new(
        run: RunId,
        producer: ProducerNumber,
        identity: ProducerIdentity,
        message_bytes: usize,
        batch_bytes_max: usize,
        keys: Option<Arc<Keys>>,
        payloads: &PayloadPool,
    ) -> Self {
        assert!(
            message_bytes >= STAMP_BYTES,
            "a message of {message_bytes} bytes cannot carry its stamp"
        );
        let seed = u64::from(run.0) << 32 | u64::from(producer.0);
        let count_max = (batch_bytes_max / message_bytes).max(1);
        let fillers = payloads.fillers(message_bytes, count_max, seed);
        let mut value_length = Vec::new();
        put_varint(&mut value_length, message_bytes as i64);
        let stamp = Stamp {
            run,
            producer,
            sequence: 0,
            intended_unix_ns: 0,
        };
        let mut bytes = vec![0; BATCH_HEADER_BYTES];
        let mut places = Vec::new();
        let (mut shifts, mut shifts_bytes) = (Vec::new(), Vec::new());
        for index in 0.. {
            let start = bytes.len();
            let key = keys.as_ref().map(|_| [0; KEY_BYTES]);
            put_record_head(&mut bytes, index, key, message_bytes);
            let record_bytes = bytes.len() - start + message_bytes + HEADER_COUNT_BYTES;
            if index > 0 && start + record_bytes > batch_bytes_max {
                bytes.truncate(start);
                break;
            }
            let stamp_start = bytes.len();
            bytes.extend_from_slice(&stamp.encode());
            bytes.extend_from_slice(&[0; STAMP_BYTES - STAMP_CHECKED_BYTES]);
            bytes.extend_from_slice(&fillers[index as usize % fillers.len()]);
            bytes.extend_from_slice(&[0; HEADER_COUNT_BYTES]);
            let shift = shifts_bytes
                .iter()
                .position(|bytes| *bytes == record_bytes)
                .unwrap_or_else(|| {
                    shifts_bytes.push(record_bytes);
                    shifts.push(Shift::new(record_bytes));
                    shifts.len() - 1
                });
            places.push(RecordPlace {
                stamp_start: stamp_start as u32,
                end: bytes.len() as u32,
                shift: shift as u32,
                shares: Shares::of_record(&mut bytes[start..], stamp_start - start),
            });
        }
        Self {
            header: BatchHeader::new(identity),
            bytes,
            places,
            shifts,
            sums: RecordSums::new(message_bytes - STAMP_BYTES, KEY_BYTES + value_length.len()),
            keys,
            unrepeated_count: match payloads {
                PayloadPool::Random { .. } => fillers.len(),
                PayloadPool::File(_) | PayloadPool::Text(_) => usize::MAX,
            },
            key_to_stamp_bytes: KEY_BYTES + value_length.len(),
        }
    }

    pub fn record_count_max(&self) -> u32 {
        self.places.len() as u32
    }

    pub fn batch_bytes_max(&self) -> usize {
        self.bytes.len()
    }

    /// How many records fit into `batch_bytes` after compression. The result is at most the number of distinct random payloads, because a batch
    /// that repeats a payload would compress unrealistically well.
    pub(super) fn fitting_count(
        &self,
        batch_bytes: usize,
        mut compressed_bytes: impl FnMut(&[u8]) -> usize,
    ) -> u32 {
        // Count the sequence, time, checksum and key as incompressible: they are zero in the template, but may not compress in a real batch.
        let patched_bytes = STAMP_BYTES - SEQUENCE_AT + self.keys.as_ref().map_or(0, |_| KEY_BYTES);
        let counts = Vec::from_iter(1..=self.places.len().min(self.unrepeated_count));
        counts.partition_point(|&count| {
            let records = &self.bytes[BATCH_HEADER_BYTES..self.places[count - 1].end as usize];
            BATCH_HEADER_BYTES + compressed_bytes(records) + count * patched_bytes <= batch_bytes
        }) as u32
    }

    /// Returns a slot: a reusable batch buffer that already holds the payload. `encode` can patch it repeatedly.
    pub fn slot(&self) -> Vec<u8> {
        self.bytes.clone()
    }

    /// Extends a slot (a reusable batch buffer) that started empty, so that it holds the template's bytes for at least `record_count` records.
    pub(super) fn grow_slot(&self, slot: &mut Vec<u8>, record_count: u32) {
        let end = self.places[record_count as usize - 1].end as usize;
        slot.extend_from_slice(&self.bytes[slot.len().min(end)..end]);
    }

    /// Patches `slot`, a copy of the template, in place to become the batch of the records in `span`. Returns the batch's size.
    pub fn encode(
        &self,
        slot: &mut [u8],
        span: &BatchSpan,
        schedule: &Schedule,
        clock: &Clock,
    ) -> usize {
        self.encode_with(slot, span, schedule, clock, |_, _| Shares::default())
    }

    pub(super) fn sums(&self) -> &RecordSums {
        &self.sums
    }

    /// Like `encode`, for fillers that differ from the template's. `fill` gets each record's value
    /// with its old stamp, and its checksums in the template. It returns the filler's contribution.
    #[inline]
    pub(super) fn encode_with(
        &self,
        slot: &mut [u8],
        span: &BatchSpan,
        schedule: &Schedule,
        clock: &Clock,
        mut fill: impl FnMut(&mut [u8], Shares) -> Shares,
    ) -> usize {
        let count = span.record_count as usize;
        let size_bytes = self.places[count - 1].end as usize;
        self.header
            .write(&mut slot[..size_bytes], span, schedule, clock);

        let mut crc = crc::crc32c(&slot[CRC_COVERS_FROM..BATCH_HEADER_BYTES]);
        let mut shares_of = self.sums.of_batch();
        for (index, place) in self.places[..count].iter().enumerate() {
            let sequence = span.first_sequence + index as u64;
            let intended_unix_ns = clock.unix_ns(span.intended_ns(schedule, index as u32));
            let stamp_start = place.stamp_start as usize;
            let value = &mut slot[stamp_start..place.end as usize - HEADER_COUNT_BYTES];
            let of_filler = fill(value, place.shares);
            let mut shares = place.shares ^ of_filler ^ shares_of.of(sequence, intended_unix_ns);
            if let (Some(keys), Some(records)) = (&self.keys, &span.keyed) {
                let key = keys.bytes(records[index].key);
                let key_start = stamp_start - self.key_to_stamp_bytes;
                slot[key_start..key_start + KEY_BYTES].copy_from_slice(&key);
                shares = shares ^ self.sums.of_key(&key);
            }
            let stamp = &mut slot[stamp_start..stamp_start + STAMP_BYTES];
            stamp[SEQUENCE_AT..INTENDED_AT].copy_from_slice(&sequence.to_le_bytes());
            stamp[INTENDED_AT..INTENDED_AT + 8].copy_from_slice(&intended_unix_ns.to_le_bytes());
            stamp[STAMP_CHECKED_BYTES..].copy_from_slice(&shares.own().to_le_bytes());
            crc = self.shifts[place.shift as usize].append(crc, shares.in_batch());
        }
        slot[17..21].copy_from_slice(&crc.to_be_bytes());
        size_bytes
    }
}

/// Appends the fields of a record that precede its value, from the record's length to the value's length.
pub(super) fn put_record_head(
    out: &mut Vec<u8>,
    offset_delta: i64,
    key: Option<[u8; KEY_BYTES]>,
    value_bytes: usize,
) {
    let start = out.len();
    out.extend([0, 0]);
    put_varint(out, offset_delta);
    put_varint(out, key.map_or(-1, |_| KEY_BYTES as i64));
    out.extend(key.iter().flatten());
    put_varint(out, value_bytes as i64);
    // The record's length includes the fields just written, so append it now and rotate it to the front.
    let head_bytes = out.len() - start;
    put_varint(out, (head_bytes + value_bytes + HEADER_COUNT_BYTES) as i64);
    out[start..].rotate_left(head_bytes);
}

/// Kafka's zigzag varint.
fn put_varint(out: &mut Vec<u8>, value: i64) {
    let mut rest = (value << 1 ^ value >> 63) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;
    use crate::load::keys::KeyDistributor;
    use crate::load::producer::accumulator::KeyedRecord;

    const POOL: PayloadPool = PayloadPool::Random {
        random_bytes_ratio: 0.5,
        pool_size: 7,
    };
    const IDENTITY: ProducerIdentity = ProducerIdentity { id: 4711, epoch: 2 };

    fn span(first_sequence: u64, record_count: u32) -> BatchSpan {
        BatchSpan {
            partition: 0,
            first_sequence,
            record_count,
            first_record: 10,
            built_ns: 5_000_000,
            due_ns: None,
            keyed: None,
        }
    }

    #[test]
    fn another_decoder_accepts_every_length_of_batch_and_finds_the_stamps() {
        let template = BatchTemplate::new(
            RunId(1),
            ProducerNumber(2),
            IDENTITY,
            100,
            1_000_000,
            None,
            &POOL,
        );
        let schedule = Schedule::Paced {
            start_ns: 0,
            end_ns: u64::MAX,
            records_per_second: 1000.0,
        };
        let clock = Clock::start();
        let mut slot = template.slot();
        assert!(
            template.record_count_max() > 8192,
            "offset deltas of one, two and three bytes occur"
        );
        for (first_sequence, count) in [
            (0, template.record_count_max()),
            (3, 1),
            (i32::MAX as u64 + 6, 65),
        ] {
            let size = template.encode(&mut slot, &span(first_sequence, count), &schedule, &clock);
            let set = RecordBatchDecoder::decode(&mut Bytes::copy_from_slice(&slot[..size]))
                .expect("CRC and layout are right");
            assert_eq!(set.records.len(), count as usize);
            for (index, record) in set.records.iter().enumerate() {
                let stamp = Stamp::decode_checked(record.value.as_ref().unwrap()).unwrap();
                assert_eq!(stamp.sequence, first_sequence + index as u64);
                assert_eq!(
                    clock.at_ns(stamp.intended_unix_ns),
                    (10 + index as u64) * 1_000_000
                );
                assert_eq!((stamp.run, stamp.producer), (RunId(1), ProducerNumber(2)));
                assert_eq!(record.value.as_ref().unwrap().len(), 100);
                assert_eq!((record.producer_id, record.producer_epoch), (4711, 2));
            }
        }
    }

    #[test]
    fn a_keyed_batch_carries_each_records_key_and_its_intended_time() {
        let keys = Arc::new(Keys::new(KeyDistributor::Uniform, 100, 1.0).unwrap());
        let (run, producer) = (RunId(1), ProducerNumber(2));
        let template = BatchTemplate::new(
            run,
            producer,
            IDENTITY,
            300,
            100_000,
            Some(Arc::clone(&keys)),
            &POOL,
        );
        let schedule = Schedule::Paced {
            start_ns: 0,
            end_ns: u64::MAX,
            records_per_second: 1000.0,
        };
        let clock = Clock::start();
        let records: Vec<_> = (0..90)
            .map(|n| KeyedRecord {
                record: n * 3,
                key: 99 - n as u32,
            })
            .collect();
        let mut span = span(7, 90);
        span.keyed = Some(records.clone().into_boxed_slice());
        let mut slot = template.slot();
        let size = template.encode(&mut slot, &span, &schedule, &clock);
        let set = RecordBatchDecoder::decode(&mut Bytes::copy_from_slice(&slot[..size]))
            .expect("CRC and layout are right");
        for (record, keyed) in set.records.iter().zip(&records) {
            assert_eq!(record.key.as_deref(), Some(&keys.bytes(keyed.key)[..]));
            let stamp = Stamp::decode_checked(record.value.as_ref().unwrap()).unwrap();
            assert_eq!(
                clock.at_ns(stamp.intended_unix_ns),
                keyed.record * 1_000_000
            );
        }
    }

    #[test]
    fn the_base_sequence_wraps_at_two_to_the_31() {
        let template = BatchTemplate::new(
            RunId(1),
            ProducerNumber(2),
            IDENTITY,
            64,
            1_000,
            None,
            &POOL,
        );
        let mut slot = template.slot();
        template.encode(
            &mut slot,
            &span(1 << 31, 2),
            &Schedule::Closed { end_ns: 0 },
            &Clock::start(),
        );
        assert_eq!(slot[53..57], 0i32.to_be_bytes());
    }

    #[test]
    fn a_batch_stays_within_its_bytes_but_holds_at_least_one_record() {
        let template = |batch_bytes| {
            BatchTemplate::new(
                RunId(0),
                ProducerNumber(0),
                ProducerIdentity::NONE,
                1024,
                batch_bytes,
                None,
                &POOL,
            )
        };
        assert!(template(16_384).batch_bytes_max() <= 16_384);
        assert_eq!(template(16_384).record_count_max(), 15);
        assert_eq!(template(10).record_count_max(), 1);
    }
}
