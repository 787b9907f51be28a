//! The buddy allocator's lists. A block splits into two halves, and two free halves merge again, up to a huge page.
//!
//! ```text
//! absent   a huge page that is not resident
//! free     resident, and in the list of its order
//! used     allocated, or taken by a thread that touches or discards it
//! parked   freed in a lent huge page; it must be renewed before it is written to
//! ```
//!
//! Renewing part of a huge page splits it into small pages, which are slow. So blocks stay parked until their whole huge page is unused.
//! Above `parked_bytes_max`, the blocks that were parked first are renewed one by one.

use std::ptr;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use super::region::{HUGE_PAGE_BYTES, HugePage, REGION_BYTES, huge_page_of};
use corelog_base::model::limits::PAGE_BYTES;

pub const ORDER_MAX: usize = (HUGE_PAGE_BYTES / PAGE_BYTES).trailing_zeros() as usize;

/// The mark of a block that is not used is one of these bits, plus the block's order.
const FREE: u8 = 0x40;
const PARKED: u8 = 0x80;
const ORDER_BITS: u8 = 0x3f;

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
    parked_bytes: usize,
    pub parked_bytes_max: usize,
    /// The ends of the list of huge pages with parked blocks, or 0.
    first_parked: usize,
    last_parked: usize,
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

    fn whole_page(self) -> Self {
        Self {
            address: self.address - self.address % HUGE_PAGE_BYTES,
            order: ORDER_MAX,
        }
    }

    fn mark(self) -> &'static AtomicU8 {
        &self.page().marks[self.address % HUGE_PAGE_BYTES / PAGE_BYTES]
    }
}

fn page_at(address: usize) -> &'static HugePage {
    huge_page_of(address).expect("a block is in a region")
}

/// The blocks of the huge page at `address` that are in `state`.
fn marked(address: usize, state: u8) -> impl Iterator<Item = Block> {
    let marks = page_at(address).marks.iter().enumerate();
    marks.filter_map(move |(index, mark)| {
        let mark = mark.load(Relaxed);
        (mark & state != 0).then(|| Block {
            address: address + index * PAGE_BYTES,
            order: usize::from(mark & ORDER_BITS),
        })
    })
}

impl Blocks {
    pub const EMPTY: Self = Self {
        free: [ptr::null_mut(); ORDER_MAX + 1],
        spare_bytes: 0,
        used_bytes: 0,
        absent: 0,
        parked_bytes: 0,
        parked_bytes_max: 0,
        first_parked: 0,
        last_parked: 0,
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

    /// A huge page to be touched and then released.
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

    /// Takes back a block that its user may have lent. Returns a block that the caller must renew and then release.
    #[must_use]
    pub fn give_back(&mut self, block: Block) -> Option<Block> {
        let page = block.page();
        if !page.is_lent.load(Relaxed) || page.used_bytes.load(Relaxed) == block.size_bytes() {
            return self.release(block);
        }
        self.count_unused(block);
        block.mark().store(PARKED | block.order as u8, Relaxed);
        self.parked_bytes += block.size_bytes();
        self.list(block.whole_page().address);
        self.take_excess_parked()
    }

    /// Takes back a block to which the kernel does not refer. Returns a block that the caller must renew and then release.
    #[must_use]
    pub fn release(&mut self, mut block: Block) -> Option<Block> {
        self.count_unused(block);
        let page = block.page();
        if page.is_lent.load(Relaxed) && page.used_bytes.load(Relaxed) == 0 {
            return Some(self.take_lent_page(block.whole_page()));
        }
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
        self.take_excess_parked()
    }

    /// No block of the page is used, so nothing can lend it again before it is renewed.
    fn take_lent_page(&mut self, whole: Block) -> Block {
        marked(whole.address, FREE).for_each(|block| self.unlink(block));
        marked(whole.address, PARKED).for_each(|block| self.unpark(block));
        self.unlist(whole.address);
        whole.page().is_lent.store(false, Relaxed);
        self.count_used(whole)
    }

    fn take_excess_parked(&mut self) -> Option<Block> {
        while self.parked_bytes > self.parked_bytes_max {
            let Some(block) = marked(self.first_parked, PARKED).next() else {
                self.unlist(self.first_parked);
                continue;
            };
            self.unpark(block);
            return Some(self.count_used(block));
        }
        None
    }

    fn unpark(&mut self, block: Block) {
        block.mark().store(0, Relaxed);
        self.parked_bytes -= block.size_bytes();
    }

    fn list(&mut self, address: usize) {
        let page = page_at(address);
        if page.is_listed.swap(true, Relaxed) {
            return;
        }
        page.before.store(self.last_parked, Relaxed);
        page.next.store(0, Relaxed);
        match self.last_parked {
            0 => self.first_parked = address,
            last => page_at(last).next.store(address, Relaxed),
        }
        self.last_parked = address;
    }

    fn unlist(&mut self, address: usize) {
        let page = page_at(address);
        if !page.is_listed.swap(false, Relaxed) {
            return;
        }
        let (before, next) = (page.before.load(Relaxed), page.next.load(Relaxed));
        match before {
            0 => self.first_parked = next,
            _ => page_at(before).next.store(next, Relaxed),
        }
        match next {
            0 => self.last_parked = before,
            _ => page_at(next).before.store(before, Relaxed),
        }
    }

    fn count_used(&mut self, block: Block) -> Block {
        let used = &block.page().used_bytes;
        used.store(used.load(Relaxed) + block.size_bytes(), Relaxed);
        self.used_bytes += block.size_bytes();
        block
    }

    fn count_unused(&mut self, block: Block) {
        let used = &block.page().used_bytes;
        used.store(used.load(Relaxed) - block.size_bytes(), Relaxed);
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
