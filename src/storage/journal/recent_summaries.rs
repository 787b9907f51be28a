//! Repeats the summaries of the newest blocks in later blocks and in the ring file's header.

use std::collections::VecDeque;

use bytes::{BufMut, BytesMut};

use crate::journal::block::BlockBuilder;
use crate::journal::entry::ENTRY_HEAD_BYTES;
use crate::journal::ring::{BlockHead, Ring, RingPlace};
use crate::journal::summary::NO_PARTITION;
use crate::reading::byte_run::ByteRun;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_base::model::{FilePosition, Offset};

/// How many later journal blocks may repeat a block's summary. The next block always does, and the others if their last page has space.
pub(super) const REPEATS_MAX: usize = 8;

/// The space for summaries in a header page of the ring file: what is left after the header's own fields.
const IN_HEADER_BYTES_MAX: usize = PAGE_BYTES - 128;

/// The encoded summaries of the newest blocks in a journal ring file, newest first.
#[derive(Default)]
pub struct RecentSummaries {
    newest_first: VecDeque<Vec<u8>>,
    /// The memory for the next summary, and for the summaries that the next block repeats.
    spare: Vec<u8>,
    repeated: BytesMut,
}

impl RecentSummaries {
    /// The bytes that the next journal block must leave free for the summary of the previous block.
    pub fn reserved_bytes(&self) -> usize {
        let newest = self.newest_first.front();
        newest.map_or(0, |summary| ENTRY_HEAD_BYTES + summary.len())
    }

    /// The bytes that `place` would allocate in the ring file for `block`, including summaries and padding.
    pub fn placed_bytes(&self, block: &BlockBuilder, ring: &Ring) -> usize {
        (block.size_bytes() + self.reserved_bytes())
            .next_multiple_of(PAGE_BYTES)
            .min(ring.block_bytes_max().max(block.size_bytes()))
    }

    /// Allocates space in `ring` for the finished `block`, and adds as many recent summaries to the block as fit into that space.
    pub fn place(
        &mut self,
        block: &mut BlockBuilder,
        ring: &mut Ring,
    ) -> (BlockHead, FilePosition) {
        let size_bytes = self.placed_bytes(block, ring);
        let (head, position) = ring.place(size_bytes);
        let own = block.summary();
        let own = own.map(|summary| {
            summary.finish(head, position, size_bytes, std::mem::take(&mut self.spare))
        });
        let room_bytes = size_bytes.saturating_sub(block.size_bytes() + ENTRY_HEAD_BYTES);
        self.repeated.reserve(room_bytes);
        put_those_that_fit(
            self.newest_first.iter().chain(&own),
            room_bytes,
            &mut self.repeated,
        );
        if !self.repeated.is_empty() {
            let mut run = ByteRun::starting_at(FilePosition::ZERO);
            run.push(self.repeated.split().freeze());
            block.append(NO_PARTITION, Offset::ZERO, run);
        }
        if let Some(own) = own {
            self.spare = self
                .newest_first
                .remove(REPEATS_MAX - 1)
                .unwrap_or_default();
            self.newest_first.push_front(own);
        }
        (head, position)
    }

    /// Replaces the contents of `out` with the ring's next header and the newest summaries that fit into its page. Returns its position.
    pub fn put_header(&self, ring: &mut Ring, tail: RingPlace, out: &mut Vec<u8>) -> FilePosition {
        let position = ring.put_next_header(tail, out);
        put_those_that_fit(self.newest_first.iter(), IN_HEADER_BYTES_MAX, out);
        position
    }

    /// Whether the newest block's summary is too large for the journal file's header page, so that only a later block can store a copy of it.
    pub fn needs_block(&self) -> bool {
        let newest = self.newest_first.front();
        newest.is_some_and(|summary| summary.len() > IN_HEADER_BYTES_MAX)
    }
}

fn put_those_that_fit<'a>(
    summaries: impl Iterator<Item = &'a Vec<u8>>,
    mut room_bytes: usize,
    out: &mut impl BufMut,
) {
    for summary in summaries {
        if summary.len() <= room_bytes {
            out.put_slice(summary);
            room_bytes -= summary.len();
        }
    }
}
