//! Decides what happens to the bytes after the last intact batch, when recovery truncates a log.
//! `src/partition/recovery/removal.rs` decides on every removal from an open log.
//!
//! | The bytes look | After | They are | They are then | The log is marked as damaged |
//! |---|---|---|---|---|
//! | damaged | a kill | suspect | set aside | yes |
//! | damaged | any other crash | damaged | set aside | yes |
//! | like an interrupted write | a power loss | unsynced | deleted | no |
//! | like an interrupted write | any other crash | unexplained | set aside | no |
//!
//! A full disk deletes them instead of setting them aside: either they were never known to be
//! synced, or the replica can fetch them again from its leader.

use super::crash::Crash;

/// What the bytes after the last batch of a recovered log are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tail {
    /// The remains of unsynced writes, after a power loss.
    Unsynced,
    /// They look like that, but no power loss is known. A kill can also leave a gap between concurrent writes.
    Unexplained,
    /// They look damaged after a kill, where journal replay into an interrupted write can look the same.
    Suspect,
    Damaged,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Deleted,
    /// Deleted only if the disk is full.
    SetAside,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct TailRemoval {
    pub tail: Tail,
    pub fate: Fate,
    pub marks_damage: bool,
}

/// `is_damaged` says that no interrupted write explains the bytes.
pub(super) fn plan(crash: Crash, is_damaged: bool) -> TailRemoval {
    let (tail, fate) = match (is_damaged, crash) {
        (true, Crash::Kill) => (Tail::Suspect, Fate::SetAside),
        (true, Crash::PowerLoss { .. } | Crash::Unknown) => (Tail::Damaged, Fate::SetAside),
        (false, Crash::PowerLoss { .. }) => (Tail::Unsynced, Fate::Deleted),
        (false, Crash::Kill | Crash::Unknown) => (Tail::Unexplained, Fate::SetAside),
    };
    TailRemoval {
        tail,
        fate,
        marks_damage: is_damaged,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::Offset;

    #[test]
    fn only_an_interrupted_write_of_a_power_loss_is_deleted() {
        let synced_end = Offset::ZERO;
        for crash in [Crash::Kill, Crash::PowerLoss { synced_end }, Crash::Unknown] {
            assert_eq!(plan(crash, true).fate, Fate::SetAside);
            assert_eq!(
                plan(crash, false).fate == Fate::Deleted,
                crash.is_power_loss()
            );
        }
    }
}
