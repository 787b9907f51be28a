//! Tracks whether a partition's directory has new entries that are not synced yet, and that a power loss could therefore undo.

use std::cell::Cell;

#[derive(Debug, Default)]
pub struct UnsyncedNames {
    created: Cell<u64>,
    synced: Cell<u64>,
}

/// A count of the directory entries created so far. It is taken before a directory sync, to record afterwards which entries that sync covered.
#[derive(Clone, Copy, Debug)]
pub struct NamesMark(u64);

impl UnsyncedNames {
    pub fn on_created(&self) {
        self.created.set(self.created.get() + 1);
    }

    /// Whether the directory has entries that no completed sync covers. Also true while their sync is in flight.
    pub fn needs_sync(&self) -> bool {
        self.created.get() > self.synced.get()
    }

    /// Identifies the directory entries that a sync starting now would cover.
    pub fn mark(&self) -> NamesMark {
        NamesMark(self.created.get())
    }

    pub fn on_synced(&self, NamesMark(mark): NamesMark) {
        self.synced.set(self.synced.get().max(mark));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_completed_sync_covers_only_the_files_created_before_it_began() {
        let names = UnsyncedNames::default();
        assert!(!names.needs_sync());
        names.on_created();
        let begun = names.mark();
        assert!(names.needs_sync(), "the sync has not ended");
        names.on_created();
        names.on_synced(begun);
        assert!(names.needs_sync(), "one came later");
        names.on_synced(names.mark());
        assert!(!names.needs_sync());
    }
}
