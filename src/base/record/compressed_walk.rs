//! Iterates over the records of a compressed batch without keeping them in memory. Keys and values are skipped as they are decompressed.

use crate::model::limits::DECOMPRESS_BUFFER_BYTES;

use super::compression::Codec;
use super::decompression_limits::DecompressionLimits;
use super::decompressor::{DecompressError, Decompressor};
use super::invalid_batch::InvalidBatch;
use super::record_checks::{RecordChecks, RecordFacts};
use super::records::{RECORD_HEADER_BYTES_MIN, RecordBody, RecordProblem, check_header_count};
use super::varint;

/// The largest total size of a record's attributes, timestamp delta, offset delta and key length.
const RECORD_PREFIX_BYTES_MAX: usize =
    1 + varint::I64_BYTES_MAX + varint::I32_BYTES_MAX + varint::I32_BYTES_MAX;

/// Decompresses and checks the records of a batch. A record that fits into the decompressor's buffer is parsed there. Of a larger record,
/// only the numeric fields are read, and the keys and values are skipped. The caller can pause after any buffer of decompressed data.
pub(super) struct CompressedWalk<'a> {
    decompressor: Decompressor<'a>,
    /// The partly read record, if the current record is larger than the decompressor's buffer.
    large: Option<LargeRecord>,
}

struct LargeRecord {
    facts: RecordFacts,
    /// The unread bytes of the record.
    left_bytes: usize,
    /// How many of `left_bytes` belong to the field that is being skipped.
    skipped_bytes: usize,
    next: Field,
}

/// The next field of a large record to parse, once the bytes of the current key or value have been skipped.
#[derive(Clone, Copy)]
enum Field {
    Value,
    HeaderCount,
    HeaderKey { left_count: usize },
    HeaderValue { left_count: usize },
    End,
}

/// Whether a walk has reached the end of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Walked {
    Everything,
    SoFar,
}

impl<'a> CompressedWalk<'a> {
    pub fn new(
        codec: Codec,
        compressed: &'a [u8],
        bounds: DecompressionLimits,
    ) -> Result<Self, InvalidBatch> {
        let decompressor = Decompressor::new(codec, compressed, bounds).map_err(refused)?;
        Ok(Self {
            decompressor,
            large: None,
        })
    }

    /// Checks further records, until about `work_bytes` more bytes' worth of decompression is done or the batch ends.
    pub fn step(
        &mut self,
        checks: &mut RecordChecks,
        work_bytes: usize,
    ) -> Result<Walked, InvalidBatch> {
        let stop_at_bytes = self.decompressor.work_bytes().saturating_add(work_bytes);
        loop {
            if let Some(large) = &mut self.large {
                if large.pass(&mut self.decompressor, checks)? {
                    checks.check(large.facts)?;
                    self.large = None;
                }
            } else if checks.is_done() {
                return Ok(Walked::Everything);
            } else {
                self.next_record(checks)?;
            }
            if self.decompressor.work_bytes() >= stop_at_bytes {
                return Ok(Walked::SoFar);
            }
        }
    }

    /// Call this after the last record. Rejects trailing data, which no consumer would see, and returns the decompressed size.
    pub fn finish(mut self, record_count: i32) -> Result<usize, InvalidBatch> {
        if !self.decompressor.is_at_end().map_err(refused)? {
            return Err(InvalidBatch::RecordsBehindLast { record_count });
        }
        let decompressed_bytes = self.decompressor.decompressed_bytes();
        match self.decompressor.bytes_after_stream().map_err(refused)? {
            0 => Ok(decompressed_bytes),
            behind_bytes => Err(InvalidBatch::BytesBehindStream { behind_bytes }),
        }
    }

    fn next_record(&mut self, checks: &mut RecordChecks) -> Result<(), InvalidBatch> {
        let decompressed = self
            .decompressor
            .peek(varint::I32_BYTES_MAX)
            .map_err(refused)?;
        let mut rest = decompressed;
        let length = varint::read_i32(&mut rest).and_then(|length| usize::try_from(length).ok());
        let length = length.ok_or_else(|| checks.refused(RecordProblem::Length))?;
        let length_bytes = decompressed.len() - rest.len();
        self.decompressor.consume(length_bytes);
        if length > DECOMPRESS_BUFFER_BYTES {
            self.large = Some(LargeRecord::begin(&mut self.decompressor, length, checks)?);
            return Ok(());
        }
        let decompressed = self.decompressor.peek(length).map_err(refused)?;
        let body = decompressed.get(..length);
        let body = body.ok_or_else(|| checks.refused(RecordProblem::Length))?;
        let record = RecordBody::parse(body).map_err(|problem| checks.refused(problem))?;
        checks.check(RecordFacts {
            timestamp_delta: record.timestamp_delta,
            offset_delta: record.offset_delta,
            has_key: record.key.is_some(),
        })?;
        self.decompressor.consume(length);
        Ok(())
    }
}

impl LargeRecord {
    fn begin(
        decompressor: &mut Decompressor<'_>,
        length: usize,
        checks: &RecordChecks,
    ) -> Result<Self, InvalidBatch> {
        let problem = |problem| checks.refused(problem);
        let prefix = decompressor
            .peek(RECORD_PREFIX_BYTES_MAX)
            .map_err(refused)?;
        let (_attributes, mut rest) = prefix
            .split_first()
            .ok_or_else(|| problem(RecordProblem::Prefix))?;
        let timestamp_delta =
            varint::read_i64(&mut rest).ok_or_else(|| problem(RecordProblem::Prefix))?;
        let offset_delta =
            varint::read_i32(&mut rest).ok_or_else(|| problem(RecordProblem::Prefix))?;
        let key_length = varint::read_i32(&mut rest).ok_or_else(|| problem(RecordProblem::Key))?;
        let prefix_bytes = prefix.len() - rest.len();
        decompressor.consume(prefix_bytes);
        let left_bytes = length - prefix_bytes;
        Ok(Self {
            facts: RecordFacts {
                timestamp_delta,
                offset_delta,
                has_key: key_length != NULL,
            },
            left_bytes,
            skipped_bytes: nullable(key_length, left_bytes)
                .ok_or_else(|| problem(RecordProblem::Key))?,
            next: Field::Value,
        })
    }

    /// Reads or skips the next part of this record, at most one decompressor buffer. Returns true at the end of the record.
    fn pass(
        &mut self,
        decompressor: &mut Decompressor<'_>,
        checks: &RecordChecks,
    ) -> Result<bool, InvalidBatch> {
        if self.skipped_bytes > 0 {
            let decompressed_bytes = decompressor.peek(1).map_err(refused)?.len();
            if decompressed_bytes == 0 {
                return Err(checks.refused(RecordProblem::Length));
            }
            let bytes = decompressed_bytes.min(self.skipped_bytes);
            decompressor.consume(bytes);
            self.skipped_bytes -= bytes;
            self.left_bytes -= bytes;
            return Ok(false);
        }
        let (problem, next) = match self.next {
            Field::Value => (RecordProblem::Value, Field::HeaderCount),
            Field::HeaderCount => {
                let count = self.read_i32(decompressor)?;
                let count = count.and_then(|count| usize::try_from(count).ok());
                let left_count = count
                    .filter(|count| *count <= self.left_bytes / RECORD_HEADER_BYTES_MIN)
                    .ok_or_else(|| checks.refused(RecordProblem::Headers))?;
                check_header_count(left_count).map_err(|problem| checks.refused(problem))?;
                self.next = Field::headers(left_count);
                return Ok(false);
            }
            Field::HeaderKey { left_count } => {
                (RecordProblem::Headers, Field::HeaderValue { left_count })
            }
            Field::HeaderValue { left_count } => {
                (RecordProblem::Headers, Field::headers(left_count - 1))
            }
            Field::End => {
                let left_bytes = self.left_bytes;
                return match left_bytes {
                    0 => Ok(true),
                    _ => Err(checks.refused(RecordProblem::BytesLeft { left_bytes })),
                };
            }
        };
        let may_be_null = !matches!(self.next, Field::HeaderKey { .. });
        let length = self.read_i32(decompressor)?;
        let length = length.filter(|length| may_be_null || *length != NULL);
        self.skipped_bytes = length
            .and_then(|length| nullable(length, self.left_bytes))
            .ok_or_else(|| checks.refused(problem))?;
        self.next = next;
        Ok(false)
    }

    /// Reads the next varint. Returns `None` if it is invalid or extends past the end of the record.
    fn read_i32(
        &mut self,
        decompressor: &mut Decompressor<'_>,
    ) -> Result<Option<i32>, InvalidBatch> {
        let decompressed = decompressor.peek(varint::I32_BYTES_MAX).map_err(refused)?;
        let number = &decompressed[..decompressed.len().min(self.left_bytes)];
        let mut rest = number;
        let value = varint::read_i32(&mut rest);
        let value_bytes = number.len() - rest.len();
        decompressor.consume(value_bytes);
        self.left_bytes -= value_bytes;
        Ok(value)
    }
}

impl Field {
    fn headers(left_count: usize) -> Self {
        match left_count {
            0 => Self::End,
            left_count => Self::HeaderKey { left_count },
        }
    }
}

/// The length that marks a null key or value.
const NULL: i32 = -1;

/// The size of a nullable field with this length. Returns `None` if the length is invalid or exceeds `left_bytes`.
fn nullable(length: i32, left_bytes: usize) -> Option<usize> {
    match length {
        NULL => Some(0),
        length => usize::try_from(length).ok().filter(|it| *it <= left_bytes),
    }
}

pub(super) fn refused(error: DecompressError) -> InvalidBatch {
    match error {
        DecompressError::TooLarge {
            decompressed_bytes_max,
            ..
        } => InvalidBatch::DecompressedTooLarge {
            decompressed_bytes_max,
        },
        DecompressError::WindowTooLarge {
            window_bytes_max, ..
        } => InvalidBatch::WindowTooLarge { window_bytes_max },
        error => InvalidBatch::Decompress(error),
    }
}
