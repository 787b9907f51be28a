//! Selects the complete batches in a byte range that go into a fetch response, by Kafka's `max_bytes` rules (KIP-74). This module does no
//! I/O.

use crate::reading::byte_run::ByteRun;
use crate::reading::offset_order::OffsetOrder;
use crate::reading::read_steps::ReadSteps;
use corelog_base::model::limits::RECORD_BATCH_HEADER_BYTES;
use corelog_base::model::{FilePosition, Offset};
use corelog_base::record::header::RecordBatchHeader;

/// The offset and limits of a read.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    /// The first batch returned is the batch that holds this offset or, if there is none, the first batch after it.
    pub offset: Offset,
    /// Batches are added while their total size stays within this limit.
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger than `max_bytes`, so that a reader always makes progress.
    pub first_whole: bool,
    /// Batches that start at or above this offset are not returned. For a consumer, it is the high watermark or the last stable offset.
    pub below: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The bytes from `start` to `end` are whole batches.
    Batches {
        start: FilePosition,
        end: FilePosition,
        /// The offset after the last selected batch.
        next: Offset,
        /// Whether more batches may follow. True if the bytes in memory or the work budget (`ReadSteps`) ran out, and false if a limit in
        /// `Wanted` or the end of the segment was reached.
        continues: bool,
    },
    /// There is nothing to return: the next batch is not visible yet, or is larger than allowed.
    Nothing,
    /// More bytes are needed: select again with a byte range that extends at least to `end`. That range may begin at `start`.
    Needs {
        start: FilePosition,
        end: FilePosition,
    },
    /// The work budget (`ReadSteps`) was used up before the first batch was found. The search continues at the batch at `position`.
    Paused { position: FilePosition },
    /// The bytes at `position` are not a valid batch.
    Corrupt { position: FilePosition },
}

/// Selects batches by walking the headers in `run`, which must start at a batch boundary. `segment_end` is the end of the readable bytes.
/// Reads at least one header, even if `steps` is used up.
pub fn select(
    run: &ByteRun,
    wanted: Wanted,
    segment_end: FilePosition,
    steps: &mut ReadSteps,
) -> Selection {
    select_in_order(run, wanted, segment_end, steps, None)
}

/// Like [`select`], but also checks the order of the offsets if `order` is given. A batch with damaged offsets is then never selected, and
/// is reported as corrupt if it may hold the wanted offset. All calls for one read share one `order`.
pub fn select_in_order(
    run: &ByteRun,
    wanted: Wanted,
    segment_end: FilePosition,
    steps: &mut ReadSteps,
    mut order: Option<&mut OffsetOrder>,
) -> Selection {
    let mut cursor = run.cursor();
    let mut position = run.start();
    let mut selected: Option<(FilePosition, FilePosition, Offset)> = None;
    let mut stop = Selection::Nothing;
    let mut is_first = true;
    while position < segment_end {
        if steps.is_used_up() && !is_first {
            stop = Selection::Paused { position };
            break;
        }
        is_first = false;
        steps.take(1);
        let mut header = [0; RECORD_BATCH_HEADER_BYTES];
        if !cursor.copy_at(position, &mut header) {
            let end = position.plus(RECORD_BATCH_HEADER_BYTES as u64);
            stop = if end > segment_end {
                Selection::Corrupt { position }
            } else {
                Selection::Needs {
                    start: position,
                    end,
                }
            };
            break;
        }
        let Ok(header) = RecordBatchHeader::from_array(&header) else {
            stop = Selection::Corrupt { position };
            break;
        };
        let end = position.plus(header.size_bytes() as u64);
        if end > segment_end {
            stop = Selection::Corrupt { position };
            break;
        }
        if let Some(order) = &mut order {
            let mut following = None;
            let following_end = end.plus(RECORD_BATCH_HEADER_BYTES as u64);
            if order.may_be_too_high(&header) && following_end <= segment_end {
                let mut bytes = [0; RECORD_BATCH_HEADER_BYTES];
                if !cursor.copy_at(end, &mut bytes) {
                    stop = Selection::Needs {
                        start: position,
                        end: following_end,
                    };
                    break;
                }
                following = RecordBatchHeader::from_array(&bytes)
                    .ok()
                    .map(|next| next.base_offset);
            }
            let is_intact = order.fits(&header, following);
            if !is_intact {
                order.pass_damaged(position);
            }
            if let Some(damaged) = order.damaged() {
                let hides_wanted = if is_intact {
                    header.base_offset > wanted.offset
                } else {
                    end == segment_end
                };
                if hides_wanted || selected.is_some() {
                    stop = Selection::Corrupt { position: damaged };
                    break;
                }
            }
            if !is_intact {
                position = end;
                continue;
            }
        }
        if header.base_offset >= wanted.below {
            break;
        }
        if header.last_offset() >= wanted.offset {
            let start = selected.map_or(position, |(start, ..)| start);
            let fits = end.0 - start.0 <= wanted.max_bytes as u64;
            if !fits && (selected.is_some() || !wanted.first_whole) {
                break;
            }
            if end > run.end() {
                stop = Selection::Needs {
                    start: position,
                    end,
                };
                break;
            }
            selected = Some((start, end, header.next_offset()));
        }
        if let Some(order) = &mut order {
            order.pass_intact(&header);
        }
        position = end;
    }
    match selected {
        Some((start, end, next)) => Selection::Batches {
            start,
            end,
            next,
            continues: matches!(stop, Selection::Needs { .. } | Selection::Paused { .. }),
        },
        None => stop,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reading::read_steps::READ_STEPS_PER_SLICE;
    use bytes::Bytes;
    use corelog_base::model::TimestampMs;
    use corelog_base::record::encode::BatchBuilder;

    fn run_of(batches: &[(i64, usize)]) -> ByteRun {
        let mut run = ByteRun::starting_at(FilePosition(0));
        for &(base_offset, records) in batches {
            let mut builder = BatchBuilder::new().base_offset(Offset(base_offset));
            for n in 0..records {
                builder.push(TimestampMs(0), None, Some(&[n as u8; 100]), &[]);
            }
            run.push(Bytes::from(builder.build()));
        }
        run
    }

    fn wanted(offset: i64, max_bytes: usize, below: i64) -> Wanted {
        Wanted {
            offset: Offset(offset),
            max_bytes,
            first_whole: true,
            below: Offset(below),
        }
    }

    fn sizes(run: &ByteRun) -> Vec<u64> {
        let mut ends = vec![0];
        for piece in run.slices() {
            ends.push(ends.last().unwrap() + piece.len() as u64);
        }
        ends
    }

    fn select_all(run: &ByteRun, wanted: Wanted, segment_end: FilePosition) -> Selection {
        select(run, wanted, segment_end, &mut ReadSteps::unbounded())
    }

    fn batches(start: u64, end: u64, next: i64) -> Selection {
        Selection::Batches {
            start: FilePosition(start),
            end: FilePosition(end),
            next: Offset(next),
            continues: false,
        }
    }

    /// Selects as the disk reader does, starting with no bytes and reading only what the selection asks for.
    fn select_from_disk(segment: &ByteRun, offset: i64, segment_next: i64) -> Selection {
        let mut order = OffsetOrder::new(Offset(100), Offset(100)..Offset(segment_next));
        let mut run = ByteRun::starting_at(FilePosition(0));
        loop {
            let wanted = wanted(offset, 1 << 20, segment_next);
            match select_in_order(
                &run,
                wanted,
                segment.end(),
                &mut ReadSteps::unbounded(),
                Some(&mut order),
            ) {
                Selection::Needs { start, end } => run = segment.clone().into_range(start, end),
                Selection::Batches {
                    start, end, next, ..
                } => return batches(start.0, end.0, next.0),
                selection => return selection,
            }
        }
    }

    #[test]
    fn a_flipped_bit_in_a_base_offset_is_reported_and_hides_no_other_batch() {
        for (damaged, bit) in (0..4).flat_map(|batch| (0..64).map(move |bit| (batch, bit))) {
            let intact = [(100, 3), (103, 1), (104, 5), (109, 2)];
            let ends = sizes(&run_of(&intact));
            let mut bytes = run_of(&intact).to_contiguous().to_vec();
            bytes[ends[damaged] as usize + bit / 8] ^= 1 << (bit % 8);
            let mut segment = ByteRun::starting_at(FilePosition(0));
            segment.push(Bytes::from(bytes));
            for (batch, (base, count)) in intact.into_iter().enumerate() {
                let expected = if batch == damaged {
                    Selection::Corrupt {
                        position: FilePosition(ends[batch]),
                    }
                } else {
                    batches(ends[batch], ends[batch + 1], base + count as i64)
                };
                assert_eq!(
                    select_from_disk(&segment, base, 111),
                    expected,
                    "bit {bit} of batch {damaged}"
                );
            }
        }
    }

    #[test]
    fn the_first_batch_of_a_read_is_damaged_if_it_is_off_by_one() {
        // The first batch really holds 100 to 104, but its base offset is off by one. It either starts its segment or has an index entry.
        for (segment, first, base) in [(100, 100, 99), (100, 100, 101), (0, 104, 99), (0, 104, 101)]
        {
            let run = run_of(&[(base, 5), (105, 5)]);
            let mut order = OffsetOrder::new(Offset(first), Offset(segment)..Offset(110));
            let (wanted, steps) = (wanted(first, 1 << 20, 110), &mut ReadSteps::unbounded());
            let selection = select_in_order(&run, wanted, run.end(), steps, Some(&mut order));
            let position = FilePosition(0);
            assert_eq!(selection, Selection::Corrupt { position });
        }
    }

    #[test]
    fn gaps_from_compaction_are_not_damage() {
        let segment = run_of(&[(105, 2), (120, 1), (130, 3)]);
        let ends = sizes(&segment);
        for (batch, offset, next) in [(0, 100, 107), (1, 107, 121), (2, 125, 133)] {
            assert_eq!(
                select_from_disk(&segment, offset, 140),
                batches(ends[batch], ends[batch + 1], next)
            );
        }
        assert_eq!(select_from_disk(&segment, 133, 140), Selection::Nothing);
    }

    #[test]
    fn an_offset_inside_a_batch_returns_the_whole_batch() {
        let run = run_of(&[(0, 5), (5, 5), (10, 5)]);
        let ends = sizes(&run);
        let selection = select_all(&run, wanted(7, 1 << 20, 100), run.end());
        assert_eq!(selection, batches(ends[1], ends[3], 15));
    }

    #[test]
    fn the_first_batch_is_returned_though_it_is_larger_than_max_bytes() {
        let run = run_of(&[(0, 5), (5, 5)]);
        let ends = sizes(&run);
        let selection = select_all(&run, wanted(0, 1, 100), run.end());
        assert_eq!(selection, batches(0, ends[1], 5));
        let not_first = Wanted {
            first_whole: false,
            ..wanted(0, 1, 100)
        };
        let selection = select_all(&run, not_first, run.end());
        assert_eq!(selection, Selection::Nothing);
    }

    #[test]
    fn nothing_above_the_high_watermark_is_shown() {
        let run = run_of(&[(0, 5), (5, 5)]);
        let ends = sizes(&run);
        let selection = select_all(&run, wanted(0, 1 << 20, 5), run.end());
        assert_eq!(selection, batches(0, ends[1], 5));
        let selection = select_all(&run, wanted(5, 1 << 20, 5), run.end());
        assert_eq!(selection, Selection::Nothing);
    }

    #[test]
    fn a_partial_batch_at_the_end_of_the_run_asks_for_more_bytes() {
        let run = run_of(&[(0, 5), (5, 5)]);
        let ends = sizes(&run);
        let short = run
            .clone()
            .into_range(FilePosition(0), FilePosition(ends[1] + 70));
        let selection = select_all(&short, wanted(5, 1 << 20, 100), run.end());
        assert_eq!(
            selection,
            Selection::Needs {
                start: FilePosition(ends[1]),
                end: FilePosition(ends[2])
            }
        );
        let selection = select_all(&short, wanted(0, 1 << 20, 100), run.end());
        assert_eq!(
            selection,
            Selection::Batches {
                start: FilePosition(0),
                end: FilePosition(ends[1]),
                next: Offset(5),
                continues: true,
            }
        );
    }

    #[test]
    fn a_selection_looks_at_each_header_once_and_at_no_more_than_its_steps_in_one_go() {
        let count = 3 * READ_STEPS_PER_SLICE as i64;
        let every_batch: Vec<_> = (0..count).map(|offset| (offset, 1)).collect();
        let run = run_of(&every_batch);
        let segment_end = run.end();
        for first_wanted in [0, count / 2] {
            let mut steps = ReadSteps::slice();
            let mut wanted = wanted(first_wanted, usize::MAX, count);
            let (mut from, mut slices, mut selected_bytes) = (run.start(), 0, 0);
            loop {
                let before = steps.taken();
                let rest = run.clone().into_range(from, segment_end);
                let selection = select(&rest, wanted, segment_end, &mut steps);
                assert!(steps.taken() - before <= READ_STEPS_PER_SLICE as u64);
                slices += 1;
                let is_over = match selection {
                    Selection::Paused { position } => {
                        from = position;
                        false
                    }
                    Selection::Batches {
                        start,
                        end,
                        next,
                        continues,
                    } => {
                        selected_bytes += end.0 - start.0;
                        (from, wanted.offset) = (end, next);
                        !continues
                    }
                    other => panic!("{other:?}"),
                };
                if is_over {
                    break;
                }
                steps.next_slice();
            }
            assert_eq!(wanted.offset, Offset(count));
            let batch_bytes = segment_end.0 / count as u64;
            assert_eq!(selected_bytes, (count - first_wanted) as u64 * batch_bytes);
            assert_eq!(steps.taken(), count as u64);
            assert_eq!(slices, 3);
        }
    }
}
