use std::ops::Range;
use std::rc::Rc;

use super::*;
use crate::appender::FrozenChunk;
use crate::segment::segment_key::{LogId, SegmentKey};
use corelog_base::metrics::MetricsRegistry;
use corelog_base::model::limits::{CHUNK_BYTES_MAX, READ_BLOCK_BYTES};
use corelog_base::model::{FilePosition, Offset, ShardId};
use corelog_io::chunk::ChunkPool;

mod many_shards;

const MIB: usize = 1 << 20;
const CHUNKS_PER_MIB: usize = MIB / CHUNK_BYTES_MAX;

fn cache_of(budget: &CacheBudget) -> Cache {
    Cache::new(
        budget.share(),
        ChunkPool::new(0),
        MetricsRegistry::new(1).shard(ShardId(0)),
    )
}

/// Caches the range `mib` of `segment` as recent writes. The chunks all share one buffer, but the cache counts each in full.
fn write(cache: &Cache, tail: &TailCache, segment: i64, mib: Range<usize>) {
    let mut chunk = ChunkPool::new(0).take(CHUNK_BYTES_MAX);
    chunk.append(&vec![0; CHUNK_BYTES_MAX]);
    let chunk = chunk.freeze();
    for number in mib.start * CHUNKS_PER_MIB..mib.end * CHUNKS_PER_MIB {
        tail.push(FrozenChunk {
            segment: Offset(segment),
            position: FilePosition((number * CHUNK_BYTES_MAX) as u64),
            chunk: chunk.clone(),
        });
        cache.admit_chunks(tail);
    }
}

fn cached_mib(tail: &TailCache) -> usize {
    tail.with_chunks_from(Offset(0), FilePosition::ZERO, |chunks| chunks.count()) / CHUNKS_PER_MIB
}

fn segment(log: u64) -> SegmentKey {
    SegmentKey::appended(LogId(log), Offset(0))
}

/// The cached block that holds the MiB `number` of the log's segment.
fn block(cache: &Cache, log: u64, number: u64) -> Option<Rc<Block>> {
    let start = FilePosition(number * READ_BLOCK_BYTES as u64);
    cache
        .block_from(segment(log), start)
        .filter(|block| block.start() == start)
}

fn span(range: Range<u64>) -> Range<FilePosition> {
    FilePosition(range.start)..FilePosition(range.end)
}

fn scan_as(cache: &Cache, log: u64, numbers: Range<u64>, retention: Retention) {
    for number in numbers {
        let size = READ_BLOCK_BYTES as u64;
        let whole = span(number * size..(number + 1) * size);
        let block = block(cache, log, number).unwrap_or_else(|| {
            let block = Rc::new(Block::loading(segment(log), whole.clone(), retention));
            cache.admit_block(block.clone());
            block
        });
        cache.on_read(&block, &whole);
    }
}

fn scan(cache: &Cache, log: u64, numbers: Range<u64>) {
    scan_as(cache, log, numbers, Retention::Kept);
}

fn block_count(cache: &Cache, log: u64, numbers: Range<u64>) -> usize {
    numbers
        .filter_map(|number| block(cache, log, number))
        .count()
}

#[test]
fn the_oldest_chunks_of_all_logs_are_evicted_first() {
    let cache = cache_of(&CacheBudget::new(10 * MIB + MIB / 4, 1));
    let (old, new) = (TailCache::default(), TailCache::default());
    write(&cache, &old, 0, 0..6);
    write(&cache, &new, 0, 0..7);
    assert_eq!((cached_mib(&old), cached_mib(&new)), (3, 7));
    write(&cache, &old, 0, 6..11);
    assert_eq!((cached_mib(&old), cached_mib(&new)), (5, 5));
}

#[test]
fn a_scan_takes_only_a_small_part_of_a_full_cache_and_spares_reused_blocks() {
    let (cache, tail) = (
        cache_of(&CacheBudget::new(160 * MIB, 1)),
        TailCache::default(),
    );
    write(&cache, &tail, 0, 0..200);
    scan(&cache, 1, 0..5);
    scan(&cache, 1, 0..5);
    scan(&cache, 2, 0..5_000);
    assert!(cached_mib(&tail) >= 142, "{}", cached_mib(&tail));
    assert_eq!(block_count(&cache, 1, 0..5), 5);
    assert!(cache.bytes() <= 160 * MIB);
}

#[test]
fn no_pattern_of_reads_takes_the_newest_chunks() {
    let (cache, tail) = (
        cache_of(&CacheBudget::new(160 * MIB, 1)),
        TailCache::default(),
    );
    write(&cache, &tail, 0, 0..200);
    for number in 0..2_000 {
        scan(&cache, 1, number..number + 1);
        scan(&cache, 1, number..number + 1);
        scan(&cache, 2, number..number + 1);
        let start = number * READ_BLOCK_BYTES as u64;
        let unread = span(start..start + READ_BLOCK_BYTES as u64);
        cache.admit_block(Rc::new(Block::loading(segment(3), unread, Retention::Kept)));
    }
    assert!(
        cached_mib(&tail) >= 160 * 7 / 16 - 2,
        "{}",
        cached_mib(&tail)
    );
}

#[test]
fn blocks_fill_unused_memory_and_yield_it_to_writes() {
    let (cache, tail) = (
        cache_of(&CacheBudget::new(160 * MIB, 1)),
        TailCache::default(),
    );
    scan(&cache, 1, 0..150);
    assert_eq!(block_count(&cache, 1, 0..150), 150);
    write(&cache, &tail, 0, 0..200);
    assert_eq!(
        (block_count(&cache, 1, 0..150), cached_mib(&tail)),
        (0, 159)
    );
}

#[test]
fn a_lower_limit_wakes_the_shard_and_a_higher_one_ends_at_the_size() {
    let budget = CacheBudget::new(400 * MIB, 1);
    let (cache, tail) = (cache_of(&budget), TailCache::default());
    write(&cache, &tail, 0, 0..400);
    let woken = cache.next_excess();
    budget.set_limit(10 * MIB);
    assert!(
        woken.is_ready() && cache.evict_excess(),
        "a large excess takes several steps"
    );
    while cache.evict_excess() {}
    assert_eq!(cached_mib(&tail), 9);
    budget.set_limit(usize::MAX);
    write(&cache, &tail, 0, 400..900);
    assert_eq!(cached_mib(&tail), 399);
}

#[test]
fn a_large_cache_does_not_grow_without_resident_memory() {
    let cache = cache_of(&CacheBudget::growing_while(4_000 * MIB, 1, || false));
    let tail = TailCache::default();
    write(&cache, &tail, 0, 0..1_000);
    assert_eq!(cached_mib(&tail), 256);
}

#[test]
fn a_large_cache_grows_slowly_while_consumers_keep_up_and_still_fills() {
    let (cache, tail) = (
        cache_of(&CacheBudget::new(600 * MIB, 1)),
        TailCache::default(),
    );
    let write_and_consume = |mib: Range<usize>| {
        for at in mib {
            cache.on_tail_read(2 * MIB);
            write(&cache, &tail, 0, at..at + 1);
        }
        cached_mib(&tail)
    };
    assert!((355..=357).contains(&write_and_consume(0..1_056)));
    write(&cache, &tail, 0, 1_056..1_220);
    assert!(
        (463..=466).contains(&cached_mib(&tail)),
        "a backlog is kept"
    );
    scan(&cache, 1, 0..1);
    assert!(
        write_and_consume(1_220..1_320) >= 563,
        "another consumer lags"
    );
    assert_eq!(write_and_consume(1_320..3_000), 599);
}

#[test]
fn deleted_segments_and_logs_leave_the_cache() {
    let (cache, tail) = (
        cache_of(&CacheBudget::new(100 * MIB, 1)),
        TailCache::default(),
    );
    write(&cache, &tail, 0, 0..3);
    write(&cache, &tail, 70, 0..2);
    scan(&cache, 1, 0..4);
    scan(&cache, 2, 0..4);
    cache.forget_segment(&tail, segment(1));
    assert_eq!(cached_mib(&tail), 2);
    assert_eq!(
        (block_count(&cache, 1, 0..4), block_count(&cache, 2, 0..4)),
        (0, 4)
    );
    cache.forget_log(&tail, LogId(2));
    assert_eq!(cache.bytes(), 0);
}

#[test]
fn partly_filled_chunks_are_packed_and_shared_memory_counts_until_its_last_log_leaves() {
    let cache = cache_of(&CacheBudget::new(100 * MIB, 1));
    let tails = [TailCache::default(), TailCache::default()];
    let (pool, size) = (ChunkPool::new(0), 36 << 10);
    for number in 0..200 {
        for tail in &tails {
            let mut chunk = pool.take(size);
            chunk.append(&vec![number as u8; size]);
            tail.push(FrozenChunk {
                segment: Offset(0),
                position: FilePosition((number * size) as u64),
                chunk: chunk.freeze(),
            });
            cache.admit_chunks(tail);
        }
    }
    let (written_bytes, cached_bytes) = (400 * size, cache.bytes());
    assert!(
        (written_bytes..written_bytes + MIB).contains(&cached_bytes),
        "{cached_bytes}"
    );
    cache.forget_log(&tails[0], LogId(0));
    assert!(cache.bytes() >= written_bytes);
    let all = span(0..200 * size as u64);
    let run = tails[1].with_chunks_from(Offset(0), all.start, |chunks| {
        gather(chunks, Offset(0), all.clone(), all.end, usize::MAX)
    });
    assert!(
        run.to_vec()
            == (0..200)
                .flat_map(|number| vec![number; size])
                .collect::<Vec<u8>>()
    );
    cache.forget_log(&tails[1], LogId(1));
    assert_eq!(cache.bytes(), 0);
}

#[test]
fn a_transient_block_stays_only_if_another_reader_used_it() {
    let cache = cache_of(&CacheBudget::new(100 * MIB, 1));
    scan_as(&cache, 1, 0..2, Retention::Transient);
    scan(&cache, 1, 1..3);
    cache.forget_transient(
        segment(1),
        FilePosition::ZERO..=FilePosition(3 * MIB as u64),
    );
    assert_eq!(
        (block_count(&cache, 1, 0..1), block_count(&cache, 1, 1..3)),
        (0, 2)
    );
}

#[test]
fn only_bytes_that_were_checked_count_as_verified() {
    let block = Block::loading(segment(1), span(0..10_000), Retention::Kept);
    block.note_verified(&span(100..200));
    block.note_verified(&span(200..300));
    assert!(block.is_verified(&span(100..300)) && !block.is_verified(&span(0..200)));
    block.note_verified(&span(9_000..12_000));
    assert!(block.is_verified(&span(9_000..12_000)) && !block.is_verified(&span(200..9_500)));
}
