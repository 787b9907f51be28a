//! Decides when a journal write also fills the following space with zeros.
//!
//! A journal's file is preallocated. The first write to such space changes the file's metadata, so its sync also commits the file system's own
//! journal. For a small block, that costs several times as much as the block, and a quiet shard needs hours for its first lap. Zeros that
//! are written ahead turn the next blocks into plain overwrites.

use std::ops::Range;

/// Zeros double the bytes of the first lap, so they pay only while a sync covers at most this much.
const SYNCED_BYTES_MAX: u64 = 16 * 1024;

const STEP_BYTES: u64 = 256 * 1024;

#[derive(Debug, Default)]
pub struct ZeroFill {
    /// The file position below which this process has written everything.
    written_end: u64,
    unsynced_bytes: u64,
    /// The bytes of the blocks that the last sync has covered.
    synced_bytes: Option<u64>,
}

impl ZeroFill {
    /// Returns how many zeros the write of the block at `positions` must add. They lie beyond every earlier write, so no block is there.
    pub fn after_block(&mut self, positions: Range<u64>, file_bytes: u64) -> usize {
        self.unsynced_bytes += positions.end - positions.start;
        if positions.end <= self.written_end {
            return 0;
        }
        let is_small = |bytes| bytes <= SYNCED_BYTES_MAX;
        let pays = is_small(self.unsynced_bytes) && self.synced_bytes.is_some_and(is_small);
        let zero_bytes = if pays {
            STEP_BYTES.min(file_bytes - positions.end)
        } else {
            0
        };
        self.written_end = positions.end + zero_bytes;
        zero_bytes as usize
    }

    pub fn on_sync(&mut self) {
        if self.unsynced_bytes > 0 {
            self.synced_bytes = Some(std::mem::take(&mut self.unsynced_bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE_BYTES: u64 = 1 << 20;

    /// The zeros of each write that has some, in two laps of blocks that are synced one by one.
    fn zeros_in_two_laps(block_bytes: u64) -> Vec<usize> {
        let (mut fill, lap) = (
            ZeroFill::default(),
            (0..FILE_BYTES).step_by(block_bytes as usize),
        );
        let mut write = |start| {
            fill.on_sync();
            fill.after_block(start..start + block_bytes, FILE_BYTES)
        };
        lap.clone()
            .chain(lap)
            .map(&mut write)
            .filter(|bytes| *bytes > 0)
            .collect()
    }

    #[test]
    fn small_synced_blocks_fill_the_file_once_and_large_ones_never() {
        assert_eq!(
            zeros_in_two_laps(4096),
            [256 << 10, 256 << 10, 256 << 10, 236 << 10]
        );
        assert_eq!(zeros_in_two_laps(32 << 10).len(), 0);
    }
}
