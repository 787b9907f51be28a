//! Raw O_DIRECT transfers through io_uring, and the aligned memory that they need. All unsafe code of this
//! package is here.

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::fs::File;
use std::ops::{Deref, DerefMut};
use std::os::fd::AsRawFd;
use std::ptr::NonNull;
use std::time::Instant;

use io_uring::{IoUring, opcode, types};

use super::disk::DiskError;
use super::transfer::{Direction, Plan, Transferred};
use crate::probe::histogram::LatencyHistogram;

/// The alignment that O_DIRECT requires of addresses, lengths and file positions.
pub const PAGE_BYTES: usize = 4096;

/// Zeroed memory at a page boundary.
pub struct AlignedBuffer {
    start: NonNull<u8>,
    layout: Layout,
}

impl AlignedBuffer {
    pub fn new(len_bytes: usize) -> Self {
        assert!(
            len_bytes > 0 && len_bytes.is_multiple_of(PAGE_BYTES),
            "{len_bytes} bytes are not whole pages"
        );
        let layout =
            Layout::from_size_align(len_bytes, PAGE_BYTES).expect("a page is a power of two");
        // SAFETY: the layout has a size above zero, as asserted.
        let start = unsafe { alloc_zeroed(layout) };
        let start = NonNull::new(start).unwrap_or_else(|| handle_alloc_error(layout));
        Self { start, layout }
    }

    /// Fills the buffer with a pattern, because a storage layer may treat zeros specially.
    pub fn filled(len_bytes: usize) -> Self {
        let mut buffer = Self::new(len_bytes);
        for (at, byte) in buffer.iter_mut().enumerate() {
            *byte = ((at * 131) >> 3) as u8;
        }
        buffer
    }
}

impl Deref for AlignedBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        // SAFETY: `start` points to `layout.size()` initialised bytes that live as long as self.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.layout.size()) }
    }
}

impl DerefMut for AlignedBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `deref`, and the borrow of self is unique.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), self.layout.size()) }
    }
}

impl Drop for AlignedBuffer {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with this layout and not freed elsewhere.
        unsafe { dealloc(self.start.as_ptr(), self.layout) }
    }
}

/// A seccomp filter may allow a ring's setup and still refuse submissions.
pub fn is_available() -> bool {
    IoUring::new(1).and_then(|ring| ring.submit()).is_ok()
}

pub fn transfer(file: &File, plan: Plan) -> Result<Transferred, DiskError> {
    let Plan {
        block_bytes,
        depth,
        direction,
        ..
    } = plan;
    let mut ring = IoUring::new(depth as u32).map_err(DiskError::Ring)?;
    let mut buffers: Vec<AlignedBuffer> = (0..depth)
        .map(|_| AlignedBuffer::filled(block_bytes))
        .collect();
    let mut started = vec![Instant::now(); depth];
    let mut latency = LatencyHistogram::new();
    let begin = Instant::now();
    let (mut next_block, mut in_flight, mut bytes) = (0u64, 0, 0);
    let mut idle: Vec<usize> = (0..depth).collect();
    let mut failure = None;
    loop {
        while failure.is_none()
            && let Some(position) = plan.position_of(next_block, begin)
            && let Some(slot) = idle.pop()
        {
            next_block += 1;
            let (fd, buffer) = (types::Fd(file.as_raw_fd()), &mut buffers[slot]);
            let entry = match direction {
                Direction::Write => opcode::Write::new(fd, buffer.as_ptr(), block_bytes as u32)
                    .offset(position)
                    .build(),
                Direction::Read => opcode::Read::new(fd, buffer.as_mut_ptr(), block_bytes as u32)
                    .offset(position)
                    .build(),
            };
            started[slot] = Instant::now();
            // SAFETY: the descriptor and the buffer live until this function returns, which it does only after
            // every entry has completed; the buffer is not touched before, because its slot is not idle.
            let pushed = unsafe { ring.submission().push(&entry.user_data(slot as u64)) };
            pushed.expect("the queue has room for every slot");
            in_flight += 1;
        }
        if in_flight == 0 {
            break;
        }
        // If waiting fails, the kernel may still be using the buffers. Leak them and the io_uring, because freeing them would be unsafe.
        if let Err(error) = ring.submit_and_wait(1) {
            if error.kind() == std::io::ErrorKind::Interrupted {
                continue;
            }
            std::mem::forget((ring, buffers));
            return Err(DiskError::Ring(error));
        }
        for completion in ring.completion() {
            let slot = completion.user_data() as usize;
            in_flight -= 1;
            idle.push(slot);
            match completion.result() {
                done if done == block_bytes as i32 => {
                    bytes += block_bytes as u64;
                    latency.record_ns(started[slot].elapsed().as_nanos() as u64);
                }
                error if error < 0 => {
                    failure = Some(DiskError::Transfer(std::io::Error::from_raw_os_error(
                        -error,
                    )))
                }
                done => {
                    failure = Some(DiskError::Short {
                        wanted_bytes: block_bytes,
                        done_bytes: done as usize,
                    })
                }
            }
        }
    }
    match failure {
        Some(error) => Err(error),
        None => Ok(Transferred {
            bytes,
            elapsed: begin.elapsed(),
            latency,
        }),
    }
}
