//! The compression codecs of record batches.

use std::io::{self, Write};

use super::snappy::FramedSnappy;
use super::zstd_context::FrameEncoder;

/// The compression codec of a batch's records. The batch header is never compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown compression codec {0}")]
pub struct UnknownCodec(pub u8);

impl Codec {
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec's id in the batch attributes.
    pub fn id(self) -> u8 {
        self as u8
    }

    pub fn from_id(id: u8) -> Result<Self, UnknownCodec> {
        Self::ALL
            .get(usize::from(id))
            .copied()
            .ok_or(UnknownCodec(id))
    }

    /// The codec's name in a producer's `compression.type`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Compresses as Kafka's Java producer does: snappy in xerial's framing, lz4 as a frame of independent blocks.
    pub fn compress(self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut compressor = Compressor::new(self)?;
        compressor.write(bytes)?;
        compressor.finish()
    }
}

/// The `compression.lz4.level` at which Kafka uses lz4's fast compressor. Every other level selects the high-compression one.
const LZ4_FAST_LEVEL: i32 = 9;

/// The lowest level at which the lz4 library uses its high-compression compressor.
const LZ4_HIGH_LEVEL_MIN: i32 = 3;

/// Above this zstd level, compressing a full block of 128 KiB blocks the shard for tens of milliseconds, so smaller blocks are flushed.
const ZSTD_FAST_LEVEL_MAX: i32 = 9;

/// A zstd encoder needs up to this many times its window size in memory: the window, and two tables that are each 8 times as large.
const ZSTD_MEMORY_PER_WINDOW: usize = 17;

/// The smallest and largest zstd window for compression, as powers of two: 64 KiB and 2 MiB. Every broker can decompress with a 2 MiB window.
const ZSTD_WINDOW_LOGS: (u32, u32) = (16, 21);

/// A codec with its level, on the scale of Kafka's `compression.*.level` configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None,
    Gzip { level: i32 },
    Snappy,
    Lz4 { level: i32 },
    Zstd { level: i32 },
}

impl Compression {
    /// The codec at its default level.
    pub fn of(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::None,
            Codec::Gzip => Self::Gzip { level: -1 },
            Codec::Snappy => Self::Snappy,
            Codec::Lz4 => Self::Lz4 {
                level: LZ4_FAST_LEVEL,
            },
            Codec::Zstd => Self::Zstd {
                level: zstd::DEFAULT_COMPRESSION_LEVEL,
            },
        }
    }

    pub fn codec(self) -> Codec {
        match self {
            Self::None => Codec::None,
            Self::Gzip { .. } => Codec::Gzip,
            Self::Snappy => Codec::Snappy,
            Self::Lz4 { .. } => Codec::Lz4,
            Self::Zstd { .. } => Codec::Zstd,
        }
    }

    /// How many bytes to compress before yielding to other tasks.
    pub fn step_bytes(self) -> usize {
        if self.is_slow_zstd() {
            16 * 1024
        } else {
            32 * 1024
        }
    }

    /// An upper bound on the compressed size of `input_bytes`. Snappy has the worst case: a sixth more, plus a few bytes per block.
    pub fn output_bytes_max(self, input_bytes: usize) -> usize {
        match self {
            Self::None => input_bytes,
            _ => input_bytes + input_bytes / 5 + 128,
        }
    }

    fn is_slow_zstd(self) -> bool {
        matches!(self, Self::Zstd { level } if level > ZSTD_FAST_LEVEL_MAX)
    }
}

/// The streaming form of [`Codec::compress`].
pub struct Compressor(Encoder);

enum Encoder {
    None(Vec<u8>),
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    Snappy(Box<FramedSnappy>),
    Lz4(lz4::Encoder<Vec<u8>>),
    Zstd(FrameEncoder),
}

impl Compressor {
    pub fn new(codec: Codec) -> io::Result<Self> {
        Self::appending_to(Vec::new(), Compression::of(codec))
    }

    /// A compressor with bounded memory for exactly `input_bytes`, which appends its output to `out`. Without a bound, zstd's highest levels
    /// use hundreds of MiB.
    pub fn bounded(
        out: Vec<u8>,
        compression: Compression,
        input_bytes: usize,
        memory_bytes_max: usize,
    ) -> io::Result<Self> {
        let Compression::Zstd { level } = compression else {
            return Self::appending_to(out, compression);
        };
        let window_log = (memory_bytes_max / ZSTD_MEMORY_PER_WINDOW).max(1).ilog2();
        let window_log = window_log.clamp(ZSTD_WINDOW_LOGS.0, ZSTD_WINDOW_LOGS.1);
        let encoder = FrameEncoder::bounded(out, level, window_log, input_bytes)?;
        Ok(Self(Encoder::Zstd(encoder)))
    }

    fn appending_to(out: Vec<u8>, compression: Compression) -> io::Result<Self> {
        Ok(Self(match compression {
            Compression::None => Encoder::None(out),
            Compression::Gzip { level } => {
                let level = u32::try_from(level)
                    .map_or(flate2::Compression::default(), flate2::Compression::new);
                Encoder::Gzip(flate2::write::GzEncoder::new(out, level))
            }
            Compression::Snappy => Encoder::Snappy(Box::new(FramedSnappy::appending_to(out))),
            Compression::Lz4 { level } => {
                let level = match level {
                    LZ4_FAST_LEVEL => 0,
                    level => level.max(LZ4_HIGH_LEVEL_MIN),
                };
                Encoder::Lz4(
                    lz4::EncoderBuilder::new()
                        .block_mode(lz4::BlockMode::Independent)
                        .level(level.unsigned_abs())
                        .build(out)?,
                )
            }
            Compression::Zstd { level } => Encoder::Zstd(FrameEncoder::new(out, level)?),
        }))
    }

    /// The output so far. The codec may still be buffering a block.
    pub fn output(&self) -> &[u8] {
        match &self.0 {
            Encoder::None(out) => out,
            Encoder::Gzip(encoder) => encoder.get_ref(),
            Encoder::Snappy(encoder) => encoder.output(),
            Encoder::Lz4(encoder) => encoder.writer(),
            Encoder::Zstd(encoder) => encoder.stream.writer(),
        }
    }

    /// Ends one compression step. At a slow zstd level this flushes the encoder, which would otherwise buffer the input of several steps and
    /// compress it all in one long step.
    pub fn end_step(&mut self, compression: Compression) -> io::Result<()> {
        match &mut self.0 {
            Encoder::Zstd(encoder) if compression.is_slow_zstd() => encoder.stream.flush(),
            _ => Ok(()),
        }
    }

    pub fn write(&mut self, piece: &[u8]) -> io::Result<()> {
        match &mut self.0 {
            Encoder::None(out) => out.extend_from_slice(piece),
            Encoder::Gzip(encoder) => encoder.write_all(piece)?,
            Encoder::Snappy(encoder) => encoder.write(piece),
            Encoder::Lz4(encoder) => encoder.write_all(piece)?,
            Encoder::Zstd(encoder) => encoder.stream.write_all(piece)?,
        }
        Ok(())
    }

    pub fn finish(self) -> io::Result<Vec<u8>> {
        match self.0 {
            Encoder::None(out) => Ok(out),
            Encoder::Gzip(encoder) => encoder.finish(),
            Encoder::Snappy(encoder) => Ok(encoder.finish()),
            Encoder::Lz4(encoder) => {
                let (compressed, result) = encoder.finish();
                result.map(|()| compressed)
            }
            Encoder::Zstd(encoder) => encoder.finish(),
        }
    }
}
