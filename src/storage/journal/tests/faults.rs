//! Injects a fault into each file system change that the journal makes at startup and at a clean stop.

use std::io::ErrorKind;

use super::*;
use corelog_io::fault_point::planned::{self, Fault};

const FAULTS: [Fault; 5] = [
    Fault::Fails(ErrorKind::StorageFull),
    Fault::Fails(ErrorKind::Other),
    Fault::FailsAfter(ErrorKind::Other),
    Fault::DiskFull,
    Fault::Dies,
];

fn start(data: &Data, unopened: &[TopicPartition]) -> Result<(), JournalError> {
    let journal = StoredJournal::read(data.path())?;
    for partition in [A, B].into_iter().filter(|it| !unopened.contains(it)) {
        journal.replay(partition, &data.dir_of(partition))?;
    }
    journal.hold_only(&unopened.iter().copied().collect())?;
    if journal.waiting_count() == 0 {
        crate::shorthands::prepare(data.path(), 1, RING_BYTES_MIN)?;
    }
    Ok(())
}

/// Asserts that the journal reports no loss, and that the downgrade guard in `meta.properties` is set while any entry is valid.
fn assert_safe(data: &Data, what: &str) {
    let journal = data.read();
    assert_eq!(journal.losses(), [], "{what}");
    assert!(data.is_guarded() || journal.waiting_count() == 0, "{what}");
    let file = fs::read(data.path().join(guard::META_PROPERTIES)).unwrap();
    assert_eq!(guard::split(&file).1, b"node.id=1\n", "{what}");
}

#[test]
fn case_15_after_a_fault_at_any_change_of_a_start_the_next_start_has_every_entry() {
    for (fault, unopened) in FAULTS
        .into_iter()
        .flat_map(|it| [(it, &[][..]), (it, &[B])])
    {
        let change_count = planned::for_each_change(|at| {
            let mut data = Data::new();
            data.write_letters("abcd");
            data.write(appending(A, 4, 0, "ef"));
            data.write(appending(B, 0, 0, "xy"));
            let (_, is_reached) = planned::with(at, fault, || start(&data, unopened));
            let what = format!("{fault:?} at change {at}, {unopened:?}");
            assert_safe(&data, &what);
            start(&data, &[]).unwrap();
            let texts = [data.text(A, 0), data.text(A, 4), data.text(B, 0)];
            assert_eq!(texts, ["abcd", "ef", "xy"], "{what}");
            is_reached
        });
        assert!(change_count >= 8);
    }
}

#[test]
fn a_first_start_has_rings_only_with_the_guard_and_can_abandon_them_on_a_full_disk() {
    for fault in FAULTS {
        planned::for_each_change(|at| {
            let data = Data::without_journal();
            let prepare = || crate::shorthands::prepare(data.path(), 2, RING_BYTES_MIN);
            let (prepared, is_reached) = planned::with(at, fault, prepare);
            let what = format!("{fault:?} at change {at}");
            assert!(prepared.is_err() || data.is_guarded(), "{what}");
            assert_safe(&data, &what);
            let (abandoned, _) = planned::with(0, Fault::DiskFull, || rings::abandon(data.path()));
            abandoned.unwrap();
            assert_safe(&data, &what);
            assert!(!data.is_guarded() && !data.ring_path().exists(), "{what}");
            is_reached
        });
    }
}

#[test]
fn a_fault_in_a_clean_stop_is_no_loss_and_a_full_disk_does_not_keep_the_guard() {
    for fault in FAULTS {
        planned::for_each_change(|at| {
            let mut data = Data::new();
            data.write_letters("a");
            data.free_all();
            let stop = || data.rings.drain(..).try_for_each(|ring| ring.in_use.end());
            let (stopped, is_reached) = planned::with(at, fault, stop);
            assert_safe(&data, &format!("{fault:?} at change {at}"));
            assert!(stopped.is_ok() || fault != Fault::DiskFull);
            assert!(stopped.is_err() || !data.is_guarded());
            is_reached
        });
    }
}
