use std::time::Duration;

use super::Acknowledgement::*;
use super::*;

const LIMIT: u8 = 5;
const SLOTS: usize = 100;

fn lock(holder: u64, until_s: u64) -> Lock {
    Lock {
        holder: HolderId(holder),
        until: Monotonic::ZERO + Duration::from_secs(until_s),
    }
}

fn empty() -> ShareWindow {
    ShareWindow::restore(&ShareSnapshot::starting_at(Offset(0)), Offset(0))
}

fn offsets(range: Range<i64>) -> Range<Offset> {
    Offset(range.start)..Offset(range.end)
}

/// Each acquired range with its delivery count.
fn acquire(window: &mut ShareWindow, range: Range<i64>, lock: Lock) -> Vec<(Range<i64>, u8)> {
    let (mut demand, mut acquired) = (
        Demand {
            count: 0,
            count_max: usize::MAX,
        },
        Vec::new(),
    );
    window.acquire(
        offsets(range),
        lock,
        (SLOTS, LIMIT),
        &mut demand,
        &mut acquired,
    );
    let plain = |run: Acquired| (run.offsets.start.0..run.offsets.end.0, run.delivery_count);
    acquired.into_iter().map(plain).collect()
}

fn acknowledge(
    window: &mut ShareWindow,
    lock: Lock,
    ranges: &[(Range<i64>, Acknowledgement)],
) -> Result<(), AcknowledgeError> {
    let ranges = ranges
        .iter()
        .map(|(range, kind)| (offsets(range.clone()), *kind));
    window.acknowledge(&ranges.collect::<Vec<_>>(), lock, LIMIT)
}

#[test]
fn only_released_and_expired_records_are_delivered_again() {
    let mut window = empty();
    assert_eq!(acquire(&mut window, 0..10, lock(1, 30)), [(0..10, 1)]);
    let ranges = [
        (0..2, Accept),
        (2..4, Release),
        (4..5, Reject),
        (5..6, Gap),
        (6..8, Renew),
    ];
    acknowledge(&mut window, lock(1, 50), &ranges).unwrap();
    assert_eq!(
        acquire(&mut window, 0..12, lock(2, 60)),
        [(2..4, 2), (10..12, 1)]
    );
    window.expire(lock(0, 30).until, LIMIT);
    assert_eq!(acquire(&mut window, 0..12, lock(2, 60)), [(8..10, 2)]);
    window.release(HolderId(1), LIMIT);
    assert_eq!(acquire(&mut window, 0..12, lock(2, 60)), [(6..8, 2)]);
    let tally = Tally {
        delivered: 18,
        redelivered: 6,
        accepted: 2,
        rejected: 1,
        exhausted: 0,
        expired: 2,
    };
    assert_eq!(window.take_tally(), tally);
}

#[test]
fn a_bad_acknowledgement_changes_nothing() {
    let mut window = empty();
    acquire(&mut window, 0..5, lock(1, 30));
    acquire(&mut window, 5..10, lock(2, 30));
    let version = window.version();
    let result = acknowledge(&mut window, lock(1, 30), &[(0..3, Accept), (4..6, Accept)]);
    assert_eq!(result, Err(AcknowledgeError::NotHeld(Offset(5))));
    let result = acknowledge(&mut window, lock(2, 30), &[(5..i64::MAX, Accept)]);
    assert_eq!(result, Err(AcknowledgeError::NotDelivered(Offset(10))));
    assert_eq!((window.version(), window.locked_count()), (version, 10));
}

#[test]
fn a_record_that_crashes_its_consumer_uses_up_only_its_own_deliveries() {
    const POISON: i64 = 37;
    let (mut window, mut poison_count) = (empty(), 0);
    while window.next_offset(SLOTS) < Some(Offset(100)) {
        let acquired = acquire(&mut window, 0..100, lock(1, 30));
        if acquired.iter().any(|(range, _)| range.contains(&POISON)) {
            poison_count += 1;
            window.release(HolderId(1), LIMIT);
        } else {
            let accepted: Vec<_> = acquired
                .into_iter()
                .map(|(range, _)| (range, Accept))
                .collect();
            acknowledge(&mut window, lock(1, 30), &accepted).unwrap();
        }
    }
    let tally = window.take_tally();
    assert_eq!(
        (poison_count, tally.accepted, tally.exhausted),
        (LIMIT, 99, 1)
    );
}

#[test]
fn one_held_record_stops_the_window_at_its_limit_even_across_a_gap() {
    let mut window = empty();
    acquire(&mut window, 0..1, lock(1, 30));
    window.skip(offsets(1..1_000_000), SLOTS);
    assert_eq!(
        (window.slot_count(), window.next_offset(SLOTS)),
        (SLOTS, None)
    );
    acknowledge(&mut window, lock(1, 30), &[(0..1, Accept)]).unwrap();
    window.skip(offsets(100..1_000_000), SLOTS);
    assert_eq!(
        (window.slot_count(), window.next_offset(SLOTS)),
        (0, Some(Offset(1_000_000)))
    );
}

#[test]
fn the_start_offset_follows_deleted_records_and_never_moves_back() {
    let mut window = empty();
    acquire(&mut window, 0..10, lock(1, 30));
    window.follow_log_start(Offset(4));
    window.follow_log_start(Offset(2));
    acknowledge(&mut window, lock(1, 30), &[(0..10, Release)]).unwrap();
    assert_eq!(window.next_offset(SLOTS), Some(Offset(4)));
    window.follow_log_start(Offset(500));
    assert_eq!(
        (window.slot_count(), window.next_offset(SLOTS)),
        (0, Some(Offset(500)))
    );
}

#[test]
fn a_snapshot_keeps_the_outcomes_but_no_locks_and_nothing_that_the_log_has_lost() {
    let mut window = empty();
    acquire(&mut window, 0..10, lock(1, 30));
    acknowledge(
        &mut window,
        lock(1, 30),
        &[(0..1, Accept), (3..5, Release), (5..8, Accept)],
    )
    .unwrap();
    let snapshot = window.snapshot(LeaderEpoch(3));
    assert_eq!(
        (snapshot.start, snapshot.progress()),
        (Offset(1), Offset(4))
    );
    for (log_end, expected) in [
        (10, vec![(1..3, 1), (3..5, 2), (8..10, 1)]),
        (6, vec![(1..3, 1), (3..5, 2), (6..10, 1)]),
        (0, vec![(0..10, 1)]),
    ] {
        let mut restored = ShareWindow::restore(&snapshot, Offset(log_end));
        assert_eq!(acquire(&mut restored, 0..10, lock(2, 30)), expected);
    }
}
