//! Makes sure that bytes acknowledged from the ack buffer (a file in the page cache) are written to disk and synced within `flush.ms`.
//!
//! ```text
//! a partition's first byte enters the ack buffer
//!   -> 200 ms before flush.ms expires: write its bytes to the segment or, if they are few, to the journal (the write-ahead log)
//!     -> at the next 100 ms tick after that write: sync, together with the other partitions that are due
//! ```

use std::rc::Rc;
use std::time::Duration;

use crate::context::WriterContext;
use crate::partition::places::Deadline;
use crate::partition::{Flush, OpenPartition};
use crate::queue::WriteQueue;
use crate::schedule::Schedule;
use crate::syncer::{Syncer, flush_interval};
use corelog_io::clock::Monotonic;

/// How long before `flush.ms` expires the flush starts. It is two 100 ms ticks: one starts the write, and the next one the sync. A topic
/// whose `flush.ms` is this short or shorter does not use the ack buffer.
pub const FLUSH_ALLOWANCE: Duration = Duration::from_millis(200);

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
    pub fn on_buffered(&self, partition: &Rc<OpenPartition>) {
        if partition.places().due(Deadline::BufferFlush).is_none()
            && let Some(wait) = flush_wait(partition)
        {
            let now = self.context.clock().monotonic();
            self.due
                .set(partition, now + self.context.disk().shared_wait(wait, now));
        }
    }

    /// Flushes the partitions whose `flush.ms` timer is due. Also flushes those whose timer is half expired, so that all share one round of syncs.
    pub fn flush_due_partitions(&self) {
        let now = self.context.clock().monotonic();
        if self.due.first().is_none_or(|(due, _)| due > now) {
            return;
        }
        let joins = |due, partition: &OpenPartition| {
            due <= now + flush_wait(partition).unwrap_or_default() / 2
        };
        for partition in self.due.earliest(joins) {
            self.flush(&partition);
        }
    }

    /// Starts the disk write of the partition's bytes in the ack buffer. A sync follows.
    pub fn flush(&self, partition: &Rc<OpenPartition>) {
        let now = self.context.clock().monotonic();
        let due = partition.places().due(Deadline::BufferFlush);
        self.due.remove(partition);
        let (end_bytes, syncs_segment) = {
            let replica = partition.replica();
            let marks = replica.log().marks();
            (marks.buffered_bytes(), marks.plan_sync().segments.is_some())
        };
        if syncs_segment {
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

fn flush_wait(partition: &OpenPartition) -> Option<Duration> {
    Some(flush_interval(partition)?.saturating_sub(FLUSH_ALLOWANCE))
}
