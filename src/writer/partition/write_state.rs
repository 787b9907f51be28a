//! What the write path remembers about one partition.
//!
//! ```text
//! caching mark:  Absent -> BeingCreated -> Present -> Absent
//!                               '-> Absent, if the file was not created
//! ```

use std::cell::Cell;

use corelog_io::turns::Turns;
use corelog_storage::journal::ring::BlockSequence;

#[derive(Default)]
pub struct WriteState {
    last_block: Cell<Option<BlockSequence>>,
    held_bytes: Cell<usize>,
    cached_backlog_bytes: Cell<usize>,
    caching_mark: Cell<CachingMark>,
    syncs: Turns,
}

/// The state of the file that tells the next start that acknowledged records were only in memory (`storage::caching_mark`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CachingMark {
    #[default]
    Absent,
    BeingCreated,
    Present,
}

impl WriteState {
    /// The newest journal block with an entry of this log.
    pub fn last_block(&self) -> Option<BlockSequence> {
        self.last_block.get()
    }

    pub fn on_journaled(&self, block: BlockSequence) {
        let before = self.last_block.replace(Some(block));
        assert!(before <= Some(block), "journal blocks are filled in order");
    }

    /// Records the log's share of the shard's write-back memory, and returns the share that was counted before.
    pub fn replace_held_bytes(&self, held_bytes: usize) -> usize {
        self.held_bytes.replace(held_bytes)
    }

    pub fn replace_cached_backlog_bytes(&self, bytes: usize) -> usize {
        self.cached_backlog_bytes.replace(bytes)
    }

    pub fn caching_mark(&self) -> CachingMark {
        self.caching_mark.get()
    }

    pub fn set_caching_mark(&self, next: CachingMark) {
        use CachingMark::{Absent, BeingCreated, Present};
        let before = self.caching_mark.replace(next);
        assert!(
            matches!(
                (before, next),
                (Absent, BeingCreated) | (BeingCreated, Present | Absent) | (Present, Absent)
            ),
            "the caching mark cannot change from {before:?} to {next:?}"
        );
    }

    /// Segment syncs run one at a time, because the kernel reports a failure to only one of two concurrent calls.
    pub fn syncs(&self) -> &Turns {
        &self.syncs
    }
}
