use rand::{RngExt, SeedableRng};

use super::*;
use crate::marks::LogMarks;

const THRESHOLD_BYTES: u64 = 32 * 1024;

fn appender() -> Appender {
    let end = LogMark::segment_start(Offset::ZERO);
    Appender::new(ChunkPool::new(64 << 20), end, Box::new([]))
}

fn append(appender: &mut Appender, size_bytes: usize) -> Vec<u8> {
    let next = appender.end().mark.offset.plus(1);
    let batch = vec![(next.0 % 255 + 1) as u8; size_bytes];
    appender.append(&batch[..61], &batch[61..], next);
    batch
}

fn writes(appender: &mut Appender) -> Vec<TailWrite> {
    std::iter::from_fn(|| appender.next_write()).collect()
}

fn write_at(file: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    file.resize(file.len().max(at + bytes.len()), 0);
    file[at..at + bytes.len()].copy_from_slice(bytes);
}

fn apply(segment: &mut Vec<u8>, write: &TailWrite) {
    assert_eq!(write.position.0 % PAGE_BYTES as u64, 0);
    let mut bytes = write.chunk.bytes().to_vec();
    bytes.resize(write.chunk.padded_len(), 0);
    write_at(segment, write.position.0 as usize, &bytes);
}

#[test]
fn small_batches_go_to_the_journal_and_reach_the_segment_in_one_large_write() {
    let mut appender = appender();
    while appender.next_urgency().is_none() {
        append(&mut appender, 1000);
        let range = appender.take_for_journal(THRESHOLD_BYTES).unwrap();
        assert_eq!(range.end.bytes - range.start_bytes, 1000);
    }
    assert_eq!(appender.next_urgency(), Some(Urgency::Background));
    let lengths: Vec<_> = writes(&mut appender)
        .iter()
        .map(|write| write.chunk.len())
        .collect();
    assert_eq!(lengths, [CHUNK_BYTES_MAX]);
}

#[test]
fn a_large_batch_bypasses_the_journal_except_for_its_partial_page() {
    let mut appender = appender();
    append(&mut appender, 10 * PAGE_BYTES + 100);
    let range = appender.take_for_journal(THRESHOLD_BYTES).unwrap();
    assert_eq!(range.end.bytes - range.start_bytes, 100);
    assert_eq!(appender.next_urgency(), Some(Urgency::Awaited));
    let write = appender.next_write().unwrap();
    assert_eq!(write.chunk.len(), 10 * PAGE_BYTES);

    append(&mut appender, 10 * PAGE_BYTES);
    assert!(appender.take_for_journal(THRESHOLD_BYTES).is_none());
    let end = appender.on_written(write.id, drop).unwrap();
    assert_eq!(end.mark.offset, Offset(0), "the batch is not whole yet");
    assert!(appender.take_for_journal(THRESHOLD_BYTES).is_some());
    let next = appender.next_write().unwrap();
    assert_eq!(next.position.0, 10 * PAGE_BYTES as u64);
}

#[test]
fn appends_during_a_padded_write_merge_into_the_next_write() {
    let mut appender = appender();
    append(&mut appender, 1061);
    appender.write_back(Urgency::Awaited);
    let first = appender.next_write().unwrap();
    for _ in 0..8 {
        append(&mut appender, 1061);
        appender.write_back(Urgency::Awaited);
        assert!(appender.next_write().is_none(), "its page is being written");
    }
    appender.on_written(first.id, drop);
    let merged = appender.next_write().unwrap();
    assert_eq!((merged.position.0, merged.chunk.len()), (0, 9 * 1061));
    let end = appender.on_written(merged.id, drop).unwrap();
    assert_eq!(end.mark.offset, Offset(9));
    assert!(appender.is_all_in_segment());
}

#[test]
fn full_chunks_are_written_in_parallel_and_count_in_order() {
    let mut appender = appender();
    append(&mut appender, 3 * CHUNK_BYTES_MAX);
    let writes = writes(&mut appender);
    assert_eq!(writes.len(), 3);
    assert_eq!(appender.on_written(writes[2].id, drop), None);
    let end = appender.on_written(writes[0].id, drop).unwrap();
    assert_eq!(end.mark.offset, Offset(0));
    assert_eq!(
        appender.on_written(writes[1].id, drop),
        Some(appender.end())
    );
}

#[test]
fn a_new_segment_starts_at_position_zero() {
    let mut appender = appender();
    append(&mut appender, 100);
    appender.start_segment();
    append(&mut appender, 71);
    appender.write_back(Urgency::Awaited);
    let places: Vec<_> = writes(&mut appender)
        .iter()
        .map(|write| (write.segment.0, write.position.0, write.chunk.len()))
        .collect();
    assert_eq!(places, [(0, 0, 100), (1, 0, 71)]);
}

#[test]
fn segment_and_journal_hold_every_durable_byte_whatever_the_order_of_completions() {
    let mut rng = rand::rngs::StdRng::seed_from_u64(corelog_io::random::test_seed());
    for round in 0..30 {
        let mut appender = appender();
        let mut marks = LogMarks::new(appender.end());
        let (mut sent, mut batch_ends, mut segment) = (Vec::new(), vec![0], Vec::new());
        let (mut running, mut entries) = (Vec::new(), VecDeque::new());
        let mut journaled: Vec<std::ops::Range<usize>> = Vec::new();
        for step in 0.. {
            if step < 100 {
                let size_bytes = match rng.random_range(0..4) {
                    0 => PAGE_BYTES - sent.len() % PAGE_BYTES + PAGE_BYTES,
                    _ => rng.random_range(62..[3_000, 60_000][round % 2]),
                };
                sent.extend(append(&mut appender, size_bytes));
                batch_ends.push(sent.len());
            } else if marks.durable() == appender.end().mark {
                break;
            }
            assert!(step < 1000, "the log never becomes durable");
            match rng.random_range(0..12) {
                0 => appender.write_back(Urgency::Awaited),
                1 => appender.write_back(Urgency::Background),
                2..5 => appender.bypass_full_chunks(THRESHOLD_BYTES),
                _ => entries.extend(appender.take_for_journal(THRESHOLD_BYTES)),
            }
            running.extend(writes(&mut appender));
            if !running.is_empty() && rng.random_bool(0.6) {
                let write = running.swap_remove(rng.random_range(0..running.len()));
                apply(&mut segment, &write);
                if let Some(end) = appender.on_written(write.id, drop) {
                    marks.on_in_segment(end);
                }
            }
            if rng.random_bool(0.6)
                && let Some(range) = entries.pop_front()
            {
                journaled.push(range.start_bytes as usize..range.end.bytes as usize);
                marks.on_journaled(range);
            }
            let mut replayed = segment.clone();
            for range in &journaled {
                write_at(&mut replayed, range.start, &sent[range.clone()]);
            }
            for (mark, file) in [(marks.in_segment(), &segment), (marks.durable(), &replayed)] {
                let end = mark.position.0 as usize;
                assert!(batch_ends[mark.offset.0 as usize] <= end);
                assert!(
                    file[..end] == sent[..end],
                    "a byte below {mark:?} is missing"
                );
            }
        }
    }
}

#[test]
fn a_received_chunk_is_copied_only_if_it_does_not_start_a_page() {
    for head_bytes in [PAGE_BYTES, 100] {
        let (mut appender, mut segment, pool) = (appender(), Vec::new(), ChunkPool::new(0));
        let mut chunk = pool.take(70_000);
        chunk.append(&[2; 70_000]);
        let (place, mut is_in_place) = (chunk.bytes().as_ptr(), false);
        appender.adopt(&vec![1; head_bytes], vec![chunk], Offset(1));
        appender.write_back(Urgency::Awaited);
        while let Some(write) = appender.next_write() {
            is_in_place |= write.chunk.bytes().as_ptr() == place;
            apply(&mut segment, &write);
            appender.on_written(write.id, drop);
        }
        assert_eq!(is_in_place, head_bytes == PAGE_BYTES);
        assert!(segment.starts_with(&[vec![1; head_bytes], vec![2; 70_000]].concat()));
    }
}

#[test]
#[should_panic(expected = "stay in memory")]
fn unwritten_bytes_are_not_dropped() {
    let mut appender = appender();
    append(&mut appender, 100);
    appender.open = None;
    appender.assert_invariants();
}

#[test]
#[should_panic(expected = "the covered bytes")]
fn journaled_bytes_are_covered() {
    let mut appender = appender();
    append(&mut appender, 100);
    appender.journaled_bytes = 100;
    appender.assert_invariants();
}
