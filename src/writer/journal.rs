//! Writes, syncs and frees the blocks of the journal: the shard's write-ahead log, in a circular file (the ring). A block counts as written
//! once all earlier blocks are written too.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use crate::context::WriterContext;
use crate::error::WriteError;
use crate::open_ring::OpenRing;
use crate::partition::OpenPartition;
use crate::queue::WriteQueue;
use crate::ring_space::RingSpace;
use crate::zero_fill::ZeroFill;
use corelog_base::metrics::Counter;
use corelog_base::model::limits::SHORTAGE_RETRY_MS;
use corelog_base::model::{FilePosition, TopicPartition};
use corelog_io::chunk::Chunk;
use corelog_io::disk::{DiskError, LogFile};
use corelog_io::event::Event;
use corelog_io::fifo_lock::FifoLock;
use corelog_io::os_error::Shortage;
use corelog_io::planted::Planted;
use corelog_io::{blocking, executor};
use corelog_storage::journal::block::BlockBuilder;
use corelog_storage::journal::prepared_ring::JournalInUse;
use corelog_storage::journal::recent_summaries::RecentSummaries;
use corelog_storage::journal::ring::{self, BlockSequence, Ring, RingPlace};
use corelog_storage::marks::JournalRange;

/// The most journal writes in flight. Further appends accumulate for later blocks, so on a slow disk more partitions reach
/// `log.journal.bypass.bytes` and skip the journal.
const BLOCKS_IN_FLIGHT_MAX: usize = 2;

/// Whether the journal is so full that the syncs that free its space must not be delayed. The reclaimer starts freeing at half full, or earlier.
pub fn is_short_of_space(ring: &Ring) -> bool {
    ring.used_bytes() > ring.size_bytes() / 3 * 2 || !ring.has_room()
}

/// Whether the journal is so full that write-back must not be delayed. The threshold is above that of `is_short_of_space`, so that the
/// write-back backlog does not start as a burst during the syncs that free the journal.
pub fn is_nearly_full(ring: &Ring) -> bool {
    ring.used_bytes() > ring.size_bytes() / 5 * 4 || !ring.has_room()
}

/// For one journal block: each partition that has an entry in it, with the byte range of the partition's log that the entry holds.
pub type BlockRanges = Vec<(Rc<OpenPartition>, JournalRange)>;

struct InFlight {
    ranges: BlockRanges,
    /// The block was submitted before it was full, because no more bytes were waiting.
    is_partial: bool,
    /// The write also has zeros where the next blocks go, so those must wait.
    has_zeros: bool,
    is_done: bool,
}

pub struct Journal {
    context: Rc<WriterContext>,
    queue: Rc<WriteQueue>,
    file: LogFile,
    ring: RefCell<Ring>,
    space: RefCell<RingSpace>,
    summaries: RefCell<RecentSummaries>,
    zero_fill: RefCell<ZeroFill>,
    in_use: Cell<Option<JournalInUse>>,
    /// The submitted blocks in order, starting with the oldest one that is not written yet.
    in_flight: RefCell<VecDeque<InFlight>>,
    /// The partitions and log byte ranges whose journal writes have completed. The flush task takes them, and acknowledges their batches.
    written: RefCell<BlockRanges>,
    syncs: FifoLock,
    /// Fires when a block is written, space is freed, or the log directory goes offline.
    changes: Event,
}

impl Journal {
    pub fn new(context: &Rc<WriterContext>, queue: &Rc<WriteQueue>, open: OpenRing) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            queue: queue.clone(),
            file: open.file,
            space: RefCell::new(RingSpace::of_prepared(&open.prepared.ring)),
            ring: RefCell::new(open.prepared.ring),
            summaries: RefCell::default(),
            zero_fill: RefCell::default(),
            in_use: Cell::new(Some(open.prepared.in_use)),
            in_flight: RefCell::default(),
            written: RefCell::default(),
            syncs: FifoLock::default(),
            changes: Event::new(),
        })
    }

    pub fn ring(&self) -> Ring {
        self.ring.borrow().clone()
    }

    pub fn in_flight_count(&self) -> usize {
        self.in_flight.borrow().len()
    }

    /// Whether a journal block may be submitted. Not while a partly filled block is in flight, so that appends accumulate for the next one.
    pub fn is_ready(&self) -> bool {
        let in_flight = self.in_flight.borrow();
        in_flight.len() < BLOCKS_IN_FLIGHT_MAX
            && in_flight.iter().all(|block| !block.is_partial)
            && self.has_room()
    }

    fn has_room(&self) -> bool {
        let (ring, in_flight) = (self.ring.borrow(), self.in_flight.borrow());
        ring.has_room()
            && self.space.borrow().covers_next_block(&ring)
            && in_flight.iter().all(|block| !block.has_zeros)
    }

    /// The maximum size of the next journal block. It leaves space for what `submit` adds: a summary that lists the previous block's batches.
    pub fn block_bytes_max(&self) -> usize {
        let reserved_bytes = self.summaries.borrow().reserved_bytes();
        self.ring
            .borrow()
            .block_bytes_max()
            .saturating_sub(reserved_bytes)
    }

    /// Makes sure that the newest block's summary (the list of its batches) gets a second copy, which survives damage to that block. The journal's
    /// header normally holds that copy. If the summary is too large for the header, this writes a block that has only summaries.
    pub fn repeat_large_summary(self: &Rc<Self>) {
        if self.summaries.borrow().needs_block() && self.is_ready() {
            self.submit(BlockBuilder::default(), Vec::new(), false);
        }
    }

    /// Starts the write of a journal block. Panics unless the ring file has space for it.
    pub fn submit(self: &Rc<Self>, mut block: BlockBuilder, ranges: BlockRanges, is_partial: bool) {
        self.context.disk().on_journaled(block.size_bytes());
        let (head, position) = self
            .summaries
            .borrow_mut()
            .place(&mut block, &mut self.ring.borrow_mut());
        if !self.ring.borrow().has_room() {
            self.context.metrics().count(Counter::JournalFull, 1);
        }
        for (partition, range) in &ranges {
            partition.on_journaled(head.sequence, range.end.mark.offset);
        }
        let chunk = block.encode(head, self.context.pool());
        let positions = position.0..position.0 + chunk.padded_len() as u64;
        let file_bytes = self.space.borrow().allocated_end();
        let zero_bytes = self
            .zero_fill
            .borrow_mut()
            .after_block(positions, file_bytes);
        let mut in_flight = self.in_flight.borrow_mut();
        assert!(
            in_flight.iter().all(|block| !block.has_zeros),
            "zeros must not overwrite a block"
        );
        in_flight.push_back(InFlight {
            ranges,
            is_partial,
            has_zeros: zero_bytes > 0,
            is_done: false,
        });
        drop(in_flight);
        let (journal, chunk) = (self.clone(), self.with_zeros(chunk, zero_bytes));
        if Planted::AckBeforeWrite.is_here() {
            self.on_written(head.sequence);
        }
        executor::spawn_local(async move {
            let written = journal.write(&chunk, position).await;
            if written.is_ok() && !Planted::AckBeforeWrite.is_here() {
                journal.on_written(head.sequence);
            }
        })
        .detach();
        self.allocate_ahead();
    }

    fn allocate_ahead(self: &Rc<Self>) {
        let Some(range) = (self.space.borrow_mut()).begin_allocation(&self.ring.borrow()) else {
            return;
        };
        let journal = self.clone();
        executor::spawn_local(async move {
            let new_end = match journal.file.allocate(range.clone()).await {
                Ok(()) => Some(range.end),
                Err(error) if error.shortage().is_some() => None,
                Err(error) => return drop(journal.fail(&error)),
            };
            (journal.space.borrow_mut()).end_allocation(new_end, &mut journal.ring.borrow_mut());
            journal.queue.wake();
            journal.changes.notify();
        })
        .detach();
    }

    fn with_zeros(&self, block: Chunk, zero_bytes: usize) -> Chunk {
        if zero_bytes == 0 {
            return block;
        }
        let size_bytes = block.padded_len() + zero_bytes;
        let mut chunk = self.context.pool().take(size_bytes);
        chunk.append(block.bytes());
        chunk.append(&vec![0; size_bytes - block.len()]);
        chunk.freeze()
    }

    fn on_written(&self, sequence: BlockSequence) {
        let (mut in_flight, mut ring) = (self.in_flight.borrow_mut(), self.ring.borrow_mut());
        in_flight[(sequence.0 - ring.progress().written_below.0) as usize].is_done = true;
        while let Some(first) = in_flight.front_mut().filter(|first| first.is_done) {
            self.written.borrow_mut().append(&mut first.ranges);
            in_flight.pop_front();
            ring.on_written();
        }
        self.queue.wake();
        self.changes.notify();
    }

    /// Notes how many blocks were stored so far in the ack buffer (a file in the page cache). The journal's next header records that number, so
    /// that recovery can detect an ack buffer file that has lost its newest blocks.
    pub fn report_buffered(&self, below: BlockSequence) {
        if self.ring.borrow().buffered_below() != below {
            self.ring.borrow_mut().set_buffered_below(below);
            self.changes.notify();
        }
    }

    /// Returns the partitions and log byte ranges whose journal writes have completed since the last call, in order.
    pub fn take_written(&self) -> BlockRanges {
        self.written.take()
    }

    /// Syncs the journal if needed. Completes when the blocks below `end`, which must already be written, survive a power loss.
    pub async fn sync(&self, end: BlockSequence) -> Result<(), WriteError> {
        let is_synced = || self.ring.borrow().progress().synced_below >= end;
        if is_synced() {
            return Ok(());
        }
        self.sync_unless(is_synced).await
    }

    /// Runs an fdatasync that starts after this call.
    pub async fn sync_now(&self) -> Result<(), WriteError> {
        self.sync_unless(|| false).await
    }

    /// Syncs the journal file, unless `is_synced` holds once earlier syncs have finished. One fdatasync runs at a time, and none after a failure.
    async fn sync_unless(&self, is_synced: impl Fn() -> bool) -> Result<(), WriteError> {
        let _lock = self.syncs.take().await;
        self.context.check_online()?;
        if is_synced() {
            return Ok(());
        }
        let end = self.ring.borrow().progress().written_below;
        self.zero_fill.borrow_mut().on_sync();
        let started = self.context.clock().monotonic();
        let sync = self.context.disk_activity().sync(self.file.fdatasync());
        sync.await.map_err(|error| self.fail(&error))?;
        let took = self.context.clock().monotonic().since(started);
        self.context
            .metrics()
            .record_fdatasync(took.as_nanos() as u64);
        self.ring.borrow_mut().on_synced(end);
        Ok(())
    }

    /// Completes when no journal entry of the closed partition `id` can be replayed any more. Unless its entries are already freed, this writes
    /// and syncs a revoke entry. The partition's log must already be in synced segments, unless the partition is being deleted.
    pub async fn revoke(
        self: &Rc<Self>,
        id: TopicPartition,
        last_block: Option<BlockSequence>,
    ) -> Result<(), WriteError> {
        let is_live = |ring: &Ring| last_block >= Some(ring.tail().sequence);
        self.until(|ring| self.has_room() || !is_live(ring)).await?;
        if !is_live(&self.ring()) || Planted::RevokeSkipped.is_here() {
            return Ok(());
        }
        let mut block = BlockBuilder::default();
        block.revoke(id);
        self.submit(block, Vec::new(), false);
        let end = self.ring().head().sequence;
        self.until(|ring| ring.progress().written_below >= end)
            .await?;
        self.sync(end).await
    }

    /// Writes and syncs the journal's header, which frees the blocks before `tail`. Their bytes must be in synced segments. Calls must not overlap.
    pub async fn store_header(&self, tail: RingPlace) -> Result<(), WriteError> {
        self.until(|ring| ring.progress().written_below >= tail.sequence)
            .await?;
        let (page, position) = self.next_header(tail);
        self.write(&page, position).await?;
        self.sync_now().await?;
        self.ring.borrow_mut().on_freed(tail);
        self.queue.wake();
        self.changes.notify();
        Ok(())
    }

    /// Writes a header that frees nothing, and syncs it when the journal next changes, or after
    /// `sync_delay`. A new block then shares that sync. Calls must not overlap with other headers.
    pub async fn store_progress(&self, sync_delay: Duration) -> Result<(), WriteError> {
        self.context.check_online()?;
        let before = self.ring();
        let (page, position) = self.next_header(before.tail());
        self.write(&page, position).await?;
        let written_below = self.ring().progress().written_below;
        let has_changed = |ring: &Ring| {
            ring.progress().written_below > before.progress().written_below
                || ring.buffered_below() > before.buffered_below()
                || self.context.is_stopping()
        };
        let _elapsed = executor::timeout(sync_delay, self.until(has_changed)).await;
        // A sync that covers a later block began after the header was written.
        self.sync_unless(|| self.ring.borrow().progress().synced_below > written_below)
            .await
    }

    /// Writes a header whose only news is the ack buffer's block count. That needs no sync, because recovery ignores the count after a power
    /// loss. Calls must not overlap with each other or with `store_header`.
    pub async fn store_buffered_count(&self) -> Result<(), WriteError> {
        self.context.check_online()?;
        let (page, position) = self.next_header(self.ring().tail());
        ring::reuse_header_slot(&mut self.ring.borrow_mut());
        self.write(&page, position).await
    }

    fn next_header(&self, tail: RingPlace) -> (Chunk, FilePosition) {
        let (summaries, mut bytes) = (self.summaries.borrow(), Vec::new());
        let position = summaries.put_header(&mut self.ring.borrow_mut(), tail, &mut bytes);
        let mut page = self.context.pool().take(bytes.len());
        page.append(&bytes);
        (page.freeze(), position)
    }

    /// Closes the journal. All its blocks must have been freed, and it must get no more entries.
    pub async fn close(&self) -> Result<(), WriteError> {
        let Some(in_use) = self.in_use.take() else {
            return Ok(());
        };
        let ended = blocking::run(move || in_use.end()).await;
        ended.map_err(|error| WriteError::Checkpoint(error.into()))
    }

    /// Completes when `condition` holds, or fails when the log directory is offline.
    pub async fn until(&self, condition: impl Fn(&Ring) -> bool) -> Result<(), WriteError> {
        loop {
            let changed = self.changes.wait();
            self.context.check_online()?;
            if condition(&self.ring.borrow()) {
                return Ok(());
            }
            changed.await;
        }
    }

    /// Wakes the tasks in `until`, because the log directory is offline or the shard stops.
    pub fn wake(&self) {
        self.changes.notify();
    }

    async fn write(&self, chunk: &Chunk, position: FilePosition) -> Result<(), WriteError> {
        let started = self.context.clock().monotonic();
        let activity = self.context.disk_activity();
        while let Err(error) = activity.write(self.file.write(chunk, position)).await {
            match error.shortage() {
                _ if Planted::FailedWriteAcknowledged.is_here() => break,
                Some(Shortage::Descriptors | Shortage::Memory | Shortage::Busy) => {
                    self.context.metrics().count(Counter::ShortageRetries, 1);
                    executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
                }
                // The block's space is allocated, so a lack of space is a fault of the file system.
                Some(Shortage::Space) | None => return Err(self.fail(&error)),
            }
        }
        let (metrics, size_bytes) = (self.context.metrics(), chunk.padded_len());
        let now = self.context.clock().monotonic();
        let took = now.since(started);
        self.context.disk().on_write_completed(took, now);
        metrics.record_disk_write(size_bytes, took.as_nanos() as u64);
        metrics.count(Counter::JournalWrites, 1);
        metrics.count(Counter::JournalWriteBytes, size_bytes as u64);
        Ok(())
    }

    /// Takes the log directory offline, and fails the acks of the blocks in flight. Other pending acks fail at the shard's next tick.
    fn fail(&self, error: &DiskError) -> WriteError {
        let why = self.context.fail(error);
        self.wake();
        for (partition, _) in self
            .in_flight
            .borrow()
            .iter()
            .flat_map(|block| &block.ranges)
        {
            partition.report_failure(why.clone());
        }
        why
    }
}
