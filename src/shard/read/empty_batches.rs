//! Keeps empty batches out of fetch responses. Compaction leaves them at the start of each leader epoch, at the end of each segment and as
//! each producer's last batch. Followers get them in place of gaps, and recovery writes them in place of damage. Consumers have no use for
//! them, and kafka-go fails on two in a row and loses its position on one that comes alone.
//!
//! A consumer gets an empty batch only if nothing else follows, so that it still reaches the high watermark.

use std::ops::Range;

use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::RecordBatchHeader;
use corelog_storage::reading::byte_run::ByteRun;

/// If `run` has only empty batches and ends below the offset `below`, returns the offset after it, where the read should continue.
pub fn skip_to(run: &ByteRun, below: Offset) -> Option<Offset> {
    batches(run)
        .try_fold(below, |_, (header, _)| {
            is_hidden(&header).then(|| header.next_offset())
        })
        .filter(|next| *next < below)
}

/// Returns `run` without its empty batches, or its last batch if all are empty. The result has no more pieces than `run`.
pub fn hide(run: ByteRun) -> ByteRun {
    let mut shown: Vec<Range<FilePosition>> = Vec::new();
    for (_, bytes) in batches(&run).filter(|(header, _)| !is_hidden(header)) {
        match shown.last_mut() {
            Some(last) if last.end == bytes.start => last.end = bytes.end,
            _ => shown.push(bytes),
        }
    }
    match &shown[..] {
        [] => match batches(&run).last() {
            Some((_, last)) => run.into_range(last.start, last.end),
            None => run,
        },
        [only] => run.into_range(only.start, only.end),
        several => {
            let (mut cursor, mut bytes) = (run.cursor(), Vec::with_capacity(run.len()));
            for range in several {
                let parts = cursor.pieces(range.start, range.end);
                parts.for_each(|part| bytes.extend_from_slice(part));
            }
            let mut joined = ByteRun::starting_at(run.start());
            joined.push(bytes.into());
            joined
        }
    }
}

fn is_hidden(header: &RecordBatchHeader) -> bool {
    header.record_count == 0
}

fn batches(run: &ByteRun) -> impl Iterator<Item = (RecordBatchHeader, Range<FilePosition>)> {
    let (mut cursor, mut position) = (run.cursor(), run.start());
    std::iter::from_fn(move || {
        let mut bytes = [0; RECORD_BATCH_HEADER_BYTES];
        cursor.copy_at(position, &mut bytes).then(|| {
            let header =
                RecordBatchHeader::from_array(&bytes).expect("a read returns whole batches");
            let start = position;
            position = start.plus(header.size_bytes() as u64);
            (header, start..position)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{LeaderEpoch, ProducerId, TimestampMs};
    use corelog_base::record::encode::BatchBuilder;

    /// One batch for each offset: `r` has a record, `-` is empty, and `p` is empty and has a producer.
    fn run_of(pattern: &str) -> ByteRun {
        let mut run = ByteRun::starting_at(FilePosition(100));
        for (offset, kind) in (0..).map(Offset).zip(pattern.chars()) {
            let bytes = if kind == 'r' {
                let builder = BatchBuilder::new().base_offset(offset);
                builder.record(TimestampMs(1), None, Some(b"v")).build()
            } else {
                let mut empty = RecordBatchHeader::filler(offset, 1, LeaderEpoch::FIRST);
                if kind == 'p' {
                    empty.producer_id = ProducerId(7);
                }
                empty.to_array().to_vec()
            };
            run.push(bytes.into());
        }
        run
    }

    #[test]
    fn a_response_has_an_empty_batch_only_if_it_has_no_others() {
        for (pattern, expected) in [
            ("rr", &[0, 1][..]),
            ("-rr-", &[1, 2]),
            ("r--r-r", &[0, 3, 5]),
            ("--", &[1]),
            ("pr-p", &[1]),
            ("", &[]),
        ] {
            let shown = hide(run_of(pattern));
            let offsets = batches(&shown).map(|(header, _)| header.base_offset.0);
            assert_eq!(Vec::from_iter(offsets), expected, "{pattern}");
        }
    }

    #[test]
    fn a_read_continues_after_empty_batches_unless_they_end_the_log() {
        assert_eq!(skip_to(&run_of("--"), Offset(3)), Some(Offset(2)));
        for (pattern, below) in [("--", 2), ("-r", 3), ("r-", 3), ("", 3)] {
            assert_eq!(skip_to(&run_of(pattern), Offset(below)), None, "{pattern}");
        }
    }
}
