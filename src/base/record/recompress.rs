//! Converts a validated batch to the codec of its topic, in steps.
//!
//! The records are streamed from one codec into the other and not changed, so offsets, timestamps, keys, values and headers stay as the
//! producer encoded them. Of the batch header only the codec, the length and the CRC change.

use std::io;

use crate::model::limits::RECORD_BATCH_HEADER_BYTES;

use super::compressed_walk::refused;
use super::compression::{Codec, Compression, Compressor};
use super::crc::crc32c_append;
use super::decompression_limits::DecompressionLimits;
use super::decompressor::Decompressor;
use super::header::{CRC_COVERS_FROM, LOG_OVERHEAD_BYTES, RecordBatchHeader};
use super::invalid_batch::InvalidBatch;
use super::validate::ValidBatch;

/// A batch to recompress, with its target codec and limits.
#[derive(Clone, Copy, Debug)]
pub struct RecompressionPlan {
    pub batch: ValidBatch,
    /// The uncompressed size of the batch's records.
    pub plain_bytes: usize,
    pub target: Compression,
    /// `max.message.bytes`
    pub batch_bytes_max: usize,
    /// The memory limits. The decoder, the encoder and the growth of the batch may each take up to `bounds.window_bytes_max`.
    pub bounds: DecompressionLimits,
}

impl RecompressionPlan {
    /// How much larger than the producer's batch the result may be. A batch that would grow more is rejected.
    pub fn growth_bytes_max(&self) -> usize {
        let size_bytes = RECORD_BATCH_HEADER_BYTES + self.target.output_bytes_max(self.plain_bytes);
        size_bytes
            .min(self.batch_bytes_max)
            .saturating_sub(self.batch.size_bytes())
            .min(self.bounds.window_bytes_max)
    }

    pub fn is_one_step(&self) -> bool {
        self.plain_bytes <= self.target.step_bytes()
    }

    fn check_size(&self, size_bytes: usize) -> Result<(), InvalidBatch> {
        let (batch_bytes_max, window_bytes_max) =
            (self.batch_bytes_max, self.bounds.window_bytes_max);
        if size_bytes > batch_bytes_max {
            return Err(InvalidBatch::TooLargeRecompressed { batch_bytes_max });
        }
        if size_bytes > self.batch.size_bytes() + window_bytes_max {
            return Err(InvalidBatch::WindowTooLarge { window_bytes_max });
        }
        Ok(())
    }
}

pub struct Recompression<'a> {
    plan: RecompressionPlan,
    source: Source<'a>,
    left_bytes: usize,
    header: RecordBatchHeader,
    /// Builds the new batch. Its output buffer already starts with the bytes of `header`, and the compressed records follow.
    compressor: Compressor,
    /// The CRC of the compressor's output so far, up to the byte position `summed_to`.
    crc: u32,
    summed_to: usize,
}

enum Source<'a> {
    Plain(&'a [u8]),
    Compressed {
        decompressor: Box<Decompressor<'a>>,
        piece: Vec<u8>,
    },
}

impl<'a> Recompression<'a> {
    /// Starts recompressing `sent`, which is the producer's whole batch, exactly as it was validated.
    pub fn begin(plan: RecompressionPlan, sent: &'a [u8]) -> Result<Self, InvalidBatch> {
        if plan.target == Compression::None {
            plan.check_size(RECORD_BATCH_HEADER_BYTES + plan.plain_bytes)?;
        }
        let records = &sent[RECORD_BATCH_HEADER_BYTES..];
        let source = match plan.batch.codec {
            Codec::None => Source::Plain(records),
            codec => Source::Compressed {
                decompressor: Box::new(
                    Decompressor::new(codec, records, plan.bounds).map_err(refused)?,
                ),
                piece: Vec::new(),
            },
        };
        let mut header = plan.batch.header;
        header.attributes = header.attributes.with_codec(plan.target.codec());
        let mut out = Vec::with_capacity(sent.len() + plan.growth_bytes_max());
        out.extend_from_slice(&header.to_array());
        let compressor = Compressor::bounded(
            out,
            plan.target,
            plan.plain_bytes,
            plan.bounds.window_bytes_max,
        );
        Ok(Self {
            plan,
            source,
            left_bytes: plan.plain_bytes,
            header,
            compressor: compressor.map_err(failed)?,
            crc: 0,
            summed_to: CRC_COVERS_FROM,
        })
    }

    /// Recompresses the next piece of the records. Returns true once all records are recompressed.
    pub fn step(&mut self) -> Result<bool, InvalidBatch> {
        let piece_bytes = self.left_bytes.min(self.plan.target.step_bytes());
        let piece = match &mut self.source {
            Source::Plain(rest) => rest
                .split_off(..piece_bytes)
                .expect("validation measured the records"),
            Source::Compressed {
                decompressor,
                piece,
            } => {
                piece.clear();
                decompressor
                    .append_to(piece, piece_bytes, usize::MAX)
                    .map_err(refused)?;
                piece.as_slice()
            }
        };
        self.compressor.write(piece).map_err(failed)?;
        self.left_bytes -= piece_bytes;
        if self.left_bytes > 0 {
            self.compressor.end_step(self.plan.target).map_err(failed)?;
        }
        let output = self.compressor.output();
        self.plan.check_size(output.len())?;
        self.crc = crc32c_append(self.crc, &output[self.summed_to..]);
        self.summed_to = output.len();
        Ok(self.left_bytes == 0)
    }

    /// Returns the recompressed batch and its bytes.
    pub fn finish(self) -> Result<(ValidBatch, Vec<u8>), InvalidBatch> {
        assert_eq!(self.left_bytes, 0, "all records were converted");
        let mut bytes = self.compressor.finish().map_err(failed)?;
        self.plan.check_size(bytes.len())?;
        let header = RecordBatchHeader {
            batch_length: i32::try_from(bytes.len() - LOG_OVERHEAD_BYTES)
                .expect("max.message.bytes is an i32"),
            crc: crc32c_append(self.crc, &bytes[self.summed_to..]),
            ..self.header
        };
        bytes[..RECORD_BATCH_HEADER_BYTES].copy_from_slice(&header.to_array());
        bytes.shrink_to_fit();
        let codec = self.plan.target.codec();
        Ok((ValidBatch { header, codec }, bytes))
    }
}

fn failed(error: io::Error) -> InvalidBatch {
    InvalidBatch::Recompress(error.to_string())
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::model::{ProducerEpoch, ProducerId, Sequence, TimestampMs};
    use crate::record::encode::BatchBuilder;
    use crate::record::{RecordValidation, TimestampType, Validation, ValidationRules};

    const RULES: ValidationRules = ValidationRules {
        batch_bytes_max: 1 << 20,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        is_compacted: false,
        records: RecordValidation::Full,
    };

    /// Builds a test batch whose record values are random picks from `word_count` words of 8 bytes.
    fn batch(codec: Codec, record_count: i64, word_count: u64) -> Vec<u8> {
        let mut rng = StdRng::seed_from_u64(1);
        let mut builder = BatchBuilder::new().codec(codec).producer(
            ProducerId(7),
            ProducerEpoch(2),
            Sequence(40),
        );
        for index in 0..record_count {
            let mut word = || {
                rng.random_range(0..word_count)
                    .wrapping_mul(0x9e37_79b9_7f4a_7c15)
                    .to_be_bytes()
            };
            let value: Vec<u8> = (0..125).flat_map(|_| word()).collect();
            let value = (index != 3).then_some(&value[..]);
            builder.push(
                TimestampMs(1_000 + index * 37 % 100),
                Some(b"key"),
                value,
                &[("h", Some(b"x"))],
            );
        }
        builder.build()
    }

    fn plan(sent: &[u8], rules: ValidationRules, target: Compression) -> RecompressionPlan {
        let bounds = DecompressionLimits::holding(2 << 20);
        let mut validation = Validation::begin(sent, rules, bounds, TimestampMs(5_000)).unwrap();
        RecompressionPlan {
            batch: validation.step(usize::MAX).unwrap().unwrap(),
            plain_bytes: validation.plain_bytes().unwrap(),
            target,
            batch_bytes_max: rules.batch_bytes_max,
            bounds,
        }
    }

    fn run(plan: RecompressionPlan, sent: &[u8]) -> Result<Vec<u8>, InvalidBatch> {
        let mut recompression = Recompression::begin(plan, sent)?;
        while !recompression.step()? {}
        let (valid, bytes) = recompression.finish()?;
        assert_eq!(valid.header, RecordBatchHeader::parse(&bytes).unwrap());
        assert!(valid.header.crc_fits(&bytes));
        assert!(bytes.len() <= sent.len() + plan.growth_bytes_max());
        Ok(bytes)
    }

    fn plain_records(batch: &[u8], plain_bytes: usize) -> Vec<u8> {
        let codec = RecordBatchHeader::parse(batch)
            .unwrap()
            .attributes
            .codec()
            .unwrap();
        let records = &batch[RECORD_BATCH_HEADER_BYTES..];
        let mut decompressor =
            Decompressor::new(codec, records, DecompressionLimits::holding(2 << 20)).unwrap();
        let mut plain = Vec::new();
        decompressor
            .append_to(&mut plain, plain_bytes, usize::MAX)
            .unwrap();
        assert!(decompressor.is_at_end().unwrap());
        plain
    }

    #[test]
    fn only_codec_length_and_crc_change_between_any_two_codecs() {
        for (record_count, word_count, timestamp_type) in [
            (1, u64::MAX, TimestampType::CreateTime),
            (70, u64::MAX, TimestampType::LogAppendTime),
            (150, 50, TimestampType::CreateTime),
        ] {
            for from in Codec::ALL {
                let sent = batch(from, record_count, word_count);
                for to in Codec::ALL {
                    let plan = plan(
                        &sent,
                        ValidationRules {
                            timestamp_type,
                            ..RULES
                        },
                        Compression::of(to),
                    );
                    let stored = run(plan, &sent).unwrap();
                    let header = RecordBatchHeader::parse(&stored).unwrap();
                    let expected = RecordBatchHeader {
                        attributes: plan.batch.header.attributes.with_codec(to),
                        batch_length: header.batch_length,
                        crc: header.crc,
                        ..plan.batch.header
                    };
                    assert_eq!(header, expected);
                    assert!(
                        plain_records(&stored, plan.plain_bytes)
                            == plain_records(&sent, plan.plain_bytes),
                        "{from:?} to {to:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_higher_level_gives_a_smaller_batch() {
        let sent = batch(Codec::None, 100, 50);
        let size_bytes = |target| {
            let plan = plan(&sent, RULES, target);
            let stored = run(plan, &sent).unwrap();
            assert!(plain_records(&stored, plan.plain_bytes) == sent[RECORD_BATCH_HEADER_BYTES..]);
            stored.len()
        };
        for (low, high) in [
            (
                Compression::Gzip { level: 1 },
                Compression::Gzip { level: 9 },
            ),
            (
                Compression::Lz4 { level: 9 },
                Compression::Lz4 { level: 17 },
            ),
            (
                Compression::Zstd { level: -131_072 },
                Compression::Zstd { level: 1 },
            ),
            (
                Compression::Zstd { level: 1 },
                Compression::Zstd { level: 22 },
            ),
        ] {
            assert!(size_bytes(high) < size_bytes(low), "{low:?} {high:?}");
        }
    }

    #[test]
    fn max_message_bytes_applies_to_the_recompressed_batch_to_the_byte() {
        let sent = batch(Codec::Zstd, 100, 50);
        for codec in [Codec::None, Codec::Snappy, Codec::Lz4] {
            let plan = plan(&sent, RULES, Compression::of(codec));
            let size_bytes = run(plan, &sent).unwrap().len();
            let within = |batch_bytes_max| {
                run(
                    RecompressionPlan {
                        batch_bytes_max,
                        ..plan
                    },
                    &sent,
                )
                .map(drop)
            };
            assert_eq!(within(size_bytes), Ok(()));
            let batch_bytes_max = size_bytes - 1;
            assert_eq!(
                within(batch_bytes_max),
                Err(InvalidBatch::TooLargeRecompressed { batch_bytes_max })
            );
        }
    }

    #[test]
    fn a_batch_may_not_grow_by_more_than_a_window() {
        let sent = batch(Codec::Gzip, 3_000, 1);
        let rules = ValidationRules {
            batch_bytes_max: 10 << 20,
            ..RULES
        };
        let refused = run(plan(&sent, rules, Compression::None), &sent);
        assert!(matches!(refused, Err(InvalidBatch::WindowTooLarge { .. })));
    }
}
