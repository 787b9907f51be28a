//! A consumer group member's next offset in each partition. Its fetching threads advance these offsets, and its main thread commits them.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use super::{ReceivedOffsets, Seen};
use crate::load::consumer::tail::OffsetTracker;

pub struct MemberPositions {
    /// For each partition, the highest position that any member of the group in this process has reached.
    seen: Arc<Seen>,
    /// This member's next offset in each partition.
    next: Vec<AtomicI64>,
    received_offsets: Mutex<ReceivedOffsets>,
    moved: Condvar,
}

impl MemberPositions {
    pub(super) fn new(seen: Arc<Seen>, starts: &[i64]) -> Self {
        Self {
            seen,
            next: starts.iter().map(|start| (*start).into()).collect(),
            received_offsets: Mutex::new(ReceivedOffsets::default()),
            moved: Condvar::new(),
        }
    }

    /// Sets the partition's start position.
    pub fn begin(&self, partition: usize, next_offset: i64) {
        self.next[partition].store(next_offset, Relaxed);
    }

    /// The offset after the last consumed record.
    pub fn next(&self, partition: usize) -> i64 {
        self.next[partition].load(Relaxed)
    }

    /// If `is_idle` returns true, waits until a position advances, but at most for `timeout`.
    pub fn wait_while(&self, is_idle: impl Fn() -> bool, timeout: Duration) {
        let received_offsets = self.received_offsets.lock().expect("no reader panics");
        if is_idle() {
            let _woken = self.moved.wait_timeout(received_offsets, timeout);
        }
    }

    fn advance(
        &self,
        partition: usize,
        offsets: Range<i64>,
        note: fn(&mut ReceivedOffsets, usize, Range<i64>),
    ) {
        self.seen.0[partition].fetch_max(offsets.end, Relaxed);
        let mut received_offsets = self.received_offsets.lock().expect("no reader panics");
        self.next[partition].store(offsets.end, Relaxed);
        note(&mut received_offsets, partition, offsets);
        self.moved.notify_one();
    }

    pub fn into_received_offsets(self) -> ReceivedOffsets {
        self.received_offsets
            .into_inner()
            .expect("no reader panics")
    }
}

impl OffsetTracker for MemberPositions {
    fn first_new(&self, partition: usize, first: i64) -> i64 {
        first.max(self.seen.0[partition].load(Relaxed))
    }

    fn received(&self, partition: usize, offsets: Range<i64>) {
        self.advance(partition, offsets, ReceivedOffsets::add);
    }

    fn missed(&self, partition: usize, offsets: Range<i64>) {
        self.advance(partition, offsets, ReceivedOffsets::add_deleted);
    }
}
