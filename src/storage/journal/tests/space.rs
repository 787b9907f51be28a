//! Checks the space allocation in a journal ring file against a model: a list of the blocks in use.

use std::collections::VecDeque;
use std::ops::Range;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::journal::ring::RingId;
use corelog_io::random::test_seed;

#[test]
fn a_block_lies_in_the_file_and_overlaps_none_that_is_not_free() {
    let mut rng = StdRng::seed_from_u64(test_seed());
    let page_bytes = PAGE_BYTES as u64;
    for _ in 0..50 {
        let size_bytes = RING_BYTES_MIN + page_bytes * rng.random_range(0..2_000);
        let mut ring = Ring::new(RingId(1), size_bytes);
        let mut live: VecDeque<(RingPlace, Range<u64>)> = VecDeque::new();
        for sequence in 0..1_000 {
            while !ring.has_room() || (!live.is_empty() && rng.random_ratio(1, 100)) {
                assert!(ring.has_room() || ring.used_bytes() >= size_bytes / 2);
                live.drain(..rng.random_range(1..=live.len()));
                ring.on_freed(live.front().map_or(ring.head(), |block| block.0));
            }
            let bytes_max = ring.block_bytes_max();
            let block_bytes =
                [1, bytes_max, rng.random_range(1..=bytes_max)][rng.random_range(0..3)];
            let before = ring.head();
            let (head, FilePosition(start)) = ring.place(block_bytes);
            ring.on_written();
            let end = start + block_bytes.next_multiple_of(PAGE_BYTES) as u64;
            assert_eq!(head.sequence, BlockSequence(sequence));
            assert!(HEADER_BYTES <= start && end <= size_bytes && start.is_multiple_of(page_bytes));
            assert!(
                live.iter()
                    .all(|(_, other)| end <= other.start || other.end <= start)
            );
            live.push_back((before, start..end));
        }
    }
}
