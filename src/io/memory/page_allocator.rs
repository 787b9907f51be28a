//! The global allocator. It serves page-aligned blocks for disk I/O from regions of huge pages, and passes all other requests to the system
//! allocator.
//!
//! Chunks and disk reads come from the global allocator with page alignment. No other code in this process requests that alignment, so
//! the alignment identifies these buffers. With 4 KiB pages, first touching the cache's memory costs about as much CPU as receiving the
//! bytes that fill it. Every 1 MB read would pay the same cost, because the system allocator maps and unmaps its buffer each time.
//!
//! Freed memory stays resident until [`return_spare`] gives it back to the kernel. `page_toucher` makes new memory resident in advance.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ptr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use corelog_base::model::limits::{PAGE_BYTES, TOUCHED_AHEAD_BYTES_MIN};

use blocks::{Block, Blocks, ORDER_MAX};
use region::HUGE_PAGE_BYTES;

mod blocks;
mod region;

#[global_allocator]
static ALLOCATOR: PageAllocator = PageAllocator::new();

struct PageAllocator {
    blocks: Mutex<Blocks>,
    /// A copy of [`Blocks::spare_bytes`] that needs no lock.
    spare_bytes: AtomicUsize,
    /// The most that is made resident in advance.
    ahead_bytes_max: AtomicUsize,
    /// Notified when the toucher may have work.
    is_short: Condvar,
}

/// The resident huge pages that are entirely free.
pub fn spare_bytes() -> usize {
    ALLOCATOR.spare_bytes.load(Ordering::Relaxed)
}

/// Gives spare memory back to the kernel: `bytes`, or all that there is.
pub fn return_spare(bytes: usize) {
    ALLOCATOR.return_spare(bytes);
}

/// From now on no more than this is made resident in advance.
pub fn limit_ahead(bytes_max: usize) {
    let blocks = ALLOCATOR.lock();
    ALLOCATOR
        .ahead_bytes_max
        .store(bytes_max, Ordering::Relaxed);
    if ALLOCATOR.lacks_spare(&blocks) {
        ALLOCATOR.is_short.notify_one();
    }
}

#[deprecated(note = "has no effect: sockets copy what they send")]
pub fn limit_parked(_bytes_max: usize) {}

#[deprecated(note = "has no effect: sockets copy what they send")]
pub fn allow_lending(_is_allowed: bool) {}

/// Waits until too little memory is spare, and makes one more huge page resident. Returns false if no address space is left.
pub(crate) fn touch_ahead() -> bool {
    let has_enough = |blocks: &mut Blocks| !ALLOCATOR.lacks_spare(blocks);
    drop(ALLOCATOR.is_short.wait_while(ALLOCATOR.lock(), has_enough));
    ALLOCATOR.add_resident_page()
}

/// The memory that a page-aligned buffer of this size takes.
pub fn block_bytes(size_bytes: usize) -> usize {
    size_bytes.max(PAGE_BYTES).next_power_of_two()
}

/// The order of a layout, if its blocks come from the regions.
fn order_of(layout: &Layout) -> Option<usize> {
    let is_block = layout.align() == PAGE_BYTES && layout.size() <= HUGE_PAGE_BYTES;
    is_block.then(|| (block_bytes(layout.size()) / PAGE_BYTES).trailing_zeros() as usize)
}

/// No page is touched or discarded while the lock is held.
impl PageAllocator {
    const fn new() -> Self {
        Self {
            blocks: Mutex::new(Blocks::EMPTY),
            spare_bytes: AtomicUsize::new(0),
            ahead_bytes_max: AtomicUsize::new(0),
            is_short: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Blocks> {
        self.blocks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<T>(&self, change: impl FnOnce(&mut Blocks) -> T) -> T {
        let mut blocks = self.lock();
        let (result, spare_before) = (
            change(&mut blocks),
            self.spare_bytes.load(Ordering::Relaxed),
        );
        self.spare_bytes
            .store(blocks.spare_bytes(), Ordering::Relaxed);
        let wakes_toucher = blocks.spare_bytes() < spare_before && self.lacks_spare(&blocks);
        drop(blocks);
        if wakes_toucher {
            self.is_short.notify_one();
        }
        result
    }

    /// As much is kept spare as is in use, so that an idle broker stays small.
    fn lacks_spare(&self, blocks: &Blocks) -> bool {
        let wanted_bytes = blocks.used_bytes().max(TOUCHED_AHEAD_BYTES_MIN);
        blocks.spare_bytes() < wanted_bytes.min(self.ahead_bytes_max.load(Ordering::Relaxed))
    }

    fn take(&self, order: usize) -> *mut u8 {
        loop {
            if let Some(block) = self.change(|blocks| blocks.take(order)) {
                return block.address as *mut u8;
            }
            if !self.add_resident_page() {
                return ptr::null_mut();
            }
        }
    }

    fn add_resident_page(&self) -> bool {
        let page = self.change(Blocks::take_absent).or_else(|| {
            let region = region::map()?;
            self.change(|blocks| {
                blocks.add_region(region);
                blocks.take_absent()
            })
        });
        let Some(page) = page else { return false };
        // SAFETY: the page was taken above.
        unsafe { region::touch(page.address, page.size_bytes()) };
        self.give_back(page);
        true
    }

    fn give_back(&self, block: Block) {
        self.change(|blocks| blocks.give_back(block));
    }

    fn return_spare(&self, bytes: usize) {
        for _ in 0..bytes.div_ceil(HUGE_PAGE_BYTES) {
            let Some(page) = self.change(|blocks| blocks.take(ORDER_MAX)) else {
                return;
            };
            // SAFETY: the page was taken above. A failure only leaves it resident.
            unsafe { region::discard(page.address, page.size_bytes()) };
            self.change(|blocks| blocks.put_absent(page));
        }
    }
}

// SAFETY: a block is handed out to one owner at a time, with the size and alignment asked for; a layout decides alone, and the same way
// at `alloc` and `dealloc`, whether the system or a region serves it.
unsafe impl GlobalAlloc for PageAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match order_of(&layout) {
            Some(order) => self.take(order),
            // SAFETY: the caller's duties are passed on.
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
            // SAFETY: the caller's duties are passed on.
            None => unsafe { System.alloc_zeroed(layout) },
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        match order_of(&layout) {
            Some(order) => self.give_back(Block {
                address: block as usize,
                order,
            }),
            // SAFETY: the caller's duties are passed on.
            None => unsafe { System.dealloc(block, layout) },
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller answers for the new size.
        let new_layout = unsafe { Layout::from_size_align_unchecked(new_size, layout.align()) };
        if order_of(&layout).is_none() && order_of(&new_layout).is_none() {
            // SAFETY: the block came from there, and the caller's duties are passed on.
            return unsafe { System.realloc(block, layout, new_size) };
        }
        // SAFETY: the new block has room for what is copied, and is another one.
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
