//! A per-executor buffer pool with size classes. A buffer returns to the executor that took it, whichever core drops it last.
//!
//! Taking a buffer needs no lock and, once the pool is warm, no allocation. The free lists belong to one executor and are LIFO, so the next
//! buffer is likely to be still in the CPU cache. A dropped `Lease` returns its buffer through a bounded lock-free queue, which the next
//! `take` drains. If that queue is full, or the pool already has enough free memory, the buffer goes back to the allocator instead.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam::queue::ArrayQueue;

/// The capacity of the queue through which dropped buffers return to their pool. If the queue is full, a dropped buffer is freed instead.
const POOL_RETURNS_MAX: usize = 1024;

/// A type of buffer that a pool can allocate and reuse.
pub(crate) trait Memory: Send + 'static {
    fn allocate(capacity_bytes: usize) -> Self;
    fn capacity_bytes(&self) -> usize;
}

/// The part of a pool that other cores may access.
struct Shared<M> {
    returned: ArrayQueue<M>,
    in_use_bytes: AtomicUsize,
}

pub(crate) struct Pool<M: Memory> {
    shared: Arc<Shared<M>>,
    /// One free list per class; class n holds memory of `class_bytes_min << n` bytes.
    free: RefCell<Vec<Vec<M>>>,
    free_bytes: Cell<usize>,
    free_bytes_max: usize,
    class_bytes_min: usize,
    class_bytes_max: usize,
}

impl<M: Memory> Pool<M> {
    /// Creates a pool. Its size classes are the powers of two from `class_bytes_min` to `class_bytes_max`, which must be powers of two themselves.
    pub fn new(class_bytes_min: usize, class_bytes_max: usize, free_bytes_max: usize) -> Self {
        assert!(class_bytes_min.is_power_of_two() && class_bytes_max.is_power_of_two());
        assert!(class_bytes_min <= class_bytes_max);
        let classes = (class_bytes_max / class_bytes_min).trailing_zeros() + 1;
        Self {
            shared: Arc::new(Shared {
                returned: ArrayQueue::new(POOL_RETURNS_MAX),
                in_use_bytes: AtomicUsize::new(0),
            }),
            free: RefCell::new((0..classes).map(|_| Vec::new()).collect()),
            free_bytes: Cell::new(0),
            free_bytes_max,
            class_bytes_min,
            class_bytes_max,
        }
    }

    /// Returns a buffer of the smallest class that fits `capacity_bytes`, or of exactly that size if no class fits.
    /// Never fails: each caller limits the memory that it holds.
    pub fn take(&self, capacity_bytes: usize) -> Lease<M> {
        self.collect();
        let memory = match self.class_of(capacity_bytes) {
            None => M::allocate(capacity_bytes),
            Some(class) => match self.free.borrow_mut()[class].pop() {
                Some(memory) => {
                    self.free_bytes
                        .set(self.free_bytes.get() - memory.capacity_bytes());
                    memory
                }
                None => M::allocate(self.class_bytes_min << class),
            },
        };
        self.shared
            .in_use_bytes
            .fetch_add(memory.capacity_bytes(), Ordering::Relaxed);
        Lease {
            memory: Some(memory),
            shared: Arc::clone(&self.shared),
        }
    }

    pub fn in_use_bytes(&self) -> usize {
        self.shared.in_use_bytes.load(Ordering::Relaxed)
    }

    pub fn free_bytes_max(&self) -> usize {
        self.free_bytes_max
    }

    #[cfg(test)]
    pub(crate) fn free_bytes(&self) -> usize {
        self.collect();
        self.free_bytes.get()
    }

    fn class_of(&self, capacity_bytes: usize) -> Option<usize> {
        if capacity_bytes > self.class_bytes_max {
            return None;
        }
        let class_bytes = capacity_bytes.max(self.class_bytes_min).next_power_of_two();
        Some((class_bytes / self.class_bytes_min).trailing_zeros() as usize)
    }

    /// Moves returned buffers to the free lists, and frees the buffers that would exceed `free_bytes_max`.
    pub fn collect(&self) {
        while let Some(memory) = self.shared.returned.pop() {
            let capacity_bytes = memory.capacity_bytes();
            if self.free_bytes.get() + capacity_bytes <= self.free_bytes_max
                && let Some(class) = self.class_of(capacity_bytes)
            {
                self.free.borrow_mut()[class].push(memory);
                self.free_bytes.set(self.free_bytes.get() + capacity_bytes);
            }
        }
    }

    /// Returns about `bytes` of free buffers to the allocator, the largest first.
    pub fn release(&self, bytes: usize) {
        self.collect();
        let kept_bytes = self.free_bytes.get().saturating_sub(bytes);
        for class in self.free.borrow_mut().iter_mut().rev() {
            while self.free_bytes.get() > kept_bytes
                && let Some(memory) = class.pop()
            {
                self.free_bytes
                    .update(|free| free - memory.capacity_bytes());
            }
        }
    }
}

/// A buffer that is borrowed from a pool. Dropping the lease, on any thread, returns the buffer to that pool.
pub(crate) struct Lease<M: Memory> {
    /// `None` only while being dropped.
    memory: Option<M>,
    shared: Arc<Shared<M>>,
}

impl<M: Memory> Lease<M> {
    pub fn memory(&self) -> &M {
        self.memory
            .as_ref()
            .expect("a lease holds its memory until it is dropped")
    }

    pub fn memory_mut(&mut self) -> &mut M {
        self.memory
            .as_mut()
            .expect("a lease holds its memory until it is dropped")
    }
}

impl<M: Memory> Drop for Lease<M> {
    fn drop(&mut self) {
        if let Some(memory) = self.memory.take() {
            self.shared
                .in_use_bytes
                .fetch_sub(memory.capacity_bytes(), Ordering::Relaxed);
            // If the queue is full, `push` returns the buffer, which is freed here.
            let _freed = self.shared.returned.push(memory);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Plain(Vec<u8>);

    impl Memory for Plain {
        fn allocate(capacity_bytes: usize) -> Self {
            Self(vec![0; capacity_bytes])
        }
        fn capacity_bytes(&self) -> usize {
            self.0.len()
        }
    }

    #[test]
    fn a_requested_size_is_rounded_up_to_its_class() {
        let pool = Pool::<Plain>::new(16, 128, 1024);
        for (asked, got) in [
            (0, 16),
            (1, 16),
            (16, 16),
            (17, 32),
            (100, 128),
            (128, 128),
            (129, 129),
        ] {
            assert_eq!(
                pool.take(asked).memory().capacity_bytes(),
                got,
                "asked for {asked}"
            );
        }
    }

    #[test]
    fn the_memory_dropped_last_is_taken_first() {
        let pool = Pool::<Plain>::new(16, 128, 1024);
        let (first, second) = (pool.take(16), pool.take(16));
        let second_address = second.memory().0.as_ptr();
        drop(first);
        drop(second);
        assert_eq!(pool.free_bytes(), 32);
        assert_eq!(pool.take(16).memory().0.as_ptr(), second_address);
    }

    #[test]
    fn memory_dropped_on_another_thread_returns_to_its_pool() {
        let pool = Pool::<Plain>::new(16, 128, 1024);
        let lease = pool.take(64);
        let address = lease.memory().0.as_ptr() as usize;
        assert_eq!(pool.in_use_bytes(), 64);
        std::thread::spawn(move || drop(lease))
            .join()
            .expect("the other thread");
        assert_eq!((pool.in_use_bytes(), pool.free_bytes()), (0, 64));
        assert_eq!(pool.take(64).memory().0.as_ptr() as usize, address);
    }

    #[test]
    fn free_lists_never_outgrow_their_bound() {
        let pool = Pool::<Plain>::new(16, 128, 64);
        let leases: Vec<_> = (0..10).map(|_| pool.take(16)).collect();
        assert_eq!(pool.in_use_bytes(), 160, "what is in use does not count");
        drop(leases);
        assert_eq!((pool.in_use_bytes(), pool.free_bytes()), (0, 64));
    }

    #[test]
    fn memory_larger_than_every_class_is_not_kept() {
        let pool = Pool::<Plain>::new(16, 128, 4096);
        drop(pool.take(1000));
        assert_eq!((pool.in_use_bytes(), pool.free_bytes()), (0, 0));
    }

    #[test]
    fn a_full_return_queue_frees_buffers_instead_of_growing() {
        let pool = Pool::<Plain>::new(16, 16, usize::MAX);
        let leases: Vec<_> = (0..POOL_RETURNS_MAX + 10).map(|_| pool.take(16)).collect();
        drop(leases);
        assert_eq!(
            (pool.in_use_bytes(), pool.free_bytes()),
            (0, POOL_RETURNS_MAX * 16)
        );
    }

    #[test]
    fn a_lease_may_outlive_its_pool() {
        let pool = Pool::<Plain>::new(16, 16, 1024);
        let lease = pool.take(16);
        drop(pool);
        assert_eq!(lease.memory().0.len(), 16);
    }
}
