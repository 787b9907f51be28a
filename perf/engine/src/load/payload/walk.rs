//! The order in which a load sends a payload file.
//!
//! A batch needs neighbouring records, because a codec gains from their similarity. But a short run
//! must not get only the file's start. So the walk reads a block, and then jumps far.

use std::ops::Range;

/// Larger than the window of gzip, Snappy and LZ4.
const BLOCK_BYTES: usize = 256 << 10;

/// Jumps by this share of the file leave the most even gaps, after any number of jumps.
const GOLDEN_RATIO: f64 = 0.618_033_988_749_895;

/// An endless order of a file's slices, in which any `slice_count` consecutive positions have each
/// slice once.
#[derive(Clone, Copy, Debug)]
pub struct Walk {
    slice_count: usize,
    slices_per_block: usize,
    /// The whole blocks. The remaining slices come last.
    block_count: usize,
    /// In blocks. It has no common divisor with `block_count`, so the walk reaches every block.
    jump: usize,
}

impl Walk {
    pub fn new(file_bytes: usize, slice_bytes: usize) -> Self {
        let slice_count = file_bytes.div_ceil(slice_bytes);
        let slices_per_block = BLOCK_BYTES.div_ceil(slice_bytes);
        let block_count = slice_count / slices_per_block;
        let mut jump = (block_count as f64 * GOLDEN_RATIO).round() as usize;
        while greatest_common_divisor(jump, block_count) > 1 {
            jump += 1;
        }
        Self {
            slice_count,
            slices_per_block,
            block_count,
            jump,
        }
    }

    pub fn slice_count(self) -> usize {
        self.slice_count
    }

    /// The slices at `count` positions from `first` on, as ranges of consecutive slices.
    pub fn ranges(self, first: u64, count: usize) -> impl Iterator<Item = Range<usize>> {
        let mut position = (first % self.slice_count as u64) as usize;
        let mut left = count;
        std::iter::from_fn(move || {
            if left == 0 {
                return None;
            }
            let rest = self.rest_of_block(position);
            let taken = rest.len().min(left);
            left -= taken;
            position = (position + taken) % self.slice_count;
            Some(rest.start..rest.start + taken)
        })
    }

    fn rest_of_block(self, position: usize) -> Range<usize> {
        let visit = position / self.slices_per_block;
        if visit == self.block_count {
            return position..self.slice_count;
        }
        let start = visit * self.jump % self.block_count * self.slices_per_block;
        start + position % self.slices_per_block..start + self.slices_per_block
    }
}

fn greatest_common_divisor(one: usize, other: usize) -> usize {
    match other {
        0 => one,
        _ => greatest_common_divisor(other, one % other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_pass_from_any_position_has_each_slice_once() {
        for blocks in 0..40 {
            for (more_bytes, slice_bytes) in [(1, 50_000), (BLOCK_BYTES, 1 << 16), (9, 300_000)] {
                let walk = Walk::new(blocks * BLOCK_BYTES + more_bytes, slice_bytes);
                let count = walk.slice_count();
                for first in [0, 7, 1 << 40] {
                    let mut slices = Vec::from_iter(walk.ranges(first, count).flatten());
                    slices.sort_unstable();
                    assert_eq!(slices, Vec::from_iter(0..count));
                }
            }
        }
    }

    #[test]
    fn a_fiftieth_of_a_pass_reaches_every_tenth_of_a_large_file() {
        let walk = Walk::new(500_000_000, 1000);
        let slices = walk.ranges(0, 10_000).flatten();
        let mut tenths = [false; 10];
        slices.for_each(|slice| tenths[slice / 50_000] = true);
        assert_eq!(tenths, [true; 10]);
    }
}
