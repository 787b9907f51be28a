//! The shard's ack buffer: a circular, memory-mapped file (a ring) in the page cache, whose blocks outlive the process. Small appends are
//! acknowledged once they are copied into it, and reach the disk later, in large writes.
//!
//! ```text
//! | free | older blocks, from the tail: being written to the journal or to segments | newest blocks, up to half a lap: waiting | head | free |
//! ```
//!
//! The file's header is updated after each block, and before freed space is reused. So after a process kill it covers all acknowledged blocks.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use crate::ack_laps::Laps;
use crate::buffer_flush::BufferFlush;
use crate::context::WriterContext;
use crate::error::WriteError;
use crate::partition::OpenPartition;
use crate::queue::WriteQueue;
use corelog_base::metrics::Counter;
use corelog_base::model::limits::PAGE_BYTES;
use corelog_io::clock::Monotonic;
use corelog_io::disk::MappedFile;
use corelog_io::event::Event;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;
use corelog_io::planted::Planted;
use corelog_storage::journal::ack_buffers::PreparedAckBuffer;
use corelog_storage::journal::block::{BlockBuilder, drain_into};
use corelog_storage::journal::recent_summaries::RecentSummaries;
use corelog_storage::journal::ring::{self, BlockSequence, HEADER_BYTES, Ring, RingPlace};
use corelog_storage::marks::Reach;

/// How many bytes beyond the next block are pre-faulted for writing in one step. That is needed again whenever the kernel's writeback has
/// write-protected the buffer's mapped pages. Acks wait for that step. It ends with the lap, because it makes the pages dirty.
const PREPARED_AHEAD_BYTES_MAX: u64 = 512 * 1024;
const PREPARED_AHEAD_BYTES_MIN: u64 = 16 * 1024;

const HEADER: Range<u64> = 0..HEADER_BYTES;

/// The partitions that have an entry in one ack buffer block, each with the byte position in its log at which that entry ends.
pub type BlockEnds = Vec<(Rc<OpenPartition>, Reach)>;

struct Entry {
    block: RingPlace,
    partition: Rc<OpenPartition>,
    end_bytes: u64,
}

pub struct AckBuffer {
    context: Rc<WriterContext>,
    queue: Rc<WriteQueue>,
    flush: Rc<BufferFlush>,
    file: MappedFile,
    /// Tracks which part of the circular buffer file is in use. Its tail (the oldest block in use) is the one last stored in the file's header.
    ring: RefCell<Ring>,
    laps: RefCell<Laps>,
    summaries: RefCell<RecentSummaries>,
    header: RefCell<Vec<u8>>,
    /// The buffered entries, starting with the oldest whose bytes are not yet in the journal or a segment. The buffer's size limits their number.
    entries: RefCell<VecDeque<Entry>>,
    /// How many of the first `entries` have had their disk write requested.
    requested_count: Cell<usize>,
    /// A truncation or a shutdown is waiting for all blocks below this sequence number to be freed.
    awaited_below: Cell<BlockSequence>,
    /// The tail (the oldest block in use) that the last synced header records. After a power loss, replay starts at this block or later.
    synced_tail: Cell<BlockSequence>,
    syncs: FifoLock,
    is_preparing: Cell<bool>,
    /// Whether the last call of `make_room` found too little space.
    is_full: Cell<bool>,
    /// Fires when entries are freed, pages have become writable, or the log directory goes offline.
    changes: Event,
}

impl AckBuffer {
    pub fn new(
        context: &Rc<WriterContext>,
        queue: &Rc<WriteQueue>,
        flush: &Rc<BufferFlush>,
        prepared: PreparedAckBuffer,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            queue: queue.clone(),
            flush: flush.clone(),
            file: prepared.file,
            ring: RefCell::new(prepared.ring),
            laps: RefCell::default(),
            summaries: RefCell::default(),
            header: RefCell::default(),
            entries: RefCell::default(),
            requested_count: Cell::new(0),
            awaited_below: Cell::default(),
            synced_tail: Cell::default(),
            syncs: FifoLock::default(),
            is_preparing: Cell::new(false),
            is_full: Cell::new(false),
            changes: Event::new(),
        })
    }

    pub fn ring(&self) -> Ring {
        self.ring.borrow().clone()
    }

    pub fn tail(&self) -> BlockSequence {
        self.oldest_needed().sequence
    }

    /// The bytes of the ack buffer that are not free for reuse.
    pub fn used_bytes(&self) -> u64 {
        self.ring.borrow().bytes_after(self.oldest_needed()) - self.skipped_bytes()
    }

    fn skipped_bytes(&self) -> u64 {
        self.laps.borrow().skipped_bytes_after(self.oldest_needed())
    }

    fn oldest_needed(&self) -> RingPlace {
        let entries = self.entries.borrow();
        entries
            .front()
            .map_or_else(|| self.ring.borrow().head(), |entry| entry.block)
    }

    /// Returns the maximum size of the next block, if the buffer can take one of `wanted_bytes` now. Both sizes exclude what `store` adds: a
    /// summary that lists the previous block's batches. On `None`, the flush task is woken later, when space may be free.
    pub fn make_room(self: &Rc<Self>, wanted_bytes: usize) -> Option<usize> {
        let reserved_bytes = self.summaries.borrow().reserved_bytes();
        let block_bytes_max = self.ring.borrow().block_bytes_max();
        let needed_bytes = block_bytes_max.min(wanted_bytes + reserved_bytes);
        let room_bytes = || ring::room_bytes(&self.ring.borrow());
        let needs_header =
            room_bytes() < needed_bytes && self.ring.borrow().tail() != self.oldest_needed();
        if needs_header && self.is_ready(HEADER) {
            let _offline = self.store_header();
        }
        let room_bytes = room_bytes();
        let was_full = self.is_full.replace(room_bytes < needed_bytes);
        if self.is_full.get() {
            let metrics = self.context.metrics();
            metrics.count(Counter::AckBufferFull, u64::from(!was_full));
            // Half of a small buffer may be too little: a block that wraps to the start of the file takes up to twice its size.
            let taken_bytes = HEADER_BYTES + 2 * needed_bytes.next_multiple_of(PAGE_BYTES) as u64;
            self.request_writes(self.ring.borrow().size_bytes() - taken_bytes);
        }
        (!self.is_full.get() && !self.is_preparing.get())
            .then(|| room_bytes.saturating_sub(reserved_bytes))
    }

    /// Moves the entries of `block` into the ack buffer. Returns true if it is stored, so that its entries may be acknowledged. On false, either the log
    /// directory is offline, or the flusher will soon run again and retry. Panics if the block exceeds the room.
    pub fn store(
        self: &Rc<Self>,
        block: &mut BlockBuilder,
        ends: &BlockEnds,
        now: Monotonic,
    ) -> bool {
        let size_bytes = self
            .summaries
            .borrow()
            .placed_bytes(block, &self.ring.borrow());
        let oldest = self.oldest_needed();
        self.laps
            .borrow_mut()
            .before_block(&mut self.ring.borrow_mut(), oldest, size_bytes, now);
        let positions = self.ring.borrow().next_positions(size_bytes);
        if !self.is_ready(positions.clone()) {
            return false;
        }
        let place = self.ring.borrow().head();
        let (head, _) = self
            .summaries
            .borrow_mut()
            .place(block, &mut self.ring.borrow_mut());
        for (partition, end) in ends {
            partition.on_buffered(head.sequence);
            self.entries.borrow_mut().push_back(Entry {
                block: place,
                partition: partition.clone(),
                end_bytes: end.bytes,
            });
        }
        let metrics = self.context.metrics();
        metrics.count(
            Counter::AckBufferWriteBytes,
            positions.end - positions.start,
        );
        if self
            .store_bytes(positions, |out| drain_into(block, head, out))
            .is_err()
        {
            return false;
        }
        self.ring.borrow_mut().on_written();
        self.store_header().is_ok()
    }

    /// Frees the entries whose bytes have reached the journal or a segment. Then requests disk writes for the remaining entries that are followed
    /// by more than half a lap of newer blocks, or that a truncation or a shutdown waits for.
    pub fn advance(&self) {
        self.free_written();
        self.request_writes((self.ring.borrow().size_bytes() + self.skipped_bytes()) / 2);
    }

    fn free_written(&self) {
        let mut entries = self.entries.borrow_mut();
        let count_before = entries.len();
        while entries.front().is_some_and(|entry| {
            entry.partition.is_closed()
                || entry.end_bytes <= entry.partition.replica().log().marks().written_bytes()
                || Planted::AckBufferFreedEarly.is_here() && self.requested_count.get() > 0
        }) {
            entries.pop_front();
            self.requested_count.update(|count| count.saturating_sub(1));
        }
        if entries.len() < count_before {
            self.changes.notify();
        }
    }

    fn request_writes(&self, gathering_bytes_max: u64) {
        let (entries, ring) = (self.entries.borrow(), self.ring.borrow());
        while let Some(entry) = entries.get(self.requested_count.get())
            && (ring.bytes_after(entry.block) > gathering_bytes_max
                || entry.block.sequence < self.awaited_below.get())
        {
            if entry.partition.check_usable().is_ok() && !Planted::AckBufferFreedEarly.is_here() {
                self.flush.write(&entry.partition, entry.end_bytes);
            }
            self.requested_count.update(|count| count + 1);
        }
    }

    /// Invalidates the blocks up to `last_block`. Completes when no restart can replay them, even after a power loss.
    pub async fn void(
        self: &Rc<Self>,
        last_block: Option<BlockSequence>,
    ) -> Result<(), WriteError> {
        let Some(last_block) = last_block.filter(|_| !Planted::AckBufferNotVoided.is_here()) else {
            return Ok(());
        };
        self.until_freed(BlockSequence(last_block.0 + 1)).await?;
        let _lock = self.syncs.take().await;
        if self.synced_tail.get() > last_block {
            return Ok(());
        }
        self.until(|| self.is_ready(HEADER)).await?;
        // The file keeps two copies of its header, which are written alternately. Update both with the new tail, because recovery falls back
        // to the older copy if a power loss tears the newer one.
        self.store_header()?;
        self.store_header()?;
        let tail = self.tail();
        let synced = self
            .context
            .disk_activity()
            .sync(self.file.sync(HEADER))
            .await;
        synced.map_err(|error| self.fail(&error))?;
        self.synced_tail.set(tail);
        Ok(())
    }

    /// Completes when the journal or the segments have all bytes that are in the buffer now.
    pub async fn drain(&self) -> Result<(), WriteError> {
        let head = self.ring.borrow().head().sequence;
        self.until_freed(head).await
    }

    async fn until_freed(&self, below: BlockSequence) -> Result<(), WriteError> {
        self.awaited_below.update(|awaited| awaited.max(below));
        self.queue.wake();
        self.until(|| self.tail() >= below).await
    }

    async fn until(&self, condition: impl Fn() -> bool) -> Result<(), WriteError> {
        loop {
            let changed = self.changes.wait();
            self.context.check_online()?;
            if condition() {
                return Ok(());
            }
            changed.await;
        }
    }

    /// Wakes the tasks that wait for the buffer, because the log directory is offline.
    pub fn on_offline(&self) {
        self.changes.notify();
    }

    /// Whether the mapped pages of the header and of `positions` can be written without a page fault. If not, starts a task that pre-faults them.
    fn is_ready(self: &Rc<Self>, positions: Range<u64>) -> bool {
        if self.is_preparing.get() || self.context.check_online().is_err() {
            return false;
        }
        if self.file.is_ready(HEADER) && self.file.is_ready(positions.clone()) {
            return true;
        }
        self.is_preparing.set(true);
        let lap_end = HEADER_BYTES + self.laps.borrow().wanted_bytes();
        let ahead_bytes = lap_end
            .saturating_sub(positions.end)
            .clamp(PREPARED_AHEAD_BYTES_MIN, PREPARED_AHEAD_BYTES_MAX);
        let ahead = positions.start
            ..self
                .ring
                .borrow()
                .size_bytes()
                .min(positions.end + ahead_bytes);
        let buffer = self.clone();
        executor::spawn_local(async move {
            let prepared = async {
                buffer.file.prepare(ahead).await?;
                buffer.file.prepare(HEADER).await
            };
            if let Err(error) = buffer.context.disk_activity().sync(prepared).await {
                buffer.fail(&error);
            }
            buffer.is_preparing.set(false);
            buffer.queue.wake();
            buffer.changes.notify();
        })
        .detach();
        false
    }

    fn store_header(&self) -> Result<(), WriteError> {
        let tail = self.oldest_needed();
        let mut bytes = self.header.borrow_mut();
        let position =
            self.summaries
                .borrow()
                .put_header(&mut self.ring.borrow_mut(), tail, &mut bytes);
        let positions = position.0..position.0 + bytes.len() as u64;
        self.store_bytes(positions, |out| out.copy_from_slice(&bytes))?;
        self.ring.borrow_mut().on_freed(tail);
        Ok(())
    }

    fn store_bytes(
        &self,
        positions: Range<u64>,
        fill: impl FnOnce(&mut [u8]),
    ) -> Result<(), WriteError> {
        let stored = self
            .context
            .disk_activity()
            .store(|| self.file.store(positions, fill));
        stored.map_err(|error| self.fail(&error))
    }

    /// Takes the log directory offline. The pending acks fail at the shard's next tick.
    fn fail(&self, error: &dyn std::fmt::Display) -> WriteError {
        let why = self.context.fail(error);
        self.on_offline();
        why
    }
}
