//! Implements Kafka's record batch format, version 2: layout, validation and compression.
//!
//! Owns: the 61-byte header, CRC-32C, validation of produced batches, iteration over the records of a batch, compression, recompression,
//! building batches and transaction markers, and rebuilding a batch from a subset of its records.
//! Must never know: files, sockets, requests, protocol versions or error codes.
//! Runs on: whichever core holds the bytes. The code works on slices and reads no clock. Its only global state is each thread's zstd contexts.
//! After a crash: batches survive in segment files. Nothing in this module survives.

mod compressed_walk;
pub mod compression;
pub mod copied;
pub mod crc;
mod decompression_limits;
pub mod decompressor;
pub mod encode;
pub mod header;
mod invalid_batch;
pub mod kept_records;
pub mod marker;
mod members;
mod metered;
pub mod recompress;
mod record_checks;
pub mod records;
mod snappy;
pub mod validate;
pub mod varint;
mod zstd_context;

pub use compression::{Codec, Compression};
pub use decompression_limits::DecompressionLimits;
pub use header::{Attributes, HeaderError, RecordBatchHeader, TimestampType};
pub use invalid_batch::InvalidBatch;
pub use validate::{RecordValidation, ValidBatch, Validation, ValidationRules, validate};
