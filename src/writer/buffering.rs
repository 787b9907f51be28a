//! Acknowledges appends by copying them into the ack buffer (a file in the page cache), in blocks. The route depends on how many new bytes a
//! partition has:
//!
//! ```text
//! up to 256 KiB                  copied into one block that all partitions of this event-loop iteration share
//! more                           the whole 4 KiB pages are written to the segment, then the rest is copied, and then the ack is sent
//! ```

use std::cell::Cell;
use std::rc::Rc;

use crate::ack_buffer::{AckBuffer, BlockEnds};
use crate::buffer_flush::{BufferFlush, is_late};
use crate::context::WriterContext;
use crate::list::PartitionList;
use crate::partition::OpenPartition;
use crate::partition::places::ListKind;
use crate::queue::WriteQueue;
use crate::route::{Rings, Route};
use crate::syncer::Syncer;
use crate::write_back::WriteBack;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_storage::journal::ack_buffers::ENTRY_BYTES_MAX;
use corelog_storage::journal::block::BlockBuilder;
use corelog_storage::journal::entry::ENTRY_HEAD_BYTES;

/// A partition's new bytes, which the next block should take.
struct NextEntry {
    partition: Rc<OpenPartition>,
    size_bytes: u64,
}

impl NextEntry {
    /// The size of `block` with this entry.
    fn block_bytes_after(&self, block: &BlockBuilder) -> usize {
        block.size_bytes() + ENTRY_HEAD_BYTES + self.size_bytes as usize
    }
}

pub struct Buffering {
    context: Rc<WriterContext>,
    queue: Rc<WriteQueue>,
    buffer: Rc<AckBuffer>,
    flush: Rc<BufferFlush>,
    write_back: Rc<WriteBack>,
    syncer: Rc<Syncer>,
    /// Partitions whose newest bytes wait to be acknowledged, oldest first. The ack buffer is full, or too much acknowledged data is unwritten.
    waiting: PartitionList,
    entry_bytes_max: u64,
    /// Empty. Keeps the memory of the previous block.
    spare: Cell<(BlockBuilder, BlockEnds)>,
}

impl Buffering {
    pub fn new(
        context: &Rc<WriterContext>,
        queue: &Rc<WriteQueue>,
        (buffer, flush): (&Rc<AckBuffer>, &Rc<BufferFlush>),
        write_back: &Rc<WriteBack>,
        syncer: &Rc<Syncer>,
    ) -> Self {
        Self {
            context: context.clone(),
            queue: queue.clone(),
            buffer: buffer.clone(),
            flush: flush.clone(),
            write_back: write_back.clone(),
            syncer: syncer.clone(),
            spare: Cell::default(),
            waiting: PartitionList::new(ListKind::Unbuffered),
            entry_bytes_max: ENTRY_BYTES_MAX
                .min((buffer.ring().block_bytes_max() - PAGE_BYTES) as u64),
        }
    }

    /// Queues a partition's new bytes for the ack buffer. If they do not fit into one entry, requests segment writes instead, which the caller
    /// must then start.
    pub fn add(&self, partition: &Rc<OpenPartition>) {
        if self.entry_bytes(partition).is_some() {
            self.waiting.add(partition);
        } else {
            // When a segment write completes, the partition is queued again for the remaining bytes.
            let mut replica = partition.replica_mut();
            replica.log_mut().bypass_ack_buffer(self.entry_bytes_max);
        }
    }

    /// The size of the ack buffer entry for the partition's new bytes. `None` if they do not fit into one entry.
    fn entry_bytes(&self, partition: &OpenPartition) -> Option<u64> {
        let entry_bytes = partition.replica().log().buffer_entry_bytes();
        entry_bytes.filter(|bytes| *bytes <= self.entry_bytes_max)
    }

    /// Copies the waiting partitions' new bytes into the ack buffer and acknowledges them, as far as its space and the write-back memory allow.
    pub fn store_waiting(&self) {
        self.buffer.advance();
        while let Some(first) = self.next_entry()
            && self.write_back.has_memory()
            && let Some(room_bytes) = self
                .buffer
                .make_room(first.block_bytes_after(&BlockBuilder::default()))
        {
            let (mut block, mut ends) = self.next_block(first, room_bytes);
            let now = self.context.clock().monotonic();
            if !self.buffer.store(&mut block, &ends, now) {
                for (partition, _) in &ends {
                    self.waiting.add(partition);
                }
                break;
            }
            for (partition, end) in &ends {
                let start_bytes = partition.replica().log().marks().buffered_bytes();
                partition.replica_mut().log_mut().on_buffered(*end);
                partition
                    .newest_page()
                    .on_buffered(start_bytes..end.bytes, now);
                self.flush.on_buffered(partition, now);
            }
            self.buffer.advance();
            for (partition, _) in ends.drain(..) {
                self.syncer.advance(&partition);
            }
            self.spare.set((block, ends));
        }
    }

    /// Builds the next ack buffer block from the waiting partitions' new bytes. Each block also carries a summary of the previous block's batches.
    /// If that summary leaves no space for the first partition's entry, the result has no entries.
    fn next_block(&self, first: NextEntry, room_bytes: usize) -> (BlockBuilder, BlockEnds) {
        let (mut block, mut ends) = self.spare.take();
        let mut next = Some(first);
        while let Some(NextEntry { partition, .. }) =
            next.filter(|entry| entry.block_bytes_after(&block) <= room_bytes)
        {
            let end = partition
                .replica()
                .log()
                .add_to_buffer_block(&mut block, partition.id());
            ends.push((partition, end));
            self.waiting.pop();
            next = self.next_entry();
        }
        (block, ends)
    }

    /// Removes waiting partitions until the first one has bytes for the ack buffer, and returns its entry.
    fn next_entry(&self) -> Option<NextEntry> {
        while let Some(partition) = self.waiting.first() {
            // Skip a partition whose earlier buffered bytes are not on disk within `flush.ms`. It is queued again when their write completes.
            let is_wanted = partition.check_usable().is_ok()
                && !partition.replica().log().is_all_durable()
                && !is_late(&partition, || self.context.clock().monotonic());
            if is_wanted {
                let route = Route::of(&partition, &self.context, Rings::JournalAndAckBuffer);
                if let Some(size_bytes) = self.entry_bytes(&partition)
                    && route == Route::AckBuffer
                {
                    return Some(NextEntry {
                        partition,
                        size_bytes,
                    });
                }
                self.queue.add(&partition);
            }
            self.waiting.pop();
        }
        None
    }

    /// Cancels the scheduled flush of a closed partition.
    pub fn forget(&self, partition: &OpenPartition) {
        self.flush.unschedule(partition);
    }
}
