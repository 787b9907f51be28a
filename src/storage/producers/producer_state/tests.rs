use super::*;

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
    let verdict = state.check(&batch);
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

/// A window that ends `ms` after the batches of `append`.
fn window_after(ms: u64) -> RetryWindow {
    RetryWindow::at(TimestampMs(i64::MAX), ms * 1_000_000)
}

#[test]
fn only_a_state_that_has_seen_the_whole_log_knows_that_a_producer_is_new() {
    let stored = |offset, record_count| RecordBatchHeader {
        base_offset: Offset(offset),
        last_offset_delta: 0,
        record_count,
        ..header(0, 0)
    };
    let (mut state, new) = (ProducerState::default(), ProducerId(1));
    assert!(state.may_have_forgotten(new, Offset(1)));
    state.record_replayed(&stored(0, 1), 0);
    assert!(!state.may_have_forgotten(new, Offset(1)));
    for (offset, record_count) in [(2, 1), (1, 0)] {
        let mut compacted = state.clone();
        compacted.record_replayed(&stored(offset, record_count), 0);
        assert!(compacted.may_have_forgotten(new, Offset(offset + 1)));
    }
    assert_eq!(state.expire(expiry_after(2 * DAY_MS)), 1);
    assert!(state.may_have_forgotten(ProducerId(7), Offset(1)));
    assert!(!state.may_have_forgotten(ProducerId(8), Offset(1)));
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
    state.check(&ProducerBatch::of(&sent).unwrap())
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
fn a_full_table_forgets_only_producers_that_can_no_longer_retry_and_the_oldest_first() {
    let (mut state, end) = (ProducerState::default(), PRODUCERS_PER_PARTITION_MAX as i64);
    for number in 0..end {
        assert!(state.make_room(window_after(0)));
        append(&mut state, batch_of(number, 0, 0, 1), number);
    }
    assert!(!state.make_room(window_after(RETRY_WINDOW_MS - 1_000)));
    assert_eq!(state.check(&batch_of(0, 0, 0, 1)), duplicate(0, 0));
    append(&mut state, batch_of(0, 0, 1, 1), end);
    assert!(state.make_room(window_after(RETRY_WINDOW_MS)));
    let known = [0, 1, end / 10].map(|id| state.knows(ProducerId(id)));
    assert_eq!(known, [true, false, true]);
}

#[test]
fn a_follower_keeps_as_many_recent_producers_as_its_leader_admits() {
    let (mut state, max) = (ProducerState::default(), PRODUCERS_PER_PARTITION_MAX as i64);
    for number in 0..max + max / 4 {
        append(&mut state, batch_of(number, 0, 0, 1), number);
        assert!(state.len() <= FOLLOWED_PRODUCERS_MAX);
        assert!(state.knows(ProducerId((number + 1 - max).max(0))));
    }
}

#[test]
fn a_replayed_producer_with_an_old_timestamp_gets_time_to_reconnect() {
    let mut state = ProducerState::default();
    state.record_replayed(&header(0, 0), 0);
    let written_at = header(0, 0).max_timestamp;
    let idle_counts = [
        window_after(59_000),
        window_after(60_000),
        window_after(0).trusting_timestamps(),
        RetryWindow::at(written_at, 0).trusting_timestamps(),
    ]
    .map(|window| state.idle_writes(window).count());
    assert_eq!(idle_counts, [0, 1, 1, 0]);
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
    assert_eq!(state.check(&batch(10, 1)), duplicate(10, 10));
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
            assert_eq!(state.check(&batch(sequence, 1)), verdict);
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
    let window = window_after(RETRY_WINDOW_MS + 1);
    let newest_forgotten = partitions[0].idle_writes(window).max().unwrap();
    for state in &mut partitions {
        state.forget_idle_up_to(newest_forgotten, window);
    }
    assert_eq!(partitions.map(|state| state.len()), [0, 3]);
}
