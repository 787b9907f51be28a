//! The LZ4 frames that Kafka's clients write. They are built from blocks here, because the `lz4` crate's frame API cannot reuse its context.
//!
//! ```text
//! HEADER | { length: u32 LE, with STORED_BIT if not compressed | block } ... | 0: u32
//! ```

use std::io;

use lz4::block::{compress_bound, compress_to_buffer, decompress_to_buffer};

/// The LZ4 frame header: the magic number, two descriptor bytes (independent blocks of at most 64 KiB, no checksums), and their checksum.
pub const HEADER: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
const BLOCK_BYTES_MAX: usize = 64 * 1024;
const STORED_BIT: u32 = 1 << 31;

/// Appends a frame to `out`.
pub fn compress(plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    out.extend_from_slice(&HEADER);
    for block in plain.chunks(BLOCK_BYTES_MAX) {
        let length_at = out.len();
        let start = length_at + size_of::<u32>();
        out.resize(start + compress_bound(block.len())?, 0);
        let size_bytes = compress_to_buffer(block, None, false, &mut out[start..])?;
        let length = if size_bytes < block.len() {
            out.truncate(start + size_bytes);
            size_bytes as u32
        } else {
            out.truncate(start);
            out.extend_from_slice(block);
            block.len() as u32 | STORED_BIT
        };
        out[length_at..start].copy_from_slice(&length.to_le_bytes());
    }
    out.extend(0u32.to_le_bytes());
    Ok(())
}

/// Decompresses an LZ4 frame. `blocks` is the part of the frame after `HEADER`.
pub fn decompress(mut blocks: &[u8], plain_bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    while plain.len() as u64 <= plain_bytes_max {
        let (length, rest) = blocks
            .split_first_chunk()
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        let length = u32::from_le_bytes(*length);
        if length == 0 {
            return Ok(plain);
        }
        let (block, rest) = rest
            .split_at_checked((length & !STORED_BIT) as usize)
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        if length & STORED_BIT == 0 {
            let start = plain.len();
            plain.resize(start + BLOCK_BYTES_MAX, 0);
            let size_bytes =
                decompress_to_buffer(block, Some(BLOCK_BYTES_MAX as i32), &mut plain[start..])?;
            plain.truncate(start + size_bytes);
        } else {
            plain.extend_from_slice(block);
        }
        blocks = rest;
    }
    Err(io::Error::other("the batch is too large when decompressed"))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use rand::rngs::SmallRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn liblz4_reads_stored_and_compressed_blocks() {
        let mut plain = vec![0; 150_000];
        SmallRng::seed_from_u64(1).fill_bytes(&mut plain[..70_000]);
        let (mut frame, mut read) = (Vec::new(), Vec::new());
        compress(&plain, &mut frame).unwrap();
        lz4::Decoder::new(&frame[..])
            .unwrap()
            .read_to_end(&mut read)
            .unwrap();
        assert!(read == plain);
        assert!(decompress(&frame[HEADER.len()..], 150_000).unwrap() == plain);
        assert!(decompress(&frame[HEADER.len()..], 149_999).is_err());
    }
}
