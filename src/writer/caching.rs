//! `write.caching`: marks the partitions that acknowledge from memory, and schedules the write of those bytes within `flush.ms`.

use std::rc::Rc;
use std::time::Duration;

use crate::context::WriterContext;
use crate::directory::DirectoryLock;
use crate::partition::CachingMark;
use crate::partition::OpenPartition;
use crate::partition::places::Deadline;
use crate::queue::WriteQueue;
use crate::schedule::Schedule;
use crate::syncer::flush_interval;

use corelog_io::executor;
use corelog_storage::appender::Urgency;
use corelog_storage::caching_mark;

/// The write of cached bytes is due this long before `flush.ms` expires, because the shard looks for due work only once per 100 ms tick.
const TICK_ALLOWANCE: Duration = Duration::from_millis(100);

pub struct Caching {
    context: Rc<WriterContext>,
    queue: Rc<WriteQueue>,
    due: Schedule,
}

impl Caching {
    pub fn new(context: &Rc<WriterContext>, queue: &Rc<WriteQueue>) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            queue: queue.clone(),
            due: Schedule::new(Deadline::WriteBack),
        })
    }

    /// Starts to create the caching mark if the topic needs it: the `write.caching` file that tells the next start that records may be lost.
    /// Nothing is acknowledged from memory until it exists.
    pub fn request_mark(&self, partition: &Rc<OpenPartition>) {
        if partition.caching_mark() == CachingMark::Absent
            && is_enabled(partition)
            && !self.context.is_stopping()
            && !partition.is_paced()
            && !partition.replica().has_unwritten_transactions()
        {
            partition.set_caching_mark(CachingMark::BeingCreated);
            executor::spawn_local(create_mark(self.context.clone(), partition.clone())).detach();
        }
    }

    /// Counts the partition's log as durable up to its end, although it is only in memory, and schedules its write within `flush.ms`.
    pub fn cache(&self, partition: &Rc<OpenPartition>) {
        partition.replica_mut().log_mut().cache_writes();
        if partition.places().due(Deadline::WriteBack).is_none()
            && let Some(interval) = flush_interval(partition)
        {
            let now = self.context.clock().monotonic();
            self.due
                .set(partition, now + interval.saturating_sub(TICK_ALLOWANCE));
        }
    }

    pub fn write_due_partitions(&self) {
        let now = self.context.clock().monotonic();
        for partition in self.due.earliest(|due, _| due <= now) {
            self.due.remove(&partition);
            self.queue.write_back(&partition, Urgency::Background);
        }
    }

    pub fn unschedule(&self, partition: &OpenPartition) {
        self.due.remove(partition);
    }
}

pub fn is_enabled(partition: &OpenPartition) -> bool {
    let config = partition.config();
    config.write_caching && config.flush_message_count != 1 && !partition.is_internal()
}

/// Whether the `write.caching` file exists, although all bytes that were acknowledged from memory are written.
pub fn is_mark_removable(partition: &OpenPartition) -> bool {
    partition.caching_mark() == CachingMark::Present
        && !partition.replica().log().marks().has_cached_writes()
}

async fn create_mark(context: Rc<WriterContext>, partition: Rc<OpenPartition>) {
    let lock = partition.directory().lock().await;
    // Do not create the file if the partition has gone idle meanwhile, because nothing would remove it before the next start.
    let is_wanted = !context.is_stopping() && partition.places().is_active();
    let is_created = match &lock {
        Some(lock) if is_wanted => lock.change(caching_mark::create).await.is_ok(),
        _ => false,
    };
    partition.set_caching_mark(if is_created {
        CachingMark::Present
    } else {
        CachingMark::Absent
    });
}

/// Removes the partition's `write.caching` file, unless acknowledged bytes are only in memory.
pub async fn remove_mark(partition: &OpenPartition, lock: &DirectoryLock) {
    if is_mark_removable(partition) {
        partition.set_caching_mark(CachingMark::Absent);
        if let Err(error) = lock.change(caching_mark::remove).await {
            tracing::warn!(%error, "the next start will treat this replica as if it had lost records");
        }
    }
}

pub fn may_have_mark(partition: &OpenPartition) -> bool {
    is_enabled(partition) || partition.caching_mark() != CachingMark::Absent
}
