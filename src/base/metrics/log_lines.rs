//! Counts the lines of the broker's diagnostic log that did not reach stderr. All threads share that log, so any thread may update the counts.

use std::sync::atomic::{AtomicU64, Ordering};

/// Lines lost because the log queue was full or the write failed.
pub static LOG_LINES_DROPPED: LineCount = LineCount(AtomicU64::new(0));

/// Repeated warnings and errors that the rate limit left out.
pub static LOG_LINES_SUPPRESSED: LineCount = LineCount(AtomicU64::new(0));

#[derive(Debug)]
pub struct LineCount(AtomicU64);

impl LineCount {
    pub fn increment(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
