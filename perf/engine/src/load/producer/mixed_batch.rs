//! Encodes batches whose records have mixed sizes. Their layouts differ, so each is encoded in full instead of patched from a template.

use std::ops::Range;
use std::sync::Arc;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use corelog_base::record::crc;

use super::batch::{
    BATCH_HEADER_BYTES, BatchHeader, CRC_AT, CRC_COVERS_FROM, ProducerIdentity, put_record_head,
};
use super::batch_limit::RECORD_OVERHEAD_BYTES;
use super::record_sums::HEADER_COUNT_BYTES;
use super::span::BatchSpan;
use crate::load::keys::{KEY_BYTES, Keys};
use crate::load::payload::{FileReader, PayloadPool};
use crate::load::record::{ProducerNumber, RunId, STAMP_BYTES, STAMP_CHECKED_BYTES, Stamp};
use crate::load::schedule::Schedule;
use crate::load::size_mix::{RecordSizes, SizeMix};
use crate::probe::clock::Clock;

/// A prime, so that batches start all over the text.
const TEXT_STRIDE_BYTES: usize = 7_919;

pub struct MixedBatches {
    pub header: BatchHeader,
    pub sizes: RecordSizes,
    largest_bytes: usize,
    run: RunId,
    producer: ProducerNumber,
    keys: Option<Arc<Keys>>,
    payloads: PayloadPool,
    /// One period of a text payload, and then enough for the largest record.
    text: Vec<u8>,
    /// Present with a payload file.
    reader: Option<FileReader>,
}

impl MixedBatches {
    pub fn new(
        run: RunId,
        producer: ProducerNumber,
        identity: ProducerIdentity,
        mix: &SizeMix,
        keys: Option<Arc<Keys>>,
        payloads: &PayloadPool,
    ) -> Self {
        assert!(
            mix.smallest_bytes() >= STAMP_BYTES,
            "every record carries a stamp"
        );
        Self {
            header: BatchHeader::new(identity),
            sizes: mix.of_producer(producer),
            largest_bytes: mix.largest_bytes(),
            run,
            producer,
            keys,
            payloads: payloads.clone(),
            text: match payloads {
                PayloadPool::Text(text) => {
                    text.generate(text.period_bytes + mix.largest_bytes(), producer.0.into())
                }
                PayloadPool::Random { .. } | PayloadPool::File(_) => Vec::new(),
            },
            reader: match payloads {
                PayloadPool::File(file) => Some(file.stream()),
                PayloadPool::Random { .. } | PayloadPool::Text(_) => None,
            },
        }
    }

    /// The limit that a payload file sets for a batch before compression.
    pub fn plain_batch_bytes(&self) -> Option<usize> {
        match &self.payloads {
            PayloadPool::File(file) => file.plain_batch_bytes(),
            PayloadPool::Random { .. } | PayloadPool::Text(_) => None,
        }
    }

    /// An upper bound on a record's encoded bytes other than its value, in a batch of `batch_bytes`.
    pub fn overhead_bytes(&self, batch_bytes: usize) -> usize {
        // From 8,192 on, a zigzag varint needs a third byte, and from 2^20 on a fourth.
        let more_bytes =
            |value: usize| usize::from(value >= 1 << 13) + usize::from(value >= 1 << 20);
        RECORD_OVERHEAD_BYTES
            + self.keys.as_ref().map_or(0, |_| KEY_BYTES)
            + 2 * more_bytes(self.largest_bytes + RECORD_OVERHEAD_BYTES + KEY_BYTES)
            + more_bytes(batch_bytes / STAMP_BYTES)
    }

    /// Replaces the content of `out` with the batch of `span`, and returns its size.
    pub fn encode(
        &self,
        out: &mut Vec<u8>,
        span: &BatchSpan,
        schedule: &Schedule,
        clock: &Clock,
    ) -> usize {
        out.clear();
        out.resize(BATCH_HEADER_BYTES, 0);
        let mut values_bytes = 0;
        // Take the bytes of all records at once, so that other producers get none between them.
        let filler_bytes = |index| self.sizes.bytes(span.record(index)) - STAMP_BYTES;
        let taken = self
            .reader
            .iter()
            .flat_map(|reader| reader.take((0..span.record_count).map(filler_bytes).sum()));
        let mut taken = TakenBytes {
            rest: 0..0,
            ranges: taken,
        };
        for index in 0..span.record_count {
            let record = span.record(index);
            let value_bytes = self.sizes.bytes(record);
            let keyed = self.keys.as_ref().zip(span.keyed.as_ref());
            let key = keyed.map(|(keys, records)| keys.bytes(records[index as usize].key));
            put_record_head(out, i64::from(index), key, value_bytes);
            let value_start = out.len();
            out.resize(value_start + value_bytes + HEADER_COUNT_BYTES, 0);
            let value = &mut out[value_start..value_start + value_bytes];
            let (stamp_bytes, filler) = value.split_at_mut(STAMP_BYTES);
            self.fill(filler, span, index, values_bytes, &mut taken);
            let stamp = Stamp {
                run: self.run,
                producer: self.producer,
                sequence: span.first_sequence + u64::from(index),
                intended_unix_ns: clock.unix_ns(span.intended_ns(schedule, index)),
            }
            .encode();
            let crc = crc::crc32c_append(crc::crc32c(&stamp), filler);
            stamp_bytes[..STAMP_CHECKED_BYTES].copy_from_slice(&stamp);
            stamp_bytes[STAMP_CHECKED_BYTES..].copy_from_slice(&crc.to_le_bytes());
            values_bytes += value_bytes;
        }
        self.header.write(out, span, schedule, clock);
        let crc = crc::crc32c(&out[CRC_COVERS_FROM..]);
        out[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        out.len()
    }

    /// Writes a record's payload into `filler`, which must be zeroed. `before_bytes` is the size of the batch's earlier values, so that the
    /// records of a batch get consecutive slices of the text.
    fn fill(
        &self,
        filler: &mut [u8],
        span: &BatchSpan,
        index: u32,
        before_bytes: usize,
        taken: &mut TakenBytes<impl Iterator<Item = Range<usize>>>,
    ) {
        match &self.payloads {
            PayloadPool::Text(text) => {
                let first = (span.first_record as usize % text.period_bytes) * TEXT_STRIDE_BYTES;
                let start =
                    (first + before_bytes - index as usize * STAMP_BYTES) % text.period_bytes;
                filler.copy_from_slice(&self.text[start..start + filler.len()]);
            }
            PayloadPool::Random {
                random_bytes_ratio,
                pool_size,
            } => {
                let payload = span.record(index) % u64::from(*pool_size);
                let seed = (filler.len() as u64) << 32 | payload;
                let random_bytes = (filler.len() as f64 * random_bytes_ratio) as usize;
                SmallRng::seed_from_u64(seed).fill_bytes(&mut filler[..random_bytes]);
            }
            PayloadPool::File(file) => taken.copy(file.bytes(), filler),
        }
    }
}

/// The byte ranges of a payload file that one batch has taken and not used yet.
struct TakenBytes<R> {
    rest: Range<usize>,
    ranges: R,
}

impl<R: Iterator<Item = Range<usize>>> TakenBytes<R> {
    fn copy(&mut self, file: &[u8], mut filler: &mut [u8]) {
        while !filler.is_empty() {
            if self.rest.is_empty() {
                self.rest = self.ranges.next().expect("the batch took all its bytes");
            }
            let (head, tail) = filler.split_at_mut(self.rest.len().min(filler.len()));
            head.copy_from_slice(&file[self.rest.start..][..head.len()]);
            self.rest.start += head.len();
            filler = tail;
        }
    }
}
