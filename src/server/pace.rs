//! Sets a socket's low-water mark, which decides how many bytes must arrive before the socket wakes the shard.
//!
//! Responses are sent in request order, so a new request has to wait for all requests in flight. A client with many requests in flight
//! therefore gains nothing if the shard reads each new request immediately. Instead, the socket wakes the shard only when the new bytes
//! reach a fraction of the bytes in flight (`1 / PART_UNDER_WAY`). One event-loop iteration then handles dozens of requests, writes and
//! responses instead of one.
//!
//! A connection with few bytes in flight wakes the shard at the first byte of a request, and once more for the rest of that request. Such a
//! connection is not delayed, because raising the mark and lowering it again cost one system call each.

use crate::response_order::ResponseOrder;
use corelog_io::net::LowWaterMark;

/// The most bytes that a connection lets arrive before its shard is woken for them.
pub const WAKE_UP_BYTES_MAX: usize = 256 * 1024;

/// A part of what is under way that is smaller is not waited for: the connection is woken at the first byte.
const WAKE_UP_PART_BYTES_MIN: usize = 1024;

/// The part of what is under way that may arrive before the shard is woken: it bounds what the wait adds to a latency.
const PART_UNDER_WAY: usize = 16;

/// Sets the low-water mark of one connection.
pub struct Pace {
    mark: LowWaterMark,
    order: ResponseOrder,
}

impl Pace {
    pub fn new(mark: LowWaterMark, order: ResponseOrder) -> Self {
        Self { mark, order }
    }

    /// Before a wait for more bytes, of which the frame under way lacks `missing_bytes`.
    pub fn before_receive(&self, missing_bytes: usize) {
        self.mark
            .set(wake_up_bytes(missing_bytes, self.order.open_bytes()));
    }

    /// After replies, of which the last may have been what the wait was justified by.
    pub fn after_replies(&self) {
        let bytes = wake_up_bytes(0, self.order.open_bytes());
        if bytes < self.mark.bytes() {
            self.mark.set(bytes);
        }
    }
}

/// How many bytes must arrive. It changes in powers of two, so that not each reply costs a system call.
fn wake_up_bytes(missing_bytes: usize, open_bytes: usize) -> usize {
    let part_bytes = match open_bytes / PART_UNDER_WAY {
        part if part < WAKE_UP_PART_BYTES_MIN => 0,
        part => 1 << part.ilog2(),
    };
    missing_bytes.max(part_bytes).clamp(1, WAKE_UP_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_little_under_way_the_first_byte_wakes() {
        assert_eq!(wake_up_bytes(0, 0), 1);
        assert_eq!(
            wake_up_bytes(0, PART_UNDER_WAY * WAKE_UP_PART_BYTES_MIN - 1),
            1
        );
    }

    #[test]
    fn the_rest_of_a_frame_wakes_once() {
        assert_eq!(wake_up_bytes(5_000, 0), 5_000);
        assert_eq!(wake_up_bytes(10 << 20, 0), WAKE_UP_BYTES_MAX);
    }

    #[test]
    fn a_wait_is_a_sixteenth_of_what_is_under_way_at_most() {
        for open_bytes in [17_000, 1_000_000, 4_000_000] {
            let bytes = wake_up_bytes(0, open_bytes);
            assert!(bytes <= open_bytes / 16 && bytes * 2 > open_bytes / 16);
        }
        assert_eq!(wake_up_bytes(0, 1 << 30), WAKE_UP_BYTES_MAX);
    }
}
