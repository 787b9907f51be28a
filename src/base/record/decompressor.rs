//! Decompresses a batch as a stream, with a limit on the output size.

use std::io::{self, Read};

use crate::model::limits::{DECOMPRESS_BUFFER_BYTES, DECOMPRESS_READ_WORK_BYTES};

use super::compression::Codec;
use super::decompression_limits::DecompressionLimits;
use super::members::{GzipMember, Members, ZstdFrame};
use super::metered::{Allowance, Metered};
use super::snappy::{SnappyError, SnappyReader};

/// The most short reads in a batch, plus one per `DECOMPRESS_READ_WORK_BYTES` of output. A batch with more gets CORRUPT_MESSAGE. A read is
/// short if it returns fewer than `DECOMPRESS_READ_WORK_BYTES` although the buffer has space, which indicates a tiny compressed block or
/// frame. No client produces many of those, and setting up their decoder costs thousands of times more than decoding their content.
const SHORT_READS_MAX: usize = 64;

/// The most reads that an lz4 decoder may make without producing output. The decoder consumes a block at a time, and the largest block is
/// 4 MiB. A batch beyond the limit gets CORRUPT_MESSAGE.
const LZ4_READS_WITHOUT_OUTPUT_MAX: usize = 1_024;

/// Decompression work is measured in decompressed bytes, and each byte of compressed input counts as at least this many. The reason is that
/// even a block without output costs about 30 ns.
const WORK_PER_INPUT_BYTE: usize = 4;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecompressError {
    #[error("cannot decompress the {codec:?} data: {reason}")]
    Corrupt { codec: Codec, reason: String },
    #[error("the {codec:?} data decompresses to more than {decompressed_bytes_max} bytes")]
    TooLarge {
        codec: Codec,
        decompressed_bytes_max: usize,
    },
    #[error("decompressing the {codec:?} data needs more than {window_bytes_max} bytes of memory")]
    WindowTooLarge {
        codec: Codec,
        window_bytes_max: usize,
    },
    #[error("the {codec:?} data ends inside a record")]
    CutShort { codec: Codec },
}

/// Decompresses the records of a batch incrementally. It holds only one buffer and the codec's window, and fails at its limits, so a
/// small batch cannot exhaust the broker's memory.
pub struct Decompressor<'a> {
    codec: Codec,
    source: Source<'a>,
    /// `buffer[start..end]` is decompressed but not yet consumed.
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
    is_source_at_end: bool,
    decompressed_bytes: usize,
    bounds: DecompressionLimits,
    work_bytes: usize,
    /// The number of reads that returned less than `DECOMPRESS_READ_WORK_BYTES` although the buffer had room for more.
    short_read_count: usize,
}

enum Source<'a> {
    Plain(&'a [u8]),
    Gzip(Members<'a, GzipMember<'a>>),
    Snappy(SnappyReader<'a>),
    Lz4(lz4::Decoder<Metered<'a>>),
    Zstd(Members<'a, ZstdFrame<'a>>),
}

impl Source<'_> {
    /// Decompresses into `out`. Returns 0 at the end of the stream.
    fn read(&mut self, out: &mut [u8]) -> Result<usize, SourceError> {
        let read = match self {
            Self::Plain(bytes) => bytes.read(out),
            Self::Gzip(decoder) => decoder.read(out),
            Self::Snappy(decoder) => return decoder.read(out).map_err(SourceError::Snappy),
            Self::Lz4(decoder) => decoder.read(out),
            Self::Zstd(decoder) => decoder.read(out),
        };
        read.map_err(SourceError::Codec)
    }

    /// The compressed bytes consumed since the last call. They count as CPU work, because gzip, zstd and lz4 input can take time without output.
    fn take_consumed_bytes(&mut self) -> usize {
        match self {
            Self::Gzip(members) => members.take_consumed_bytes(),
            Self::Zstd(frames) => frames.take_consumed_bytes(),
            Self::Lz4(decoder) => decoder.reader().reset_allowance(),
            Self::Plain(_) | Self::Snappy(_) => 0,
        }
    }

    /// The size of the decoder's window, for codecs whose window can exceed a few MiB. Otherwise 0.
    fn window_bytes(&self) -> usize {
        match self {
            Self::Zstd(frames) => frames.window_bytes(),
            // A snappy block's size is checked before it is decompressed. The other codecs have small windows.
            Self::Plain(_) | Self::Gzip(_) | Self::Snappy(_) | Self::Lz4(_) => 0,
        }
    }
}

enum SourceError {
    Codec(io::Error),
    Snappy(SnappyError),
}

impl<'a> Decompressor<'a> {
    pub fn new(
        codec: Codec,
        compressed: &'a [u8],
        bounds: DecompressionLimits,
    ) -> Result<Self, DecompressError> {
        let corrupt = |error: io::Error| DecompressError::Corrupt {
            codec,
            reason: error.to_string(),
        };
        let source = match codec {
            Codec::None => Source::Plain(compressed),
            Codec::Gzip => Source::Gzip(Members::open(compressed).map_err(corrupt)?),
            Codec::Snappy => Source::Snappy(SnappyReader::new(compressed, bounds)),
            Codec::Lz4 => {
                let allowed = Allowance {
                    bytes: usize::MAX,
                    reads: LZ4_READS_WITHOUT_OUTPUT_MAX,
                };
                let metered = Metered::new(compressed, allowed);
                Source::Lz4(lz4::Decoder::new(metered).map_err(corrupt)?)
            }
            Codec::Zstd => Source::Zstd(Members::open(compressed).map_err(corrupt)?),
        };
        Ok(Self {
            codec,
            source,
            buffer: vec![0; DECOMPRESS_BUFFER_BYTES].into_boxed_slice(),
            start: 0,
            end: 0,
            is_source_at_end: false,
            decompressed_bytes: 0,
            bounds,
            work_bytes: 0,
            short_read_count: 0,
        })
    }

    pub fn codec(&self) -> Codec {
        self.codec
    }

    /// The decompressed size so far, consumed or not.
    pub fn decompressed_bytes(&self) -> usize {
        self.decompressed_bytes
    }

    /// The CPU work done so far, measured in decompressed bytes. Data in many small blocks or frames counts for more than its decompressed size.
    pub fn work_bytes(&self) -> usize {
        self.work_bytes
    }

    /// Returns the next bytes without consuming them: at least `wanted_bytes`, or fewer at the end of the data. `wanted_bytes` must not
    /// exceed the buffer size.
    #[inline]
    pub fn peek(&mut self, wanted_bytes: usize) -> Result<&[u8], DecompressError> {
        if self.end - self.start < wanted_bytes {
            self.fill_buffer(wanted_bytes)?;
        }
        Ok(&self.buffer[self.start..self.end])
    }

    /// Consumes bytes that `peek` has returned.
    #[inline]
    pub fn consume(&mut self, bytes: usize) {
        assert!(
            bytes <= self.end - self.start,
            "only decompressed bytes are consumed"
        );
        self.start += bytes;
    }

    /// Consumes and returns the next `len_bytes`, which must not exceed the buffer size.
    pub fn take(&mut self, len_bytes: usize) -> Result<&[u8], DecompressError> {
        if self.peek(len_bytes)?.len() < len_bytes {
            return Err(DecompressError::CutShort { codec: self.codec });
        }
        self.start += len_bytes;
        Ok(&self.buffer[self.start - len_bytes..self.start])
    }

    /// Whether all decompressed data was consumed. Bytes after the end of the compressed stream do not count.
    pub fn is_at_end(&mut self) -> Result<bool, DecompressError> {
        self.peek(1).map(<[u8]>::is_empty)
    }

    /// Decompresses into `out` until `out` has `len_bytes`, or about `work_bytes` of work is done. Returns true once `out` is complete. `out`
    /// grows only as data arrives, so a false `len_bytes` from the batch cannot cause a large allocation.
    pub fn append_to(
        &mut self,
        out: &mut Vec<u8>,
        len_bytes: usize,
        work_bytes: usize,
    ) -> Result<bool, DecompressError> {
        let stop_at_bytes = self.work_bytes.saturating_add(work_bytes);
        while out.len() < len_bytes {
            if self.work_bytes >= stop_at_bytes {
                return Ok(false);
            }
            let decompressed = self.peek(1)?;
            if decompressed.is_empty() {
                return Err(DecompressError::CutShort { codec: self.codec });
            }
            let taken_bytes = decompressed.len().min(len_bytes - out.len());
            out.extend_from_slice(&decompressed[..taken_bytes]);
            self.consume(taken_bytes);
        }
        Ok(true)
    }

    /// Fails if `len_bytes` exceeds the limit for data that is held in memory at once.
    pub fn check_held(&self, len_bytes: usize) -> Result<(), DecompressError> {
        if len_bytes > self.bounds.window_bytes_max {
            return Err(self.window_too_large());
        }
        Ok(())
    }

    /// Returns the number of bytes after the compressed stream, or an error if the stream is incomplete. Call this after reading all data.
    pub fn bytes_after_stream(self) -> Result<usize, DecompressError> {
        let rest = match self.source {
            Source::Plain(rest) => rest,
            Source::Gzip(members) => members.rest(),
            Source::Snappy(decoder) => decoder.rest(),
            Source::Lz4(decoder) => {
                let (rest, complete) = decoder.finish();
                complete.map_err(|_| DecompressError::Corrupt {
                    codec: self.codec,
                    reason: "the frame is incomplete".to_owned(),
                })?;
                rest.rest()
            }
            Source::Zstd(members) => members.rest(),
        };
        Ok(rest.len())
    }

    #[cold]
    fn fill_buffer(&mut self, wanted_bytes: usize) -> Result<(), DecompressError> {
        assert!(wanted_bytes <= self.buffer.len(), "more than a buffer");
        self.buffer.copy_within(self.start..self.end, 0);
        (self.start, self.end) = (0, self.end - self.start);
        while self.end < wanted_bytes && !self.is_source_at_end {
            let room_bytes = self.buffer.len() - self.end;
            let read = self.source.read(&mut self.buffer[self.end..]);
            let read_bytes = read.map_err(|error| match error {
                SourceError::Snappy(SnappyError::TooLarge) => self.too_large(),
                SourceError::Snappy(SnappyError::BlockTooLarge) => self.window_too_large(),
                SourceError::Snappy(SnappyError::Corrupt(reason)) => self.corrupt(reason),
                SourceError::Codec(error) => self.corrupt(error),
            })?;
            self.is_source_at_end = read_bytes == 0;
            self.end += read_bytes;
            self.decompressed_bytes += read_bytes;
            let taken_bytes = self.source.take_consumed_bytes();
            self.work_bytes += read_bytes
                .max(DECOMPRESS_READ_WORK_BYTES)
                .max(WORK_PER_INPUT_BYTE * taken_bytes);
            self.short_read_count +=
                usize::from(read_bytes < room_bytes.min(DECOMPRESS_READ_WORK_BYTES));
            let short_reads_max =
                SHORT_READS_MAX + self.decompressed_bytes / DECOMPRESS_READ_WORK_BYTES;
            if self.short_read_count > short_reads_max {
                return Err(self.corrupt("the data is split into too many small blocks"));
            }
            if self.decompressed_bytes > self.bounds.decompressed_bytes_max {
                return Err(self.too_large());
            }
            if self.decompressed_bytes > self.bounds.window_bytes_max
                && self.source.window_bytes() > self.bounds.window_bytes_max
            {
                return Err(self.window_too_large());
            }
        }
        Ok(())
    }

    fn corrupt(&self, reason: impl ToString) -> DecompressError {
        DecompressError::Corrupt {
            codec: self.codec,
            reason: reason.to_string(),
        }
    }

    fn too_large(&self) -> DecompressError {
        DecompressError::TooLarge {
            codec: self.codec,
            decompressed_bytes_max: self.bounds.decompressed_bytes_max,
        }
    }

    fn window_too_large(&self) -> DecompressError {
        DecompressError::WindowTooLarge {
            codec: self.codec,
            window_bytes_max: self.bounds.window_bytes_max,
        }
    }
}
