//! Tracks since when a partition's newest 4 KiB have been in the ack buffer. If they are recent, a flush can leave out the log's partial last
//! page, which it would otherwise write twice: once padded with zeros, and again when it is full.

use std::cell::Cell;
use std::ops::Range;

use corelog_base::model::limits::PAGE_BYTES;
use corelog_io::clock::Monotonic;

/// No byte of the log from position `start_bytes` on entered the ack buffer before `at`.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    pub start_bytes: u64,
    pub at: Monotonic,
}

#[derive(Default)]
pub struct NewestPage {
    /// The newest arrival that at least a page of bytes has followed.
    complete: Cell<Option<Arrival>>,
    /// A later arrival, which less than a page has followed so far.
    filling: Cell<Option<Arrival>>,
}

impl NewestPage {
    /// Records that the ack buffer has received the log's bytes at `positions`.
    pub fn on_buffered(&self, positions: Range<u64>, now: Monotonic) {
        let arrival = self.filling.take().unwrap_or(Arrival {
            start_bytes: positions.start,
            at: now,
        });
        if positions.end - arrival.start_bytes >= PAGE_BYTES as u64 {
            self.complete.set(Some(arrival));
        } else {
            self.filling.set(Some(arrival));
        }
    }

    /// A recent arrival that starts before the log's partial last page. `None` until the ack buffer has received a page of bytes.
    pub fn arrival(&self) -> Option<Arrival> {
        self.complete.get()
    }
}
