//! Chunks: the page-aligned buffers in which the tail of a log is appended, written to disk, cached and sent.
//!
//! An [`OpenChunk`] has a single owner and accepts appends. Appended bytes never change, so readers on any core can hold a
//! [`ChunkSlice`] of them while the owner appends more. [`OpenChunk::freeze`] turns it into a [`Chunk`], which the kernel can write.
//!
//! ```text
//! 0                      len            padded_len              capacity
//! | bytes that were appended | zeros (< 4096) | never read, never written |
//! ```

use std::fmt;
use std::ops::{Deref, Range};
use std::rc::Rc;
use std::slice;
use std::sync::Arc;

use bytes::Bytes;

use super::page_memory::PageMemory;
use super::pool::{Lease, Memory, Pool};
use crate::net::{NetError, Reader};
use corelog_base::model::limits::{CHUNK_BYTES_MAX, PAGE_BYTES};

/// One executor's pool of chunks (page-aligned buffers for log data), with a free list for each size class. Clones share the pool.
#[derive(Clone)]
pub struct ChunkPool(Rc<Pool<PageMemory>>);

impl ChunkPool {
    /// The pool keeps at most `free_bytes_max` for reuse. The rest returns to the allocator, which can reuse it for other sizes.
    pub fn new(free_bytes_max: usize) -> Self {
        Self(Rc::new(Pool::new(
            PAGE_BYTES,
            CHUNK_BYTES_MAX,
            free_bytes_max,
        )))
    }

    /// Returns an empty chunk of at least `capacity_bytes`, rounded up to a size class. Never fails: memory use is limited by the broker's cache of
    /// log data, not by this pool.
    ///
    /// Panics above `CHUNK_BYTES_MAX`. A log with more data continues in the next chunk.
    pub fn take(&self, capacity_bytes: usize) -> OpenChunk {
        assert!(
            capacity_bytes <= CHUNK_BYTES_MAX,
            "invalid chunk capacity of {capacity_bytes} bytes"
        );
        OpenChunk {
            lease: Arc::new(self.0.take(capacity_bytes)),
            len_bytes: 0,
        }
    }

    /// Frees the dropped chunks that would take the pool above `free_bytes_max`. Without this call, they are freed at the next `take`.
    pub fn trim(&self) {
        self.0.collect();
    }

    /// Bytes of all chunks that are open, frozen or still held by a reader anywhere.
    #[cfg(test)]
    pub(crate) fn bytes_in_use(&self) -> usize {
        self.0.in_use_bytes()
    }

    #[cfg(test)]
    pub(crate) fn free_bytes(&self) -> usize {
        self.0.free_bytes()
    }
}

/// Returns about `bytes` of the pool's free chunks to the allocator, where other threads can take them.
pub fn release_free_chunks(pool: &ChunkPool, bytes: usize) {
    pool.0.release(bytes);
}

/// A chunk (a page-aligned buffer for log data) that still accepts appends.
pub struct OpenChunk {
    lease: Arc<Lease<PageMemory>>,
    /// The first `len_bytes` are initialised and never written again. The rest may hold anything, and no other value refers to it.
    len_bytes: usize,
}

impl OpenChunk {
    pub fn len(&self) -> usize {
        self.len_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.len_bytes == 0
    }

    pub fn capacity(&self) -> usize {
        self.lease.memory().capacity_bytes()
    }

    pub fn remaining(&self) -> usize {
        self.capacity() - self.len_bytes
    }

    /// Panics if `bytes` do not fit in `remaining`.
    pub fn append(&mut self, bytes: &[u8]) {
        assert!(
            bytes.len() <= self.remaining(),
            "cannot append {} bytes when {} remain",
            bytes.len(),
            self.remaining()
        );
        // SAFETY: the range [len, len + bytes.len()) lies inside the allocation by the assertion. No reference to it exists, so it
        // cannot overlap `bytes`.
        unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr(), self.end(), bytes.len()) };
        self.len_bytes += bytes.len();
    }

    /// The first byte that was not appended yet.
    fn end(&mut self) -> *mut u8 {
        let start = self.lease.memory().start();
        start.wrapping_add(self.len_bytes)
    }

    /// Appends up to `most_bytes` from the socket. Returns the number of bytes, which is 0 at the end of the stream. Panics if the chunk is full.
    pub async fn receive(
        &mut self,
        from: &mut Reader,
        most_bytes: usize,
    ) -> Result<usize, NetError> {
        // SAFETY: the range lies inside the allocation and above `len_bytes`, so this is the only reference to it.
        let free =
            unsafe { slice::from_raw_parts_mut(self.end(), most_bytes.min(self.remaining())) };
        let received_bytes = from.read(free).await?;
        self.len_bytes += received_bytes;
        Ok(received_bytes)
    }

    /// The bytes appended so far, without a copy.
    pub fn share(&self) -> ChunkSlice {
        ChunkSlice {
            lease: self.lease.clone(),
            range: 0..self.len_bytes,
        }
    }

    /// Makes the chunk immutable, so that it can be written to disk. Leaves out the bytes of its last page if that page is not full.
    pub fn freeze_whole_pages(self) -> Chunk {
        Chunk {
            len_bytes: self.len_bytes - self.len_bytes % PAGE_BYTES,
            lease: self.lease,
        }
    }

    pub fn bytes(&self) -> &[u8] {
        // SAFETY: the first `len_bytes` bytes were written by `append` or `receive`.
        unsafe { slice::from_raw_parts(self.lease.memory().start(), self.len_bytes) }
    }

    /// Makes the chunk immutable and pads it with zeros to a page boundary, because O_DIRECT writes whole pages. `len` does not change.
    pub fn freeze(mut self) -> Chunk {
        let padded_len_bytes = self.len_bytes.next_multiple_of(PAGE_BYTES);
        // SAFETY: capacities are multiples of a page, so the padding lies inside the allocation, and no reference to it exists.
        unsafe { std::ptr::write_bytes(self.end(), 0, padded_len_bytes - self.len_bytes) };
        Chunk {
            lease: self.lease,
            len_bytes: self.len_bytes,
        }
    }
}

/// An immutable chunk. Clones share the memory, which returns to its pool when the last clone or slice is dropped.
#[derive(Clone)]
pub struct Chunk {
    lease: Arc<Lease<PageMemory>>,
    /// The length without the zeros that pad the last page.
    len_bytes: usize,
}

impl Chunk {
    pub fn len(&self) -> usize {
        self.len_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.len_bytes == 0
    }

    /// The length that is written to disk: `len`, rounded up to a whole page.
    pub fn padded_len(&self) -> usize {
        self.len_bytes.next_multiple_of(PAGE_BYTES)
    }

    /// The bytes of pool memory that this chunk occupies.
    pub fn capacity(&self) -> usize {
        self.lease.memory().capacity_bytes()
    }

    pub fn bytes(&self) -> &[u8] {
        // SAFETY: `OpenChunk` initialised the first `len_bytes` bytes, and a frozen chunk is never written.
        unsafe { slice::from_raw_parts(self.lease.memory().start(), self.len_bytes) }
    }

    /// Panics if `range` is out of bounds.
    pub fn slice(&self, range: Range<usize>) -> ChunkSlice {
        assert!(
            range.start <= range.end && range.end <= self.len(),
            "{range:?} of {} bytes",
            self.len()
        );
        ChunkSlice {
            lease: self.lease.clone(),
            range,
        }
    }

    /// The bytes to write to disk: the content, and zeros up to the end of the page.
    pub(crate) fn padded_bytes(&self) -> &[u8] {
        // SAFETY: `freeze` has initialised all of the padded length.
        unsafe { slice::from_raw_parts(self.lease.memory().start(), self.padded_len()) }
    }
}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Chunk({} of {} bytes)", self.len(), self.capacity())
    }
}

/// A part of a chunk, for a reader on any core.
#[derive(Clone)]
pub struct ChunkSlice {
    lease: Arc<Lease<PageMemory>>,
    /// The slice's position in the chunk. It always lies within the bytes that were appended.
    range: Range<usize>,
}

impl ChunkSlice {
    /// The capacity of the whole underlying chunk.
    pub fn capacity(&self) -> usize {
        self.lease.memory().capacity_bytes()
    }

    /// Returns a subslice. Panics if `range` is out of bounds.
    pub fn slice(&self, range: Range<usize>) -> ChunkSlice {
        self.clone().narrow(range)
    }

    /// Like `slice`, but consumes `self` instead of adding a reference to the chunk.
    pub fn narrow(self, range: Range<usize>) -> ChunkSlice {
        assert!(
            range.start <= range.end && range.end <= self.len(),
            "{range:?} of {} bytes",
            self.len()
        );
        let start = self.range.start;
        ChunkSlice {
            lease: self.lease,
            range: start + range.start..start + range.end,
        }
    }
}

impl Deref for ChunkSlice {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        // SAFETY: the range was appended before this slice was made, and appended bytes never change.
        unsafe {
            let start = self.lease.memory().start().add(self.range.start);
            slice::from_raw_parts(start, self.range.len())
        }
    }
}

impl AsRef<[u8]> for ChunkSlice {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// Does not copy: the `Bytes` take ownership of the slice.
impl From<ChunkSlice> for Bytes {
    fn from(slice: ChunkSlice) -> Self {
        Bytes::from_owner(slice)
    }
}

impl fmt::Debug for ChunkSlice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChunkSlice({:?})", self.range)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL_BYTES: usize = 16 * 1024;

    #[test]
    fn chunks_may_be_shared_between_cores() {
        fn shareable<T: Send + Sync + 'static>() {}
        shareable::<Chunk>();
        shareable::<ChunkSlice>();
    }

    #[test]
    fn released_chunks_leave_the_pool_and_the_others_stay() {
        let pool = ChunkPool::new(usize::MAX);
        drop([(); 5].map(|()| pool.take(PAGE_BYTES)));
        release_free_chunks(&pool, 3 * PAGE_BYTES);
        assert_eq!(pool.free_bytes(), 2 * PAGE_BYTES);
    }

    #[test]
    fn only_appended_bytes_are_visible_in_recycled_memory() {
        let pool = ChunkPool::new(1 << 20);
        let mut first = pool.take(SMALL_BYTES);
        first.append(&[7; SMALL_BYTES]);
        drop(first);
        let mut second = pool.take(SMALL_BYTES);
        assert!(second.is_empty());
        assert_eq!(second.bytes(), b"");
        second.append(b"abc");
        assert_eq!(
            (second.bytes(), second.remaining()),
            (&b"abc"[..], SMALL_BYTES - 3)
        );
    }

    #[test]
    fn freezing_pads_recycled_memory_with_zeros_to_a_page() {
        let pool = ChunkPool::new(1 << 20);
        let mut stale = pool.take(SMALL_BYTES);
        stale.append(&[0xff; SMALL_BYTES]);
        drop(stale);
        let mut open = pool.take(SMALL_BYTES);
        open.append(&[1; PAGE_BYTES + 1]);
        let chunk = open.freeze();
        assert_eq!(
            (chunk.len(), chunk.padded_len()),
            (PAGE_BYTES + 1, 2 * PAGE_BYTES)
        );
        assert_eq!(
            &chunk.padded_bytes()[..PAGE_BYTES + 1],
            &[1; PAGE_BYTES + 1]
        );
        assert_eq!(
            &chunk.padded_bytes()[PAGE_BYTES + 1..],
            &[0; PAGE_BYTES - 1]
        );
    }

    #[test]
    fn a_chunk_that_ends_on_a_page_is_not_padded() {
        let pool = ChunkPool::new(1 << 20);
        let mut open = pool.take(SMALL_BYTES);
        open.append(&[1; SMALL_BYTES]);
        assert_eq!(open.freeze().padded_len(), SMALL_BYTES);
        assert_eq!(pool.take(1).freeze().padded_len(), 0);
    }

    #[test]
    fn a_slice_keeps_its_chunk_in_use_until_it_is_dropped() {
        let pool = ChunkPool::new(1 << 20);
        let mut open = pool.take(SMALL_BYTES);
        open.append(b"0123456789");
        let chunk = open.freeze();
        let bytes = Bytes::from(chunk.slice(2..8).slice(1..4));
        assert_eq!(&bytes[..], b"345");
        assert_eq!(
            bytes.as_ptr(),
            chunk.bytes()[3..].as_ptr(),
            "the bytes were copied"
        );
        drop(chunk);
        assert_eq!(pool.bytes_in_use(), SMALL_BYTES);
        std::thread::spawn(move || drop(bytes))
            .join()
            .expect("the other thread");
        assert_eq!((pool.bytes_in_use(), pool.free_bytes()), (0, SMALL_BYTES));
    }

    #[test]
    #[should_panic(expected = "cannot append")]
    fn appending_past_the_capacity_panics() {
        ChunkPool::new(0)
            .take(SMALL_BYTES)
            .append(&[0; SMALL_BYTES + 1]);
    }

    #[test]
    #[should_panic(expected = "of 3 bytes")]
    fn slicing_past_the_length_panics() {
        let mut open = ChunkPool::new(0).take(1);
        open.append(b"abc");
        open.freeze().slice(0..4);
    }
}
