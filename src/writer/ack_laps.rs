//! Decides how much of its file an ack buffer uses. The kernel writes every used page to disk twice a minute, so a shard with little load
//! returns to the start of the file early. One pass from the start is a lap.
//!
//! ```text
//! | newest blocks | head | free | oldest blocks, from the tail | skipped: these pages stay clean |
//! ```

use std::time::Duration;

use corelog_io::clock::Monotonic;
use corelog_io::reached::Reached;
use corelog_storage::journal::ring::{BlockSequence, Ring, RingPlace};

/// The shortest lap. Laps grow in steps of this size.
const STEP_BYTES: u64 = 64 * 1024;

/// A peak counts for one or two such periods. A shorter memory would save nothing, because the peak's pages stay dirty for that long.
const PEAK_PERIOD: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub struct Laps {
    /// The most bytes that were in use at once, in the previous and the current period.
    peak_bytes: [u64; 2],
    period_end: Monotonic,
    /// The first block after the last early wrap, and the bytes that the wrap skipped.
    last_wrap: (BlockSequence, u64),
}

impl Laps {
    /// The current length of a lap. Bytes gather in half of a lap, so it is twice the peak.
    pub fn wanted_bytes(&self) -> u64 {
        let [previous_bytes, current_bytes] = self.peak_bytes;
        (2 * previous_bytes.max(current_bytes)).next_multiple_of(STEP_BYTES)
    }

    /// The skipped bytes between `place` and the ring's head.
    pub fn skipped_bytes_after(&self, place: RingPlace) -> u64 {
        let (first_after, skipped_bytes) = self.last_wrap;
        if place.sequence < first_after {
            skipped_bytes
        } else {
            0
        }
    }

    /// Wraps the ring if its lap is complete. The next block has `size_bytes`, and `oldest` is the oldest block that is still needed.
    pub fn before_block(
        &mut self,
        ring: &mut Ring,
        oldest: RingPlace,
        size_bytes: usize,
        now: Monotonic,
    ) {
        let used_bytes = ring.bytes_after(oldest) - self.skipped_bytes_after(oldest);
        self.note(used_bytes + size_bytes as u64, now);
        if ring.lap_bytes() >= self.wanted_bytes()
            && let Some(skipped_bytes) = ring.wrap(size_bytes)
        {
            self.last_wrap = (ring.head().sequence, skipped_bytes);
            Reached::AckBufferWrappedEarly.count();
        }
    }

    fn note(&mut self, used_bytes: u64, now: Monotonic) {
        if now >= self.period_end {
            let is_recent = now < self.period_end + PEAK_PERIOD;
            self.peak_bytes = [if is_recent { self.peak_bytes[1] } else { 0 }, 0];
            self.period_end = now + PEAK_PERIOD;
        }
        self.peak_bytes[1] = self.peak_bytes[1].max(used_bytes);
    }
}
