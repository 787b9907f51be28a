//! Maps regions of huge pages, and keeps each region's bookkeeping in front of it, so that every page can go back to the kernel.
//!
//! ```text
//!          on a 64 MiB boundary
//! | header | huge page 0 | huge page 1 | ... | huge page 31 |
//! ```

use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};

use corelog_base::model::limits::PAGE_BYTES;

pub const REGION_BYTES: usize = 64 << 20;
pub const HUGE_PAGE_BYTES: usize = 2 << 20;

/// A multiple of every architecture's page size.
const HEADER_BYTES: usize = 64 << 10;

/// Linux maps nothing above this address unless a process asks for it.
const ADDRESS_LIMIT: usize = 1 << 48;

/// One bit for each place where a region could be. Only the words in use are ever resident.
static MAPPED: [AtomicU64; ADDRESS_LIMIT / REGION_BYTES / 64] =
    [const { AtomicU64::new(0) }; ADDRESS_LIMIT / REGION_BYTES / 64];

/// All zeros is its initial state. Except for `is_lent`, the allocator's lock guards the fields.
#[repr(C)]
pub struct HugePage {
    /// The kernel may still refer to some of its bytes.
    pub is_lent: AtomicBool,
    pub used_bytes: AtomicUsize,
    /// The address of the next huge page in the list that this one is in, or 0.
    pub next: AtomicUsize,
    /// Whether it is in the list of pages with parked blocks.
    pub is_listed: AtomicBool,
    /// The address of the page before it in that list, or 0.
    pub before: AtomicUsize,
    /// For each 4 KiB: the state of the block that starts there.
    pub marks: [AtomicU8; HUGE_PAGE_BYTES / PAGE_BYTES],
}

type Header = [HugePage; REGION_BYTES / HUGE_PAGE_BYTES];

const _: () = assert!(size_of::<Header>() <= HEADER_BYTES);

/// The bookkeeping of the huge page that holds `address`. `None`: the address is not in a region.
pub fn huge_page_of(address: usize) -> Option<&'static HugePage> {
    let number = address / REGION_BYTES;
    let is_mapped = MAPPED.get(number / 64)?.load(Ordering::Acquire) >> (number % 64) & 1 == 1;
    is_mapped.then(|| {
        // SAFETY: `map` put a zeroed header in front of the region and never unmaps it. All its fields are atomics.
        let header = unsafe { &*((number * REGION_BYTES - HEADER_BYTES) as *const Header) };
        &header[address % REGION_BYTES / HUGE_PAGE_BYTES]
    })
}

/// Returns the address of a new region, which is not resident. `None`: no address space is left.
pub fn map() -> Option<usize> {
    let mapped_bytes = HEADER_BYTES + 2 * REGION_BYTES;
    // SAFETY: a new anonymous mapping disturbs nothing.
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
    let number = start / REGION_BYTES;
    MAPPED[number / 64].fetch_or(1 << (number % 64), Ordering::Release);
    Some(start)
}

/// Makes a block resident. `MADV_POPULATE_WRITE` would hold the lock of the whole address space while the kernel clears the memory.
///
/// # Safety
/// The block must be in a region, and the caller must own it.
pub unsafe fn touch(block: usize, size_bytes: usize) {
    for page in (block..block + size_bytes).step_by(PAGE_BYTES) {
        // SAFETY: the caller owns the block.
        unsafe { (page as *mut u8).write_volatile(0) };
    }
}

/// Unmaps a block's physical pages. Whatever in the kernel still refers to them keeps their contents, and the next touch gets new pages.
///
/// # Safety
/// As for [`touch`].
pub unsafe fn discard(block: usize, size_bytes: usize) -> bool {
    // SAFETY: the caller owns the block, and needs none of its contents.
    unsafe { libc::madvise(block as *mut _, size_bytes, libc::MADV_DONTNEED) == 0 }
}

/// Whether [`discard`] works on the smallest block. It does not if the system's pages are larger.
pub fn can_discard_blocks() -> bool {
    rustix::param::page_size() == PAGE_BYTES
}
