//! Limits how much compressed input a decoder may consume without producing output.

use std::cell::Cell;
use std::io::{self, BufRead, Read};

/// The most compressed bytes that a decoder gets per read. It is small because empty blocks take only 10 bits (gzip), 3 bytes (zstd) or
/// 4 bytes (lz4), so that decoding even this much input can take half a millisecond.
const INPUT_PIECE_BYTES: usize = 16 * 1024;

/// How much input a decoder may consume without producing output. Empty blocks cost time that the decompressed size does not show.
#[derive(Clone, Copy, Debug)]
pub(super) struct Allowance {
    pub bytes: usize,
    /// The most reads without output. A decoder that reads one block at a time consumes few bytes per read, so `bytes` alone would not stop it soon.
    pub reads: usize,
}

/// A reader of compressed input. It returns an error once the decoder has consumed more than its `Allowance` without producing output.
pub(super) struct Metered<'a> {
    rest: &'a [u8],
    allowed: Allowance,
    left: Cell<Allowance>,
    /// The bytes that the decoder has consumed since its last output.
    taken_bytes: Cell<usize>,
}

impl<'a> Metered<'a> {
    pub fn new(compressed: &'a [u8], allowed: Allowance) -> Self {
        Self {
            rest: compressed,
            allowed,
            left: Cell::new(allowed),
            taken_bytes: Cell::new(0),
        }
    }

    /// Resets the allowance after the decoder has produced output. Returns the bytes consumed since the last reset.
    pub fn reset_allowance(&self) -> usize {
        self.left.set(self.allowed);
        self.taken_bytes.take()
    }

    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }
}

impl BufRead for Metered<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let Allowance { bytes, reads } = self.left.get();
        let reads = reads.checked_sub(1).filter(|_| bytes > 0);
        let reads = reads.ok_or_else(|| {
            io::Error::other("too much of the compressed data produces no output")
        })?;
        self.left.set(Allowance { bytes, reads });
        let piece_bytes = self.rest.len().min(INPUT_PIECE_BYTES).min(bytes);
        Ok(&self.rest[..piece_bytes])
    }

    fn consume(&mut self, consumed_bytes: usize) {
        self.rest = &self.rest[consumed_bytes..];
        self.taken_bytes
            .set(self.taken_bytes.get() + consumed_bytes);
        let Allowance { bytes, reads } = self.left.get();
        self.left.set(Allowance {
            bytes: bytes - consumed_bytes,
            reads,
        });
    }
}

impl Read for Metered<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read_bytes = self.fill_buf()?.read(out)?;
        self.consume(read_bytes);
        Ok(read_bytes)
    }
}
