//! The buddy allocator of one arena. A block splits into two halves, and two free halves merge again. An entirely free huge page leaves the arena.

use std::ptr;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use super::region::{HUGE_PAGE_BYTES, HugePage, huge_page_of};
use corelog_base::model::limits::PAGE_BYTES;

pub const ORDER_MAX: usize = (HUGE_PAGE_BYTES / PAGE_BYTES).trailing_zeros() as usize;

/// A free block's entry in `HugePage::marks` is this bit, combined with the block's order (log2 of its page count).
const FREE: u8 = 0x40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    pub address: usize,
    pub order: usize,
}

/// The links of a free list. They are stored in the first bytes of each free block.
struct Links {
    next: *mut Links,
    before: *mut Links,
}

pub struct Blocks {
    /// The head of the free list for each order (log2 of the page count). It is the most recently freed block of that size.
    free: [*mut Links; ORDER_MAX],
}

// SAFETY: the pointers lead to free blocks, which have no other owner.
unsafe impl Send for Blocks {}

impl Block {
    pub fn huge_page(address: usize) -> Self {
        Self {
            address,
            order: ORDER_MAX,
        }
    }

    pub fn size_bytes(self) -> usize {
        PAGE_BYTES << self.order
    }

    pub fn page(self) -> &'static HugePage {
        // SAFETY: every block is a part of a region.
        unsafe { huge_page_of(self.address) }
    }

    fn mark(self) -> &'static AtomicU8 {
        &self.page().marks[self.address % HUGE_PAGE_BYTES / PAGE_BYTES]
    }
}

impl Blocks {
    pub const EMPTY: Self = Self {
        free: [ptr::null_mut(); ORDER_MAX],
    };

    pub fn take(&mut self, order: usize) -> Option<Block> {
        let found = (order..ORDER_MAX).find(|&order| !self.free[order].is_null())?;
        let block = Block {
            address: self.free[found] as usize,
            order: found,
        };
        self.unlink(block);
        Some(self.split(block, order))
    }

    /// Splits `block`, which the caller owns. Returns its first 2^`order` pages, and adds the rest to the free lists.
    pub fn split(&mut self, block: Block, order: usize) -> Block {
        for half in (order..block.order).rev() {
            self.link(Block {
                address: block.address + (PAGE_BYTES << half),
                order: half,
            });
        }
        Block { order, ..block }
    }

    /// Frees a block and merges it with its free buddies. Returns the block's huge page if all of that page is now free.
    pub fn give_back(&mut self, mut block: Block) -> Option<Block> {
        while block.order < ORDER_MAX {
            let buddy = Block {
                address: block.address ^ block.size_bytes(),
                ..block
            };
            if buddy.mark().load(Relaxed) != FREE | block.order as u8 {
                self.link(block);
                return None;
            }
            self.unlink(buddy);
            block.address = block.address.min(buddy.address);
            block.order += 1;
        }
        Some(block)
    }

    fn link(&mut self, block: Block) {
        let (links, next) = (block.address as *mut Links, self.free[block.order]);
        // SAFETY: the block is free, and so is the next one.
        unsafe {
            links.write(Links {
                next,
                before: ptr::null_mut(),
            });
            if !next.is_null() {
                (*next).before = links;
            }
        }
        block.mark().store(FREE | block.order as u8, Relaxed);
        self.free[block.order] = links;
    }

    fn unlink(&mut self, block: Block) {
        // SAFETY: the block is marked as free, so `link` has initialised the `Links` in it and in its neighbours on the free list.
        unsafe {
            let Links { next, before } = (block.address as *mut Links).read();
            if !next.is_null() {
                (*next).before = before;
            }
            if before.is_null() {
                self.free[block.order] = next;
            } else {
                (*before).next = next;
            }
        }
        block.mark().store(0, Relaxed);
    }
}
