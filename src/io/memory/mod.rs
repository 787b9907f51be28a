//! Aligned buffers, their pools, and the global allocator.

pub mod chunk;
pub mod page_allocator;
pub(crate) mod page_memory;
pub mod page_toucher;
pub(crate) mod pool;
pub mod recv;
