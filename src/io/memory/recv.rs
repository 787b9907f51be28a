//! Receive buffers for sockets.
//!
//! A [`RecvBuf`] is initialised memory from a pool. It is filled and then frozen into `Bytes`, from which requests are sliced. The buffer
//! returns to its pool when the last slice is dropped, on any core. Thanks to this reuse, even a 1 MB request causes no page faults.

use std::rc::Rc;

use bytes::Bytes;

use super::pool::{Lease, Memory, Pool};
use corelog_base::model::limits::RECV_BUF_BYTES_MIN;

/// The largest size class. A larger request gets a buffer of exactly its size, which is not pooled.
const RECV_BUF_BYTES_MAX: usize = 8 * 1024 * 1024;

struct HeapMemory(Box<[u8]>);

impl Memory for HeapMemory {
    fn allocate(capacity_bytes: usize) -> Self {
        Self(vec![0; capacity_bytes].into_boxed_slice())
    }

    fn capacity_bytes(&self) -> usize {
        self.0.len()
    }
}

/// The receive buffers of one executor. Clones share the pool.
#[derive(Clone)]
pub struct RecvPool(Rc<Pool<HeapMemory>>);

impl RecvPool {
    /// Creates a pool that keeps at most `free_bytes_max` bytes of unused buffers for reuse.
    pub fn new(free_bytes_max: usize) -> Self {
        Self(Rc::new(Pool::new(
            RECV_BUF_BYTES_MIN,
            RECV_BUF_BYTES_MAX,
            free_bytes_max,
        )))
    }

    /// Returns an empty buffer of at least `capacity_bytes`, rounded up to a power of two. Above `RECV_BUF_BYTES_MAX`, the buffer has the
    /// exact size and is not pooled. Never fails: the caller limits the size that it requests.
    pub fn take(&self, capacity_bytes: usize) -> RecvBuf {
        RecvBuf {
            lease: self.0.take(capacity_bytes),
            len_bytes: 0,
        }
    }

    /// Whether a connection may take a buffer of this size before any bytes arrive. It may if all buffers in use then still fit into the
    /// pool's `free_bytes_max`.
    pub fn has_room_ahead(&self, capacity_bytes: usize) -> bool {
        self.bytes_in_use() + capacity_bytes <= self.0.free_bytes_max()
    }

    /// Bytes of all buffers that are being filled or whose `Bytes` are still held anywhere.
    pub fn bytes_in_use(&self) -> usize {
        self.0.in_use_bytes()
    }

    #[cfg(test)]
    pub(crate) fn free_bytes(&self) -> usize {
        self.0.free_bytes()
    }
}

/// A buffer that a socket fills from the front.
pub struct RecvBuf {
    lease: Lease<HeapMemory>,
    len_bytes: usize,
}

impl RecvBuf {
    /// How many bytes were received.
    pub fn len(&self) -> usize {
        self.len_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.len_bytes == 0
    }

    pub fn capacity(&self) -> usize {
        self.lease.memory().capacity_bytes()
    }

    pub fn bytes(&self) -> &[u8] {
        &self.lease.memory().0[..self.len_bytes]
    }

    /// The free space after the received bytes. Call `advance` with the number of bytes that were written into it.
    pub fn unfilled(&mut self) -> &mut [u8] {
        &mut self.lease.memory_mut().0[self.len_bytes..]
    }

    /// Counts `received_bytes` more bytes of the buffer as filled. Panics if the new length exceeds the capacity.
    pub fn advance(&mut self, received_bytes: usize) {
        assert!(
            received_bytes <= self.capacity() - self.len_bytes,
            "received {received_bytes} bytes, more than the buffer has room for"
        );
        self.len_bytes += received_bytes;
    }

    /// Appends a copy of `bytes`, for a frame that began in another buffer. Panics if they do not fit.
    pub fn append(&mut self, bytes: &[u8]) {
        self.unfilled()[..bytes.len()].copy_from_slice(bytes);
        self.len_bytes += bytes.len();
    }

    /// Returns the received bytes without copying them. The buffer returns to its pool when the last slice is dropped.
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for RecvBuf {
    fn as_ref(&self) -> &[u8] {
        self.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn received_bytes_are_frozen_without_a_copy_and_return_to_the_pool() {
        let pool = RecvPool::new(16 << 20);
        let mut buf = pool.take(1_000_000);
        assert_eq!(buf.capacity(), 1 << 20);
        buf.append(b"head");
        buf.unfilled()[..4].copy_from_slice(b"body");
        buf.advance(4);
        let address = buf.bytes().as_ptr();
        let bytes = buf.freeze();
        assert_eq!((&bytes[..], bytes.as_ptr()), (&b"headbody"[..], address));
        let body = bytes.slice(4..);
        drop(bytes);
        assert_eq!(pool.bytes_in_use(), 1 << 20);
        std::thread::spawn(move || drop(body))
            .join()
            .expect("the other thread");
        assert_eq!((pool.bytes_in_use(), pool.free_bytes()), (0, 1 << 20));
        let again = pool.take(1_000_000);
        assert!(again.is_empty());
        assert_eq!(again.bytes().as_ptr(), address);
    }

    #[test]
    fn a_buffer_above_the_largest_class_is_exact_and_not_kept() {
        let pool = RecvPool::new(1 << 30);
        let buf = pool.take(RECV_BUF_BYTES_MAX + 1);
        assert_eq!(buf.capacity(), RECV_BUF_BYTES_MAX + 1);
        drop(buf);
        assert_eq!((pool.bytes_in_use(), pool.free_bytes()), (0, 0));
    }

    #[test]
    #[should_panic(expected = "room for")]
    fn advancing_past_the_capacity_panics() {
        let mut buf = RecvPool::new(0).take(1);
        buf.advance(buf.capacity() + 1);
    }
}
