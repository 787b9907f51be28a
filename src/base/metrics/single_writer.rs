//! A counter with one writing thread and any number of readers.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A number that one thread writes and any thread reads.
///
/// An addition is a relaxed load, an add and a relaxed store. That takes about a nanosecond, whereas `fetch_add` would lock the cache line.
/// Two writers would lose counts (but cause no other harm), so `ShardMetrics` is bound to one thread.
#[derive(Debug, Default)]
pub(super) struct SingleWriterU64(AtomicU64);

impl SingleWriterU64 {
    #[inline]
    pub(super) fn add(&self, amount: u64) {
        self.0
            .store(self.0.load(Relaxed).wrapping_add(amount), Relaxed);
    }

    /// Saturates at 0, so that a miscounted gauge shows 0 and not 2^64.
    #[inline]
    pub(super) fn subtract(&self, amount: u64) {
        self.0
            .store(self.0.load(Relaxed).saturating_sub(amount), Relaxed);
    }

    #[inline]
    pub(super) fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }

    #[inline]
    pub(super) fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
