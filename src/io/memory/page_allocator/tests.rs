use rand::{RngExt, SeedableRng};

use super::blocks::ORDER_MAX;
use super::*;

const ORDER_512K: usize = 7;

fn take(allocator: &PageAllocator, order: usize) -> Block {
    let address = allocator.take(order) as usize;
    Block { address, order }
}

fn bytes_of(block: Block) -> &'static mut [u8] {
    // SAFETY: the tests use the slice only while they hold the block.
    unsafe { std::slice::from_raw_parts_mut(block.address as *mut u8, block.size_bytes()) }
}

fn is_resident(block: Block) -> bool {
    let mut flag = 0;
    // SAFETY: the page is mapped, and one page has one flag.
    let result = unsafe { libc::mincore(block.address as *mut _, PAGE_BYTES, &raw mut flag) };
    assert_eq!(result, 0);
    flag & 1 == 1
}

#[test]
fn a_freed_block_serves_the_next_of_its_size() {
    let allocator = PageAllocator::new();
    let (_first, second) = (take(&allocator, ORDER_512K), take(&allocator, ORDER_512K));
    allocator.give_back(second);
    assert_eq!(take(&allocator, ORDER_512K), second);
}

#[test]
fn freed_small_blocks_merge_into_huge_pages_that_go_back_to_the_kernel() {
    let allocator = PageAllocator::new();
    let small: Vec<_> = (0..2048).map(|_| take(&allocator, 0)).collect();
    small.iter().for_each(|block| allocator.give_back(*block));
    assert_eq!(allocator.spare_bytes(), 4 * HUGE_PAGE_BYTES);
    assert!(small.iter().all(|block| is_resident(*block)));
    allocator.return_spare(usize::MAX);
    assert_eq!(allocator.spare_bytes(), 0);
    assert!(!small.iter().any(|block| is_resident(*block)));
    assert!(
        small.contains(&take(&allocator, 0)),
        "the address space is reused"
    );
}

#[test]
fn blocks_do_not_overlap() {
    let mut random = rand::rngs::StdRng::seed_from_u64(crate::random::test_seed());
    let allocator = PageAllocator::new();
    let mut held: Vec<(Block, u8)> = Vec::new();
    for _ in 0..3_000 {
        if held.len() < 20 || held.len() < 100 && random.random_bool(0.5) {
            let (block, byte) = (
                take(&allocator, random.random_range(0..=ORDER_MAX)),
                random.random(),
            );
            assert!(block.address.is_multiple_of(block.size_bytes()));
            let end = |block: &Block| block.address + block.size_bytes();
            let is_apart =
                |other: &Block| end(&block) <= other.address || end(other) <= block.address;
            assert!(held.iter().all(|(other, _)| is_apart(other)));
            bytes_of(block).fill(byte);
            held.push((block, byte));
            continue;
        }
        let (block, byte) = held.swap_remove(random.random_range(0..held.len()));
        assert_eq!(bytes_of(block).last(), Some(&byte));
        allocator.give_back(block);
    }
    held.into_iter()
        .for_each(|(block, _)| allocator.give_back(block));
    assert_eq!(allocator.used_bytes(), 0);
}

#[test]
fn a_thread_allocates_and_frees_while_another_arena_is_locked() {
    let allocator = PageAllocator::new();
    take(&allocator, 0);
    let _locked = allocator.lock(own_arena());
    let other_arena = (own_arena() + 1) % ARENAS_MAX;
    for order in 0..=ORDER_MAX {
        allocator.give_back(allocator.take_from(other_arena, order).unwrap());
    }
    assert!(allocator.add_spare(0));
    allocator.return_spare(usize::MAX);
    assert_eq!(allocator.used_bytes(), HUGE_PAGE_BYTES);
}

#[test]
fn a_huge_page_that_one_arena_has_emptied_serves_another() {
    let allocator = PageAllocator::new();
    let block = allocator.take_from(1, ORDER_512K).unwrap();
    allocator.give_back(block);
    assert_eq!(allocator.take_from(2, ORDER_512K), Some(block));
}

#[test]
fn threads_that_free_each_others_blocks_never_share_or_lose_one() {
    let (allocator, seed) = (PageAllocator::new(), crate::random::test_seed());
    let passed = crossbeam::queue::ArrayQueue::new(8);
    let free = |(block, stamp): (Block, [u8; 8])| {
        assert!(bytes_of(block).starts_with(&stamp) && bytes_of(block).ends_with(&stamp));
        allocator.give_back(block);
    };
    let work = |thread: u64| {
        let mut random = rand::rngs::StdRng::seed_from_u64(seed ^ thread);
        for _ in 0..20_000 {
            let block = take(&allocator, random.random_range(ORDER_MAX - 3..=ORDER_MAX));
            let (bytes, stamp) = (bytes_of(block), random.random::<[u8; 8]>());
            *bytes.first_chunk_mut().unwrap() = stamp;
            *bytes.last_chunk_mut().unwrap() = stamp;
            passed.force_push((block, stamp)).into_iter().for_each(free);
        }
    };
    thread::scope(|scope| {
        for thread in 0..4 {
            scope.spawn(move || work(thread));
        }
    });
    passed.into_iter().for_each(free);
    assert_eq!(allocator.used_bytes(), 0);
    allocator.return_spare(usize::MAX);
    assert_eq!(allocator.resident_bytes.load(Relaxed), 0);
}

#[test]
fn prefaulted_memory_matches_the_memory_in_use_within_its_limits() {
    let allocator = PageAllocator::new();
    let spare_with = |ahead_bytes_max: usize| {
        allocator.ahead_bytes_max.store(ahead_bytes_max, Relaxed);
        while allocator.lacks_spare(0) {
            assert!(allocator.add_spare(0));
        }
        allocator.spare_bytes()
    };
    assert_eq!(spare_with(4 * HUGE_PAGE_BYTES), 4 * HUGE_PAGE_BYTES);
    assert_eq!(spare_with(usize::MAX), PREFAULT_BYTES_MIN);
    let used_bytes = PREFAULT_BYTES_MIN + HUGE_PAGE_BYTES;
    for _ in 0..used_bytes / HUGE_PAGE_BYTES {
        take(&allocator, ORDER_MAX);
    }
    assert_eq!(spare_with(usize::MAX), used_bytes);
}

#[test]
fn a_thread_gets_the_spare_pages_of_its_own_numa_node() {
    let allocator = PageAllocator::new();
    allocator.separate_nodes(&[vec![], crate::executor::available_cores()]);
    allocator.ahead_bytes_max.store(usize::MAX, Relaxed);
    let [remote, local] = [0, 1].map(|node| allocator.take_huge_page(node).unwrap());
    allocator.give_back(local);
    allocator.give_back(remote);
    assert_eq!(take(&allocator, ORDER_MAX), local);
    assert_ne!(take(&allocator, ORDER_MAX), remote);
    assert_eq!(allocator.take_huge_page(0), Some(remote));
}

#[test]
fn resident_memory_does_not_grow_when_the_load_moves_between_numa_nodes() {
    let allocator = PageAllocator::new();
    allocator.separate_nodes(&[vec![0], vec![1], vec![2]]);
    for node in [0, 1, 2, 0] {
        let pages: Vec<_> = (0..8)
            .map(|_| allocator.take_huge_page(node).unwrap())
            .collect();
        assert_eq!(allocator.resident_bytes.load(Relaxed), 8 * HUGE_PAGE_BYTES);
        pages.into_iter().for_each(|page| allocator.give_back(page));
    }
}

#[test]
fn only_page_aligned_layouts_up_to_a_huge_page_are_blocks() {
    let order = |size, align| order_of(&Layout::from_size_align(size, align).unwrap());
    assert_eq!(order(4 << 10, 4096), Some(0));
    assert_eq!(order(24 << 10, 4096), Some(3));
    assert_eq!(order(2 << 20, 4096), Some(ORDER_MAX));
    assert_eq!(order(16 << 10, 8), None);
    assert_eq!(order(4 << 20, 4096), None);
}

#[test]
fn blocks_of_every_size_are_usable_and_apart() {
    let layouts: Vec<_> = (0..=ORDER_MAX)
        .map(|order| Layout::from_size_align(PAGE_BYTES << order, PAGE_BYTES).unwrap())
        .collect();
    // SAFETY: each block is written within its size and freed once with its own layout.
    unsafe {
        let blocks: Vec<_> = layouts
            .iter()
            .map(|layout| std::alloc::alloc(*layout))
            .collect();
        for (n, (block, layout)) in blocks.iter().zip(&layouts).enumerate() {
            block.write_bytes(n as u8, layout.size());
        }
        for (n, (block, layout)) in blocks.iter().zip(&layouts).enumerate() {
            assert!(
                std::slice::from_raw_parts(*block, layout.size())
                    .iter()
                    .all(|byte| *byte == n as u8)
            );
            std::alloc::dealloc(*block, *layout);
        }
    }
}
