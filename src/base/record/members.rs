//! Decompresses a body that consists of several concatenated streams: gzip members (RFC 1952) or zstd frames (RFC 8878).

use std::io::{self, Read};

use super::metered::{Allowance, Metered};
use super::zstd_context::FrameDecoder;

/// The most empty gzip members, zstd frames or snappy blocks in a batch. A batch with more gets CORRUPT_MESSAGE.
pub const EMPTY_PARTS_MAX: usize = 16;

/// The most input that a gzip decoder may consume without output, sized for a very long gzip header. More input gets CORRUPT_MESSAGE.
const GZIP_INPUT_WITHOUT_OUTPUT_BYTES_MAX: usize = 68 * 1024;

/// The most input that a zstd decoder may consume without output. The largest zstd block is 128 KiB.
const ZSTD_INPUT_WITHOUT_OUTPUT_BYTES_MAX: usize = 160 * 1024;

/// The decoder of one member: a single gzip member or zstd frame.
pub(super) trait Member<'a>: Read + Sized {
    fn open(compressed: &'a [u8]) -> io::Result<Self>;

    /// The window size of the member at the start of `compressed`: how much output its decoder may keep in memory.
    fn window_bytes(compressed: &[u8]) -> usize;

    fn source(&self) -> &Metered<'a>;
}

/// Decompresses concatenated gzip members or zstd frames in order. At most `EMPTY_PARTS_MAX` may be empty: no client produces empty ones, and
/// they cost CPU time that the limit on the decompressed size does not bound.
pub(super) struct Members<'a, M> {
    /// The decoder of the current gzip member or zstd frame. `None` after the last one has ended.
    member: Option<M>,
    rest: &'a [u8],
    is_empty: bool,
    empty_count: usize,
    /// The largest window size that any gzip member or zstd frame so far has required.
    window_bytes: usize,
    taken_bytes: usize,
}

impl<'a, M: Member<'a>> Members<'a, M> {
    pub fn open(compressed: &'a [u8]) -> io::Result<Self> {
        Ok(Self {
            member: Some(M::open(compressed)?),
            rest: &[],
            is_empty: true,
            empty_count: 0,
            taken_bytes: 0,
            window_bytes: M::window_bytes(compressed),
        })
    }

    /// Decompresses into `out`, from at most one gzip member or zstd frame per call. Returns 0 after the last one.
    pub fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(member) = &mut self.member {
            let read_bytes = member.read(out)?;
            self.taken_bytes += member.source().reset_allowance();
            if read_bytes > 0 {
                self.is_empty = false;
                return Ok(read_bytes);
            }
            self.empty_count += usize::from(self.is_empty);
            if self.empty_count > EMPTY_PARTS_MAX {
                return Err(io::Error::other("the data has too many empty parts"));
            }
            self.is_empty = true;
            self.rest = member.source().rest();
            self.member = None;
            if !self.rest.is_empty() {
                self.member = Some(M::open(self.rest)?);
                self.window_bytes = self.window_bytes.max(M::window_bytes(self.rest));
            }
        }
        Ok(0)
    }

    /// The largest window size that any gzip member or zstd frame so far has required.
    pub fn window_bytes(&self) -> usize {
        self.window_bytes
    }

    /// The compressed bytes consumed since the last call.
    pub fn take_consumed_bytes(&mut self) -> usize {
        std::mem::take(&mut self.taken_bytes)
    }

    /// The input bytes after the last gzip member or zstd frame. Call this after reading all data.
    pub fn rest(&self) -> &'a [u8] {
        let member = self.member.as_ref();
        member.map_or(self.rest, |member| member.source().rest())
    }
}

pub(super) type GzipMember<'a> = Box<flate2::bufread::GzDecoder<Metered<'a>>>;

impl<'a> Member<'a> for GzipMember<'a> {
    fn open(compressed: &'a [u8]) -> io::Result<Self> {
        let allowed = Allowance {
            bytes: GZIP_INPUT_WITHOUT_OUTPUT_BYTES_MAX,
            reads: usize::MAX,
        };
        let metered = Metered::new(compressed, allowed);
        Ok(Box::new(flate2::bufread::GzDecoder::new(metered)))
    }

    fn window_bytes(_: &[u8]) -> usize {
        DEFLATE_WINDOW_BYTES
    }

    fn source(&self) -> &Metered<'a> {
        self.get_ref()
    }
}

pub(super) type ZstdFrame<'a> = zstd::stream::zio::Reader<Metered<'a>, FrameDecoder>;

impl<'a> Member<'a> for ZstdFrame<'a> {
    fn open(compressed: &'a [u8]) -> io::Result<Self> {
        let allowed = Allowance {
            bytes: ZSTD_INPUT_WITHOUT_OUTPUT_BYTES_MAX,
            reads: usize::MAX,
        };
        let metered = Metered::new(compressed, allowed);
        let declared = zstd::zstd_safe::get_frame_content_size(compressed);
        let frame = FrameDecoder::new(Self::window_bytes(compressed), declared.ok().flatten())?;
        let mut decoder = Self::new(metered, frame);
        decoder.set_single_frame();
        Ok(decoder)
    }

    fn window_bytes(compressed: &[u8]) -> usize {
        zstd_window_bytes(compressed).unwrap_or(0)
    }

    fn source(&self) -> &Metered<'a> {
        self.reader()
    }
}

/// The largest back-reference distance in deflate (RFC 1951).
const DEFLATE_WINDOW_BYTES: usize = 32 * 1024;

const ZSTD_MAGIC: [u8; 4] = 0xfd2f_b528_u32.to_le_bytes();
const ZSTD_SINGLE_SEGMENT: u8 = 0x20;

/// The window size that the frame at the start of `compressed` requires (RFC 8878, 3.1.1.1), or `None` if no data frame starts there.
/// A frame starts as follows:
///
/// ```text
/// | magic: 4 bytes | descriptor: 1 byte (content size flag: 2 bits, single segment: 1 bit, other: 3 bits, dictionary id flag: 2 bits) |
/// | window: 1 byte (exponent - 10: 5 bits, mantissa: 3 bits), absent in a single-segment frame | dictionary id: 0, 1, 2 or 4 bytes |
/// | content size, little-endian: 0 bytes (1 in a single-segment frame), 2 bytes (add 256 to the value), 4 or 8 bytes |
/// ```
///
/// The window size of a single-segment frame is its content size.
fn zstd_window_bytes(compressed: &[u8]) -> Option<usize> {
    let (descriptor, rest) = compressed.strip_prefix(&ZSTD_MAGIC)?.split_first()?;
    let is_single_segment = descriptor & ZSTD_SINGLE_SEGMENT != 0;
    if !is_single_segment {
        let window = rest.first()?;
        let base_bytes = 1_usize << (10 + (window >> 3));
        return Some(base_bytes + base_bytes / 8 * usize::from(window & 7));
    }
    let dictionary_id_bytes = [0, 1, 2, 4][usize::from(descriptor & 3)];
    let size_bytes = 1_usize << (descriptor >> 6);
    let size = rest.get(dictionary_id_bytes..dictionary_id_bytes + size_bytes)?;
    let mut content_bytes = [0; 8];
    content_bytes[..size_bytes].copy_from_slice(size);
    let base_bytes = if size_bytes == 2 { 256 } else { 0 };
    let content_bytes = u64::from_le_bytes(content_bytes).saturating_add(base_bytes);
    Some(usize::try_from(content_bytes).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn the_window_size_is_read_from_the_frame_header() {
        let streamed = |log: u32| {
            let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
            encoder.window_log(log).unwrap();
            encoder.write_all(&[7; 5_000]).unwrap();
            encoder.finish().unwrap()
        };
        for log in [10, 17, 21, 27] {
            assert_eq!(zstd_window_bytes(&streamed(log)), Some(1 << log), "{log}");
        }
        for content_bytes in [1, 200, 255, 256, 300, 65_791, 65_792, 1_000_000] {
            let at_once = zstd::bulk::compress(&vec![7; content_bytes], 3).unwrap();
            assert_eq!(zstd_window_bytes(&at_once), Some(content_bytes));
        }
        let with_mantissa = [&ZSTD_MAGIC[..], &[0, 3 << 3 | 5]].concat();
        assert_eq!(zstd_window_bytes(&with_mantissa), Some(8192 + 5 * 1024));
        assert_eq!(zstd_window_bytes(&streamed(21)[..5]), None);
        assert_eq!(
            zstd_window_bytes(b"\x50\x2a\x4d\x18\0\0\0\0"),
            None,
            "it is skipped"
        );
    }
}
