//! A checksum of the offsets of one producer's records in one partition, in constant space.
//!
//! The producer sums the offsets in its acks, and a consumer sums the offsets at which it finds the records. Different sums mean that a record
//! is not at its acked offset. Both keep one sum per block of consecutive sequence numbers. If one side lacks a record, only that record's
//! block cannot be compared.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The most blocks of sequence numbers. If more are needed, adjacent blocks are merged in pairs.
const BLOCKS_MAX: u64 = 64;

/// The initial block size: each sum covers 2^12 consecutive sequence numbers, until blocks are merged.
const BLOCK_BITS_MIN: u32 = 12;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetSums {
    /// How many times the block size has doubled.
    doublings: u32,
    /// For each block of sequence numbers: the number of records and the wrapping sum of their offsets.
    blocks: Vec<(u64, u64)>,
}

impl OffsetSums {
    /// Adds the records with these sequence numbers, which are at consecutive offsets starting at `base_offset`.
    pub fn add(&mut self, mut sequences: Range<u64>, base_offset: i64) {
        while sequences.end.saturating_sub(1) >> self.block_bits() >= BLOCKS_MAX {
            self.double();
        }
        let mut offset = base_offset as u64;
        while !sequences.is_empty() {
            let block = (sequences.start >> self.block_bits()) as usize;
            let count = self.sequences(block).end.min(sequences.end) - sequences.start;
            if self.blocks.len() <= block {
                self.blocks.resize(block + 1, (0, 0));
            }
            let (records, sum) = &mut self.blocks[block];
            *records += count;
            *sum = sum
                .wrapping_add(offset.wrapping_mul(count))
                .wrapping_add(count * (count - 1) / 2);
            sequences.start += count;
            offset = offset.wrapping_add(count);
        }
    }

    /// Returns the blocks in which `self` and `other` have equal record counts but different offset sums, as (sequence range, record count).
    pub fn differences(&self, other: &Self) -> Vec<(Range<u64>, u64)> {
        let mut sides = [self.clone(), other.clone()];
        for side in &mut sides {
            while side.doublings < self.doublings.max(other.doublings) {
                side.double();
            }
        }
        let pairs = sides[0].blocks.iter().zip(&sides[1].blocks).enumerate();
        pairs
            .filter(|(_, (ours, theirs))| ours.0 == theirs.0 && ours.1 != theirs.1)
            .map(|(block, (ours, _))| (sides[0].sequences(block), ours.0))
            .collect()
    }

    fn block_bits(&self) -> u32 {
        BLOCK_BITS_MIN + self.doublings
    }

    fn sequences(&self, block: usize) -> Range<u64> {
        let start = (block as u64) << self.block_bits();
        start..start.saturating_add(1 << self.block_bits())
    }

    fn double(&mut self) {
        let join = |pair: &[(u64, u64)]| {
            pair.iter().fold((0, 0u64), |all, block| {
                (all.0 + block.0, all.1.wrapping_add(block.1))
            })
        };
        self.blocks = self.blocks.chunks(2).map(join).collect();
        self.doublings += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_of_batches_and_of_single_records_differ_only_in_the_block_of_a_moved_record() {
        let (mut acked, mut read) = (OffsetSums::default(), OffsetSums::default());
        for batch in 0..1000 {
            acked.add(batch * 1000..(batch + 1) * 1000, batch as i64 * 3000);
        }
        for sequence in 0..300_000 {
            let offset = sequence / 1000 * 3000 + sequence % 1000 + u64::from(sequence == 20_000);
            read.add(sequence..sequence + 1, offset as i64);
        }
        assert!(acked.blocks.len() as u64 <= BLOCKS_MAX && acked.doublings > read.doublings);
        assert_eq!(acked.differences(&read), [(16_384..32_768, 16_384)]);
    }
}
