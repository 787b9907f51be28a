//! Handles the two Snappy formats that Kafka clients send: xerial framing (Java and most other clients) and a single raw block (some
//! clients).

use crate::record::members::EMPTY_PARTS_MAX;

use super::decompression_limits::DecompressionLimits;

/// A stream of xerial's snappy-java starts with this 8-byte magic, then a 4-byte version and the 4-byte lowest compatible version. Blocks
/// follow, each prefixed with its length (4 bytes, big-endian).
const XERIAL_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
const XERIAL_HEADER_BYTES: usize = XERIAL_MAGIC.len() + 8;
const XERIAL_VERSION: i32 = 1;

/// The block size of snappy-java.
const BLOCK_BYTES: usize = 32 * 1024;

/// Snappy's densest element encodes a 64-byte copy in 3 bytes. A block that declares a higher compression ratio than this is corrupt.
const RATIO_MAX: usize = 22;

/// Compresses in blocks, as snappy-java does.
pub struct FramedSnappy {
    encoder: snap::raw::Encoder,
    out: Vec<u8>,
}

impl FramedSnappy {
    pub fn appending_to(mut out: Vec<u8>) -> Self {
        out.extend_from_slice(XERIAL_MAGIC);
        out.extend_from_slice(&XERIAL_VERSION.to_be_bytes());
        out.extend_from_slice(&XERIAL_VERSION.to_be_bytes());
        Self {
            encoder: snap::raw::Encoder::new(),
            out,
        }
    }

    pub fn write(&mut self, piece: &[u8]) {
        for block in piece.chunks(BLOCK_BYTES) {
            let compressed = self
                .encoder
                .compress_vec(block)
                .expect("a block of 32 KiB is within snappy's limit");
            let length = compressed.len() as u32;
            self.out.extend_from_slice(&length.to_be_bytes());
            self.out.extend_from_slice(&compressed);
        }
    }

    pub fn output(&self) -> &[u8] {
        &self.out
    }

    pub fn finish(self) -> Vec<u8> {
        self.out
    }
}

/// A block up to this size is decompressed at once, in less than half a millisecond. A larger block is decompressed as it is read.
const BLOCK_AT_ONCE_BYTES_MAX: usize = 256 * 1024;

/// How many bytes are decompressed at a time from a block that is larger than `BLOCK_AT_ONCE_BYTES_MAX`.
const STEP_BYTES: usize = 64 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnappyError {
    #[error("{0}")]
    Corrupt(String),
    #[error("a block exceeds the decompressed size limit")]
    TooLarge,
    /// A snappy block must be held in memory as a whole, and this block decompresses to more than `window_bytes_max`.
    #[error("a block exceeds the memory limit")]
    BlockTooLarge,
}

impl SnappyError {
    fn corrupt(reason: impl ToString) -> Self {
        Self::Corrupt(reason.to_string())
    }
}

/// Decompresses block by block. The current block stays in memory as a whole, because a copy element may refer to any earlier byte of it.
pub struct SnappyReader<'a> {
    rest: &'a [u8],
    is_framed: bool,
    block: Block<'a>,
    read_bytes: usize,
    bounds: DecompressionLimits,
    empty_count: usize,
}

impl<'a> SnappyReader<'a> {
    /// A block that declares a size beyond `bounds` is rejected before memory is allocated for it.
    pub fn new(compressed: &'a [u8], bounds: DecompressionLimits) -> Self {
        let is_framed =
            compressed.len() >= XERIAL_HEADER_BYTES && compressed.starts_with(XERIAL_MAGIC);
        let rest = if is_framed {
            &compressed[XERIAL_HEADER_BYTES..]
        } else {
            compressed
        };
        Self {
            rest,
            is_framed,
            block: Block::default(),
            read_bytes: 0,
            bounds,
            empty_count: 0,
        }
    }

    /// Decompresses into `out`. Returns 0 at the end of the stream.
    pub fn read(&mut self, mut out: &mut [u8]) -> Result<usize, SnappyError> {
        while self.read_bytes == self.block.decompressed.len() {
            if !self.block.is_whole() {
                self.block.decompress(STEP_BYTES)?;
            } else if self.rest.is_empty() {
                return Ok(0);
            } else {
                let compressed = self.next_block()?;
                self.block.begin(compressed, self.bounds)?;
                self.read_bytes = 0;
                self.empty_count += usize::from(self.block.decompressed_bytes == 0);
                if self.empty_count > EMPTY_PARTS_MAX {
                    return Err(SnappyError::corrupt("too many blocks are empty"));
                }
            }
        }
        let decompressed = &self.block.decompressed[self.read_bytes..];
        let read_bytes = decompressed.len().min(out.len());
        out = &mut out[..read_bytes];
        out.copy_from_slice(&decompressed[..read_bytes]);
        self.read_bytes += read_bytes;
        Ok(read_bytes)
    }

    /// The compressed bytes that have not been read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    fn next_block(&mut self) -> Result<&'a [u8], SnappyError> {
        if !self.is_framed {
            return Ok(std::mem::take(&mut self.rest));
        }
        let cut_short = || SnappyError::corrupt("a block is truncated");
        let (length, rest) = self.rest.split_first_chunk::<4>().ok_or_else(cut_short)?;
        let length = u32::from_be_bytes(*length) as usize;
        let (block, rest) = rest.split_at_checked(length).ok_or_else(cut_short)?;
        self.rest = rest;
        Ok(block)
    }
}

/// One snappy block: its decompressed length as a varint, then elements. Each element starts with a tag byte that gives its type:
///
/// ```text
/// | length - 1: 6 bits (60 to 63: it follows in 1 to 4 bytes) | 00 |  a literal; its bytes follow
/// | offset / 256: 3 bits | length - 4: 3 bits                 | 01 |  a copy from `offset` bytes back; 1 byte of the offset follows
/// | length - 1: 6 bits                                        | 10 |  a copy; the offset follows in 2 bytes
/// | length - 1: 6 bits                                        | 11 |  a copy; the offset follows in 4 bytes
/// ```
#[derive(Default)]
struct Block<'a> {
    elements: &'a [u8],
    decompressed: Vec<u8>,
    decompressed_bytes: usize,
    /// The remaining bytes of the literal at the front of `elements`.
    literal_bytes: usize,
}

impl<'a> Block<'a> {
    fn begin(
        &mut self,
        compressed: &'a [u8],
        bounds: DecompressionLimits,
    ) -> Result<(), SnappyError> {
        self.decompressed_bytes =
            snap::raw::decompress_len(compressed).map_err(SnappyError::corrupt)?;
        if self.decompressed_bytes > compressed.len().saturating_mul(RATIO_MAX) {
            return Err(SnappyError::corrupt(
                "a block declares more than snappy can hold",
            ));
        }
        if self.decompressed_bytes > bounds.decompressed_bytes_max {
            return Err(SnappyError::TooLarge);
        }
        if self.decompressed_bytes > bounds.window_bytes_max {
            return Err(SnappyError::BlockTooLarge);
        }
        if self.decompressed_bytes <= BLOCK_AT_ONCE_BYTES_MAX {
            self.decompressed.resize(self.decompressed_bytes, 0);
            snap::raw::Decoder::new()
                .decompress(compressed, &mut self.decompressed)
                .map_err(SnappyError::corrupt)?;
            return Ok(());
        }
        let length_bytes = compressed.iter().take_while(|byte| **byte >= 0x80).count() + 1;
        self.elements = &compressed[length_bytes..];
        self.literal_bytes = 0;
        self.decompressed.clear();
        Ok(())
    }

    fn is_whole(&self) -> bool {
        self.decompressed.len() == self.decompressed_bytes
    }

    /// Decompresses at least `step_bytes` more, or up to the end of the block.
    fn decompress(&mut self, step_bytes: usize) -> Result<(), SnappyError> {
        let target_bytes = self
            .decompressed_bytes
            .min(self.decompressed.len().saturating_add(step_bytes));
        while self.decompressed.len() < target_bytes {
            if self.literal_bytes > 0 {
                let taken_bytes = self.literal_bytes.min(step_bytes);
                let literal = take(&mut self.elements, taken_bytes)?;
                self.literal_bytes -= taken_bytes;
                self.decompressed.extend_from_slice(literal);
                continue;
            }
            let tag = take(&mut self.elements, 1)?[0];
            let (length, offset_bytes, offset_high) = match tag & 3 {
                0 => {
                    let length = usize::from(tag >> 2);
                    let more_bytes = length.saturating_sub(59);
                    let length = match more_bytes {
                        0 => length,
                        _ => little_endian(take(&mut self.elements, more_bytes)?),
                    };
                    self.literal_bytes = length + 1;
                    continue;
                }
                1 => (usize::from(tag >> 2 & 7) + 4, 1, usize::from(tag >> 5) << 8),
                2 => (usize::from(tag >> 2) + 1, 2, 0),
                _ => (usize::from(tag >> 2) + 1, 4, 0),
            };
            let offset = offset_high | little_endian(take(&mut self.elements, offset_bytes)?);
            self.copy(offset, length)?;
        }
        let is_over = self.decompressed.len() > self.decompressed_bytes;
        if is_over || (self.is_whole() && (!self.elements.is_empty() || self.literal_bytes > 0)) {
            return Err(SnappyError::corrupt("a block holds more than it declares"));
        }
        Ok(())
    }

    /// Repeats `length` bytes from `offset` bytes back. The source and the destination overlap if `offset` is less than `length`.
    fn copy(&mut self, offset: usize, length: usize) -> Result<(), SnappyError> {
        let from = self
            .decompressed
            .len()
            .checked_sub(offset)
            .filter(|_| offset > 0);
        let from =
            from.ok_or_else(|| SnappyError::corrupt("a back-reference points outside the block"))?;
        if offset >= length {
            self.decompressed.extend_from_within(from..from + length);
        } else {
            for at in from..from + length {
                self.decompressed.push(self.decompressed[at]);
            }
        }
        Ok(())
    }
}

fn take<'a>(elements: &mut &'a [u8], bytes: usize) -> Result<&'a [u8], SnappyError> {
    let (taken, rest) = elements
        .split_at_checked(bytes)
        .ok_or_else(|| SnappyError::corrupt("a block is truncated"))?;
    *elements = rest;
    Ok(taken)
}

/// Decodes a little-endian number of up to 4 bytes.
fn little_endian(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .rev()
        .fold(0, |value, byte| value << 8 | usize::from(*byte))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Decompresses a raw block in steps, even if the block is small.
    fn in_steps(compressed: &[u8], step_bytes: usize) -> Result<Vec<u8>, SnappyError> {
        let length_bytes = compressed.iter().take_while(|byte| **byte >= 0x80).count() + 1;
        let decompressed_bytes =
            snap::raw::decompress_len(compressed).map_err(SnappyError::corrupt)?;
        let mut block = Block {
            elements: &compressed[length_bytes..],
            decompressed_bytes,
            ..Block::default()
        };
        while !block.is_whole() {
            block.decompress(step_bytes)?;
        }
        Ok(block.decompressed)
    }

    proptest! {
        #[test]
        fn a_block_decompressed_in_steps_equals_the_input(
            words in prop::collection::vec(prop::collection::vec(0u8..4, 1..40), 1..80),
            step_bytes in 1usize..3_000,
        ) {
            let text = words.concat();
            let compressed = snap::raw::Encoder::new().compress_vec(&text).unwrap();
            prop_assert_eq!(in_steps(&compressed, step_bytes), Ok(text));
        }

        #[test]
        fn a_garbled_block_decompresses_the_same_in_steps_and_at_once(
            words in prop::collection::vec(prop::collection::vec(0u8..4, 1..40), 1..40),
            changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        ) {
            let mut compressed = snap::raw::Encoder::new().compress_vec(&words.concat()).unwrap();
            for (at, byte) in changes {
                let at = at.index(compressed.len() - 2) + 2;
                compressed[at] = byte;
            }
            let at_once = snap::raw::Decoder::new().decompress_vec(&compressed);
            prop_assert_eq!(in_steps(&compressed, 100).ok(), at_once.ok());
        }
    }

    #[test]
    fn a_large_block_reads_as_it_was_written() {
        let text: Vec<u8> = (0..3 * BLOCK_AT_ONCE_BYTES_MAX as u32)
            .flat_map(|n| (n / 700).to_le_bytes())
            .collect();
        let compressed = snap::raw::Encoder::new().compress_vec(&text).unwrap();
        let mut reader = SnappyReader::new(&compressed, DecompressionLimits::up_to(text.len()));
        let (mut read, mut piece) = (Vec::new(), vec![0; 10_000]);
        while let read_bytes @ 1.. = reader.read(&mut piece).unwrap() {
            read.extend_from_slice(&piece[..read_bytes]);
        }
        assert!(read == text, "other bytes");
        let mut read_within = |bounds| SnappyReader::new(&compressed, bounds).read(&mut piece);
        let too_large = DecompressionLimits::up_to(text.len() - 1);
        assert_eq!(read_within(too_large), Err(SnappyError::TooLarge));
        let held = DecompressionLimits::holding(text.len() - 1);
        assert_eq!(read_within(held), Err(SnappyError::BlockTooLarge));
    }
}
