//! Maps regions of huge pages, and keeps each region's bookkeeping in front of it, so that every page can go back to the kernel.
//!
//! ```text
//!          on a 64 MiB boundary
//! | header | huge page 0 | huge page 1 | ... | huge page 31 |
//! ```

use std::ptr;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicUsize};

use corelog_base::model::limits::PAGE_BYTES;

pub const REGION_BYTES: usize = 64 << 20;
pub const HUGE_PAGE_BYTES: usize = 2 << 20;

/// The size of a region's header. It is a multiple of every architecture's page size.
const HEADER_BYTES: usize = 64 << 10;

/// The bookkeeping for one huge page. Zeroed memory is a valid initial state.
#[repr(C)]
pub struct HugePage {
    /// While the huge page is on a `PageStack`: the number of the page below it, or 0.
    pub below: AtomicU32,
    /// While the huge page is in use: the index of the arena (per-thread allocator) that owns it. That arena's lock guards `marks`.
    pub arena: AtomicUsize,
    /// While the huge page is resident: the index of the NUMA node for which it was touched.
    pub node: AtomicUsize,
    /// For each 4 KiB page: whether a free block starts there, and that block's order (log2 of its page count).
    pub marks: [AtomicU8; HUGE_PAGE_BYTES / PAGE_BYTES],
}

type Header = [HugePage; REGION_BYTES / HUGE_PAGE_BYTES];

const _: () = assert!(size_of::<Header>() <= HEADER_BYTES);

/// The bookkeeping of the huge page that holds `address`.
///
/// # Safety
/// The address must be in a region.
pub unsafe fn huge_page_of(address: usize) -> &'static HugePage {
    let within = address % REGION_BYTES;
    // SAFETY: `map` put a zeroed header in front of the region and never unmaps it. All its fields are atomics.
    let header = unsafe { &*((address - within - HEADER_BYTES) as *const Header) };
    &header[within / HUGE_PAGE_BYTES]
}

/// Returns the address of a new region, which is not resident. `None`: no address space is left.
pub fn map() -> Option<usize> {
    let mapped_bytes = HEADER_BYTES + 2 * REGION_BYTES;
    // SAFETY: a new anonymous mapping affects no existing memory.
    let mapped = unsafe {
        libc::mmap(
            ptr::null_mut(),
            mapped_bytes,
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE,
            -1,
            0,
        )
    };
    if mapped == libc::MAP_FAILED {
        return None;
    }
    let mapped = mapped as usize;
    let start = (mapped + HEADER_BYTES).next_multiple_of(REGION_BYTES);
    let unused = [
        mapped..start - HEADER_BYTES,
        start + REGION_BYTES..mapped + mapped_bytes,
    ];
    for range in unused.into_iter().filter(|range| !range.is_empty()) {
        // SAFETY: the range is an unused part of the new mapping.
        unsafe { libc::munmap(range.start as *mut libc::c_void, range.len()) };
    }
    // SAFETY: the range is the region. A kernel without huge pages refuses, and uses small pages.
    unsafe { libc::madvise(start as *mut _, REGION_BYTES, libc::MADV_HUGEPAGE) };
    Some(start)
}

/// Makes a block resident by writing to each page. `MADV_POPULATE_WRITE` is not used, because it would hold the lock of the whole address space
/// while the kernel zeroes the memory.
///
/// # Safety
/// The block must be in a region, and the caller must own it.
pub unsafe fn touch(block: usize, size_bytes: usize) {
    for page in (block..block + size_bytes).step_by(PAGE_BYTES) {
        // SAFETY: the caller owns the block.
        unsafe { (page as *mut u8).write_volatile(0) };
    }
}

/// Returns a block's physical pages to the kernel.
///
/// # Safety
/// As for [`touch`].
pub unsafe fn discard(block: usize, size_bytes: usize) {
    // SAFETY: the caller owns the block, and needs none of its contents.
    unsafe { libc::madvise(block as *mut _, size_bytes, libc::MADV_DONTNEED) };
}
