//! Encodes a batch into a slot, one of a request's reusable batch buffers. Without compression, it patches the slot in place. Otherwise it
//! patches a separate buffer and compresses that into the slot.

use corelog_base::record::crc;

use super::batch::{
    ATTRIBUTES_AT, BATCH_HEADER_BYTES, BatchHeader, BatchTemplate, CRC_AT, CRC_COVERS_FROM,
    LENGTH_AT, LENGTH_COUNTS_FROM, ProducerIdentity,
};
use super::batch_limit::BatchLimit;
use super::file_records::FileRecords;
use super::ledger::Ledger;
use super::mixed_batch::MixedBatches;
use super::size_estimate::{SizeEstimate, plain_batch_bytes_max};
use super::span::BatchSpan;
use crate::kafka::compression::Compression;
use crate::kafka::compressor::Compressor;
use crate::load::payload::PayloadFile;
use crate::load::schedule::Schedule;
use crate::probe::clock::Clock;

/// Where a batch's bytes before compression come from.
enum Records {
    OneSize {
        template: Box<BatchTemplate>,
        /// The most records that fit `batch.size` after compression. Kafka's Java producer splits an oversized batch afterwards; this producer
        /// avoids building one.
        fitting_count: u32,
        /// None if every batch has the payloads of the template.
        file: Option<FileRecords>,
    },
    Mixed(MixedBatches),
}

impl Records {
    fn encode(
        &self,
        out: &mut Vec<u8>,
        span: &BatchSpan,
        schedule: &Schedule,
        clock: &Clock,
    ) -> usize {
        match self {
            Self::OneSize {
                template,
                file: Some(file),
                ..
            } => file.encode(template, out, span, schedule, clock),
            Self::OneSize { template, .. } => {
                template.grow_slot(out, span.record_count);
                template.encode(out, span, schedule, clock)
            }
            Self::Mixed(batches) => batches.encode(out, span, schedule, clock),
        }
    }
}

pub struct BatchEncoder {
    records: Records,
    compressor: Compressor,
    /// The uncompressed batch. Empty if compression is off.
    plain: Vec<u8>,
    batch_bytes_max: usize,
    estimate: SizeEstimate,
}

impl BatchEncoder {
    /// `template_of` builds a `BatchTemplate` whose uncompressed size is at most the given number of bytes.
    pub fn new(
        template_of: impl Fn(usize) -> BatchTemplate,
        batch_bytes: usize,
        compression: Compression,
    ) -> Self {
        let mut template = template_of(batch_bytes);
        let mut compressor = Compressor::new(compression);
        let mut batch_bytes_max = template.batch_bytes_max();
        if compression != Compression::None {
            batch_bytes_max = batch_bytes_max.max(batch_bytes);
        }
        let mut fitting_count = template.record_count_max();
        let mut compressed_bytes = |plain: &[u8]| {
            let mut compressed = Vec::new();
            compressor
                .compress(plain, &mut compressed)
                .expect("compressing into memory does not fail");
            compressed.len()
        };
        let plain_bytes_max = plain_batch_bytes_max(batch_bytes, compression);
        let mut plain_bytes = batch_bytes;
        while plain_bytes < plain_bytes_max && compressed_bytes(&template.slot()) < batch_bytes {
            plain_bytes = (2 * plain_bytes).min(plain_bytes_max);
            template = template_of(plain_bytes);
        }
        if plain_bytes > batch_bytes {
            fitting_count =
                fitting_count.max(template.fitting_count(batch_bytes, compressed_bytes));
        }
        Self {
            records: Records::OneSize {
                template: Box::new(template),
                fitting_count,
                file: None,
            },
            compressor,
            plain: Vec::new(),
            batch_bytes_max,
            estimate: SizeEstimate::INITIAL,
        }
    }

    /// Like `new`, for a template of the payload `file`.
    pub fn of_file(
        template_of: impl Fn(usize) -> BatchTemplate,
        file: &PayloadFile,
        batch_bytes: usize,
        compression: Compression,
    ) -> Self {
        let template = template_of(file.plain_batch_bytes().unwrap_or(batch_bytes));
        let has_one_record = file.bytes().len() == file.message_bytes();
        let batch_bytes_max = match template.record_count_max() {
            1 => template.batch_bytes_max(),
            _ => template.batch_bytes_max().min(batch_bytes),
        };
        Self {
            records: Records::OneSize {
                fitting_count: template.record_count_max(),
                template: Box::new(template),
                file: (!has_one_record).then(|| FileRecords::new(file, compression)),
            },
            compressor: Compressor::new(compression),
            plain: Vec::new(),
            batch_bytes_max,
            estimate: SizeEstimate::INITIAL,
        }
    }

    pub fn of_mixed_sizes(
        batches: MixedBatches,
        batch_bytes: usize,
        compression: Compression,
    ) -> Self {
        Self {
            records: Records::Mixed(batches),
            compressor: Compressor::new(compression),
            plain: Vec::new(),
            batch_bytes_max: batch_bytes.max(BATCH_HEADER_BYTES),
            estimate: SizeEstimate::INITIAL,
        }
    }

    /// Switches a transactional producer to a new producer epoch, in which the sequences of all partitions restart at 0.
    pub fn begin_epoch(&mut self, identity: ProducerIdentity, ledger: &Ledger) {
        let sent_counts = ledger.streams.iter().map(|stream| stream.sent_count);
        self.header().begin_epoch(identity, sent_counts);
    }

    pub fn header(&mut self) -> &mut BatchHeader {
        match &mut self.records {
            Records::OneSize { template, .. } => &mut template.header,
            Records::Mixed(batches) => &mut batches.header,
        }
    }

    /// The current size limit of a batch. With compression it can change after each batch, as the estimated compression ratio does.
    pub fn limit(&self) -> BatchLimit {
        let codec = self.compressor.codec();
        let room_bytes = self.batch_bytes_max - BATCH_HEADER_BYTES;
        match &self.records {
            Records::OneSize {
                template,
                fitting_count,
                ..
            } => {
                let mut count = template.record_count_max();
                if codec != Compression::None {
                    let records_bytes = template.batch_bytes_max() - BATCH_HEADER_BYTES;
                    let record_bytes = records_bytes as f64 / f64::from(count);
                    let estimated = self
                        .estimate
                        .record_count(self.batch_bytes_max, record_bytes);
                    count = estimated.min(*fitting_count);
                }
                BatchLimit::of_records(count, room_bytes.div_ceil(count as usize))
            }
            Records::Mixed(batches) => {
                let ratio = match codec {
                    Compression::None => 1.0,
                    _ => self.estimate.cautious_ratio(),
                };
                let plain_bytes_max = batches
                    .plain_batch_bytes()
                    .unwrap_or_else(|| plain_batch_bytes_max(self.batch_bytes_max, codec));
                let overhead_bytes = batches.overhead_bytes(self.batch_bytes_max);
                BatchLimit {
                    units_max: ((room_bytes as f64 / ratio) as usize).min(plain_bytes_max),
                    bytes_per_unit: ratio,
                    mixed: Some((batches.sizes.clone(), overhead_bytes)),
                }
            }
        }
    }

    /// The size of a full batch on the wire. With compression, this is an estimate.
    pub fn batch_bytes_max(&self) -> usize {
        self.batch_bytes_max
    }

    /// Writes the batch of the records in `span` to the start of the reusable buffer `slot`, and returns its size. `slot` must be empty the
    /// first time that it is used.
    pub fn encode(
        &mut self,
        slot: &mut Vec<u8>,
        span: &BatchSpan,
        schedule: &Schedule,
        clock: &Clock,
    ) -> usize {
        if self.compressor.codec() == Compression::None {
            return self.records.encode(slot, span, schedule, clock);
        }
        let plain_bytes = self.records.encode(&mut self.plain, span, schedule, clock);
        let (header, records) = self.plain[..plain_bytes].split_at(BATCH_HEADER_BYTES);
        slot.clear();
        slot.extend_from_slice(header);
        self.compressor
            .compress(records, slot)
            .expect("compressing into memory does not fail");
        self.estimate
            .observe(records.len(), slot.len() - BATCH_HEADER_BYTES);
        let length = (slot.len() - LENGTH_COUNTS_FROM) as i32;
        slot[LENGTH_AT..LENGTH_AT + 4].copy_from_slice(&length.to_be_bytes());
        slot[ATTRIBUTES_AT + 1] |= self.compressor.codec().in_attributes() as u8;
        let crc = crc::crc32c(&slot[CRC_COVERS_FROM..]);
        slot[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        slot.len()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;
    use crate::kafka::client::batches::whole_batches;
    use crate::load::payload::PayloadPool;
    use crate::load::producer::batch::ProducerIdentity;
    use crate::load::record::{ProducerNumber, RunId, Stamp};

    fn full_count(encoder: &BatchEncoder) -> u32 {
        encoder.limit().units_max as u32
    }

    #[test]
    fn compressed_batches_approach_batch_size_and_stay_within_it() {
        let pool = PayloadPool::Random {
            random_bytes_ratio: 0.3,
            pool_size: 1000,
        };
        let (run, producer, none) = (RunId(1), ProducerNumber(2), ProducerIdentity::NONE);
        let (schedule, clock) = (Schedule::Closed { end_ns: 0 }, Clock::start());
        for codec in Compression::ALL {
            let template = |bytes| BatchTemplate::new(run, producer, none, 256, bytes, None, &pool);
            let mut encoder = BatchEncoder::new(template, 4096, codec);
            for number in 0..200 {
                let span = BatchSpan {
                    partition: 0,
                    first_sequence: number * 100,
                    record_count: full_count(&encoder),
                    first_record: 0,
                    built_ns: 0,
                    due_ns: None,
                    keyed: None,
                };
                let size = encoder.encode(&mut Vec::new(), &span, &schedule, &clock);
                assert!(
                    size <= 4096 && (number < 150 || size > 3000),
                    "{codec:?}: {size}"
                );
            }
        }
    }

    #[test]
    fn a_batch_does_not_grow_into_repeated_payloads() {
        let pool = PayloadPool::Random {
            random_bytes_ratio: 0.5,
            pool_size: 20,
        };
        let (run, producer, none) = (RunId(1), ProducerNumber(2), ProducerIdentity::NONE);
        let template = |bytes| BatchTemplate::new(run, producer, none, 256, bytes, None, &pool);
        let mut encoder = BatchEncoder::new(template, 4096, Compression::Zstd);
        (0..200).for_each(|_| encoder.estimate.observe(1000, 1));
        assert_eq!(full_count(&encoder), 20);
    }

    #[test]
    fn another_decoder_and_the_audits_own_read_every_compressed_batch_and_it_is_smaller() {
        for name in ["gzip", "snappy", "lz4", "zstd"] {
            let pool = PayloadPool::Random {
                random_bytes_ratio: 0.5,
                pool_size: 100,
            };
            let (run, producer) = (RunId(1), ProducerNumber(2));
            let none = ProducerIdentity::NONE;
            let template =
                |bytes| BatchTemplate::new(run, producer, none, 1024, bytes, None, &pool);
            let mut encoder =
                BatchEncoder::new(template, 100_000, Compression::named(name).unwrap());
            let mut slot = Vec::new();
            for record_count in [full_count(&encoder), 3] {
                let span = BatchSpan {
                    partition: 0,
                    first_sequence: 5,
                    record_count,
                    first_record: 0,
                    built_ns: 0,
                    due_ns: None,
                    keyed: None,
                };
                let schedule = Schedule::Closed { end_ns: 0 };
                let size = encoder.encode(&mut slot, &span, &schedule, &Clock::start());
                assert!(
                    size * 10 < record_count as usize * 1024 * 8,
                    "{name}: {size}"
                );
                let mut bytes = Bytes::copy_from_slice(&slot[..size]);
                let set = RecordBatchDecoder::decode(&mut bytes).expect("CRC and layout are right");
                assert_eq!(set.records.len(), record_count as usize);
                let batch = whole_batches(&slot[..size]).next().unwrap();
                batch.check().unwrap();
                let mut next_sequence = 5;
                batch
                    .records(|_, value| {
                        let stamp = Stamp::decode_checked(value).unwrap();
                        assert_eq!(stamp.sequence, next_sequence);
                        next_sequence += 1;
                    })
                    .unwrap();
                assert_eq!(next_sequence, 5 + u64::from(record_count));
            }
        }
    }
}
