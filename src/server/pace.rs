//! Sets a socket's low-water mark, which decides how many bytes must arrive before the socket wakes the shard.
//!
//! Responses are sent in request order, so a new request has to wait for all requests in flight. A client with many requests in flight
//! therefore gains nothing if the shard reads each new request immediately. Instead, the socket wakes the shard only when the new bytes
//! reach a fraction of the bytes in flight (`1 / IN_FLIGHT_DIVISOR`). One event-loop iteration then handles dozens of requests, writes and
//! responses instead of one.
//!
//! A connection with few bytes in flight wakes the shard at the first byte of a request, and once more for the rest of that request. Delaying
//! its wake-ups would not pay off, because raising the mark and lowering it again cost one system call each.

use crate::response_order::ResponseOrder;
use corelog_io::net::LowWaterMark;

/// The highest low-water mark: the most bytes that may arrive before the socket wakes the shard.
pub const WAKE_UP_BYTES_MAX: usize = 256 * 1024;

/// If `1 / IN_FLIGHT_DIVISOR` of the in-flight bytes is less than this, the socket does not wait for that many, and wakes the shard at once.
const WAKE_UP_PART_BYTES_MIN: usize = 1024;

/// The low-water mark is at most the in-flight bytes divided by this number, which bounds the added latency.
const IN_FLIGHT_DIVISOR: usize = 16;

/// Sets the low-water mark (SO_RCVLOWAT) of one connection: how many bytes must arrive before its socket wakes the shard.
pub struct Pace {
    mark: LowWaterMark,
    order: ResponseOrder,
}

impl Pace {
    pub fn new(mark: LowWaterMark, order: ResponseOrder) -> Self {
        Self { mark, order }
    }

    /// Sets the socket's low-water mark before a read. `missing_bytes` is the number of bytes that the current frame still lacks.
    pub fn before_receive(&self, missing_bytes: usize) {
        self.mark
            .set(wake_up_bytes(missing_bytes, self.order.open_bytes()));
    }

    /// Lowers the socket's low-water mark after responses were sent, because fewer bytes are then in flight.
    pub fn after_replies(&self) {
        let bytes = wake_up_bytes(0, self.order.open_bytes());
        if bytes < self.mark.bytes() {
            self.mark.set(bytes);
        }
    }
}

/// Computes the low-water mark: `missing_bytes`, or `1 / IN_FLIGHT_DIVISOR` of the in-flight bytes if that is more. That fraction is rounded
/// down to a power of two, so that most responses need no system call to change the mark.
fn wake_up_bytes(missing_bytes: usize, open_bytes: usize) -> usize {
    let part_bytes = match open_bytes / IN_FLIGHT_DIVISOR {
        part if part < WAKE_UP_PART_BYTES_MIN => 0,
        part => 1 << part.ilog2(),
    };
    missing_bytes.max(part_bytes).clamp(1, WAKE_UP_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_few_bytes_in_flight_the_first_byte_wakes_the_shard() {
        assert_eq!(wake_up_bytes(0, 0), 1);
        assert_eq!(
            wake_up_bytes(0, IN_FLIGHT_DIVISOR * WAKE_UP_PART_BYTES_MIN - 1),
            1
        );
    }

    #[test]
    fn the_rest_of_a_frame_wakes_the_shard_once() {
        assert_eq!(wake_up_bytes(5_000, 0), 5_000);
        assert_eq!(wake_up_bytes(10 << 20, 0), WAKE_UP_BYTES_MAX);
    }

    #[test]
    fn the_low_water_mark_is_at_most_a_sixteenth_of_the_bytes_in_flight() {
        for open_bytes in [17_000, 1_000_000, 4_000_000] {
            let bytes = wake_up_bytes(0, open_bytes);
            assert!(bytes <= open_bytes / 16 && bytes * 2 > open_bytes / 16);
        }
        assert_eq!(wake_up_bytes(0, 1 << 30), WAKE_UP_BYTES_MAX);
    }
}
