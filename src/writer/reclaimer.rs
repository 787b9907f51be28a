//! Frees space in the journal (the shard's write-ahead log, in a circular file). Once enough of it is used, a reclaim round moves all its bytes
//! into synced segments, while new blocks fill the remaining space.
//!
//! ```text
//! note where the journal currently ends (its head)
//!   -> write the partitions that have journal entries to their segments, a group at a time
//!     -> sync those segments: one fdatasync each, or one syncfs if there are many
//!       -> write and sync a journal header that starts the journal (its tail) at the noted position
//! ```

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_lite::future;

use crate::context::WriterContext;
use crate::disk_share::DiskShare;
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

/// How often the journal's header is updated to record the newest blocks as written. If those blocks are damaged before that update, replay
/// treats them as an interrupted write, and reports no loss.
const HEADER_INTERVAL: Duration = Duration::from_secs(1);

/// Blocks that are synced already need one header, and others a second one after their sync. So the former can wait this much longer, and
/// recovery after a kill still knows of each block within two seconds.
const SYNCED_HEADER_DELAY: Duration = Duration::from_millis(500);

/// The header of synced blocks waits this long for the sync of the next block. Only a power loss can
/// drop it meanwhile, and with it the proof that the newest blocks were complete.
const SYNCED_HEADER_SYNC_DELAY: Duration = Duration::from_secs(5);

/// A reclaim round starts when the journal holds the shard's share of this, plus `ROUND_BYTES_PER_PARTITION` for each partition with entries,
/// or is half full.
/// A round costs one write for each partition, so many partitions need long rounds. Short rounds leave less to replay after a crash.
const ROUND_BYTES_PER_DISK: u64 = 256 * 1024 * 1024;
const ROUND_BYTES_PER_SHARD_MIN: u64 = 16 * 1024 * 1024;
const ROUND_BYTES_PER_SHARD_MAX: u64 = 128 * 1024 * 1024;
const ROUND_BYTES_PER_PARTITION: u64 = 256 * 1024;

/// The most partitions whose segment writes a reclaim round requests at a time. Its other partitions continue to accumulate bytes meanwhile.
const WRITE_BACKS_QUEUED_MAX: usize = 64;

/// What a journal header records: how far the journal's blocks are written and synced, and how many blocks were stored so far in the ack buffer
/// (a page-cache file of acknowledged, unwritten bytes).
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

    /// Keeps the journal's header current and frees journal space, until the log directory goes offline.
    pub async fn run(self: Rc<Self>) {
        let mut reported = Reported::default();
        while let Ok(progress) = self.step(reported).await {
            reported = progress;
        }
        self.journal.wake();
    }

    /// Waits until the journal has progressed beyond `reported`, and writes its header, after a reclaim round if one is due. Returns a lower
    /// bound on the progress that this header records.
    async fn step(&self, reported: Reported) -> Result<Reported, WriteError> {
        let is_due = |ring: &Ring| {
            let (share, count) = (
                self.context.disk().share(),
                self.write_back.journaled_count(),
            );
            ring.used_bytes() >= round_bytes(share, ring.size_bytes(), count)
        };
        let has_news = |ring: &Ring| to_report(ring) != reported || is_due(ring);
        self.journal.until(has_news).await?;
        let filled = async {
            let _offline = self.journal.until(is_due).await;
            true
        };
        let waited = async {
            match self.header_wait() {
                HEADER_INTERVAL => executor::sleep_at_most(HEADER_INTERVAL).await,
                shared => executor::sleep(shared).await,
            }
            if self.has_only_synced_news(reported) {
                executor::sleep_at_most(SYNCED_HEADER_DELAY).await;
            }
            false
        };
        let is_filled = future::or(filled, waited).await;
        let progress = to_report(&self.journal.ring());
        if is_filled {
            self.reclaim().await?;
        } else {
            self.journal.repeat_large_summary();
            let _lock = self.headers.take().await;
            let ring = self.journal.ring();
            if ring.progress() == reported.0 {
                self.journal.store_buffered_count().await?;
            } else if self.has_only_synced_news(reported) {
                (self.journal.store_progress(SYNCED_HEADER_SYNC_DELAY)).await?;
            } else {
                self.journal.store_header(ring.tail()).await?;
            }
        }
        Ok(progress)
    }

    /// False on a disk at its limit, where all shards sync at the same time.
    fn has_only_synced_news(&self, reported: Reported) -> bool {
        let (progress, buffered_below) = to_report(&self.journal.ring());
        progress.synced_below == progress.written_below
            && buffered_below == reported.1
            && !self.context.disk().is_limited()
    }

    fn header_wait(&self) -> Duration {
        let now = self.context.clock().monotonic();
        self.context.disk().shared_wait(HEADER_INTERVAL, now)
    }

    /// Empties and closes the journal for a clean stop. The flusher must not use the journal any more.
    pub async fn close(&self) -> Result<(), WriteError> {
        self.journal.wake();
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
            // On a disk at its throughput limit, delay the syncs until all shards sync together, unless the journal runs short of space first.
            let is_urgent = self.journal.until(is_short_of_space);
            let _elapsed = executor::timeout(self.header_wait(), is_urgent).await;
        }
        if !Planted::JournalFreedEarly.is_here() {
            self.syncer.sync_many_segments(&written).await;
        }
        for (partition, end) in &written {
            partition.assert_synced(*end, "a freed journal entry");
        }
        // Free the journal's blocks. This fails, and frees nothing, if an error above has taken the log directory offline.
        self.journal.store_header(head).await
    }

    /// Runs `work`, and meanwhile keeps recording newly written blocks in the journal's header. The caller must hold the `headers` lock.
    async fn with_headers<T>(&self, work: impl Future<Output = T>) -> Result<T, WriteError> {
        let (mut work, mut reported_below) = (pin!(work), None);
        loop {
            if let Ok(result) = executor::timeout(self.header_wait(), work.as_mut()).await {
                return Ok(result);
            }
            let ring = self.journal.ring();
            // Write the header only if there are new blocks. The watchdog takes any completed write for progress, so needless header writes
            // would hide that the segment writes hang.
            let written_below = Some(ring.progress().written_below);
            if std::mem::replace(&mut reported_below, written_below) != written_below {
                self.journal.store_header(ring.tail()).await?;
            }
        }
    }

    /// Writes the logs of `group` to their segments, and returns the offset that each has reached there. A partition that is closed meanwhile
    /// needs nothing more: it was deleted, or synced for a truncation.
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

/// How many bytes of the journal must be in use for a reclaim round to start.
fn round_bytes(share: &DiskShare, ring_bytes: u64, partition_count: usize) -> u64 {
    let share_bytes = share
        .of(ROUND_BYTES_PER_DISK)
        .clamp(ROUND_BYTES_PER_SHARD_MIN, ROUND_BYTES_PER_SHARD_MAX);
    (share_bytes + ROUND_BYTES_PER_PARTITION * partition_count as u64).min(ring_bytes / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_io::clock::Monotonic;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn a_round_grows_with_its_partitions_up_to_half_of_the_ring() {
        let share = DiskShare::new(2, Monotonic::ZERO);
        assert_eq!(round_bytes(&share, 1024 * MIB, 4), 129 * MIB);
        assert_eq!(round_bytes(&share, 1024 * MIB, 5_000), 512 * MIB);
        assert_eq!(round_bytes(&share, MIB, 1), MIB / 2);
    }

    #[test]
    fn many_busy_shards_leave_as_little_to_replay_as_two() {
        let even = DiskShare::new(16, Monotonic::ZERO);
        assert_eq!(16 * round_bytes(&even, 1024 * MIB, 0), 256 * MIB);
        assert_eq!(round_bytes(&DiskShare::lone(16), 1024 * MIB, 0), 128 * MIB);
    }
}
