//! Limits the bytes and time spent on reading one page of records. At a limit the page shows what was read, and the next page continues there.

use std::time::{Duration, Instant};

/// The limits are checked between batches, so a read can exceed each by one batch.
pub const FETCHED_BYTES_MAX: usize = 96 * 1024 * 1024;
pub const DECOMPRESSED_BYTES_MAX: usize = 128 * 1024 * 1024;
const TIME_MAX: Duration = Duration::from_secs(5);

pub struct Budget {
    deadline: Instant,
    fetched_bytes: usize,
    decompressed_bytes: usize,
}

impl Budget {
    pub fn start() -> Self {
        Self {
            deadline: Instant::now() + TIME_MAX,
            fetched_bytes: 0,
            decompressed_bytes: 0,
        }
    }

    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    pub fn add_fetched(&mut self, size_bytes: usize) {
        self.fetched_bytes += size_bytes;
    }

    pub fn add_decompressed(&mut self, size_bytes: usize) {
        self.decompressed_bytes += size_bytes;
    }

    /// The name of the byte or time limit that has been reached, if any.
    pub fn reached_limit(&self) -> Option<&'static str> {
        if self.fetched_bytes >= FETCHED_BYTES_MAX {
            Some("fetched bytes")
        } else if self.decompressed_bytes >= DECOMPRESSED_BYTES_MAX {
            Some("decompressed bytes")
        } else {
            (Instant::now() >= self.deadline).then_some("time")
        }
    }
}
