//! Makes sure that bytes acknowledged from the ack buffer (a file in the page cache) are written to disk and synced within `flush.ms`.
//!
//! ```text
//! a partition's first byte enters the ack buffer
//!   -> 200 ms before flush.ms expires: write its bytes to the segment or, if they are few, to the journal (the write-ahead log)
//!     -> at the next 100 ms tick after that write: sync, together with the other partitions that are due
//! ```
//!
//! A busy partition writes only whole pages. Its newest bytes wait for the next flush, whose timer counts from their arrival.

use std::rc::Rc;
use std::time::Duration;

use crate::context::WriterContext;
use crate::partition::places::Deadline;
use crate::partition::{Flush, OpenPartition};
use crate::queue::WriteQueue;
use crate::schedule::Schedule;
use crate::syncer::{Syncer, flush_interval};
use corelog_io::clock::Monotonic;
use corelog_io::reached::Reached;

/// How long before `flush.ms` expires the flush starts. It is two 100 ms ticks: one starts the write, and the next one the sync. A topic
/// whose `flush.ms` is this short or shorter does not use the ack buffer.
pub const FLUSH_ALLOWANCE: Duration = Duration::from_millis(200);

/// A flush leaves out the partial last page only if that brings the next flush forward by at most this fraction (1/8) of its wait. More
/// frequent syncs would cost more than the padded page.
const EARLIER_FLUSH_DIVISOR: u32 = 8;

pub struct BufferFlush {
    context: Rc<WriterContext>,
    queue: Rc<WriteQueue>,
    syncer: Rc<Syncer>,
    due: Schedule,
}

impl BufferFlush {
    pub fn new(
        context: &Rc<WriterContext>,
        queue: &Rc<WriteQueue>,
        syncer: &Rc<Syncer>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            queue: queue.clone(),
            syncer: syncer.clone(),
            due: Schedule::new(Deadline::BufferFlush),
        })
    }

    /// Called when the partition has new bytes in the ack buffer. Starts its `flush.ms` timer, unless that is already running.
    pub fn on_buffered(&self, partition: &Rc<OpenPartition>, now: Monotonic) {
        if partition.places().due(Deadline::BufferFlush).is_none()
            && let Some(wait) = flush_wait(partition)
        {
            self.due.set(partition, self.due_at(now, wait));
        }
    }

    /// When the flush of bytes that entered the ack buffer at `arrived_at` must start.
    fn due_at(&self, arrived_at: Monotonic, wait: Duration) -> Monotonic {
        arrived_at + self.context.disk().shared_wait(wait, arrived_at)
    }

    /// Flushes the partitions whose `flush.ms` timer is due. Also flushes those that would otherwise be due before the first one's next flush,
    /// and those whose timer is half expired. So partitions with the same `flush.ms` share one journal write and one round of syncs.
    pub fn flush_due_partitions(&self) {
        let now = self.context.clock().monotonic();
        let Some((_, first)) = self.due.first().filter(|(due, _)| *due <= now) else {
            return;
        };
        let wait = |partition: &OpenPartition| flush_wait(partition).unwrap_or_default();
        let joins =
            |due, partition: &OpenPartition| due <= now + wait(&first).max(wait(partition) / 2);
        for partition in self.due.earliest(joins) {
            if let Some((start_bytes, next_due)) = self.deferrable_bytes(&partition, now) {
                self.flush_below(&partition, start_bytes);
                self.due.set(&partition, next_due);
                Reached::LastPageDeferred.count();
            } else {
                self.flush(&partition);
            }
        }
    }

    /// If the partition's partial last page can wait for the next flush: the position from which bytes can wait, and when that flush is due.
    fn deferrable_bytes(
        &self,
        partition: &OpenPartition,
        now: Monotonic,
    ) -> Option<(u64, Monotonic)> {
        let (arrival, wait) = (partition.newest_page().arrival()?, flush_wait(partition)?);
        let next_due = self.due_at(arrival.at, wait);
        (next_due >= now + (wait - wait / EARLIER_FLUSH_DIVISOR))
            .then_some((arrival.start_bytes, next_due))
    }

    /// Starts the disk write of the partition's bytes in the ack buffer. A sync follows.
    pub fn flush(&self, partition: &Rc<OpenPartition>) {
        let end_bytes = partition.replica().log().marks().buffered_bytes();
        self.flush_below(partition, end_bytes);
    }

    fn flush_below(&self, partition: &Rc<OpenPartition>, end_bytes: u64) {
        let now = self.context.clock().monotonic();
        let due = partition.places().due(Deadline::BufferFlush);
        self.due.remove(partition);
        if syncs_segment(partition) {
            // Write even a few bytes to the segment, and not to the journal: the segment needs a sync anyway, so that is cheaper.
            self.write_with_threshold(partition, end_bytes, 0);
        } else {
            self.write(partition, end_bytes);
        }
        partition.begin_flush(Flush {
            end_bytes,
            late_at: due.unwrap_or(now) + FLUSH_ALLOWANCE,
        });
        self.syncer.follow_flush(partition, now);
    }

    /// Requests the disk write of the partition's bytes that are in the ack buffer, up to byte position `end_bytes` of its log.
    pub fn write(&self, partition: &Rc<OpenPartition>, end_bytes: u64) {
        let threshold_bytes = self.context.config().journal_bypass_bytes;
        self.write_with_threshold(partition, end_bytes, threshold_bytes);
    }

    fn write_with_threshold(
        &self,
        partition: &Rc<OpenPartition>,
        end_bytes: u64,
        threshold_bytes: u64,
    ) {
        if partition
            .replica_mut()
            .log_mut()
            .flush_buffered(end_bytes, threshold_bytes)
        {
            self.queue.add(partition);
        }
    }

    pub fn unschedule(&self, partition: &OpenPartition) {
        self.due.remove(partition);
    }
}

/// Whether the partition has bytes in the ack buffer that are older than `flush.ms` and still not on disk. New acks for the partition must then
/// wait, so that a power loss cannot lose even more acknowledged records.
pub fn is_late(partition: &OpenPartition, now: impl FnOnce() -> Monotonic) -> bool {
    partition.flush().is_some_and(|flush| flush.late_at < now())
}

/// Whether the partition's next sync includes its segment, and not only the journal.
fn syncs_segment(partition: &OpenPartition) -> bool {
    let plan = partition.replica().log().marks().plan_sync();
    plan.segments.is_some()
}

fn flush_wait(partition: &OpenPartition) -> Option<Duration> {
    Some(flush_interval(partition)?.saturating_sub(FLUSH_ALLOWANCE))
}
