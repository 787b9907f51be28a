//! The reasons for which the broker rejects a producer's batch.

use crate::model::{ProducerEpoch, ProducerId, Sequence, TimestampMs};

use super::compression::UnknownCodec;
use super::decompressor::DecompressError;
use super::header::MAGIC;
use super::records::RecordProblem;

/// The reason for rejecting a batch. Each variant's comment names the Kafka error that the producer gets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBatch {
    /// INVALID_RECORD
    #[error("there is no record batch")]
    Empty,
    /// CORRUPT_MESSAGE
    #[error("{field_bytes} bytes are too few for a record batch")]
    TooShort { field_bytes: usize },
    /// INVALID_RECORD
    #[error(
        "the old message format (magic {magic}) is not supported; use record batches with magic \
         {MAGIC}"
    )]
    OldMagic { magic: i8 },
    /// CORRUPT_MESSAGE
    #[error("unknown magic {magic}")]
    UnknownMagic { magic: i8 },
    /// CORRUPT_MESSAGE
    #[error("the batch declares a length of {batch_length} in a field of {field_bytes} bytes")]
    Length {
        batch_length: i32,
        field_bytes: usize,
    },
    /// MESSAGE_TOO_LARGE
    #[error("the batch has {batch_bytes} bytes; max.message.bytes is {batch_bytes_max}")]
    TooLarge {
        batch_bytes: usize,
        batch_bytes_max: usize,
    },
    /// CORRUPT_MESSAGE
    #[error("the batch's CRC is {computed:#010x}, but it declares {declared:#010x}")]
    Crc { declared: u32, computed: u32 },
    /// INVALID_RECORD
    #[error(
        "only one batch is allowed, but {behind_bytes} bytes follow the batch of {batch_bytes} \
         bytes"
    )]
    BytesBehindBatch {
        batch_bytes: usize,
        behind_bytes: usize,
    },
    /// UNSUPPORTED_COMPRESSION_TYPE
    #[error(transparent)]
    Codec(#[from] UnknownCodec),
    /// INVALID_RECORD
    #[error("clients must not write control batches, except for the markers that a mirror copies")]
    Control,
    /// INVALID_TXN_STATE
    #[error("the batch is transactional but has no producer id")]
    Transactional,
    /// INVALID_RECORD
    #[error("clients must not set a delete horizon")]
    DeleteHorizon,
    /// INVALID_TIMESTAMP
    #[error("clients must not set the timestamp type to LogAppendTime")]
    LogAppendTimeFromClient,
    /// INVALID_RECORD
    #[error(
        "the record count {record_count} does not match the last offset delta {last_offset_delta}"
    )]
    Count {
        record_count: i32,
        last_offset_delta: i32,
    },
    /// INVALID_RECORD
    #[error(
        "invalid combination of producer id {id}, epoch {epoch} and base sequence {base_sequence}"
    )]
    Producer {
        id: ProducerId,
        epoch: ProducerEpoch,
        base_sequence: Sequence,
    },
    /// INVALID_RECORD
    #[error("record {index} of the batch: {problem}")]
    Record { index: i32, problem: RecordProblem },
    /// INVALID_RECORD
    #[error(
        "{behind_bytes} bytes follow the batch's last record (declared record count: {record_count})"
    )]
    BytesBehindRecords {
        record_count: i32,
        behind_bytes: usize,
    },
    /// INVALID_RECORD, with the indexes as record errors. A client fails these records, and may resend the others.
    #[error("a record has no key, but the topic is compacted")]
    NullKeys { indexes: Vec<i32> },
    /// INVALID_TIMESTAMP, with the record's index as a record error if it is known.
    #[error(
        "timestamp {timestamp} is out of range: the broker's time is {now}, \
         message.timestamp.before.max.ms is {before_max_ms} and message.timestamp.after.max.ms is \
         {after_max_ms}"
    )]
    Timestamp {
        index: Option<i32>,
        timestamp: TimestampMs,
        now: TimestampMs,
        before_max_ms: i64,
        after_max_ms: i64,
    },
    /// CORRUPT_MESSAGE: decompression failed.
    #[error(transparent)]
    Decompress(DecompressError),
    /// MESSAGE_TOO_LARGE: the decompressed size exceeds the limit.
    #[error("the batch decompresses to more than {decompressed_bytes_max} bytes")]
    DecompressedTooLarge { decompressed_bytes_max: usize },
    /// MESSAGE_TOO_LARGE: decompression needs too much memory. The same records may be accepted in smaller batches.
    #[error(
        "decompressing the batch needs more than the {window_bytes_max} bytes of memory \
         available; use smaller batches or a lower compression level"
    )]
    WindowTooLarge { window_bytes_max: usize },
    /// MESSAGE_TOO_LARGE
    #[error(
        "after recompression to the topic's compression.type, the batch exceeds \
         max.message.bytes={batch_bytes_max}"
    )]
    TooLargeRecompressed { batch_bytes_max: usize },
    /// UNKNOWN_SERVER_ERROR
    #[error("cannot recompress the batch: {0}")]
    Recompress(String),
    /// CORRUPT_MESSAGE
    #[error("{behind_bytes} bytes follow the end of the compressed records")]
    BytesBehindStream { behind_bytes: usize },
    /// INVALID_RECORD
    #[error("the compressed batch has more records than the {record_count} that it declares")]
    RecordsBehindLast { record_count: i32 },
}
