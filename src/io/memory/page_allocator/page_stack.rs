//! A lock-free stack of huge pages. Its links are in the regions' headers, which stay mapped, so a thread may read the link of a page that
//! another thread has just taken.
//!
//! ```text
//!       63                32 31                                   0
//! top  | count of changes   | number of the top page, or 0 if empty |
//! ```
//!
//! The count prevents the ABA problem: a thread that has read a stale link retries, even if the same page is on top again.

use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use std::sync::atomic::{AtomicU64, AtomicUsize};

use super::blocks::{Block, ORDER_MAX};
use super::region::HUGE_PAGE_BYTES;

pub struct PageStack {
    top: AtomicU64,
    /// The total size of the pages on the stack. It is increased before a push and decreased after a pop, so it never underflows.
    size_bytes: AtomicUsize,
}

impl PageStack {
    pub const fn new() -> Self {
        Self {
            top: AtomicU64::new(0),
            size_bytes: AtomicUsize::new(0),
        }
    }

    pub fn size_bytes(&self) -> usize {
        self.size_bytes.load(Relaxed)
    }

    pub fn push(&self, page: Block) {
        assert_eq!(page.order, ORDER_MAX);
        let number = u32::try_from(page.address / HUGE_PAGE_BYTES);
        let number = number.expect("mmap returns addresses of at most 48 bits");
        self.size_bytes.fetch_add(HUGE_PAGE_BYTES, Relaxed);
        self.replace_top(|top| {
            page.page().below.store(top, Relaxed);
            Some(number)
        });
    }

    pub fn pop(&self) -> Option<Block> {
        let page = |number: u32| Block::huge_page(number as usize * HUGE_PAGE_BYTES);
        let top =
            self.replace_top(|top| (top != 0).then(|| page(top).page().below.load(Relaxed)))?;
        self.size_bytes.fetch_sub(HUGE_PAGE_BYTES, Relaxed);
        Some(page(top))
    }

    /// Atomically replaces the top page number with `next(top)`, and returns the old number. Does nothing if `next` returns `None`.
    fn replace_top(&self, next: impl Fn(u32) -> Option<u32>) -> Option<u32> {
        let mut seen = self.top.load(Acquire);
        loop {
            let changed = ((seen >> 32) + 1) << 32 | u64::from(next(seen as u32)?);
            match self
                .top
                .compare_exchange_weak(seen, changed, AcqRel, Acquire)
            {
                Ok(_) => return Some(seen as u32),
                Err(newer) => seen = newer,
            }
        }
    }
}
