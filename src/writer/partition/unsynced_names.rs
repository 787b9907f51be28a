//! Tracks whether a partition's directory has new entries that are not synced yet, and that a power loss could therefore undo.

use std::cell::Cell;

#[derive(Debug, Default)]
pub struct UnsyncedNames {
    made: Cell<u64>,
    synced: Cell<u64>,
}

/// All names made up to a moment.
#[derive(Clone, Copy, Debug)]
pub struct NamesMark(u64);

impl UnsyncedNames {
    pub fn on_made(&self) {
        self.made.set(self.made.get() + 1);
    }

    /// Also while a sync of the directory is under way.
    pub fn are_there(&self) -> bool {
        self.made.get() > self.synced.get()
    }

    /// What a sync covers that begins now.
    pub fn mark(&self) -> NamesMark {
        NamesMark(self.made.get())
    }

    pub fn on_synced(&self, NamesMark(mark): NamesMark) {
        self.synced.set(self.synced.get().max(mark));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_covers_what_was_made_before_it_began_once_it_has_ended() {
        let names = UnsyncedNames::default();
        assert!(!names.are_there());
        names.on_made();
        let begun = names.mark();
        assert!(names.are_there(), "the sync has not ended");
        names.on_made();
        names.on_synced(begun);
        assert!(names.are_there(), "one came later");
        names.on_synced(names.mark());
        assert!(!names.are_there());
    }
}
