//! The buddy allocator's lists. A block splits into two halves, and two free halves merge again, up to a huge page.
//!
//! ```text
//! absent   a huge page that is not resident
//! free     resident, and in the list of its order
//! used     allocated, or taken by a thread that touches or discards it
//! ```

use std::ptr;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use super::region::{HUGE_PAGE_BYTES, HugePage, REGION_BYTES, huge_page_of};
use corelog_base::model::limits::PAGE_BYTES;

pub const ORDER_MAX: usize = (HUGE_PAGE_BYTES / PAGE_BYTES).trailing_zeros() as usize;

/// The mark of a free block is this bit, plus the block's order.
const FREE: u8 = 0x40;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    pub address: usize,
    pub order: usize,
}

/// The first bytes of a free block.
struct Links {
    next: *mut Links,
    before: *mut Links,
}

pub struct Blocks {
    /// The most recently freed block of each order.
    free: [*mut Links; ORDER_MAX + 1],
    /// Of the free blocks that are whole huge pages.
    spare_bytes: usize,
    used_bytes: usize,
    /// The first absent huge page, or 0.
    absent: usize,
}

// SAFETY: the pointers lead to free blocks, which have no other owner.
unsafe impl Send for Blocks {}

impl Block {
    pub fn size_bytes(self) -> usize {
        PAGE_BYTES << self.order
    }

    fn page(self) -> &'static HugePage {
        page_at(self.address)
    }

    fn mark(self) -> &'static AtomicU8 {
        &self.page().marks[self.address % HUGE_PAGE_BYTES / PAGE_BYTES]
    }
}

fn page_at(address: usize) -> &'static HugePage {
    // SAFETY: every address in this module comes from `add_region`.
    unsafe { huge_page_of(address) }
}

impl Blocks {
    pub const EMPTY: Self = Self {
        free: [ptr::null_mut(); ORDER_MAX + 1],
        spare_bytes: 0,
        used_bytes: 0,
        absent: 0,
    };

    /// The resident huge pages that are entirely free.
    pub fn spare_bytes(&self) -> usize {
        self.spare_bytes
    }

    pub fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    pub fn add_region(&mut self, region: usize) {
        for address in (region..region + REGION_BYTES)
            .step_by(HUGE_PAGE_BYTES)
            .rev()
        {
            page_at(address).next.store(self.absent, Relaxed);
            self.absent = address;
        }
    }

    /// A resident block.
    pub fn take(&mut self, order: usize) -> Option<Block> {
        let found = (order..=ORDER_MAX).find(|&order| !self.free[order].is_null())?;
        let address = self.free[found] as usize;
        self.unlink(Block {
            address,
            order: found,
        });
        for half in (order..found).rev() {
            self.link(Block {
                address: address + (PAGE_BYTES << half),
                order: half,
            });
        }
        Some(self.count_used(Block { address, order }))
    }

    /// A huge page to be touched and then given back.
    pub fn take_absent(&mut self) -> Option<Block> {
        let address = Some(self.absent).filter(|&address| address != 0)?;
        self.absent = page_at(address).next.load(Relaxed);
        Some(self.count_used(Block {
            address,
            order: ORDER_MAX,
        }))
    }

    /// Takes back a huge page that was discarded.
    pub fn put_absent(&mut self, block: Block) {
        assert_eq!(block.order, ORDER_MAX);
        self.count_unused(block);
        block.page().next.store(self.absent, Relaxed);
        self.absent = block.address;
    }

    pub fn give_back(&mut self, mut block: Block) {
        self.count_unused(block);
        while block.order < ORDER_MAX {
            let buddy = Block {
                address: block.address ^ block.size_bytes(),
                ..block
            };
            if buddy.mark().load(Relaxed) != FREE | block.order as u8 {
                break;
            }
            self.unlink(buddy);
            block.address = block.address.min(buddy.address);
            block.order += 1;
        }
        self.link(block);
    }

    fn count_used(&mut self, block: Block) -> Block {
        self.used_bytes += block.size_bytes();
        block
    }

    fn count_unused(&mut self, block: Block) {
        self.used_bytes -= block.size_bytes();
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
        if block.order == ORDER_MAX {
            self.spare_bytes += HUGE_PAGE_BYTES;
        }
    }

    fn unlink(&mut self, block: Block) {
        // SAFETY: the block's mark says that it is free, so `link` wrote it and its neighbours.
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
        if block.order == ORDER_MAX {
            self.spare_bytes -= HUGE_PAGE_BYTES;
        }
    }
}
