//! Frees the journal. Once half of the ring is used, a round moves everything in it into synced segments, while the other half fills.
//!
//! ```text
//! note the ring's head
//!   -> for the partitions with entries, a group at a time: write back, then fdatasync
//!     -> write and sync a ring header whose tail is that head
//! ```

use std::rc::Rc;
use std::time::Duration;

use crate::io::executor;
use crate::io::planted::Planted;
use crate::io::turns::Turns;
use crate::shard::command::PartitionError;
use crate::shard::hosted::partition::HostedPartition;
use crate::shard::write::journal::Journal;
use crate::shard::write::queue::WriteQueue;
use crate::shard::write::syncer::{FDATASYNCS_IN_FLIGHT_PER_SHARD_MAX, Syncer};
use crate::shard::write::write_back::WriteBack;
use crate::storage::appender::Urgency;
use crate::storage::journal::ring::{Ring, RingProgress};

/// After this time the ring's header reports the newest blocks as written. Until then, replay takes their loss for a torn tail.
const HEADER_INTERVAL: Duration = Duration::from_secs(1);

pub struct Reclaimer {
    journal: Rc<Journal>,
    queue: Rc<WriteQueue>,
    write_back: Rc<WriteBack>,
    syncer: Rc<Syncer>,
    headers: Turns,
}

impl Reclaimer {
    pub fn new(
        journal: &Rc<Journal>,
        queue: &Rc<WriteQueue>,
        write_back: &Rc<WriteBack>,
        syncer: &Rc<Syncer>,
    ) -> Rc<Self> {
        Rc::new(Self {
            journal: journal.clone(),
            queue: queue.clone(),
            write_back: write_back.clone(),
            syncer: syncer.clone(),
            headers: Turns::default(),
        })
    }

    /// Runs until the log directory goes offline.
    pub async fn run(self: Rc<Self>) {
        let mut reported = RingProgress::default();
        while let Ok(progress) = self.step(reported).await {
            reported = progress;
        }
        self.journal.give_up();
    }

    /// Waits until more blocks are written or synced than `reported`, and stores a header. Returns what that header reports at least.
    async fn step(&self, reported: RingProgress) -> Result<RingProgress, PartitionError> {
        let is_half_full = |ring: &Ring| ring.used_bytes() >= ring.size_bytes() / 2;
        let has_news = |ring: &Ring| ring.progress() != reported || is_half_full(ring);
        self.journal.until(has_news).await?;
        let filled = executor::timeout(HEADER_INTERVAL, self.journal.until(is_half_full)).await;
        let progress = self.journal.ring().progress();
        if filled.is_ok() {
            self.reclaim().await?;
        } else {
            let _turn = self.headers.take().await;
            self.journal
                .store_header(self.journal.ring().tail())
                .await?;
        }
        Ok(progress)
    }

    /// Empties the ring for a clean stop. The flusher must not use the journal any more.
    pub async fn close(&self) -> Result<(), PartitionError> {
        self.reclaim().await?;
        self.journal.close().await
    }

    async fn reclaim(&self) -> Result<(), PartitionError> {
        let _turn = self.headers.take().await;
        let (head, partitions) = (self.journal.ring().head(), self.write_back.take_journaled());
        for group in partitions.chunks(FDATASYNCS_IN_FLIGHT_PER_SHARD_MAX) {
            self.move_to_segments(group).await;
        }
        // This fails if an error above has taken the log directory offline.
        self.journal.store_header(head).await
    }

    /// A partition that is closed meanwhile needs nothing: it was deleted, or synced for a truncation.
    async fn move_to_segments(&self, group: &[Rc<HostedPartition>]) {
        let mut ends = Vec::with_capacity(group.len());
        for partition in group {
            ends.push(partition.replica.borrow().log().end().offset);
            self.queue.write_back(partition, Urgency::Background);
        }
        // All writes come first, so that one commit of the file system serves all syncs.
        for (partition, end) in group.iter().zip(&ends) {
            let _closed = partition.until_in_segment(*end).await;
        }
        if Planted::JournalFreedEarly.is_here() {
            return;
        }
        let sync = |(partition, end): (&Rc<HostedPartition>, _)| {
            let (syncer, partition) = (self.syncer.clone(), partition.clone());
            executor::spawn_local(async move { syncer.sync_segments(&partition, end).await })
        };
        let syncs: Vec<_> = group.iter().zip(ends).map(sync).collect();
        for sync in syncs {
            let _closed = sync.await;
        }
    }
}
