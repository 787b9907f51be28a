use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;

use corelog_base::model::mirror::COPY_BATCHES_MAX;
use corelog_base::model::{LeaderEpoch, Offset, TimestampMs, TopicId};
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_client::metadata::TopicPartition;

use super::cursor::Cursor;
use super::stitch::{Run, StitchError};
use super::{Comparison, Task, TopicTask, compare, is_same_batch};
use crate::lock;
use crate::state::{IdentityCheck, ProblemKind};
use crate::wire::Leader;

const RETENTION_MS: i64 = 3_600_000;
const START: TimestampMs = TimestampMs(0);

fn batch(base: i64, count: usize, value: &str) -> Vec<u8> {
    let mut builder = BatchBuilder::new()
        .base_offset(Offset(base))
        .leader_epoch(LeaderEpoch(3));
    (0..count).for_each(|_| builder.push(START, None, Some(value.as_bytes()), &[]));
    builder.build()
}

fn header(batch: &[u8]) -> RecordBatchHeader {
    RecordBatchHeader::parse(batch).unwrap()
}

/// Each batch's base offset, next offset and record count.
fn shape(run: &Run) -> Vec<(i64, i64, i32)> {
    let bytes = run.pieces.concat();
    let (mut rest, mut batches) = (&bytes[..], Vec::new());
    while !rest.is_empty() {
        let header = header(rest);
        batches.push((
            header.base_offset.0,
            header.next_offset().0,
            header.record_count,
        ));
        rest = &rest[header.size_bytes()..];
    }
    assert_eq!(batches.len(), run.batch_count);
    batches
}

fn stitch(batches: &[Vec<u8>], from: i64) -> Result<Run, StitchError> {
    Run::stitch(&batches.concat().into(), Offset(from), &[])
}

fn part(batches: &[Vec<u8>], start: i64, end: i64) -> PartitionData {
    PartitionData::default()
        .with_records(Some(Bytes::from(batches.concat())))
        .with_log_start_offset(start)
        .with_high_watermark(end)
}

fn place(cursor: &mut Cursor) {
    cursor.place(Offset(0)..Offset(10), Some(header(&batch(8, 2, "a"))));
}

/// A compacted partition whose copy ends at offset 10, and which was caught up at `START`.
fn caught_up() -> Cursor {
    caught_up_with(true)
}

fn caught_up_with(has_id: bool) -> Cursor {
    let leader = Leader {
        address: None,
        epoch: LeaderEpoch(3),
    };
    let topic = TopicTask {
        source_id: TopicId::ZERO,
        has_id,
        target_id: TopicId::ZERO,
        config: String::new(),
        tombstone_retention_ms: Some(RETENTION_MS),
    };
    let mut cursor = Cursor::new(Task {
        name: TopicPartition::new("orders", 0),
        topic: Arc::new(topic),
        source: leader.clone(),
        target: leader,
        report: Arc::default(),
    });
    place(&mut cursor);
    assert!(
        cursor
            .receive(&part(&[batch(8, 2, "a")], 0, 10), START)
            .is_none()
    );
    cursor.note_fetch(START, Instant::now());
    cursor
}

fn problem(cursor: &Cursor) -> Option<ProblemKind> {
    lock(&cursor.task().report)
        .problem
        .as_ref()
        .map(|problem| problem.kind)
}

#[test]
fn gaps_are_filled_and_copied_or_partial_batches_are_left_out() {
    let partial = batch(20, 5, "d")[..70].to_vec();
    let run = stitch(
        &[
            batch(0, 2, "a"),
            batch(2, 1, "b"),
            batch(7, 2, "c"),
            partial,
        ],
        2,
    )
    .unwrap();
    assert_eq!(shape(&run), [(2, 3, 1), (3, 7, 0), (7, 9, 2)]);
}

#[test]
fn a_gap_of_more_than_31_bits_takes_several_fillers_and_several_runs() {
    let (span, base) = (i64::from(i32::MAX), 1 << 32);
    let run = stitch(&[batch(base, 1, "a")], 0).unwrap();
    assert_eq!(
        shape(&run),
        [
            (0, span, 0),
            (span, 2 * span, 0),
            (2 * span, base, 0),
            (base, base + 1, 1)
        ]
    );
    let run = stitch(&[batch(1 << 50, 1, "a")], 0).unwrap();
    assert_eq!(
        (shape(&run).len(), run.end.0),
        (COPY_BATCHES_MAX, COPY_BATCHES_MAX as i64 * span)
    );
}

#[test]
fn only_a_filler_may_straddle_the_copied_end() {
    let filler = RecordBatchHeader::filler(Offset(0), 9, LeaderEpoch(1))
        .to_array()
        .to_vec();
    assert_eq!(
        shape(&stitch(&[filler, batch(9, 1, "a")], 4).unwrap()),
        [(4, 9, 0), (9, 10, 1)]
    );
    assert_eq!(
        stitch(&[batch(0, 9, "a")], 4).unwrap_err(),
        StitchError::Straddles {
            base_offset: Offset(0)
        }
    );
}

#[test]
fn an_old_format_stops_the_partition_after_the_batches_before_it() {
    let (mut cursor, mut old) = (caught_up(), batch(11, 1, "a"));
    old[16] = 1;
    assert_eq!(
        cursor
            .receive(&part(&[batch(10, 1, "a"), old.clone()], 0, 12), START)
            .unwrap()
            .end,
        Offset(11)
    );
    assert!(cursor.receive(&part(&[old], 0, 12), START).is_none());
    assert_eq!(problem(&cursor), Some(ProblemKind::OldFormat));
    let remedy = lock(&cursor.task().report).problem.clone().unwrap().message;
    assert!(remedy.contains("produce their keys again") && !remedy.contains("delete"));
}

#[test]
fn compaction_explains_missing_records_but_not_other_records() {
    let copy = header(&batch(8, 2, "a"));
    assert_eq!(
        compare(
            &copy,
            &RecordBatchHeader {
                record_count: 1,
                crc: 1,
                ..copy
            }
        ),
        Comparison::Compacted
    );
    assert_eq!(
        compare(&copy, &header(&batch(12, 1, "b"))),
        Comparison::Compacted
    );
    assert_eq!(
        compare(&copy, &header(&batch(8, 2, "b"))),
        Comparison::Different
    );
    assert_eq!(
        compare(&copy, &header(&batch(9, 1, "a"))),
        Comparison::Different
    );
}

#[test]
fn a_compacted_batch_without_a_producer_needs_an_equal_timestamp_to_prove_the_topic() {
    let copy = header(&batch(0, 2, "a"));
    let compacted = |max_timestamp| RecordBatchHeader {
        record_count: 1,
        crc: 1,
        max_timestamp,
        ..copy
    };
    assert!(is_same_batch(&copy, &compacted(START)));
    assert!(!is_same_batch(&copy, &compacted(TimestampMs(5))));
}

#[test]
fn a_truncation_holds_until_the_source_has_the_same_batch_again() {
    let mut cursor = caught_up();
    place(&mut cursor);
    assert!(
        cursor
            .receive(&part(&[batch(8, 2, "b"), batch(10, 1, "c")], 5, 11), START)
            .is_none()
    );
    // Retention removes the evidence.
    place(&mut cursor);
    cursor.resolve_range(Offset(50)..Offset(60), Vec::new());
    assert_eq!(
        (problem(&cursor), cursor.position(), cursor.wanted_start()),
        (Some(ProblemKind::SourceTruncated), None, None)
    );
    place(&mut cursor);
    assert!(
        cursor
            .receive(&part(&[batch(8, 2, "a"), batch(10, 1, "c")], 0, 11), START)
            .is_some()
    );
    assert_eq!(problem(&cursor), None);
}

#[test]
fn a_diverging_epoch_stops_the_partition() {
    let (mut cursor, mut response) = (caught_up(), part(&[], 0, 20));
    assert_eq!(cursor.position().unwrap().last_epoch, LeaderEpoch(3));
    response.diverging_epoch.end_offset = 7;
    cursor.receive(&response, START);
    assert_eq!(problem(&cursor), Some(ProblemKind::SourceTruncated));
}

#[test]
fn a_batch_across_the_log_start_is_copied_before_the_start_follows() {
    let mut cursor = caught_up();
    place(&mut cursor);
    cursor.resolve_range(Offset(22)..Offset(25), Vec::new());
    assert_eq!(lock(&cursor.task().report).lost, Some((10, 22)));
    let run = cursor
        .receive(&part(&[batch(20, 5, "a")], 22, 25), START)
        .unwrap();
    assert_eq!(shape(&run), [(10, 20, 0), (20, 25, 5)]);
    assert_eq!(cursor.wanted_start(), Some(Offset(10)));
    cursor.acknowledge(Ok(()));
    assert_eq!(cursor.wanted_start(), Some(Offset(22)));
}

#[test]
fn only_a_gap_after_a_long_pause_demands_a_new_copy() {
    for (base, time_ms, expected) in [
        (12, RETENTION_MS, None),
        (10, RETENTION_MS + 1, None),
        (12, RETENTION_MS + 1, Some(ProblemKind::MissedTombstones)),
    ] {
        let mut cursor = caught_up();
        let run = cursor.receive(&part(&[batch(base, 1, "a")], 0, 13), TimestampMs(time_ms));
        assert_eq!(
            (problem(&cursor), run.is_some()),
            (expected, expected.is_none())
        );
    }
}

#[test]
fn an_empty_response_alone_fills_no_trailing_gap() {
    let (mut cursor, now) = (caught_up(), Instant::now());
    assert!(cursor.receive(&part(&[], 0, 15), START).is_none());
    cursor.note_fetch(START, now);
    assert_eq!(
        cursor.suspected_gap(now + Duration::from_secs(9)),
        Some(Offset(10))
    );
    assert_eq!(shape(&cursor.close_gap(START).unwrap()), [(10, 15, 0)]);
}

#[test]
fn a_paused_mirror_continues_only_where_a_second_one_has_kept_up() {
    let mut cursor = caught_up();
    cursor.receive(
        &part(&[batch(12, 1, "a")], 0, 13),
        TimestampMs(2 * RETENTION_MS),
    );
    place(&mut cursor);
    assert_eq!(
        (problem(&cursor), cursor.position()),
        (Some(ProblemKind::MissedTombstones), None)
    );
    cursor.place(Offset(0)..Offset(13), Some(header(&batch(12, 1, "a"))));
    assert_eq!(problem(&cursor), None);
}

#[test]
fn a_new_source_leader_is_no_pause_however_short_the_retention() {
    let earlier = caught_up();
    let task = earlier.task();
    let mut cursor = Cursor::new(Task {
        name: task.name.clone(),
        topic: Arc::new(TopicTask {
            config: String::new(),
            tombstone_retention_ms: Some(100),
            ..*task.topic
        }),
        source: task.source.clone(),
        target: task.target.clone(),
        report: task.report.clone(),
    });
    place(&mut cursor);
    cursor.receive(&part(&[batch(12, 1, "a")], 0, 13), TimestampMs(1_000));
    assert_eq!(problem(&cursor), None);
}

#[test]
fn after_an_outage_no_commit_is_copied_before_the_next_comparison() {
    let mut cursor = caught_up();
    cursor.receive(&part(&[], 0, -1).with_error_code(6), START);
    assert!(!lock(&cursor.task().report).is_compared);
}

#[test]
fn a_second_mirror_that_stopped_before_the_same_gap_has_not_kept_up() {
    let mut cursor = caught_up();
    let fetched = part(&[batch(10, 1, "a"), batch(12, 1, "a")], 0, 13);
    cursor.receive(&fetched, TimestampMs(2 * RETENTION_MS));
    cursor.place(Offset(0)..Offset(11), Some(header(&batch(10, 1, "a"))));
    assert_eq!(problem(&cursor), Some(ProblemKind::MissedTombstones));
}

#[test]
fn without_a_topic_id_a_range_is_skipped_only_after_the_planners_check() {
    let mut cursor = caught_up_with(false);
    let report = cursor.task().report.clone();
    cursor.compare_again();
    for _ in 0..2 {
        place(&mut cursor);
        cursor.resolve_range(Offset(50)..Offset(60), Vec::new());
        assert_eq!((cursor.position(), cursor.pending_loss()), (None, None));
        assert_eq!(lock(&report).identity_check, IdentityCheck::Asked);
    }
    lock(&report).identity_check = IdentityCheck::Passed;
    place(&mut cursor);
    cursor.resolve_range(Offset(50)..Offset(60), Vec::new());
    assert_eq!(cursor.pending_loss(), Some((10, 50)));
}

#[test]
fn without_a_topic_id_a_log_start_deletes_no_copied_record() {
    for (has_id, expected) in [(true, Some(Offset(10))), (false, None)] {
        let mut cursor = caught_up_with(has_id);
        cursor.receive(&part(&[], 10, 10), START);
        assert_eq!(cursor.wanted_start(), expected);
    }
}

#[test]
fn without_a_topic_id_an_empty_copy_still_starts_where_the_source_did() {
    let mut cursor = caught_up_with(false);
    lock(&cursor.task().report).identity_check = IdentityCheck::Passed;
    cursor.place(Offset(10)..Offset(10), None);
    cursor.resolve_range(Offset(20)..Offset(25), Vec::new());
    cursor.receive(&part(&[batch(20, 5, "a")], 20, 25), START);
    cursor.acknowledge(Ok(()));
    cursor.receive(&part(&[], 25, 25), START);
    assert_eq!(cursor.wanted_start(), Some(Offset(20)));
}

#[test]
fn a_lagging_partition_copies_something_between_two_comparisons() {
    let mut cursor = caught_up_with(false);
    cursor.compare_again();
    assert_eq!(cursor.position(), None);
    place(&mut cursor);
    let compared = part(&[batch(8, 2, "a")], 0, 20);
    assert!(cursor.receive(&compared, START).is_none());
    cursor.compare_again();
    let next = part(&[batch(10, 1, "b")], 0, 20);
    assert!(cursor.receive(&next, START).is_some());
    cursor.compare_again();
    assert_eq!(cursor.position(), None);
}

#[test]
fn an_empty_copy_is_fetched_before_the_planner_must_check_it_again() {
    let mut cursor = caught_up_with(false);
    lock(&cursor.task().report).identity_check = IdentityCheck::Passed;
    cursor.place(Offset(10)..Offset(10), None);
    cursor.compare_again();
    assert!(cursor.position().is_some());
}

#[test]
fn an_epoch_that_the_leader_has_fenced_is_not_sent_again() {
    const FENCED_LEADER_EPOCH: i16 = 74;
    let mut cursor = caught_up();
    assert_eq!(cursor.position().unwrap().current_epoch, LeaderEpoch(3));
    cursor.receive(
        &part(&[], 0, 10).with_error_code(FENCED_LEADER_EPOCH),
        START,
    );
    place(&mut cursor);
    let position = cursor.position().unwrap();
    // The last batch is compared again, because the new leader may have another log.
    assert_eq!(position.offset, Offset(9));
    assert_eq!(position.current_epoch, LeaderEpoch::UNKNOWN);

    let old = cursor.task();
    let newer = Task {
        name: old.name.clone(),
        topic: old.topic.clone(),
        source: Leader {
            address: None,
            epoch: LeaderEpoch(5),
        },
        target: old.target.clone(),
        report: old.report.clone(),
    };
    cursor.update(newer);
    place(&mut cursor);
    assert_eq!(cursor.position().unwrap().current_epoch, LeaderEpoch(5));
}
