//! Uninitialised memory with the alignment that O_DIRECT needs.

use std::alloc::{self, Layout};
use std::ptr::NonNull;

use super::pool::Memory;
use corelog_base::model::limits::PAGE_BYTES;

pub(crate) struct PageMemory {
    start: NonNull<u8>,
    layout: Layout,
}

// SAFETY: the memory comes from the global allocator, so any thread may free it.
unsafe impl Send for PageMemory {}
// SAFETY: a shared reference gives only the address and the length. Users of the address keep their reads and writes apart.
unsafe impl Sync for PageMemory {}

impl PageMemory {
    #[inline]
    pub fn start(&self) -> *mut u8 {
        self.start.as_ptr()
    }
}

impl Memory for PageMemory {
    fn allocate(capacity_bytes: usize) -> Self {
        let layout = Layout::from_size_align(capacity_bytes.max(PAGE_BYTES), PAGE_BYTES);
        let layout = layout.expect("a buffer is smaller than the address space");
        // SAFETY: the size is not zero.
        let start = NonNull::new(unsafe { alloc::alloc(layout) });
        let start = start.unwrap_or_else(|| alloc::handle_alloc_error(layout));
        Self { start, layout }
    }

    #[inline]
    fn capacity_bytes(&self) -> usize {
        self.layout.size()
    }
}

impl Drop for PageMemory {
    fn drop(&mut self) {
        // SAFETY: `allocate` got this address with this layout.
        unsafe { alloc::dealloc(self.start(), self.layout) };
    }
}
