//! The global allocator. It serves page-aligned blocks for disk I/O from regions of huge pages, and passes all other requests to the system
//! allocator.
//!
//! Chunks and disk reads come from the global allocator with page alignment. No other code in this process requests that alignment, so
//! the alignment identifies these buffers. With 4 KiB pages, first touching the cache's memory costs about as much CPU as receiving the
//! bytes that fill it. Every 1 MB read would pay the same cost, because the system allocator maps and unmaps its buffer each time.
//!
//! Each thread splits huge pages in an arena of its own, so shards do not wait for each other. A block returns to the arena that it came
//! from, whichever thread frees it. Whole huge pages move between the arenas without a lock:
//!
//! ```text
//!          touched            split
//! absent <---------> spare <--------> in an arena, or allocated as one block
//!         discarded          merged
//! ```
//!
//! Freed memory stays resident until [`return_spare`] gives it back to the kernel. `page_toucher` makes new memory resident in advance.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, Thread};

use corelog_base::model::limits::{PAGE_BYTES, PREFAULT_BYTES_MIN};
use crossbeam::utils::CachePadded;

use blocks::{Block, Blocks};
use page_stack::PageStack;
use region::{HUGE_PAGE_BYTES, REGION_BYTES};

mod blocks;
mod page_stack;
mod region;

/// The number of arenas. With more threads than this, several threads share an arena.
const ARENAS_MAX: usize = 512;

#[global_allocator]
static ALLOCATOR: PageAllocator = PageAllocator::new();

struct PageAllocator {
    /// The free blocks of each thread's arena. The locks are rarely contended: another thread takes one only to free a block of that arena.
    arenas: [CachePadded<Mutex<Blocks>>; ARENAS_MAX],
    /// The huge pages that are resident and entirely free.
    spare: PageStack,
    /// The huge pages that are mapped, but not resident.
    absent: PageStack,
    resident_bytes: AtomicUsize,
    /// The limit on spare memory that the `page_toucher` thread makes resident (pre-faults) in advance.
    ahead_bytes_max: AtomicUsize,
    toucher: OnceLock<Thread>,
}

/// The total size of the resident huge pages that are entirely free.
pub fn spare_bytes() -> usize {
    ALLOCATOR.spare.size_bytes()
}

/// Returns `bytes` of spare (resident but free) memory to the kernel, or all spare memory if there is less.
pub fn return_spare(bytes: usize) {
    ALLOCATOR.return_spare(bytes);
}

/// Sets the limit on spare memory that the `page_toucher` thread makes resident (pre-faults) in advance.
pub fn limit_ahead(bytes_max: usize) {
    ALLOCATOR.ahead_bytes_max.store(bytes_max, Relaxed);
    ALLOCATOR.wake_toucher();
}

#[deprecated(note = "has no effect: sockets copy what they send")]
pub fn limit_parked(_bytes_max: usize) {}

#[deprecated(note = "has no effect: sockets copy what they send")]
pub fn allow_lending(_is_allowed: bool) {}

/// Blocks until there is too little spare (resident but free) memory, and then pre-faults one more huge page. Returns false if no address space is
/// left. Only one thread may call this.
pub(crate) fn touch_ahead() -> bool {
    ALLOCATOR.toucher.get_or_init(thread::current);
    while !ALLOCATOR.lacks_spare() {
        thread::park();
    }
    ALLOCATOR.add_spare()
}

/// The memory that a page-aligned buffer of this size takes.
pub fn block_bytes(size_bytes: usize) -> usize {
    size_bytes.max(PAGE_BYTES).next_power_of_two()
}

/// Returns the block order (log2 of the page count) for a layout, or `None` if the system allocator serves that layout.
fn order_of(layout: &Layout) -> Option<usize> {
    let is_block = layout.align() == PAGE_BYTES && layout.size() <= HUGE_PAGE_BYTES;
    is_block.then(|| (block_bytes(layout.size()) / PAGE_BYTES).trailing_zeros() as usize)
}

fn own_arena() -> usize {
    static THREAD_COUNT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        // This thread's arena index. It has no destructor, so using it allocates nothing and works while the thread exits.
        static ARENA: Cell<Option<usize>> = const { Cell::new(None) };
    }
    let next = || THREAD_COUNT.fetch_add(1, Relaxed) % ARENAS_MAX;
    let arena = ARENA.get().unwrap_or_else(next);
    ARENA.set(Some(arena));
    arena
}

/// The slow operations, faulting a page in and returning it to the kernel, never run while an arena's lock is held.
impl PageAllocator {
    const fn new() -> Self {
        Self {
            arenas: [const { CachePadded::new(Mutex::new(Blocks::EMPTY)) }; ARENAS_MAX],
            spare: PageStack::new(),
            absent: PageStack::new(),
            resident_bytes: AtomicUsize::new(0),
            ahead_bytes_max: AtomicUsize::new(0),
            toucher: OnceLock::new(),
        }
    }

    fn lock(&self, arena: usize) -> MutexGuard<'_, Blocks> {
        let blocks = self.arenas[arena].lock();
        blocks.unwrap_or_else(PoisonError::into_inner)
    }

    /// The total size of the resident huge pages that are at least partly in use.
    fn used_bytes(&self) -> usize {
        let resident_bytes = self.resident_bytes.load(Relaxed);
        resident_bytes.saturating_sub(self.spare.size_bytes())
    }

    /// Whether more memory should be pre-faulted. The goal is as much free resident memory as is in use, so that an idle broker stays small.
    fn lacks_spare(&self) -> bool {
        let wanted_bytes = self.used_bytes().max(PREFAULT_BYTES_MIN);
        self.spare.size_bytes() < wanted_bytes.min(self.ahead_bytes_max.load(Relaxed))
    }

    fn wake_toucher(&self) {
        if let Some(toucher) = self.toucher.get().filter(|_| self.lacks_spare()) {
            toucher.unpark();
        }
    }

    /// Allocates a block of 2^`order` pages. Returns null if no address space is left.
    fn take(&self, order: usize) -> *mut u8 {
        let block = self.take_from(own_arena(), order);
        block.map_or(ptr::null_mut(), |block| block.address as *mut u8)
    }

    fn take_from(&self, arena: usize, order: usize) -> Option<Block> {
        if let Some(block) = self.lock(arena).take(order) {
            return Some(block);
        }
        let page = self.spare.pop().or_else(|| self.make_resident())?;
        self.wake_toucher();
        page.page().arena.store(arena, Relaxed);
        Some(self.lock(arena).split(page, order))
    }

    fn give_back(&self, block: Block) {
        // Reading `arena` without the lock is safe: a huge page stays in its arena while any of its blocks is in use.
        let arena = block.page().arena.load(Relaxed);
        let whole_page = self.lock(arena).give_back(block);
        if let Some(page) = whole_page {
            self.spare.push(page);
        }
    }

    fn add_spare(&self) -> bool {
        let page = self.make_resident();
        page.map(|page| self.spare.push(page)).is_some()
    }

    fn make_resident(&self) -> Option<Block> {
        let page = self.absent.pop().or_else(|| self.add_region())?;
        // SAFETY: this thread owns the page, which it has just popped or newly mapped.
        unsafe { region::touch(page.address, page.size_bytes()) };
        self.resident_bytes.fetch_add(HUGE_PAGE_BYTES, Relaxed);
        Some(page)
    }

    /// Maps a new region and returns its first huge page. The others go onto `absent`, the stack of huge pages that are not resident.
    fn add_region(&self) -> Option<Block> {
        let start = region::map()?;
        let others = (start + HUGE_PAGE_BYTES..start + REGION_BYTES).step_by(HUGE_PAGE_BYTES);
        for address in others.rev() {
            self.absent.push(Block::huge_page(address));
        }
        Some(Block::huge_page(start))
    }

    fn return_spare(&self, bytes: usize) {
        let pages = std::iter::from_fn(|| self.spare.pop());
        for page in pages.take(bytes.div_ceil(HUGE_PAGE_BYTES)) {
            self.resident_bytes.fetch_sub(HUGE_PAGE_BYTES, Relaxed);
            // SAFETY: this thread owns the page, which it has just popped. A failed discard only leaves the page resident.
            unsafe { region::discard(page.address, page.size_bytes()) };
            self.absent.push(page);
        }
        self.wake_toucher();
    }
}

// SAFETY: each block has one owner at a time, and has the requested size and alignment. The layout alone decides whether the system
// allocator or a region serves a block, so `alloc` and `dealloc` always agree.
unsafe impl GlobalAlloc for PageAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match order_of(&layout) {
            Some(order) => self.take(order),
            // SAFETY: the caller upholds the same contract.
            None => unsafe { System.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match order_of(&layout) {
            Some(order) => {
                let block = self.take(order);
                if !block.is_null() {
                    // SAFETY: the block has this size.
                    unsafe { block.write_bytes(0, layout.size()) };
                }
                block
            }
            // SAFETY: the caller upholds the same contract.
            None => unsafe { System.alloc_zeroed(layout) },
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        match order_of(&layout) {
            Some(order) => self.give_back(Block {
                address: block as usize,
                order,
            }),
            // SAFETY: the caller upholds the same contract.
            None => unsafe { System.dealloc(block, layout) },
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that the new size is valid for this alignment.
        let new_layout = unsafe { Layout::from_size_align_unchecked(new_size, layout.align()) };
        if order_of(&layout).is_none() && order_of(&new_layout).is_none() {
            // SAFETY: the block came from the system allocator, and the caller upholds the same contract.
            return unsafe { System.realloc(block, layout, new_size) };
        }
        // SAFETY: the new block has room for the copied bytes, and does not overlap the old block.
        unsafe {
            let new_block = self.alloc(new_layout);
            if !new_block.is_null() {
                ptr::copy_nonoverlapping(block, new_block, layout.size().min(new_size));
                self.dealloc(block, layout);
            }
            new_block
        }
    }
}

#[cfg(test)]
mod tests;
