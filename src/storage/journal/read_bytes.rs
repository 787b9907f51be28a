//! The bytes that a scan of a ring file finds, with their place and how far they can be trusted.

use crate::journal::ring::BlockSequence;
use corelog_base::model::{FilePosition, Offset};

/// How far a journal entry can be trusted, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trust {
    /// Like `Unverified`, but the entry may also start inside a batch. Checking that batch's CRC needs its first bytes from the segment file.
    Continuation,
    /// The entry's block is damaged, or nothing shows that the entry is still valid.
    Unverified,
    /// The entry's block is damaged, but the entry's bytes match the CRCs in the block's summary, which later blocks and the file's header repeat.
    Summarized,
    /// The entry's block passes its CRC after one flipped bit is corrected.
    Corrected,
    Intact,
}

/// Where the bytes of an append entry lie in the journal ring file. Values sort in the order in which the entries were written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InRing {
    pub block: BlockSequence,
    pub position: FilePosition,
}

impl InRing {
    pub fn plus(self, bytes: usize) -> Self {
        let position = self.position.plus(bytes as u64);
        Self { position, ..self }
    }
}

/// The bytes of an append entry, as a scan of the journal passes them to its callback.
#[derive(Clone, Copy, Debug)]
pub struct ReadBytes<'a> {
    pub place: InRing,
    pub trust: Trust,
    pub bytes: &'a [u8],
    /// The partition's log end offset after these bytes. Set only for entries salvaged from a damaged block, and only if it is known.
    pub log_end: Option<Offset>,
    /// Whether an earlier block is damaged or missing.
    pub follows_damage: bool,
}
