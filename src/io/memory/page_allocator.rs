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
//!
//! Each NUMA node has its own spare and absent pages. The kernel places a page on the node of the thread that first touches it. That needs
//! no `mbind`, which containers deny, and respects `numactl`.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::ptr;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, Thread};

use corelog_base::model::limits::{PAGE_BYTES, PREFAULT_BYTES_MIN};
use crossbeam::utils::CachePadded;

use crate::machine::numa;
use blocks::{Block, Blocks};
use page_stack::PageStack;
use region::{HUGE_PAGE_BYTES, REGION_BYTES};

mod blocks;
mod page_stack;
mod region;

/// The number of arenas. With more threads than this, several threads share an arena.
const ARENAS_MAX: usize = 512;

/// With more NUMA nodes than this, the further ones use the pages of the first.
pub(super) const NODES_MAX: usize = 32;

#[global_allocator]
static ALLOCATOR: PageAllocator = PageAllocator::new();

struct PageAllocator {
    /// The free blocks of each thread's arena. The locks are rarely contended: another thread takes one only to free a block of that arena.
    arenas: [CachePadded<Mutex<Blocks>>; ARENAS_MAX],
    nodes: [CachePadded<Node>; NODES_MAX],
    /// Unset on a machine with one NUMA node.
    topology: OnceLock<Topology>,
    resident_bytes: AtomicUsize,
    /// The limit on spare memory that the `page_toucher` thread makes resident (pre-faults) in advance.
    ahead_bytes_max: AtomicUsize,
}

/// The free memory of one NUMA node.
struct Node {
    /// The huge pages that are resident and entirely free.
    spare: PageStack,
    /// The huge pages that are mapped, but not resident.
    absent: PageStack,
    toucher: OnceLock<Thread>,
}

struct Topology {
    node_count: usize,
    node_by_cpu: Vec<usize>,
}

/// From now on, a thread gets its pages from the NUMA node of its CPU.
pub(super) fn separate_nodes(cpus_by_node: &[Vec<usize>]) {
    ALLOCATOR.separate_nodes(cpus_by_node);
}

/// Whether this thread's NUMA node has its share of `bytes` of spare memory.
pub(super) fn has_local_share_of(bytes: usize) -> bool {
    let nodes = ALLOCATOR.nodes();
    nodes[ALLOCATOR.own_node()].spare.size_bytes() * nodes.len() >= bytes
}

/// The total size of the resident huge pages that are entirely free.
pub fn spare_bytes() -> usize {
    ALLOCATOR.spare_bytes()
}

/// Returns `bytes` of spare (resident but free) memory to the kernel, or all spare memory if there is less.
pub fn return_spare(bytes: usize) {
    ALLOCATOR.return_spare(bytes);
}

/// Sets the limit on spare memory that the `page_toucher` thread makes resident (pre-faults) in advance.
pub fn limit_ahead(bytes_max: usize) {
    ALLOCATOR.ahead_bytes_max.store(bytes_max, Relaxed);
    ALLOCATOR.wake_touchers();
}

/// Blocks until there is too little spare (resident but free) memory, and then pre-faults one more huge page. Returns false if no address space is
/// left. Only one thread may call this for each NUMA node, and it must run on that node.
pub(super) fn touch_ahead(node: usize) -> bool {
    ALLOCATOR.nodes[node].toucher.get_or_init(thread::current);
    while !ALLOCATOR.lacks_spare(node) {
        thread::park();
    }
    ALLOCATOR.add_spare(node)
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
            nodes: [const {
                CachePadded::new(Node {
                    spare: PageStack::new(),
                    absent: PageStack::new(),
                    toucher: OnceLock::new(),
                })
            }; NODES_MAX],
            topology: OnceLock::new(),
            resident_bytes: AtomicUsize::new(0),
            ahead_bytes_max: AtomicUsize::new(0),
        }
    }

    fn separate_nodes(&self, cpus_by_node: &[Vec<usize>]) {
        let node_count = cpus_by_node.len();
        assert!((2..=NODES_MAX).contains(&node_count));
        let node_of = |cpu| cpus_by_node.iter().position(|cpus| cpus.contains(&cpu));
        let cpus = 0..libc::CPU_SETSIZE as usize;
        let node_by_cpu = cpus.map(|cpu| node_of(cpu).unwrap_or(0)).collect();
        self.topology.get_or_init(|| Topology {
            node_count,
            node_by_cpu,
        });
        // These pages were touched on any node.
        self.return_spare(usize::MAX);
    }

    fn nodes(&self) -> &[CachePadded<Node>] {
        &self.nodes[..self
            .topology
            .get()
            .map_or(1, |topology| topology.node_count)]
    }

    fn own_node(&self) -> usize {
        let node_in = |topology: &Topology| topology.node_by_cpu.get(numa::current_cpu()?).copied();
        self.topology.get().and_then(node_in).unwrap_or(0)
    }

    fn spare_bytes(&self) -> usize {
        self.nodes()
            .iter()
            .map(|node| node.spare.size_bytes())
            .sum()
    }

    fn lock(&self, arena: usize) -> MutexGuard<'_, Blocks> {
        let blocks = self.arenas[arena].lock();
        blocks.unwrap_or_else(PoisonError::into_inner)
    }

    /// The total size of the resident huge pages that are at least partly in use.
    fn used_bytes(&self) -> usize {
        let resident_bytes = self.resident_bytes.load(Relaxed);
        resident_bytes.saturating_sub(self.spare_bytes())
    }

    /// The spare memory that each NUMA node should have. Together that is as much as is in use, so that an idle broker stays small.
    fn spare_goal_bytes(&self) -> usize {
        let wanted_bytes = self.used_bytes().max(PREFAULT_BYTES_MIN);
        wanted_bytes.min(self.ahead_bytes_max.load(Relaxed)) / self.nodes().len()
    }

    fn lacks_spare(&self, node: usize) -> bool {
        self.nodes[node].spare.size_bytes() < self.spare_goal_bytes()
    }

    fn wake_touchers(&self) {
        let goal_bytes = self.spare_goal_bytes();
        let lacking = (self.nodes().iter()).filter(|node| node.spare.size_bytes() < goal_bytes);
        lacking
            .filter_map(|node| node.toucher.get())
            .for_each(Thread::unpark);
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
        let page = self.take_huge_page(self.own_node())?;
        self.wake_touchers();
        page.page().arena.store(arena, Relaxed);
        Some(self.lock(arena).split(page, order))
    }

    fn take_huge_page(&self, node: usize) -> Option<Block> {
        self.nodes[node]
            .spare
            .pop()
            .or_else(|| self.make_resident(node))
    }

    fn give_back(&self, block: Block) {
        // Reading `arena` without the lock is safe: a huge page stays in its arena while any of its blocks is in use.
        let arena = block.page().arena.load(Relaxed);
        let whole_page = self.lock(arena).give_back(block);
        if let Some(page) = whole_page {
            self.nodes[page.page().node.load(Relaxed)].spare.push(page);
        }
    }

    fn add_spare(&self, node: usize) -> bool {
        let page = self.make_resident(node);
        page.map(|page| self.nodes[node].spare.push(page)).is_some()
    }

    fn make_resident(&self, node: usize) -> Option<Block> {
        // When the load moves to another NUMA node, the memory must move too, or each node would grow to the whole budget.
        let richest = self.node_with_most_spare();
        if richest != node
            && self.nodes[richest].spare.size_bytes() >= self.spare_goal_bytes() + HUGE_PAGE_BYTES
        {
            self.discard_spare_page(richest);
        }
        let page = self.nodes[node]
            .absent
            .pop()
            .or_else(|| self.add_region(node))?;
        page.page().node.store(node, Relaxed);
        // SAFETY: this thread owns the page, which it has just popped or newly mapped.
        unsafe { region::touch(page.address, page.size_bytes()) };
        self.resident_bytes.fetch_add(HUGE_PAGE_BYTES, Relaxed);
        Some(page)
    }

    /// Maps a new region and returns its first huge page. The others go onto `absent`, the stack of huge pages that are not resident.
    fn add_region(&self, node: usize) -> Option<Block> {
        let start = region::map()?;
        let others = (start + HUGE_PAGE_BYTES..start + REGION_BYTES).step_by(HUGE_PAGE_BYTES);
        for address in others.rev() {
            self.nodes[node].absent.push(Block::huge_page(address));
        }
        Some(Block::huge_page(start))
    }

    fn return_spare(&self, bytes: usize) {
        for _ in 0..bytes.min(self.spare_bytes()).div_ceil(HUGE_PAGE_BYTES) {
            self.discard_spare_page(self.node_with_most_spare());
        }
        self.wake_touchers();
    }

    fn node_with_most_spare(&self) -> usize {
        let nodes = 0..self.nodes().len();
        nodes
            .max_by_key(|&node| self.nodes[node].spare.size_bytes())
            .unwrap_or(0)
    }

    fn discard_spare_page(&self, node: usize) {
        if let Some(page) = self.nodes[node].spare.pop() {
            self.resident_bytes.fetch_sub(HUGE_PAGE_BYTES, Relaxed);
            // SAFETY: this thread owns the page, which it has just popped. A failed discard only leaves the page resident.
            unsafe { region::discard(page.address, page.size_bytes()) };
            self.nodes[node].absent.push(page);
        }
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
