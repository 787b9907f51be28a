//! The flush task. At the end of each event-loop iteration, it sends the newly appended bytes of each partition on their [`Route`].
//!
//! An iteration consists of the core's tasks that were runnable when the first of them appended a batch. On every route, the new bytes are
//! sent to followers at the same time.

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
use crate::route::{Rings, Route};
use crate::segment_writer::SegmentWriter;
use crate::syncer::Syncer;
use crate::write_back::{Next, WriteBack};
use corelog_base::model::limits::SECTOR_BYTES;
use corelog_io::executor;
use corelog_io::reached::Reached;
use corelog_storage::appender::Urgency;
use corelog_storage::journal::block::BlockBuilder;
use corelog_storage::journal::entry::ENTRY_HEAD_BYTES;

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
        self.activity.forget(partition);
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
        let mut dirty = Vec::new();
        loop {
            self.queue.next(&mut dirty).await;
            self.acknowledge_journaled();
            for partition in dirty
                .drain(..)
                .filter(|partition| partition.check_usable().is_ok())
            {
                self.visit(&partition);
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
            if !partition.replica().log().is_all_durable()
                && self.route(partition) == Route::AckBuffer
            {
                self.queue.add(partition);
            }
        }
        self.syncer.sync_ahead(now, false);
    }

    fn visit(self: &Rc<Self>, partition: &Rc<OpenPartition>) {
        let route = self.route(partition);
        if let (Route::AckBuffer, Some(buffering)) = (route, &self.buffering) {
            if partition.replica().log().is_journal_due() {
                self.unjournaled.add(partition);
            }
            if !partition.replica().log().is_all_durable() {
                buffering.add(partition);
                partition.report_writing();
            }
        } else if uncovered_bytes(partition) > 0 {
            self.caching.request_mark(partition);
            if let Some(bypass_bytes) = self.divert(partition, route) {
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

    fn route(&self, partition: &OpenPartition) -> Route {
        let rings = match (&self.journal, &self.buffering) {
            (None, _) => Rings::None,
            (Some(_), None) => Rings::Journal,
            (Some(_), Some(_)) => Rings::JournalAndAckBuffer,
        };
        Route::of(partition, &self.context, rings)
    }

    /// Sends the unwritten bytes on their way if `route` avoids the journal. Otherwise returns the size from which they bypass the journal.
    fn divert(&self, partition: &Rc<OpenPartition>, route: Route) -> Option<u64> {
        let factor = match route {
            Route::Memory => {
                self.uncached.add(partition);
                return None;
            }
            Route::Segment => {
                partition
                    .replica_mut()
                    .log_mut()
                    .write_back(Urgency::Awaited);
                return None;
            }
            Route::Journal { bypass_factor } => bypass_factor,
            Route::AckBuffer => 1,
        };
        let configured_bytes = self.context.config().journal_bypass_bytes;
        Some(
            configured_bytes
                .saturating_mul(factor)
                .min(self.entry_bytes_max),
        )
    }

    /// Acknowledges the bytes of the waiting `write.caching` partitions from memory, until a limit on unwritten bytes is reached (`may_cache`).
    fn cache_waiting(self: &Rc<Self>) {
        while let Some(partition) = self.uncached.first() {
            if partition.check_usable().is_ok() && uncovered_bytes(&partition) > 0 {
                if self.route(&partition) != Route::Memory {
                    self.queue.add(&partition);
                } else if self.write_back.may_cache(self.context.disk().share()) {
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
            if is_usable
                && new_bytes > 0
                && let Some(bypass_bytes) = self.divert(&partition, self.route(&partition))
            {
                let journal = self.journal.as_ref();
                let Some(journal) =
                    journal.filter(|journal| journal.is_ready() && self.write_back.has_memory())
                else {
                    break;
                };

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

fn uncovered_bytes(partition: &OpenPartition) -> u64 {
    partition.replica().log().uncovered_bytes()
}

fn next_urgency(partition: &OpenPartition) -> Option<Urgency> {
    partition.check_usable().ok()?;
    partition.replica().log().next_urgency()
}
