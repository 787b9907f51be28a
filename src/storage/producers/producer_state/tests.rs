use super::*;

const NEVER_WRITTEN: Offset = Offset::ZERO;
const WRITTEN: Offset = Offset(1_000);

fn batch_of(producer: i64, epoch: i16, first: i32, count: i32) -> ProducerBatch {
    ProducerBatch {
        producer_id: ProducerId(producer),
        epoch: ProducerEpoch(epoch),
        first_sequence: Sequence(first),
        last_sequence: Sequence(first).plus(count - 1),
    }
}

fn batch(first: i32, count: i32) -> ProducerBatch {
    batch_of(7, 0, first, count)
}

/// Checks the sequence of `batch`. If the verdict is `Append`, records the batch at base offset `base`.
fn append(state: &mut ProducerState, batch: ProducerBatch, base: i64) -> Verdict {
    let verdict = state.check(&batch, Offset(base));
    if verdict == Verdict::Append {
        let last = base + i64::from(distance(batch.first_sequence, batch.last_sequence));
        state.record(
            &batch,
            Offset(base),
            Offset(last),
            TimestampMs(base * 10),
            0,
        );
    }
    verdict
}

fn duplicate(base: i64, last: i64) -> Verdict {
    Verdict::Duplicate {
        base_offset: Offset(base),
        last_offset: Offset(last),
        timestamp: TimestampMs(base * 10),
    }
}

#[test]
fn the_first_sequence_on_a_never_written_log_is_0() {
    let state = ProducerState::default();
    assert_eq!(
        state.check(&batch(3, 2), NEVER_WRITTEN),
        Verdict::OutOfOrder {
            expected: Sequence::FIRST
        }
    );
    assert_eq!(state.check(&batch(0, 2), NEVER_WRITTEN), Verdict::Append);
    assert_eq!(
        state.check(&batch(3, 2), WRITTEN),
        Verdict::Append,
        "the producer may have been forgotten"
    );
}

#[test]
fn a_retry_of_one_of_the_last_five_batches_gets_the_original_offsets() {
    let mut state = ProducerState::default();
    for number in 0..6 {
        assert_eq!(
            append(&mut state, batch(number * 10, 10), i64::from(number) * 10),
            Verdict::Append
        );
    }
    for number in 1..6 {
        assert_eq!(
            append(&mut state, batch(number * 10, 10), 60),
            duplicate(i64::from(number) * 10, i64::from(number) * 10 + 9)
        );
    }
    let forgotten = Verdict::DuplicateForgotten { before: Offset(10) };
    assert_eq!(
        append(&mut state, batch(0, 10), 60),
        forgotten,
        "a repeat of the sixth last"
    );
}

#[test]
fn a_gap_is_out_of_order() {
    let mut state = ProducerState::default();
    append(&mut state, batch(0, 10), 0);
    assert_eq!(
        append(&mut state, batch(11, 5), 10),
        Verdict::OutOfOrder {
            expected: Sequence(10)
        }
    );
    assert_eq!(append(&mut state, batch(10, 5), 10), Verdict::Append);
}

#[test]
fn the_same_sequences_in_different_batches_are_not_a_duplicate() {
    let mut state = ProducerState::default();
    append(&mut state, batch(0, 10), 0);
    for other in [batch(0, 5), batch(5, 5), batch(5, 10), batch(0, 11)] {
        assert_eq!(
            append(&mut state, other, 10),
            Verdict::OutOfOrder {
                expected: Sequence(10)
            },
            "{other:?}"
        );
    }
}

#[test]
fn sequences_before_a_producers_first_known_batch_do_not_count_as_duplicates() {
    let mut state = ProducerState::default();
    for number in 0..7 {
        append(
            &mut state,
            batch(100 + number * 10, 10),
            500 + i64::from(number) * 10,
        );
    }
    assert!(matches!(
        append(&mut state, batch(100, 10), 570),
        Verdict::DuplicateForgotten { .. }
    ));
    assert_eq!(
        append(&mut state, batch(90, 10), 570),
        Verdict::OutOfOrder {
            expected: Sequence(170)
        }
    );
    assert_eq!(
        append(&mut state, batch(95, 10), 570),
        Verdict::OutOfOrder {
            expected: Sequence(170)
        }
    );
}

#[test]
fn an_older_epoch_is_fenced_and_a_new_one_starts_at_0() {
    let mut state = ProducerState::default();
    append(&mut state, batch_of(7, 3, 0, 10), 0);
    assert_eq!(
        append(&mut state, batch_of(7, 2, 10, 1), 10),
        Verdict::Fenced {
            current: ProducerEpoch(3)
        }
    );
    assert_eq!(
        append(&mut state, batch_of(7, 4, 10, 1), 10),
        Verdict::OutOfOrder {
            expected: Sequence::FIRST
        }
    );
    assert_eq!(
        append(&mut state, batch_of(7, 4, 0, 10), 10),
        Verdict::Append
    );
    assert_eq!(
        append(&mut state, batch_of(7, 4, 0, 10), 20),
        duplicate(10, 19)
    );
    assert_eq!(
        append(&mut state, batch_of(7, 3, 0, 10), 20),
        Verdict::Fenced {
            current: ProducerEpoch(4)
        }
    );
}

#[test]
fn sequences_wrap() {
    let mut state = ProducerState::default();
    append(&mut state, batch(i32::MAX - 14, 10), 100);
    let over = batch(i32::MAX - 4, 10);
    assert_eq!(over.last_sequence, Sequence(4));
    assert_eq!(append(&mut state, over, 110), Verdict::Append);
    assert_eq!(append(&mut state, over, 120), duplicate(110, 119));
    for number in 0..5 {
        assert_eq!(
            append(
                &mut state,
                batch(5 + number * 10, 10),
                120 + i64::from(number) * 10
            ),
            Verdict::Append
        );
    }
    assert_eq!(
        append(&mut state, over, 170),
        Verdict::DuplicateForgotten {
            before: Offset(120)
        }
    );
    assert_eq!(
        append(&mut state, batch(1_000_000, 1), 170),
        Verdict::OutOfOrder {
            expected: Sequence(55)
        }
    );
}

#[test]
fn producers_have_independent_sequences() {
    let mut state = ProducerState::default();
    append(&mut state, batch_of(1, 0, 0, 10), 0);
    append(&mut state, batch_of(2, 5, 0, 1), 10);
    assert_eq!(
        append(&mut state, batch_of(1, 0, 10, 1), 11),
        Verdict::Append
    );
    let active = state.active_producers();
    assert_eq!(
        active
            .iter()
            .map(|active| (active.producer_id.0, active.epoch.0))
            .collect::<Vec<_>>(),
        [(1, 0), (2, 5)]
    );
    assert_eq!(
        (active[0].last_sequence, active[0].last_timestamp),
        (Sequence(10), TimestampMs(110))
    );
}

const DAY_MS: u64 = 86_400_000;

/// The clocks `passed_ms` after the start of the test, when the wall clock showed day 10. Producers expire after one day.
fn expiry_after(passed_ms: u64) -> Expiry {
    Expiry {
        now: TimestampMs((10 * DAY_MS + passed_ms) as i64),
        now_ns: passed_ms * 1_000_000,
        after_ms: DAY_MS,
    }
}

/// The header of a batch with one record of producer 7. Its offset equals `sequence`, and its timestamp is the start of `day`.
fn header(sequence: i32, day: u64) -> RecordBatchHeader {
    RecordBatchHeader {
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        base_sequence: Sequence(sequence),
        max_timestamp: TimestampMs((day * DAY_MS) as i64),
        ..RecordBatchHeader::filler(
            Offset(sequence.into()),
            1,
            corelog_base::model::LeaderEpoch::FIRST,
        )
    }
}

fn verdict_after_replay(replayed: RecordBatchHeader, sent: RecordBatchHeader) -> Verdict {
    let mut state = ProducerState::default();
    state.record_replayed(&replayed, 0);
    state.expire(expiry_after(1));
    state.forget_if_expired(&sent, || expiry_after(1));
    state.check(&ProducerBatch::of(&sent).unwrap(), WRITTEN)
}

#[test]
fn a_live_producer_expires_once_it_is_silent_and_its_timestamp_is_old() {
    for (stamped_day, kept_ms) in [(0, DAY_MS), (10, DAY_MS), (12, 3 * DAY_MS)] {
        let mut state = ProducerState::default();
        let timestamp = header(0, stamped_day).max_timestamp;
        state.record(&batch(0, 1), Offset(0), Offset(0), timestamp, 0);
        assert_eq!(state.expire(expiry_after(kept_ms - 1)), 0);
        assert_eq!(state.expire(expiry_after(kept_ms)), 1);
    }
}

#[test]
fn a_replayed_producer_expires_by_its_timestamp() {
    let out_of_order = Verdict::OutOfOrder {
        expected: Sequence(4),
    };
    assert_eq!(
        verdict_after_replay(header(3, 10), header(9, 10)),
        out_of_order
    );
    for sequence in [0, 3, 9] {
        assert_eq!(
            verdict_after_replay(header(3, 9), header(sequence, 10)),
            Verdict::Append
        );
    }
}

#[test]
fn a_retry_with_an_old_timestamp_is_recognised_for_a_while_after_replay() {
    let verdict = verdict_after_replay(header(3, 0), header(3, 0));
    assert!(matches!(verdict, Verdict::Duplicate { .. }), "{verdict:?}");
    let mut state = ProducerState::default();
    state.record_replayed(&header(3, 0), 0);
    assert!(state.has_expired(ProducerId(7), expiry_after(0)));
    assert_eq!(state.expire(expiry_after(RETRY_WINDOW_MS - 1)), 0);
    assert_eq!(state.expire(expiry_after(RETRY_WINDOW_MS)), 1);
}

#[test]
fn a_producer_whose_batches_were_all_truncated_does_not_expire_for_lack_of_a_timestamp() {
    let mut state = ProducerState::default();
    state.record_replayed(&header(3, 10), 0);
    state.truncate_from_end(
        Offset(3),
        &[(ProducerId(7), batch(3, 1))].into_iter().collect(),
    );
    assert_eq!(state.expire(expiry_after(DAY_MS - 1)), 0);
    assert!(!state.has_expired(ProducerId(7), expiry_after(DAY_MS - 1)));
    assert_eq!(state.expire(expiry_after(DAY_MS)), 1);
}

#[test]
fn at_the_limit_the_least_recently_written_are_forgotten() {
    let mut state = ProducerState::default();
    for number in 0..PRODUCERS_PER_PARTITION_MAX as i64 {
        append(&mut state, batch_of(number, 0, 0, 1), number);
    }
    let end = PRODUCERS_PER_PARTITION_MAX as i64;
    append(&mut state, batch_of(0, 0, 1, 1), end);
    append(&mut state, batch_of(end, 0, 0, 1), end + 1);
    assert!(
        state.len() < PRODUCERS_PER_PARTITION_MAX
            && state.len() > PRODUCERS_PER_PARTITION_MAX * 9 / 10
    );
    assert_eq!(
        state.check(&batch_of(0, 0, 1, 1), WRITTEN),
        duplicate(end, end),
        "it wrote lately"
    );
    assert_eq!(
        state.check(&batch_of(1, 0, 5, 1), WRITTEN),
        Verdict::Append,
        "it is forgotten"
    );
    assert_eq!(
        state.check(&batch_of(end - 1, 0, 0, 1), WRITTEN),
        duplicate(end - 1, end - 1)
    );
}

fn truncate(state: &mut ProducerState, end: i64, first_lost: ProducerBatch) {
    state.truncate_from_end(
        Offset(end),
        &FxHashMap::from_iter([(first_lost.producer_id, first_lost)]),
    );
}

#[test]
fn after_any_truncation_only_the_first_lost_batch_is_accepted() {
    let mut state = ProducerState::default();
    for at in 0..12 {
        append(&mut state, batch(at, 1), at.into());
    }
    truncate(&mut state, 11, batch(11, 1));
    assert_eq!(state.check(&batch(10, 1), WRITTEN), duplicate(10, 10));
    for end in [7, 3, 0] {
        truncate(&mut state, end.into(), batch(end, 1));
        for sequence in 0..12 {
            let verdict = if sequence == end {
                Verdict::Append
            } else {
                Verdict::OutOfOrder {
                    expected: Sequence(end),
                }
            };
            assert_eq!(state.check(&batch(sequence, 1), WRITTEN), verdict);
        }
    }
}

#[test]
fn a_producer_whose_new_epoch_was_truncated_starts_it_again_at_0() {
    let mut state = ProducerState::default();
    append(&mut state, batch(0, 1), 0);
    append(&mut state, batch_of(7, 1, 0, 1), 1);
    truncate(&mut state, 1, batch_of(7, 1, 0, 1));
    assert_ne!(append(&mut state, batch_of(7, 1, 1, 1), 1), Verdict::Append);
    assert_eq!(append(&mut state, batch_of(7, 1, 0, 1), 1), Verdict::Append);
    assert_eq!(append(&mut state, batch_of(7, 1, 0, 1), 2), duplicate(1, 1));
}

#[test]
fn producers_of_different_partitions_are_forgotten_by_the_time_of_their_last_write() {
    let mut partitions = [ProducerState::default(), ProducerState::default()];
    for (id, partition) in (0..).zip([0, 1, 0, 1, 1, 1]) {
        let batch = ProducerBatch {
            producer_id: ProducerId(id),
            epoch: ProducerEpoch(0),
            first_sequence: Sequence(0),
            last_sequence: Sequence(0),
        };
        partitions[partition].record(&batch, Offset(id), Offset(id), TimestampMs(0), id as u64);
    }
    let newest_forgotten = partitions[0].last_writes().max().unwrap();
    for state in &mut partitions {
        state.forget_up_to(newest_forgotten);
    }
    assert_eq!(partitions.map(|state| state.len()), [0, 3]);
}
