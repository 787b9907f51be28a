//! Frees the journal. Once enough of the ring is used, a round moves everything in it into synced segments, while the rest fills.
//!
//! ```text
//! note the ring's head
//!   -> write back the partitions with entries, a group at a time
//!     -> sync their segments: one fdatasync each, or one syncfs if there are many
//!       -> write and sync a ring header whose tail is that head
//! ```

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use crate::context::WriterContext;
use crate::error::WriteError;
use crate::journal::{Journal, is_short_of_space};
use crate::partition::OpenPartition;
use crate::queue::WriteQueue;
use crate::syncer::Syncer;
use crate::write_back::WriteBack;
use corelog_base::model::Offset;
use corelog_io::executor;
use corelog_io::fifo_lock::FifoLock;
use corelog_io::planted::Planted;
use corelog_storage::appender::Urgency;
use corelog_storage::journal::ring::{BlockSequence, Ring, RingProgress};

/// After this time the ring's header reports the newest blocks as written. Until then, replay takes their loss for a torn tail.
const HEADER_INTERVAL: Duration = Duration::from_secs(1);

/// A round starts when the ring holds this much, plus `ROUND_BYTES_PER_PARTITION` for each partition with entries, or is half full. A round
/// costs one write for each partition, so many partitions need long rounds. Short rounds leave less to replay after a crash.
const ROUND_BYTES_MIN: u64 = 128 * 1024 * 1024;
const ROUND_BYTES_PER_PARTITION: u64 = 256 * 1024;

/// The most write-backs that a round queues at a time. The round's other partitions continue to gather bytes meanwhile.
const WRITE_BACKS_QUEUED_MAX: usize = 64;

/// What a header says about the ring's blocks, and about those of the ack buffer.
type Reported = (RingProgress, BlockSequence);

fn to_report(ring: &Ring) -> Reported {
    (ring.progress(), ring.buffered_below())
}

pub struct Reclaimer {
    context: Rc<WriterContext>,
    journal: Rc<Journal>,
    queue: Rc<WriteQueue>,
    write_back: Rc<WriteBack>,
    syncer: Rc<Syncer>,
    headers: FifoLock,
}

impl Reclaimer {
    pub fn new(
        context: &Rc<WriterContext>,
        journal: &Rc<Journal>,
        queue: &Rc<WriteQueue>,
        write_back: &Rc<WriteBack>,
        syncer: &Rc<Syncer>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            journal: journal.clone(),
            queue: queue.clone(),
            write_back: write_back.clone(),
            syncer: syncer.clone(),
            headers: FifoLock::default(),
        })
    }

    /// Runs until the log directory goes offline.
    pub async fn run(self: Rc<Self>) {
        let mut reported = Reported::default();
        while let Ok(progress) = self.step(reported).await {
            reported = progress;
        }
        self.journal.on_offline();
    }

    /// Waits until there is more to report than `reported`, and stores a header. Returns what that header reports at least.
    async fn step(&self, reported: Reported) -> Result<Reported, WriteError> {
        let is_due = |ring: &Ring| {
            ring.used_bytes() >= round_bytes(ring.size_bytes(), self.write_back.journaled_count())
        };
        let has_news = |ring: &Ring| to_report(ring) != reported || is_due(ring);
        self.journal.until(has_news).await?;
        let filled = executor::timeout(self.header_wait(), self.journal.until(is_due)).await;
        let progress = to_report(&self.journal.ring());
        if filled.is_ok() {
            self.reclaim().await?;
        } else {
            self.journal.repeat_large_summary();
            let _lock = self.headers.take().await;
            self.journal
                .store_header(self.journal.ring().tail())
                .await?;
        }
        Ok(progress)
    }

    fn header_wait(&self) -> Duration {
        let now = self.context.clock().monotonic();
        self.context.disk().shared_wait(HEADER_INTERVAL, now)
    }

    /// Empties the ring for a clean stop. The flusher must not use the journal any more.
    pub async fn close(&self) -> Result<(), WriteError> {
        self.reclaim().await?;
        self.journal.close().await
    }

    async fn reclaim(&self) -> Result<(), WriteError> {
        let _lock = self.headers.take().await;
        let (head, partitions) = (self.journal.ring().head(), self.write_back.take_journaled());
        let moved = async {
            let mut written = Vec::with_capacity(partitions.len());
            for group in partitions.chunks(WRITE_BACKS_QUEUED_MAX) {
                written.extend(self.move_to_segments(group).await);
            }
            written
        };
        let written = self.with_headers(moved).await?;
        if self.context.disk().is_limited() && !self.context.is_stopping() {
            // The other shards sync then too.
            let is_urgent = self.journal.until(is_short_of_space);
            let _elapsed = executor::timeout(self.header_wait(), is_urgent).await;
        }
        if !Planted::JournalFreedEarly.is_here() {
            self.syncer.sync_many_segments(&written).await;
        }
        for (partition, end) in &written {
            partition.assert_synced(*end, "a freed journal entry");
        }
        // This fails if an error above has taken the log directory offline.
        self.journal.store_header(head).await
    }

    /// Completes `work`, and meanwhile keeps reporting new blocks in the header. The caller holds `headers`.
    async fn with_headers<T>(&self, work: impl Future<Output = T>) -> Result<T, WriteError> {
        let (mut work, mut reported_below) = (pin!(work), None);
        loop {
            if let Ok(result) = executor::timeout(self.header_wait(), work.as_mut()).await {
                return Ok(result);
            }
            let ring = self.journal.ring();
            // Headers without news would count as progress of a disk whose segment writes hang.
            let written_below = Some(ring.progress().written_below);
            if std::mem::replace(&mut reported_below, written_below) != written_below {
                self.journal.store_header(ring.tail()).await?;
            }
        }
    }

    /// Returns the offset up to which each partition's segments hold its log. A partition that is closed meanwhile needs nothing: it was
    /// deleted, or synced for a truncation.
    async fn move_to_segments(
        &self,
        group: &[Rc<OpenPartition>],
    ) -> Vec<(Rc<OpenPartition>, Offset)> {
        let mut ends = Vec::with_capacity(group.len());
        for partition in group {
            let end = partition.replica().log().end().offset;
            ends.push((partition.clone(), end));
            self.queue.write_back(partition, Urgency::Background);
        }
        for (partition, end) in &ends {
            let _closed = partition.until_in_segment(*end).await;
        }
        ends
    }
}

/// The used size of the ring at which a round starts.
fn round_bytes(ring_bytes: u64, partition_count: usize) -> u64 {
    (ROUND_BYTES_MIN + ROUND_BYTES_PER_PARTITION * partition_count as u64).min(ring_bytes / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_grows_with_its_partitions_up_to_half_of_the_ring() {
        const MIB: u64 = 1024 * 1024;
        assert_eq!(round_bytes(1024 * MIB, 4), 129 * MIB);
        assert_eq!(round_bytes(1024 * MIB, 5_000), 512 * MIB);
        assert_eq!(round_bytes(MIB, 1), MIB / 2);
    }
}
