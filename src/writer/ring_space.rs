//! Decides when a journal's file gets more disk space. The file is sparse, so that a broker takes
//! only the space that its load has needed, and no block is written where nothing is allocated.

use std::ops::Range;

use corelog_storage::journal::ring::{HEADER_BYTES, Ring};
use corelog_storage::journal::rings::FIRST_ALLOCATION_BYTES;

/// Each allocation doubles the space, by at most this much.
const STEP_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// An allocation starts when this part of the space is left, so that it ends before a block waits.
const AHEAD_DIVISOR: u64 = 4;

#[derive(Debug)]
pub struct RingSpace {
    allocated_end: u64,
    is_allocating: bool,
}

/// The file position below which the next blocks lie.
fn needed_end(ring: &Ring) -> u64 {
    let end = HEADER_BYTES + ring.lap_bytes() + 2 * ring.block_bytes_max() as u64;
    end.min(ring.size_bytes())
}

impl RingSpace {
    pub fn of_prepared(ring: &Ring) -> Self {
        Self {
            allocated_end: ring.size_bytes().min(FIRST_ALLOCATION_BYTES),
            is_allocating: false,
        }
    }

    pub fn allocated_end(&self) -> u64 {
        self.allocated_end
    }

    pub fn covers_next_block(&self, ring: &Ring) -> bool {
        needed_end(ring) <= self.allocated_end
    }

    /// Returns the range to allocate now, if any. The caller must then call `end_allocation`.
    pub fn begin_allocation(&mut self, ring: &Ring) -> Option<Range<u64>> {
        let start = self.allocated_end;
        let step_bytes = start.min(STEP_BYTES_MAX);
        let is_due = start < ring.size_bytes()
            && needed_end(ring) + step_bytes / AHEAD_DIVISOR > start
            && !self.is_allocating;
        self.is_allocating |= is_due;
        is_due.then(|| start..ring.size_bytes().min(start + step_bytes))
    }

    /// `new_end` is `None` if the disk is full. The ring then continues in the space that it has.
    pub fn end_allocation(&mut self, new_end: Option<u64>, ring: &mut Ring) {
        self.is_allocating = false;
        match new_end {
            Some(end) => self.allocated_end = end,
            None => ring.end_lap(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_storage::journal::ring::RingId;

    const MIB: u64 = 1 << 20;

    /// Writes `written_bytes` to a ring of 256 MiB on a disk with `disk_bytes`. An allocation ends
    /// only when a block waits for it. Returns the allocated bytes.
    fn allocated_after(written_bytes: u64, disk_bytes: u64) -> u64 {
        let mut ring = Ring::new(RingId(1), 256 * MIB);
        let (mut space, mut allocation) = (RingSpace::of_prepared(&ring), None::<Range<u64>>);
        let block_bytes = ring.block_bytes_max();
        for _ in 0..written_bytes / block_bytes as u64 {
            if !space.covers_next_block(&ring) {
                let end = allocation.take().expect("an allocation has begun").end;
                space.end_allocation((end <= disk_bytes).then_some(end), &mut ring);
                assert_eq!(ring.has_room(), end <= disk_bytes);
            }
            ring.on_freed(ring.head());
            assert!(ring.has_room() && space.covers_next_block(&ring));
            let (_, position) = ring.place(block_bytes);
            ring.on_written();
            assert!(position.0 + block_bytes as u64 <= space.allocated_end());
            allocation = allocation.or(space.begin_allocation(&ring));
        }
        space.allocated_end()
    }

    #[test]
    fn the_space_follows_the_load_and_a_full_disk_only_shortens_the_laps() {
        assert_eq!(allocated_after(0, u64::MAX), 2 * MIB);
        assert_eq!(allocated_after(20 * MIB, u64::MAX), 32 * MIB);
        assert_eq!(allocated_after(600 * MIB, u64::MAX), 256 * MIB);
        assert_eq!(allocated_after(600 * MIB, 10 * MIB), 8 * MIB);
    }
}
