//! What the write path remembers about one partition.

use std::cell::Cell;

use crate::io::turns::Turns;
use crate::storage::journal::ring::BlockSequence;

#[derive(Default)]
pub struct WriteState {
    /// The newest journal block with an entry of this log.
    pub last_block: Cell<Option<BlockSequence>>,
    /// The log's share of the shard's write-back memory, as last counted.
    pub held_bytes: Cell<usize>,
    pub caching_mark: Cell<CachingMark>,
    /// Segment syncs run one at a time, because the kernel reports a failure to only one of two concurrent calls.
    pub syncs: Turns,
}

/// The state of the file that tells the next start that acknowledged records were only in memory (`storage::caching_mark`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CachingMark {
    #[default]
    Absent,
    BeingCreated,
    Present,
}
