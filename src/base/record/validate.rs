//! The checks that a producer's batch must pass before it is appended.

use crate::model::limits::RECORD_BATCH_HEADER_BYTES;
use crate::model::{LeaderEpoch, Offset, ProducerId, TimestampMs};

use super::compressed_walk::{CompressedWalk, Walked};
use super::compression::Codec;
use super::crc::crc32c_append;
use super::decompression_limits::DecompressionLimits;
use super::header::{
    self, CRC_COVERS_FROM, HeaderError, ParsedHeader, RecordBatchHeader, TimestampType,
};
use super::invalid_batch::InvalidBatch;
use super::record_checks::{RecordChecks, RecordFacts, check_timestamp};
use super::records::{RecordBody, split_record};

/// How thoroughly the broker validates compressed batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordValidation {
    /// Decompresses the batch and checks each record, as for an uncompressed batch.
    Full,
    /// Checks only the batch header and trusts the producer for the records. Batches for compacted topics are still checked in full.
    Header,
}

/// The topic configs that a produced batch must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidationRules {
    /// `max.message.bytes`: the largest batch, header included.
    pub batch_bytes_max: usize,
    /// `message.timestamp.type`
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`
    pub timestamp_after_max_ms: i64,
    /// `cleanup.policy` has `compact`: a record without a key could never be compacted.
    pub is_compacted: bool,
    /// `corelog.record.validation`
    pub records: RecordValidation,
}

/// A batch that has passed validation. Its bytes stay in the request's buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidBatch {
    /// The header as it will be stored, except that the base offset and the leader epoch still have the producer's values.
    pub header: RecordBatchHeader,
    pub codec: Codec,
}

impl ValidBatch {
    /// Wraps a transaction marker that [`super::marker::encode`] has built, without validating it. [`validate`] would reject it, because clients
    /// must not write control batches.
    pub fn of_marker(batch: &[u8]) -> Self {
        let header = RecordBatchHeader::parse(batch).expect("a marker has a header");
        assert!(header.attributes.is_control(), "the batch is a marker");
        Self {
            header,
            codec: Codec::None,
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.header.size_bytes()
    }

    pub fn record_count(&self) -> i32 {
        self.header.record_count
    }

    pub fn max_timestamp(&self) -> TimestampMs {
        self.header.max_timestamp
    }

    /// The `log_append_time_ms` of the produce response. `None` unless the topic uses LogAppendTime.
    pub fn log_append_time(&self) -> Option<TimestampMs> {
        (self.header.attributes.timestamp_type() == TimestampType::LogAppendTime)
            .then_some(self.header.max_timestamp)
    }

    /// The header to store, with the fields that the broker assigns. It replaces the producer's.
    #[inline]
    pub fn stored_header(
        &self,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
    ) -> RecordBatchHeader {
        RecordBatchHeader {
            base_offset,
            leader_epoch,
            ..self.header
        }
    }
}

/// Validates `field`, the whole `records` field of one partition in a produce request. It must be exactly one batch that satisfies `rules`.
///
/// This costs one CRC pass and one walk over the records, which decompresses them if necessary. [`Validation`] does the same in steps.
pub fn validate(
    field: &[u8],
    rules: &ValidationRules,
    now: TimestampMs,
) -> Result<ValidBatch, InvalidBatch> {
    let mut validation = Validation::begin(field, *rules, DecompressionLimits::WIDEST, now)?;
    loop {
        if let Some(valid) = validation.step(usize::MAX)? {
            return Ok(valid);
        }
    }
}

/// Like [`validate`], but returns `None` if the batch needs more than `work_bytes` of work. Subtracts the work done from `work_bytes`.
/// `header` is the result of parsing `field`.
pub fn validate_within(
    field: &[u8],
    header: &ParsedHeader,
    rules: ValidationRules,
    now: TimestampMs,
    work_bytes: &mut usize,
) -> Result<Option<ValidBatch>, InvalidBatch> {
    if needed_bytes(field, header).is_none_or(|needed_bytes| needed_bytes > *work_bytes) {
        return Ok(None);
    }
    let header = check_length(field, header, rules.batch_bytes_max)?;
    // The batch is not compressed, so the decompression limits do not matter.
    let mut validation = Validation::of(field, header, rules, DecompressionLimits::WIDEST, now);
    let valid = validation.step(*work_bytes)?;
    *work_bytes = work_bytes.saturating_sub(validation.done_bytes);
    Ok(valid)
}

/// A lower bound on the CPU cost of [`validate`], where one unit is the time to checksum one byte. It omits record headers, whose number is
/// not known in advance. Returns `None` for a compressed batch, whose decompressed size is unknown.
fn needed_bytes(field: &[u8], header: &ParsedHeader) -> Option<usize> {
    match header {
        Ok(header) if header.attributes.codec() == Ok(Codec::None) => {
            let record_count = usize::try_from(header.record_count).unwrap_or(0);
            // The declared count is untrusted, and a batch cannot have more records than bytes.
            let record_count = record_count.min(field.len());
            Some(field.len() + record_count * RECORD_WORK_BYTES)
        }
        Ok(header) if header.attributes.codec().is_ok() => None,
        _ => Some(field.len()),
    }
}

/// Checking one record counts as much work as checksumming this many bytes: a record takes about 8 ns, and a byte of CRC 0.2 ns.
const RECORD_WORK_BYTES: usize = 32;

/// Checking one record header counts as much work as checksumming this many bytes.
const RECORD_HEADER_WORK_BYTES: usize = 16;

/// Validates one batch in steps, so that a large batch does not block other tasks. It holds only a decoder and its buffer.
pub struct Validation<'a> {
    field: &'a [u8],
    bounds: DecompressionLimits,
    header: RecordBatchHeader,
    checks: RecordChecks,
    stage: Stage<'a>,
    /// The validation work done so far, measured in checksummed bytes. Decompression is not counted.
    done_bytes: usize,
    plain_bytes: Option<usize>,
}

/// After a step has failed with [`InvalidBatch::Timestamp`], the indexes of all rejected records.
/// Empty after any other error, or if only the header was checked.
pub fn rejected_records(validation: Validation<'_>) -> Vec<i32> {
    validation.checks.into_reported()
}

enum Stage<'a> {
    /// `crc` is the checksum of the first `summed_bytes` of the range that the batch's CRC covers.
    Crc {
        crc: u32,
        summed_bytes: usize,
    },
    Plain {
        rest: &'a [u8],
    },
    Compressed(Codec, Box<CompressedWalk<'a>>),
    Ended,
}

impl<'a> Validation<'a> {
    pub fn begin(
        field: &'a [u8],
        rules: ValidationRules,
        bounds: DecompressionLimits,
        now: TimestampMs,
    ) -> Result<Self, InvalidBatch> {
        let header = RecordBatchHeader::parse(field);
        let header = check_length(field, &header, rules.batch_bytes_max)?;
        Ok(Self::of(field, header, rules, bounds, now))
    }

    #[inline]
    fn of(
        field: &'a [u8],
        header: &RecordBatchHeader,
        rules: ValidationRules,
        bounds: DecompressionLimits,
        now: TimestampMs,
    ) -> Self {
        Self {
            field,
            bounds,
            header: *header,
            checks: RecordChecks::new(header, rules, now),
            stage: Stage::Crc {
                crc: 0,
                summed_bytes: 0,
            },
            done_bytes: 0,
            plain_bytes: None,
        }
    }

    /// The size of the records without compression, once the batch has passed. `None` if only its header was checked.
    pub fn plain_bytes(&self) -> Option<usize> {
        self.plain_bytes
    }

    /// Does about `work_bytes` of work, counted in checksummed or decompressed bytes. Returns the batch once it has passed all checks.
    pub fn step(&mut self, work_bytes: usize) -> Result<Option<ValidBatch>, InvalidBatch> {
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Crc { crc, summed_bytes } => self.step_crc(crc, summed_bytes, work_bytes),
            Stage::Plain { rest } => self.step_plain(rest, work_bytes),
            Stage::Compressed(codec, mut walk) => match walk.step(&mut self.checks, work_bytes)? {
                Walked::SoFar => {
                    self.stage = Stage::Compressed(codec, walk);
                    Ok(None)
                }
                Walked::Everything => {
                    self.plain_bytes = Some(walk.finish(self.header.record_count)?);
                    let max_timestamp = self.checks.finish()?;
                    Ok(Some(self.stamped(codec, max_timestamp)))
                }
            },
            Stage::Ended => panic!("a finished validation is not resumed"),
        }
    }

    fn step_crc(
        &mut self,
        crc: u32,
        summed_bytes: usize,
        work_bytes: usize,
    ) -> Result<Option<ValidBatch>, InvalidBatch> {
        let covered = &self.field[CRC_COVERS_FROM..self.header.size_bytes()];
        let to = covered.len().min(summed_bytes.saturating_add(work_bytes));
        let crc = crc32c_append(crc, &covered[summed_bytes..to]);
        self.done_bytes += to - summed_bytes;
        if to < covered.len() {
            self.stage = Stage::Crc {
                crc,
                summed_bytes: to,
            };
            return Ok(None);
        }
        let codec = check_header(self.field, &self.header, crc)?;
        let (rest, rules) = (&self.field[RECORD_BATCH_HEADER_BYTES..], &self.checks.rules);
        self.stage = match codec {
            Codec::None => Stage::Plain { rest },
            // Every record of a compacted topic must have a key, so the records are checked even in `Header` mode.
            _ if rules.records == RecordValidation::Full || rules.is_compacted => {
                let walk = CompressedWalk::new(codec, rest, self.bounds)?;
                Stage::Compressed(codec, Box::new(walk))
            }
            _ => {
                let max_timestamp = self.header.max_timestamp;
                if rules.timestamp_type == TimestampType::CreateTime {
                    check_timestamp(max_timestamp, None, rules, self.checks.now)?;
                }
                return Ok(Some(self.stamped(codec, max_timestamp)));
            }
        };
        match work_bytes - (to - summed_bytes) {
            0 => Ok(None),
            left_bytes => self.step(left_bytes),
        }
    }

    /// Checks records of an uncompressed batch until about `work_bytes` of work is done. Checks at least one record per call.
    fn step_plain(
        &mut self,
        mut rest: &'a [u8],
        work_bytes: usize,
    ) -> Result<Option<ValidBatch>, InvalidBatch> {
        let (checks, mut done_bytes) = (&mut self.checks, 0);
        while !checks.is_done() && (done_bytes == 0 || done_bytes + RECORD_WORK_BYTES <= work_bytes)
        {
            let body = split_record(&mut rest).map_err(|problem| checks.refused(problem))?;
            let record = RecordBody::parse(body).map_err(|problem| checks.refused(problem))?;
            checks.check(RecordFacts {
                timestamp_delta: record.timestamp_delta,
                offset_delta: record.offset_delta,
                has_key: record.key.is_some(),
            })?;
            done_bytes += RECORD_WORK_BYTES + record.headers.len() * RECORD_HEADER_WORK_BYTES;
        }
        self.done_bytes += done_bytes;
        if !checks.is_done() {
            self.stage = Stage::Plain { rest };
            return Ok(None);
        }
        if !rest.is_empty() {
            return Err(InvalidBatch::BytesBehindRecords {
                record_count: self.header.record_count,
                behind_bytes: rest.len(),
            });
        }
        self.plain_bytes = Some(self.header.size_bytes() - RECORD_BATCH_HEADER_BYTES);
        let max_timestamp = checks.finish()?;
        Ok(Some(self.stamped(Codec::None, max_timestamp)))
    }

    /// Sets the timestamp type and the max timestamp in the batch header. If the producer sent a wrong max timestamp, it is corrected as in
    /// Kafka, because the time index depends on it.
    fn stamped(&self, codec: Codec, max_timestamp: TimestampMs) -> ValidBatch {
        let (timestamp_type, mut header) = (self.checks.rules.timestamp_type, self.header);
        let stored_max = match timestamp_type {
            TimestampType::CreateTime => max_timestamp,
            TimestampType::LogAppendTime => self.checks.now,
        };
        if stored_max != header.max_timestamp || timestamp_type == TimestampType::LogAppendTime {
            let mut bytes = header.to_array();
            header::stamp_timestamps(&mut bytes, timestamp_type, stored_max);
            header =
                RecordBatchHeader::from_array(&bytes).expect("stamping keeps the header valid");
        }
        ValidBatch { header, codec }
    }
}

/// Checks that `field` has a header and the declared length, and that the batch is within `max.message.bytes`.
pub(super) fn check_length<'h>(
    field: &[u8],
    header: &'h ParsedHeader,
    batch_bytes_max: usize,
) -> Result<&'h RecordBatchHeader, InvalidBatch> {
    if field.is_empty() {
        return Err(InvalidBatch::Empty);
    }
    let header = header.as_ref().map_err(|error| match *error {
        HeaderError::TooShort { .. } => InvalidBatch::TooShort {
            field_bytes: field.len(),
        },
        HeaderError::Length { batch_length } => InvalidBatch::Length {
            batch_length,
            field_bytes: field.len(),
        },
        HeaderError::Magic {
            magic: magic @ (0 | 1),
        } => InvalidBatch::OldMagic { magic },
        HeaderError::Magic { magic } => InvalidBatch::UnknownMagic { magic },
    })?;
    let batch_bytes = header.size_bytes();
    if batch_bytes > field.len() {
        return Err(InvalidBatch::Length {
            batch_length: header.batch_length,
            field_bytes: field.len(),
        });
    }
    if batch_bytes > batch_bytes_max {
        return Err(InvalidBatch::TooLarge {
            batch_bytes,
            batch_bytes_max,
        });
    }
    Ok(header)
}

/// Runs the remaining checks that need only the batch header.
fn check_header(
    field: &[u8],
    header: &RecordBatchHeader,
    computed: u32,
) -> Result<Codec, InvalidBatch> {
    let batch_bytes = header.size_bytes();
    // Check the CRC before anything that trusts the bytes, so that a wrong length is reported as corruption and not as a second batch.
    if computed != header.crc {
        return Err(InvalidBatch::Crc {
            declared: header.crc,
            computed,
        });
    }
    if field.len() > batch_bytes {
        return Err(InvalidBatch::BytesBehindBatch {
            batch_bytes,
            behind_bytes: field.len() - batch_bytes,
        });
    }
    let codec = header.attributes.codec()?;
    if header.attributes.is_control() {
        return Err(InvalidBatch::Control);
    }
    if header.attributes.is_transactional() && !header.producer_id.is_some() {
        return Err(InvalidBatch::Transactional);
    }
    if header.attributes.has_delete_horizon() {
        return Err(InvalidBatch::DeleteHorizon);
    }
    if header.attributes.timestamp_type() == TimestampType::LogAppendTime {
        return Err(InvalidBatch::LogAppendTimeFromClient);
    }
    let RecordBatchHeader {
        record_count,
        last_offset_delta,
        ..
    } = *header;
    if record_count < 1 || record_count - 1 != last_offset_delta {
        return Err(InvalidBatch::Count {
            record_count,
            last_offset_delta,
        });
    }
    check_producer(header)?;
    Ok(codec)
}

/// Validates the header's producer id, epoch and base sequence. Without a producer id, the epoch and the sequence are ignored: KafkaJS sends
/// 0 for both, and librdkafka and Java send -1.
fn check_producer(header: &RecordBatchHeader) -> Result<(), InvalidBatch> {
    let RecordBatchHeader {
        producer_id: id,
        producer_epoch: epoch,
        base_sequence,
        ..
    } = *header;
    if id != ProducerId::NONE && (id.0 < 0 || epoch.0 < 0 || base_sequence.0 < 0) {
        return Err(InvalidBatch::Producer {
            id,
            epoch,
            base_sequence,
        });
    }
    Ok(())
}
