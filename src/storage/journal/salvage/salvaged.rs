//! What the salvage of a ring file has kept, and what it has lost.

use std::ops::Range;

use crate::journal::entry::Entry;
use crate::journal::read_bytes::{InRing, Trust};
use crate::journal::ring::BlockSequence;
use corelog_base::model::{FilePosition, Offset, TopicPartition};

/// A part of a damaged append entry that can still be replayed. An empty piece only marks the start or the end of that entry.
#[derive(Clone, Copy, Debug)]
pub struct Piece {
    pub len_bytes: usize,
    pub trust: Trust,
    pub log_end: Option<Offset>,
}

/// Acknowledged journal bytes that are lost, and whose record offsets are unknown.
#[derive(Clone, Copy, Debug)]
pub struct LostBytes {
    /// The last journal block that may have held the lost bytes.
    pub block: BlockSequence,
    /// The partition of the lost bytes. `None` if they may belong to any partition in this ring file.
    pub partition: Option<TopicPartition>,
    pub size_bytes: u64,
}

#[derive(Debug, Default)]
pub struct Salvaged {
    /// The salvaged entries, in the order in which they were written.
    pub entries: Vec<(InRing, Entry<Piece>)>,
    pub lost: Vec<LostBytes>,
    pub unowned: Vec<Unowned>,
}

/// Journal bytes whose partition is unknown: the range from a lost entry head to the next entry.
#[derive(Clone, Copy, Debug)]
pub struct Unowned {
    pub place: InRing,
    pub size_bytes: usize,
    /// The intact batches at the end of this range, if any: their total size, and the offset after their last record.
    pub orphans: Option<(usize, Offset)>,
}

/// An append entry in a damaged journal block.
#[derive(Clone, Copy)]
pub(super) struct Append {
    pub partition: TopicPartition,
    pub segment: Offset,
    pub position: FilePosition,
    /// Where the entry's first appended byte lies in the ring file.
    pub place: InRing,
}

impl Salvaged {
    pub(super) fn keep(
        &mut self,
        append: Append,
        bytes: Range<usize>,
        trust: Trust,
        log_end: Option<Offset>,
    ) {
        let entry = Entry::Append {
            partition: append.partition,
            segment: append.segment,
            position: append.position.plus(bytes.start as u64),
            bytes: Piece {
                len_bytes: bytes.len(),
                trust,
                log_end,
            },
        };
        self.entries.push((append.place.plus(bytes.start), entry));
    }
}
