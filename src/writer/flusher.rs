//! The flush task. At the end of each event-loop iteration, it decides how the newly appended bytes of each partition become durable:
//!
//! ```text
//! by default                     the ack buffer (see `buffering`); the journal or the segment is written later
//! otherwise, few bytes           one journal block for all partitions; the segment is written later, in large writes
//! >= log.journal.bypass.bytes    whole pages go to the segment, and only the partial last page goes to the journal
//! write.caching=true             they count as durable in memory; the segment is written later
//! no journal, or stopping        everything goes to the segment now
//! ```
//!
//! The ack buffer is a file in the page cache, and the journal is the shard's write-ahead log. An iteration consists of the core's tasks that
//! were runnable when the first of them appended a batch. In all cases, the new bytes are sent to followers at the same time.

use std::cell::Cell;
use std::rc::Rc;

use crate::activity::Activity;
use crate::append_memory::AppendMemory;
use crate::buffering::Buffering;
use crate::caching::Caching;
use crate::context::WriterContext;
use crate::disk_limit::CREDIT_RECHECK;
use crate::journal::{Journal, is_nearly_full};
use crate::list::PartitionList;
use crate::partition::OpenPartition;
use crate::partition::places::ListKind;
use crate::queue::WriteQueue;
use crate::segment_writer::SegmentWriter;
use crate::syncer::Syncer;
use crate::write_back::{Next, WriteBack};
use corelog_base::model::limits::SECTOR_BYTES;
use corelog_io::executor;
use corelog_io::reached::Reached;
use corelog_storage::appender::Urgency;
use corelog_storage::journal::block::{BlockBuilder, ENTRY_HEAD_BYTES};

/// Multiplies `log.journal.bypass.bytes` for a partition whose ack waits for a sync. A write that bypasses the journal then needs its own
/// fdatasync, so the journal is cheaper up to a larger size.
const SYNCED_BYPASS_FACTOR: u64 = 8;

pub struct Flusher {
    context: Rc<WriterContext>,
    queue: Rc<WriteQueue>,
    journal: Option<Rc<Journal>>,
    buffering: Option<Buffering>,
    write_back: Rc<WriteBack>,
    caching: Rc<Caching>,
    segments: Rc<SegmentWriter>,
    syncer: Rc<Syncer>,
    activity: Rc<Activity>,
    memory: Rc<AppendMemory>,
    /// Partitions whose newest bytes wait to enter the journal, oldest first. The journal is busy or full, or the write-back memory is used up.
    unjournaled: PartitionList,
    /// Partitions with `write.caching` whose newest bytes wait to be acknowledged until more of the earlier bytes are on disk, oldest first.
    uncached: PartitionList,
    /// Caps the size from which new bytes skip the journal (`log.journal.bypass.bytes`), so that every journal entry fits into a block.
    entry_bytes_max: u64,
    /// Whether a timer is running that will wake the flush task to retry the delayed background segment writes.
    has_recheck: Cell<bool>,
}

/// The parts that a [`Flusher`] uses.
pub struct FlusherParts {
    pub queue: Rc<WriteQueue>,
    pub journal: Option<Rc<Journal>>,
    pub buffering: Option<Buffering>,
    pub write_back: Rc<WriteBack>,
    pub memory: Rc<AppendMemory>,
    pub caching: Rc<Caching>,
    pub segments: Rc<SegmentWriter>,
    pub syncer: Rc<Syncer>,
    pub activity: Rc<Activity>,
}

impl Flusher {
    pub fn new(context: &Rc<WriterContext>, parts: FlusherParts) -> Rc<Self> {
        let block_bytes_max = parts
            .journal
            .as_ref()
            .map(|journal| journal.ring().block_bytes_max());
        let entry_bytes_max = block_bytes_max.map_or(u64::MAX, |bytes| bytes as u64 / 2);
        Rc::new(Self {
            memory: parts.memory,
            context: context.clone(),
            queue: parts.queue,
            journal: parts.journal,
            buffering: parts.buffering,
            write_back: parts.write_back,
            caching: parts.caching,
            segments: parts.segments,
            syncer: parts.syncer,
            activity: parts.activity,
            unjournaled: PartitionList::new(ListKind::Unjournaled),
            uncached: PartitionList::new(ListKind::Uncached),
            entry_bytes_max,
            has_recheck: Cell::new(false),
        })
    }

    /// Queues a partition that has new bytes to write.
    pub fn mark_dirty(&self, partition: &Rc<OpenPartition>) {
        self.activity.mark_active(partition);
        self.queue.add(partition);
        partition.assert_invariants();
    }

    /// Cancels all scheduled writes and syncs of a closed partition.
    pub fn forget(&self, partition: &OpenPartition) {
        self.activity.set_inactive(partition);
        self.syncer.unschedule(partition);
        self.caching.unschedule(partition);
        if let Some(buffering) = &self.buffering {
            buffering.forget(partition);
        }
        self.write_back.forget(partition);
        self.queue.wake();
    }

    /// Runs as long as the writer does.
    pub async fn run(self: Rc<Self>) {
        loop {
            let dirty = self.queue.next().await;
            self.acknowledge_journaled();
            for partition in dirty
                .iter()
                .filter(|partition| partition.check_usable().is_ok())
            {
                self.visit(partition);
            }
            if let Some(buffering) = &self.buffering {
                buffering.store_waiting();
            }
            self.journal_waiting();
            self.cache_waiting();
            self.start_background_writes();
            self.memory.on_counted();
        }
    }

    fn acknowledge_journaled(&self) {
        let written = self.journal.as_ref().map(|journal| journal.take_written());
        let Some(written) = written.filter(|written| !written.is_empty()) else {
            return;
        };
        let now = self.context.clock().monotonic();
        for (partition, range) in written
            .iter()
            .filter(|(partition, _)| !partition.is_closed())
        {
            partition.replica_mut().log_mut().on_journaled(*range);
            let size_bytes = range.end.bytes - range.start_bytes;
            self.syncer.on_written(partition, size_bytes as usize, now);
            // Queue the partition again: its newer bytes may have had to wait for this journal write, and can now be copied into the ack buffer.
            if self.buffering_of(partition).is_some() && !partition.replica().log().is_all_durable()
            {
                self.queue.add(partition);
            }
        }
        self.syncer.sync_ahead(now, false);
    }

    fn visit(self: &Rc<Self>, partition: &Rc<OpenPartition>) {
        if let Some(buffering) = self.buffering_of(partition) {
            if partition.replica().log().is_journal_due() {
                self.unjournaled.add(partition);
            }
            if !partition.replica().log().is_all_durable() {
                buffering.add(partition);
                partition.report_writing();
            }
        } else if uncovered_bytes(partition) > 0 {
            if !self.avoids_journal(partition) {
                let bypass_bytes = self.bypass_bytes(partition);
                partition
                    .replica_mut()
                    .log_mut()
                    .bypass_full_chunks(bypass_bytes);
                self.unjournaled.add(partition);
            }
            partition.report_writing();
        } else if !partition.replica().log().is_all_durable() {
            // A checkpoint or a roll has already requested the segment write of the new bytes. Report them anyway, so that followers get them.
            partition.report_writing();
        }
        self.start_awaited_writes(partition);
    }

    /// The component that copies appends into the ack buffer. `None` if this partition may not use that buffer now.
    fn buffering_of(&self, partition: &OpenPartition) -> Option<&Buffering> {
        self.buffering
            .as_ref()
            .filter(|buffering| buffering.applies_to(partition))
    }

    /// The partition bypasses the journal if it has at least this many new bytes.
    fn bypass_bytes(&self, partition: &OpenPartition) -> u64 {
        let factor = if partition.replica().syncs_next_ack() {
            SYNCED_BYPASS_FACTOR
        } else {
            1
        };
        let configured_bytes = self.context.config().journal_bypass_bytes;
        configured_bytes
            .saturating_mul(factor)
            .min(self.entry_bytes_max)
    }

    fn is_cached(&self, partition: &Rc<OpenPartition>) -> bool {
        !self.context.is_stopping() && self.caching.applies_to(partition)
    }

    /// Routes the partition's new bytes to write caching or straight to their segment, if either applies. Returns false if they need the journal.
    fn avoids_journal(&self, partition: &Rc<OpenPartition>) -> bool {
        if self.is_cached(partition) {
            self.uncached.add(partition);
        } else if self.context.is_stopping()
            || self.journal.is_none()
            || transaction_follows_cached(partition)
        {
            let mut replica = partition.replica_mut();
            replica.log_mut().write_back(Urgency::Awaited);
        } else {
            return false;
        }
        true
    }

    /// Acknowledges the bytes of the waiting `write.caching` partitions from memory, until a limit on unwritten bytes is reached (`may_cache`).
    fn cache_waiting(self: &Rc<Self>) {
        while let Some(partition) = self.uncached.first() {
            if partition.check_usable().is_ok() && uncovered_bytes(&partition) > 0 {
                if !self.is_cached(&partition) {
                    self.queue.add(&partition);
                } else if self.write_back.may_cache() {
                    self.caching.cache(&partition);
                    self.syncer.advance(&partition);
                    self.start_awaited_writes(&partition);
                } else {
                    break;
                }
            }
            self.uncached.pop();
        }
    }

    /// Writes the waiting partitions' new bytes in journal blocks, as far as the journal and the write-back memory allow.
    fn journal_waiting(self: &Rc<Self>) {
        let (mut block, mut ranges) = (BlockBuilder::default(), Vec::new());
        while let Some(partition) = self.unjournaled.first() {
            let new_bytes = uncovered_bytes(&partition);
            let is_usable = partition.check_usable().is_ok();
            if is_usable && new_bytes > 0 && !self.avoids_journal(&partition) {
                let journal = self.journal.as_ref();
                let Some(journal) =
                    journal.filter(|journal| journal.is_ready() && self.write_back.has_memory())
                else {
                    break;
                };
                let bypass_bytes = self.bypass_bytes(&partition);
                let part_bytes_max = new_bytes.min(bypass_bytes) + SECTOR_BYTES;
                let entry_bytes = ENTRY_HEAD_BYTES + part_bytes_max as usize;
                if block.size_bytes() + entry_bytes > journal.block_bytes_max() {
                    journal.submit(
                        std::mem::take(&mut block),
                        std::mem::take(&mut ranges),
                        false,
                    );
                    continue;
                }
                // If the partition gets no entry, it must first wait for a segment write, whose completion queues the partition again.
                let mut replica = partition.replica_mut();
                let log = replica.log_mut();
                if let Some(range) = log.add_to_block(&mut block, partition.id(), bypass_bytes) {
                    ranges.push((partition.clone(), range));
                    self.write_back.on_journaled(&partition);
                }
            }
            self.unjournaled.pop();
            if is_usable {
                self.start_awaited_writes(&partition);
            }
        }
        if let Some(journal) = self.journal.as_ref().filter(|_| !block.is_empty()) {
            journal.submit(block, ranges, true);
        }
    }

    /// Starts the partition's segment writes that acks wait for. If its next write is a background one, puts it into the write-back queue.
    fn start_awaited_writes(self: &Rc<Self>, partition: &Rc<OpenPartition>) {
        loop {
            match next_urgency(partition) {
                Some(Urgency::Awaited) => self.start_write(partition, Urgency::Awaited),
                Some(Urgency::Background) => break self.write_back.enqueue(partition),
                None => break,
            }
        }
        self.write_back.recount(partition);
        partition.assert_invariants();
    }

    fn start_background_writes(self: &Rc<Self>) {
        while self.context.disk().admits_write_back()
            && !self.delays_write_back()
            && let Some(next) = self.write_back.next()
        {
            let partition = match next {
                Next::Ready(partition) => partition,
                Next::Oldest(partition) => {
                    let mut replica = partition.replica_mut();
                    replica.log_mut().write_back(Urgency::Background);
                    drop(replica);
                    partition
                }
            };
            // If there is no write to start, one is in flight. The completion of that write queues the partition again.
            if let Some(urgency) = next_urgency(&partition) {
                self.start_write(&partition, urgency);
                self.start_awaited_writes(&partition);
            }
        }
        if !self.write_back.has_backlog() {
            self.context.disk().on_write_back_drained();
        }
    }

    /// Whether background segment writes must wait because the disk is at its throughput limit. If so, the flush task runs again within
    /// `CREDIT_RECHECK`. They are never delayed if acks could soon block on the memory or the journal space that these writes free.
    fn delays_write_back(self: &Rc<Self>) -> bool {
        let has_space = |journal: &Rc<Journal>| !is_nearly_full(&journal.ring());
        let delays = self.write_back.has_backlog()
            && self.write_back.may_wait()
            && !self.context.is_stopping()
            && self.journal.as_ref().is_some_and(has_space)
            && self.context.disk().delays_write_back();
        if delays && !self.has_recheck.replace(true) {
            Reached::WriteBackDelayed.count();
            let flusher = self.clone();
            executor::spawn_local(async move {
                executor::sleep(CREDIT_RECHECK).await;
                flusher.has_recheck.set(false);
                flusher.queue.wake();
            })
            .detach();
        }
        delays
    }

    fn start_write(self: &Rc<Self>, partition: &Rc<OpenPartition>, urgency: Urgency) {
        let write = partition.replica_mut().log_mut().next_write();
        let write = write.expect("the log has announced a write");
        let size_bytes = write.chunk.padded_len();
        if urgency == Urgency::Background {
            self.context.disk().on_write_back_started(size_bytes);
        }
        let (flusher, partition) = (self.clone(), partition.clone());
        executor::spawn_local(async move {
            flusher.segments.perform(&partition, write, urgency).await;
            if urgency == Urgency::Background {
                flusher.context.disk().on_write_back_completed(size_bytes);
            }
            flusher.queue.add(&partition);
        })
        .detach();
    }
}

/// Whether transactional batches follow bytes that `write.caching` holds only in memory. They must then go straight to the segment: a journal
/// entry would not be durable until those earlier bytes are written, which may take `flush.ms`.
fn transaction_follows_cached(partition: &OpenPartition) -> bool {
    let replica = partition.replica();
    replica.has_unwritten_transactions() && replica.log().marks().has_cached_writes()
}

fn uncovered_bytes(partition: &OpenPartition) -> u64 {
    partition.replica().log().uncovered_bytes()
}

fn next_urgency(partition: &OpenPartition) -> Option<Urgency> {
    partition.check_usable().ok()?;
    partition.replica().log().next_urgency()
}
