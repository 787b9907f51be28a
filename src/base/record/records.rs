//! Iterates over the records in a batch.

use crate::model::limits::{DECOMPRESS_BUFFER_BYTES, RECORD_BATCH_HEADER_BYTES};
use crate::model::{Offset, TimestampMs};

use super::compression::{Codec, UnknownCodec};
use super::decompression_limits::DecompressionLimits;
use super::decompressor::{DecompressError, Decompressor};
use super::header::{HeaderError, RecordBatchHeader, TimestampType};
use super::varint;

/// The most headers per record. They are parsed without yielding, which takes about 0.3 ms. A record with more gets INVALID_RECORD.
pub const RECORD_HEADERS_MAX: usize = 100_000;

/// The smallest header of a record: an empty key and no value.
pub(super) const RECORD_HEADER_BYTES_MIN: usize = 2;

/// The ways in which a record can be malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordProblem {
    #[error("its length is truncated, negative or extends past the batch")]
    Length,
    #[error("a field before its key is truncated")]
    Prefix,
    #[error("its timestamp overflows")]
    Timestamp,
    #[error("its offset delta is {offset_delta}")]
    OffsetDelta { offset_delta: i32 },
    #[error("its key extends past the end of the record")]
    Key,
    #[error("its value extends past the end of the record")]
    Value,
    #[error("its headers extend past the end of the record")]
    Headers,
    #[error("it has {header_count} headers; at most {RECORD_HEADERS_MAX} are allowed")]
    TooManyHeaders { header_count: usize },
    #[error("it has {left_bytes} extra bytes after its headers")]
    BytesLeft { left_bytes: usize },
}

/// A record without its length, as varints and bytes:
///
/// ```text
/// | attributes 1 | timestamp delta | offset delta | key length, -1: null | key | value length, -1: null | value |
/// | header count | { key length | key | value length, -1: null | value } ... |
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordBody<'a> {
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: RecordHeaders<'a>,
}

impl<'a> RecordBody<'a> {
    /// Parses `body`, which must be exactly one record. Validates every field, including the headers, and copies nothing.
    #[inline]
    pub fn parse(body: &'a [u8]) -> Result<Self, RecordProblem> {
        let (_attributes, mut rest) = body.split_first().ok_or(RecordProblem::Prefix)?;
        let timestamp_delta = varint::read_i64(&mut rest).ok_or(RecordProblem::Prefix)?;
        let offset_delta = varint::read_i32(&mut rest).ok_or(RecordProblem::Prefix)?;
        let key = read_nullable(&mut rest).ok_or(RecordProblem::Key)?;
        let value = read_nullable(&mut rest).ok_or(RecordProblem::Value)?;
        let headers = RecordHeaders::parse(&mut rest)?;
        if !rest.is_empty() {
            return Err(RecordProblem::BytesLeft {
                left_bytes: rest.len(),
            });
        }
        Ok(Self {
            timestamp_delta,
            offset_delta,
            key,
            value,
            headers,
        })
    }
}

/// Removes one record, with its length prefix, from the front of `rest` and returns the record's body.
#[inline]
pub(super) fn split_record<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], RecordProblem> {
    let length = varint::read_i32(rest).ok_or(RecordProblem::Length)?;
    let length = usize::try_from(length).map_err(|_| RecordProblem::Length)?;
    let (body, after) = rest.split_at_checked(length).ok_or(RecordProblem::Length)?;
    *rest = after;
    Ok(body)
}

#[inline]
fn read_nullable<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    match varint::read_i32(rest)? {
        -1 => Some(None),
        length => {
            let (bytes, after) = rest.split_at_checked(usize::try_from(length).ok()?)?;
            *rest = after;
            Some(Some(bytes))
        }
    }
}

/// The headers of a record, already checked; iterating cannot fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordHeaders<'a> {
    count: usize,
    bytes: &'a [u8],
}

impl<'a> RecordHeaders<'a> {
    #[inline]
    fn parse(rest: &mut &'a [u8]) -> Result<Self, RecordProblem> {
        let count = varint::read_i32(rest).and_then(|count| usize::try_from(count).ok());
        let count = count.filter(|count| *count <= rest.len() / RECORD_HEADER_BYTES_MIN);
        let count = count.ok_or(RecordProblem::Headers)?;
        check_header_count(count)?;
        let bytes = *rest;
        for _ in 0..count {
            read_header(rest).ok_or(RecordProblem::Headers)?;
        }
        Ok(Self { count, bytes })
    }

    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut rest = self.bytes;
        (0..self.count).map(move |_| {
            read_header(&mut rest).expect("headers were checked when they were parsed")
        })
    }
}

/// Fails if a record has more than `RECORD_HEADERS_MAX` headers.
#[inline]
pub(super) fn check_header_count(header_count: usize) -> Result<(), RecordProblem> {
    if header_count > RECORD_HEADERS_MAX {
        return Err(RecordProblem::TooManyHeaders { header_count });
    }
    Ok(())
}

fn read_header<'a>(rest: &mut &'a [u8]) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    let key = read_nullable(rest)??;
    let value = read_nullable(rest)?;
    Some((key, value))
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordsError {
    #[error(transparent)]
    Header(#[from] HeaderError),
    #[error("a batch of {batch_bytes} bytes is truncated to {have_bytes}")]
    CutShort {
        batch_bytes: usize,
        have_bytes: usize,
    },
    #[error(transparent)]
    Codec(#[from] UnknownCodec),
    /// Decompression failed.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    #[error("record {index} of the batch: {problem}")]
    Record { index: i32, problem: RecordProblem },
    #[error("extra bytes follow the batch's last record (declared record count: {declared})")]
    BytesBehindRecords { declared: i32 },
}

/// A record with its absolute offset and timestamp, computed from the batch header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: RecordHeaders<'a>,
}

/// Iterates over the records of one batch. It decompresses incrementally and holds one record at a time.
pub struct RecordReader<'a> {
    header: RecordBatchHeader,
    source: Source<'a>,
    next_index: i32,
}

enum Source<'a> {
    Plain(&'a [u8]),
    Compressed {
        decompressor: Box<Decompressor<'a>>,
        /// The length of the next record, once it is known.
        next_length: Option<usize>,
        /// The decompressed part of the next record, if that record is larger than the decompressor's buffer.
        body: Vec<u8>,
    },
}

impl<'a> RecordReader<'a> {
    /// Starts reading the batch at the front of `bytes`, without checking its CRC. Reading fails if decompression exceeds `bounds`, or if a
    /// single decompressed record is larger than `bounds.window_bytes_max`.
    pub fn new(bytes: &'a [u8], bounds: DecompressionLimits) -> Result<Self, RecordsError> {
        let header = RecordBatchHeader::parse(bytes)?;
        let body = bytes
            .get(RECORD_BATCH_HEADER_BYTES..header.size_bytes())
            .ok_or(RecordsError::CutShort {
                batch_bytes: header.size_bytes(),
                have_bytes: bytes.len(),
            })?;
        let source = match header.attributes.codec()? {
            Codec::None => Source::Plain(body),
            codec => Source::Compressed {
                decompressor: Box::new(Decompressor::new(codec, body, bounds)?),
                next_length: None,
                body: Vec::new(),
            },
        };
        Ok(Self {
            header,
            source,
            next_index: 0,
        })
    }

    pub fn header(&self) -> &RecordBatchHeader {
        &self.header
    }

    /// Does about `work_bytes` of work to decompress the next record, and returns true once the record is ready. A record can be as large as
    /// its batch, so a caller that must not block its core yields between calls.
    pub fn decompress_ahead(&mut self, work_bytes: usize) -> Result<bool, RecordsError> {
        if self.next_index >= self.header.record_count {
            return Ok(true);
        }
        self.source.decompress(self.next_index, work_bytes)
    }

    /// The next record, with offset and timestamp as deltas. Returns `None` after the last record.
    pub fn next_body(&mut self) -> Result<Option<RecordBody<'_>>, RecordsError> {
        Ok(self.next_encoded()?.map(|(body, _)| body))
    }

    /// Like `next_body`, but also returns the record's encoded bytes, without the length prefix.
    pub fn next_encoded(&mut self) -> Result<Option<(RecordBody<'_>, &[u8])>, RecordsError> {
        let index = self.next_index;
        if index >= self.header.record_count {
            return match self.source.is_at_end()? {
                true => Ok(None),
                false => Err(RecordsError::BytesBehindRecords {
                    declared: self.header.record_count,
                }),
            };
        }
        self.source.decompress(index, usize::MAX)?;
        self.next_index += 1;
        let problem = |problem| RecordsError::Record { index, problem };
        let body = match &mut self.source {
            Source::Plain(rest) => split_record(rest).map_err(problem)?,
            Source::Compressed {
                decompressor,
                next_length,
                body,
            } => match next_length.take() {
                Some(length) if length <= DECOMPRESS_BUFFER_BYTES => decompressor.take(length)?,
                _ => body,
            },
        };
        let parsed = RecordBody::parse(body).map_err(problem)?;
        Ok(Some((parsed, body)))
    }

    /// The next record, with its absolute offset and timestamp. Returns `None` after the last record.
    pub fn next_record(&mut self) -> Result<Option<Record<'_>>, RecordsError> {
        let header = self.header;
        let index = self.next_index;
        let Some(body) = self.next_body()? else {
            return Ok(None);
        };
        let timestamp = match header.attributes.timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp,
            TimestampType::CreateTime => header
                .base_timestamp
                .0
                .checked_add(body.timestamp_delta)
                .map(TimestampMs)
                .ok_or(RecordsError::Record {
                    index,
                    problem: RecordProblem::Timestamp,
                })?,
        };
        Ok(Some(Record {
            offset: Offset(
                header
                    .base_offset
                    .0
                    .saturating_add(i64::from(body.offset_delta)),
            ),
            timestamp,
            key: body.key,
            value: body.value,
            headers: body.headers,
        }))
    }
}

impl Source<'_> {
    /// Decompresses record `index` until it is ready or about `work_bytes` of work is done. Returns whether the record is ready.
    fn decompress(&mut self, index: i32, work_bytes: usize) -> Result<bool, RecordsError> {
        let Self::Compressed {
            decompressor,
            next_length,
            body,
        } = self
        else {
            return Ok(true);
        };
        let length = match *next_length {
            Some(length) => length,
            None => {
                let problem = RecordProblem::Length;
                let length = read_record_length(decompressor)?;
                let length = length.ok_or(RecordsError::Record { index, problem })?;
                if length > DECOMPRESS_BUFFER_BYTES {
                    decompressor.check_held(length)?;
                }
                body.clear();
                *next_length.insert(length)
            }
        };
        if length <= DECOMPRESS_BUFFER_BYTES {
            return Ok(true);
        }
        Ok(decompressor.append_to(body, length, work_bytes)?)
    }

    fn is_at_end(&mut self) -> Result<bool, DecompressError> {
        match self {
            Self::Plain(rest) => Ok(rest.is_empty()),
            Self::Compressed { decompressor, .. } => decompressor.is_at_end(),
        }
    }
}

fn read_record_length(
    decompressor: &mut Decompressor<'_>,
) -> Result<Option<usize>, DecompressError> {
    let codec = decompressor.codec();
    let decompressed = decompressor.peek(varint::I32_BYTES_MAX)?;
    let mut rest = decompressed;
    let Some(length) = varint::read_i32(&mut rest) else {
        return match decompressed.len() < varint::I32_BYTES_MAX {
            true => Err(DecompressError::CutShort { codec }),
            false => Ok(None),
        };
    };
    let length_bytes = decompressed.len() - rest.len();
    decompressor.consume(length_bytes);
    Ok(usize::try_from(length).ok())
}
