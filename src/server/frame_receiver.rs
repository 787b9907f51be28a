//! Receives complete frames into pooled buffers, avoiding copies of large frames.
//!
//! A large frame gets its own buffer. Reads stop exactly at the end of that frame, so the next frame starts in a fresh buffer. Small frames
//! share a buffer. If the last frame in a shared buffer is incomplete, only its few bytes are copied to the next buffer.
//!
//! A frame's buffer grows with the bytes that have arrived, not with the length that the frame declares. Each step doubles the buffer, but
//! the buffer may grow in one step to the size of the largest complete frame that this connection has delivered.

use bytes::Bytes;
use smallvec::SmallVec;

use crate::pace::WAKE_UP_BYTES_MAX;
use corelog_base::model::limits::RECV_BUF_BYTES_MIN;
use corelog_base::protocol::frame::{self, FrameError, Next, SIZE_PREFIX_BYTES};
use corelog_io::net::{NetError, Reader};
use corelog_io::recv::{RecvBuf, RecvPool};

/// Frames up to this size share a receive buffer. A larger frame is read into its own buffer.
const SHARED_BUFFER_FRAME_BYTES_MAX: usize = 64 * 1024;

/// A buffer grows at once to the size of the connection's earlier frames, up to this size. Beyond it, the buffer doubles as bytes arrive, so
/// a paused upload holds little more than it has sent.
const EXPECTED_FRAME_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    #[error(transparent)]
    Net(#[from] NetError),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("the connection closed in the middle of a request")]
    EndInsideFrame,
}

pub type Frames = SmallVec<Bytes, 4>;

pub struct FrameReceiver {
    pool: RecvPool,
    buffer: RecvBuf,
    frame_bytes_max: usize,
    /// The size of the largest complete frame that this connection has delivered.
    largest_frame_bytes: usize,
    /// The read size for frames that share a buffer. It doubles when a read returns that many bytes, and halves when one returns less than a quarter.
    shared_bytes: usize,
}

/// The result of one read from the socket.
pub enum Received {
    /// Bytes arrived, but no frame is complete yet.
    Part,
    /// Whole frames, without their length prefixes.
    Frames(Frames),
    /// The peer closed the connection between two frames.
    End,
}

impl FrameReceiver {
    pub fn new(pool: RecvPool, frame_bytes_max: usize) -> Self {
        let buffer = pool.take(RECV_BUF_BYTES_MIN);
        Self {
            pool,
            buffer,
            frame_bytes_max,
            largest_frame_bytes: 0,
            shared_bytes: RECV_BUF_BYTES_MIN,
        }
    }

    /// Whether part of a frame has arrived.
    pub fn is_inside_frame(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// The bytes that the current frame still lacks, or 0 if its length is not known yet.
    pub fn missing_bytes(&self) -> usize {
        match frame::next(self.buffer.bytes(), self.frame_bytes_max) {
            Ok(Next::Partial { size_bytes }) => size_bytes - self.buffer.len(),
            _ => 0,
        }
    }

    /// The size of the current frame, if its length is known.
    pub(crate) fn frame_bytes(&self) -> usize {
        self.buffer.len() + self.missing_bytes()
    }

    /// The memory that the current frame will occupy after the next read. The caller must reserve that much request memory before the read.
    /// Returns 0 if the frame fits into the smallest buffer, which every connection has. A large buffer that was allocated before its frame
    /// arrived is charged only once a frame needs it.
    pub fn wanted_bytes(&self) -> usize {
        let capacity = self.wanted_capacity().unwrap_or(self.buffer.capacity());
        match self.frame_bytes().min(capacity) {
            small if small <= RECV_BUF_BYTES_MIN => 0,
            bytes => bytes,
        }
    }

    /// Reads from the socket once. This is cancel-safe.
    pub async fn receive(&mut self, reader: &mut Reader) -> Result<Received, ReceiveError> {
        if let Some(capacity) = self.wanted_capacity() {
            let mut larger = self.pool.take(capacity);
            larger.append(self.buffer.bytes());
            self.buffer = larger;
        }
        let own_bytes = match frame::next(self.buffer.bytes(), self.frame_bytes_max)? {
            Next::Partial { size_bytes } if size_bytes > SHARED_BUFFER_FRAME_BYTES_MAX => {
                Some(size_bytes - self.buffer.len())
            }
            _ => None,
        };
        let unfilled = self.buffer.unfilled();
        let room = unfilled.len().min(own_bytes.unwrap_or(self.shared_bytes));
        let received_bytes = reader.read(&mut unfilled[..room]).await?;
        if own_bytes.is_none() {
            self.shared_bytes = match received_bytes {
                all if all == room && self.takes_small_frames() => {
                    (self.shared_bytes * 2).min(WAKE_UP_BYTES_MAX)
                }
                few if few < self.shared_bytes / 4 => {
                    (self.shared_bytes / 2).max(RECV_BUF_BYTES_MIN)
                }
                _ => self.shared_bytes,
            };
        }
        if received_bytes == 0 {
            return if self.buffer.is_empty() {
                Ok(Received::End)
            } else {
                Err(ReceiveError::EndInsideFrame)
            };
        }
        self.buffer.advance(received_bytes);
        match frame::next(self.buffer.bytes(), self.frame_bytes_max)? {
            Next::NoLength | Next::Partial { .. } => Ok(Received::Part),
            Next::Whole { .. } => Ok(Received::Frames(self.take_frames()?)),
        }
    }

    /// Whether the connection has sent only small frames. If it has sent a large one, the first read of each frame stays small, because any part
    /// of a large frame that is read before its length is known must be copied later.
    fn takes_small_frames(&self) -> bool {
        self.largest_frame_bytes <= SHARED_BUFFER_FRAME_BYTES_MAX
    }

    /// The capacity of the larger buffer that the current frame needs, or `None` if the current buffer is enough.
    fn wanted_capacity(&self) -> Option<usize> {
        let needed_bytes = match frame::next(self.buffer.bytes(), self.frame_bytes_max) {
            Ok(Next::Partial { size_bytes }) => size_bytes,
            _ => 0,
        };
        let is_full = self.buffer.len() == self.buffer.capacity();
        if needed_bytes <= self.buffer.capacity() && !is_full {
            return None;
        }
        let allowed_bytes = (self.buffer.len() * 2)
            .max(self.largest_frame_bytes.min(EXPECTED_FRAME_BYTES_MAX))
            .max(RECV_BUF_BYTES_MIN);
        let capacity = needed_bytes.min(allowed_bytes);
        (capacity > self.buffer.capacity()).then_some(capacity)
    }

    fn take_frames(&mut self) -> Result<Frames, ReceiveError> {
        // Allocate the next buffer at the expected frame size only if the buffer pool has spare memory, because no quota covers a buffer before
        // its frame arrives. Otherwise use the smallest buffer, at the cost of copying the first bytes of a large frame.
        let next_capacity = match self.largest_frame_bytes.max(self.shared_bytes) {
            ahead if self.pool.has_room_ahead(ahead) => ahead,
            _ => RECV_BUF_BYTES_MIN,
        };
        // When memory is short, copy a few bytes out of a mostly empty buffer. A request is charged only for its bytes, but would pin the whole
        // buffer while it waits. Buffers above the smallest size need no copy: they are more than half full, or were taken while memory was spare.
        let is_wasteful =
            self.buffer.len() < RECV_BUF_BYTES_MIN / 2 && !self.pool.has_room_ahead(0);
        let full = std::mem::replace(&mut self.buffer, self.pool.take(next_capacity));
        let mut frames = Frames::new();
        let mut rest = if is_wasteful {
            Bytes::copy_from_slice(full.bytes())
        } else {
            full.freeze()
        };
        while let Next::Whole { size_bytes } = frame::next(&rest, self.frame_bytes_max)? {
            let mut frame = rest.split_to(size_bytes);
            let _prefix = frame.split_to(SIZE_PREFIX_BYTES);
            self.largest_frame_bytes = self.largest_frame_bytes.max(size_bytes);
            frames.push(frame);
        }
        if rest.len() > self.buffer.capacity() {
            self.buffer = self.pool.take(rest.len());
        }
        self.buffer.append(&rest);
        Ok(frames)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receiver(buffer_bytes: usize) -> FrameReceiver {
        let mut receiver = FrameReceiver::new(RecvPool::new(0), 100 << 20);
        receiver.buffer = receiver.pool.take(buffer_bytes);
        receiver
    }

    #[test]
    fn a_large_frame_is_charged_once_its_length_is_known_whatever_the_buffer_size() {
        const FRAME_BYTES: usize = 4 << 20;
        for (buffer_bytes, wanted_bytes) in [
            (RECV_BUF_BYTES_MIN, 0),
            (1 << 20, 1 << 20),
            (8 << 20, FRAME_BYTES),
        ] {
            let mut receiver = receiver(buffer_bytes);
            assert_eq!(receiver.wanted_bytes(), 0, "nothing has come");
            let length = (FRAME_BYTES - SIZE_PREFIX_BYTES) as i32;
            receiver.buffer.append(&length.to_be_bytes());
            assert_eq!(receiver.wanted_bytes(), wanted_bytes, "{buffer_bytes}");
        }
    }

    #[test]
    fn the_start_of_a_second_huge_frame_reserves_only_a_part_of_it() {
        let mut receiver = receiver(RECV_BUF_BYTES_MIN);
        receiver.largest_frame_bytes = 60 << 20;
        receiver.buffer.append(&(60_i32 << 20).to_be_bytes());
        assert_eq!(receiver.wanted_bytes(), EXPECTED_FRAME_BYTES_MAX);
    }

    #[test]
    fn a_large_buffer_is_taken_in_advance_only_if_the_pool_has_room() {
        const FRAME_BYTES: usize = 1 << 20;
        for (free_bytes_max, next_bytes) in [(8 << 20, FRAME_BYTES), (0, RECV_BUF_BYTES_MIN)] {
            let mut receiver = FrameReceiver::new(RecvPool::new(free_bytes_max), 100 << 20);
            receiver.buffer = receiver.pool.take(FRAME_BYTES);
            receiver.largest_frame_bytes = FRAME_BYTES;
            let length = (FRAME_BYTES - SIZE_PREFIX_BYTES) as i32;
            receiver.buffer.append(&length.to_be_bytes());
            let rest = receiver.missing_bytes();
            receiver.buffer.advance(rest);
            let frames = receiver.take_frames().unwrap();
            assert_eq!(frames.len(), 1);
            assert_eq!(receiver.buffer.capacity(), next_bytes);
        }
    }

    #[test]
    fn small_requests_pin_no_more_buffers_than_the_pool_may_keep() {
        const POOL_BYTES: usize = 4 * RECV_BUF_BYTES_MIN;
        let mut receiver = FrameReceiver::new(RecvPool::new(POOL_BYTES), 100 << 20);
        let mut waiting = Vec::new();
        for value in 0..100 {
            receiver.buffer.append(&100_i32.to_be_bytes());
            receiver.buffer.append(&[value; 100]);
            let address = receiver.buffer.bytes()[SIZE_PREFIX_BYTES..].as_ptr();
            let frame = receiver.take_frames().unwrap().remove(0);
            assert_eq!(frame[..], [value; 100]);
            assert_eq!(frame.as_ptr() == address, value < 4, "request {value}");
            waiting.push(frame);
        }
        assert_eq!(
            receiver.pool.bytes_in_use(),
            POOL_BYTES + RECV_BUF_BYTES_MIN
        );
    }

    #[test]
    fn a_full_buffer_is_charged_at_the_size_that_it_grows_to() {
        let mut receiver = receiver(RECV_BUF_BYTES_MIN);
        receiver.buffer.append(&(1_i32 << 20).to_be_bytes());
        let rest = [0; RECV_BUF_BYTES_MIN - SIZE_PREFIX_BYTES];
        receiver.buffer.append(&rest);
        assert_eq!(receiver.wanted_bytes(), 2 * RECV_BUF_BYTES_MIN);
    }
}
