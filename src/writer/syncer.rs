//! Syncs logs with group commit: one round of fdatasyncs covers every partition that requested a sync before the round began. The journal
//! (the shard's write-ahead log) is synced once per round, and a segment only if it has bytes that bypassed the journal.

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use crate::context::WriterContext;
use crate::error::WriteError;
use crate::events::SyncNeed;
use crate::journal::Journal;
use crate::list::PartitionList;
use crate::partition::OpenPartition;
use crate::partition::places::{Deadline, ListKind};
use crate::queue::WriteQueue;
use crate::schedule::Schedule;
use crate::synced_ends::SyncedEndsSaver;
use corelog_base::config::TopicConfig;
use corelog_base::metrics::Counter;
use corelog_base::model::Offset;
use corelog_base::model::limits::SHORTAGE_RETRY_MS;
use corelog_io::clock::Monotonic;
use corelog_io::disk::{DiskError, OpenMode};
use corelog_io::file_error::FileError;
use corelog_io::os_error::Shortage;
use corelog_io::reached::Reached;
use corelog_io::{blocking, dir, executor};
use corelog_storage::appender::Urgency;
use corelog_storage::journal::ring::BlockSequence;
use corelog_storage::marks::SyncPlan;
use corelog_storage::segment::segment_key::SegmentKey;

/// The most partitions that a writer syncs concurrently. A larger round of syncs continues in groups of this size.
const FDATASYNCS_IN_FLIGHT_PER_SHARD_MAX: usize = 64;

/// The upper bound on `log.flush.ahead.bytes` during a rate-limited catch-up, whose writes would otherwise fill the device's cache.
const CATCH_UP_SYNC_AHEAD_BYTES: u64 = 256 * 1024;

/// The shortest time between two early syncs (see `sync_ahead`).
const SYNC_AHEAD_INTERVAL_MS: u128 = 4;

/// A longer `flush.ms` is capped at one year.
const FLUSH_MS_MAX: u64 = 365 * 24 * 3_600_000;

/// Why a sync failed. Unless the cause was a lack of resources, such as file descriptors, the disk's contents are unknown.
#[derive(Debug, thiserror::Error)]
enum SyncError {
    #[error(transparent)]
    File(#[from] DiskError),
    #[error(transparent)]
    Directory(#[from] FileError),
}

impl SyncError {
    /// The resource that ran out before the sync reached the disk.
    fn shortage(&self) -> Option<Shortage> {
        match self {
            Self::File(error) => error.shortage(),
            Self::Directory(error) => error.shortage(),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Synced {
    Now,
    /// A resource ran out before the sync reached the disk, so a retry is safe.
    Later,
}

pub struct Syncer {
    context: Rc<WriterContext>,
    queue: Rc<WriteQueue>,
    journal: Option<Rc<Journal>>,
    synced_ends: Option<Rc<SyncedEndsSaver>>,
    /// The partitions for the next round of syncs.
    waiting: PartitionList,
    /// Partitions with written bytes that no fdatasync covers yet, ordered by when their `flush.ms` expires.
    unsynced: Schedule,
    /// The bytes written since the last round of syncs began. One count covers all files, because any fdatasync flushes the device's whole cache.
    unsynced_bytes: Cell<u64>,
    /// When the last early sync was requested.
    last_ahead: Cell<Option<Monotonic>>,
    /// `log.flush.ahead.bytes`, if it is set.
    configured_ahead_bytes: Option<u64>,
    /// Whether the next round of syncs was triggered by `ahead_bytes` of writes, and not by a deadline. Its duration then tunes `ahead_bytes`.
    is_early_round: Cell<bool>,
    is_running: Cell<bool>,
}

impl Syncer {
    pub fn new(
        context: &Rc<WriterContext>,
        queue: &Rc<WriteQueue>,
        journal: Option<&Rc<Journal>>,
        synced_ends: Option<&Rc<SyncedEndsSaver>>,
    ) -> Rc<Self> {
        Rc::new(Self {
            context: context.clone(),
            queue: queue.clone(),
            journal: journal.cloned(),
            synced_ends: synced_ends.cloned(),
            waiting: PartitionList::new(ListKind::WantsSync),
            unsynced: Schedule::new(Deadline::Sync),
            unsynced_bytes: Cell::new(0),
            last_ahead: Cell::new(None),
            configured_ahead_bytes: context.config().explicit_flush_ahead_bytes(),
            is_early_round: Cell::new(false),
            is_running: Cell::new(false),
        })
    }

    /// Adds the partition to the next round of syncs.
    pub fn request(self: &Rc<Self>, partition: &Rc<OpenPartition>) {
        self.waiting.add(partition);
        self.start_rounds();
    }

    fn start_rounds(self: &Rc<Self>) {
        if !self.is_running.replace(true) {
            executor::spawn_local(self.clone().run_rounds()).detach();
        }
    }

    /// Has the log written and synced up to `end` at once, for a transaction.
    pub fn demand(self: &Rc<Self>, partition: &Rc<OpenPartition>, end: Offset) {
        if !partition
            .awaited_sync()
            .demand(end, partition.replica().log())
        {
            return;
        }
        if partition.replica().log().marks().has_cached_writes() {
            self.queue.write_back(partition, Urgency::Awaited);
        }
        self.queue.add(partition);
        self.follow_demand(partition);
    }

    fn follow_demand(self: &Rc<Self>, partition: &Rc<OpenPartition>) {
        if partition
            .awaited_sync()
            .take_written(partition.replica().log())
        {
            self.request(partition);
        }
    }

    /// Acknowledges what has become durable. If other acks wait for an fdatasync, requests that sync, unless one is demanded already.
    pub fn advance(self: &Rc<Self>, partition: &Rc<OpenPartition>) {
        if partition.report_durable() == SyncNeed::Now
            && !partition
                .awaited_sync()
                .is_pending(partition.replica().log())
        {
            self.write_cached(partition);
            self.request(partition);
        }
    }

    /// Called when a write to the journal or a segment completes. Starts the partition's `flush.ms` timer, unless it is running.
    pub fn on_written(
        self: &Rc<Self>,
        partition: &Rc<OpenPartition>,
        written_bytes: usize,
        now: Monotonic,
    ) {
        self.unsynced_bytes
            .update(|bytes| bytes + written_bytes as u64);
        if partition.places().due(Deadline::Sync).is_none() && is_unsynced(partition) {
            self.schedule(partition, now);
        }
        self.follow_flush(partition, now);
        self.follow_demand(partition);
        self.advance(partition);
    }

    /// If a flush has just finished writing the partition's bytes from the ack buffer to disk, schedules their sync for the next 100 ms tick.
    pub fn follow_flush(&self, partition: &Rc<OpenPartition>, now: Monotonic) {
        if partition.end_written_flush() && is_unsynced(partition) {
            self.unsynced.set(partition, now);
        }
    }

    /// Applies a changed topic config. A shorter `flush.ms`, or turning `write.caching` off, also applies to records that are already acknowledged.
    pub fn on_reconfigured(&self, partition: &Rc<OpenPartition>) {
        self.write_cached(partition);
        if is_unsynced(partition) {
            self.schedule(partition, self.context.clock().monotonic());
        }
    }

    /// Requests the segment write of the acknowledged bytes that are only in memory (`write.caching`) or in the page cache (the ack buffer).
    fn write_cached(&self, partition: &Rc<OpenPartition>) {
        if partition.has_acknowledged_unwritten() {
            self.queue.write_back(partition, Urgency::Awaited);
        }
    }

    fn schedule(&self, partition: &Rc<OpenPartition>, now: Monotonic) {
        let shared = |wait| match awaits_buffer_flush(partition) {
            true => wait,
            false => self.context.disk().shared_wait(wait, now),
        };
        if let Some(wait) = flush_interval(partition).map(shared)
            && partition
                .places()
                .due(Deadline::Sync)
                .is_none_or(|due| now + wait < due)
        {
            self.unsynced.set(partition, now + wait);
        }
    }

    /// Cancels the partition's `flush.ms` timer.
    pub fn unschedule(&self, partition: &OpenPartition) {
        self.unsynced.remove(partition);
    }

    /// Requests a sync of every partition whose `flush.ms` has expired. Partitions whose `flush.ms` is half over are synced with them, because one
    /// large round costs less than many small ones. Such a partition is left out if a pending flush of its ack buffer bytes will sync it anyway.
    pub fn sync_due_partitions(self: &Rc<Self>) {
        let now = self.context.clock().monotonic();
        if self.unsynced.first().is_none_or(|(due, _)| due > now) {
            return;
        }
        let round = self.unsynced.earliest(|due, partition| {
            due <= now + flush_interval(partition).unwrap_or_default() / 2
        });
        for partition in round {
            let is_due = partition.places().due(Deadline::Sync) <= Some(now);
            if is_due || !awaits_buffer_flush(&partition) {
                self.request(&partition);
            }
        }
    }

    pub(crate) fn ahead_bytes(&self) -> u64 {
        self.configured_ahead_bytes
            .unwrap_or_else(|| self.context.disk().sync_interval_bytes())
    }

    /// Starts an early sync, ahead of `flush.ms`, once `ahead_bytes` are written. Some devices stall all writes while they flush their cache, and
    /// a fuller cache stalls them longer. Syncing the journal flushes that cache, and unlike a growing segment it has no metadata to commit.
    pub fn sync_ahead(self: &Rc<Self>, now: Monotonic, is_paced: bool) {
        let has_passed = |last| is_paced || now.since(last).as_millis() >= SYNC_AHEAD_INTERVAL_MS;
        let ahead_bytes = if is_paced {
            self.ahead_bytes().min(CATCH_UP_SYNC_AHEAD_BYTES)
        } else {
            self.ahead_bytes()
        };
        if self.unsynced_bytes.get() < ahead_bytes
            || self.is_running.get()
            || !self.last_ahead.get().is_none_or(has_passed)
        {
            return;
        }
        if let Some((_, next)) = self.unsynced.first() {
            self.last_ahead.set(Some(now));
            self.is_early_round.set(!is_paced);
            if is_paced || self.journal.is_none() {
                self.waiting.add(&next);
            }
            self.start_rounds();
        }
    }

    async fn run_rounds(self: Rc<Self>) {
        loop {
            let round = self.waiting.take();
            let is_early = self.is_early_round.take();
            if round.is_empty() && !is_early {
                return self.is_running.set(false);
            }
            self.unsynced_bytes.set(0);
            let clock = self.context.clock();
            let early_since = is_early.then(|| clock.monotonic());
            let journal = self.journal.as_ref();
            let journal_end = journal.map(|journal| journal.ring().progress().written_below);
            let journal_end = journal_end.unwrap_or_default();
            let (with_segments, journaled): (Vec<_>, Vec<_>) = round
                .into_iter()
                .filter_map(|partition| self.plan(partition))
                .partition(|(_, plan)| plan.segments.is_some());
            let needs_journal = with_segments.iter().any(|(_, plan)| plan.needs_journal);
            let syncer = self.clone();
            let journal_sync = executor::spawn_local(async move {
                if is_early && let Some(journal) = &syncer.journal {
                    let _offline = journal.sync_now().await;
                } else if needs_journal {
                    // The journal's sync runs concurrently with the syncs of the segments.
                    let _offline = syncer.sync_journal(journal_end).await;
                }
                for (partition, plan) in journaled {
                    let _unusable = syncer.sync(&partition, plan, journal_end).await;
                }
            });
            for group in with_segments.chunks(FDATASYNCS_IN_FLIGHT_PER_SHARD_MAX) {
                let begin = |(partition, plan): (Rc<OpenPartition>, SyncPlan)| {
                    let syncer = self.clone();
                    executor::spawn_local(async move {
                        if let Ok(Synced::Later) = syncer.sync(&partition, plan, journal_end).await
                        {
                            syncer.sync_later(partition);
                        }
                    })
                };
                let tasks: Vec<_> = group.iter().cloned().map(begin).collect();
                for task in tasks {
                    task.await;
                }
            }
            journal_sync.await;
            if let Some(started) = early_since {
                let took = clock.monotonic().since(started);
                self.context.disk().on_early_sync_completed(took);
            }
        }
    }

    /// Cancels the partition's `flush.ms` timer, and plans its syncs. Returns `None` if it has nothing to sync.
    fn plan(&self, partition: Rc<OpenPartition>) -> Option<(Rc<OpenPartition>, SyncPlan)> {
        self.unschedule(&partition);
        let plan = partition.replica().log().marks().plan_sync();
        (plan.segments.is_some() || plan.needs_journal).then_some((partition, plan))
    }

    /// Syncs the partition's segments up to `end`. The bytes up to `end` must already be written to them.
    pub async fn sync_segments(
        self: &Rc<Self>,
        partition: &Rc<OpenPartition>,
        end: Offset,
    ) -> Result<(), WriteError> {
        loop {
            partition.check_usable()?;
            let plan = {
                let replica = partition.replica();
                let marks = replica.log().marks();
                assert!(
                    marks.in_segment().offset >= end,
                    "a sync follows its writes"
                );
                if marks.segment_synced().offset >= end {
                    return Ok(());
                }
                marks.plan_segment_sync()
            };
            if self.sync(partition, plan, BlockSequence::default()).await? == Synced::Later {
                executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
            }
        }
    }

    /// [`Self::sync_segments`] for each partition. It also completes if a partition is closed or the log directory goes offline.
    pub async fn sync_many_segments(self: &Rc<Self>, ends: &[(Rc<OpenPartition>, Offset)]) {
        if ends.len() >= self.context.config().journal_syncfs_partition_count {
            self.sync_file_system(ends.iter().map(|(partition, _)| partition))
                .await;
        }
        for group in ends.chunks(FDATASYNCS_IN_FLIGHT_PER_SHARD_MAX) {
            let begin = |(partition, end): (Rc<OpenPartition>, Offset)| {
                let syncer = self.clone();
                executor::spawn_local(async move { syncer.sync_segments(&partition, end).await })
            };
            let syncs: Vec<_> = group.iter().cloned().map(begin).collect();
            for sync in syncs {
                let _closed = sync.await;
            }
        }
    }

    /// Syncs the segments of `partitions` with one syncfs. That call also reports errors in other programs' files, so only a device error takes
    /// the log directory offline. Any other error just leaves the segments unsynced, and their own fdatasyncs then report any error of theirs.
    async fn sync_file_system<'a>(
        self: &Rc<Self>,
        partitions: impl Iterator<Item = &'a Rc<OpenPartition>>,
    ) {
        let (log_dir, Some(journal)) = (self.context.log_dir(), &self.journal) else {
            return;
        };
        if log_dir.failure().is_some() {
            return;
        }
        let plan = |partition: &'a Rc<OpenPartition>| {
            let plan = partition.replica().log().marks().plan_segment_sync();
            (partition, plan, partition.new_names().mark())
        };
        let plans: Vec<_> = partitions.map(plan).collect();
        let path = log_dir.path().to_owned();
        let started = self.context.clock().monotonic();
        let synced = blocking::run(move || dir::sync_file_system(&path)).await;
        let took = self.context.clock().monotonic().since(started);
        self.context
            .metrics()
            .record_fdatasync(took.as_nanos() as u64);
        if let Err(error) = synced {
            if error.is_device_error() {
                self.context.fail(&error);
            }
            return;
        }
        // Also sync the journal: syncfs need not flush the device's cache if no metadata changed, and before Linux 5.17 it hid some errors.
        if journal.sync_now().await.is_err() {
            return;
        }
        Reached::FileSystemSynced.count();
        for (partition, plan, names) in plans {
            if partition.check_usable().is_ok() {
                partition.new_names().on_synced(names);
                partition.replica_mut().log_mut().on_synced(plan);
                self.note_synced_segments(partition);
                self.advance(partition);
            }
            executor::yield_if_needed().await;
        }
    }

    /// Runs the partition's syncs in `plan`, and acknowledges the batches that waited for them. The journal is synced up to block `journal_end`.
    async fn sync(
        self: &Rc<Self>,
        partition: &Rc<OpenPartition>,
        plan: SyncPlan,
        journal_end: BlockSequence,
    ) -> Result<Synced, WriteError> {
        if plan.segments.is_some() {
            let _lock = partition.syncs().take().await;
            partition.check_usable()?;
            let files = partition.replica().log().files_to_sync(plan);
            let started = self.context.clock().monotonic();
            match self.sync_files(partition, &files).await {
                Ok(()) => {}
                Err(error) if error.shortage().is_some() => {
                    self.context.metrics().count(Counter::ShortageRetries, 1);
                    return Ok(Synced::Later);
                }
                Err(error) => partition.fail(&error),
            }
            let took = self.context.clock().monotonic().since(started);
            self.context
                .metrics()
                .record_fdatasync(took.as_nanos() as u64);
        }
        if plan.needs_journal
            && let Err(why) = self.sync_journal(journal_end).await
        {
            partition.report_failure(why);
        }
        partition.check_usable()?;
        partition.replica_mut().log_mut().on_synced(plan);
        if plan.segments.is_some() {
            self.note_synced_segments(partition);
        }
        self.advance(partition);
        Ok(Synced::Now)
    }

    pub fn note_synced_segments(&self, partition: &Rc<OpenPartition>) {
        if let Some(saver) = &self.synced_ends {
            saver.on_synced(partition);
        }
    }

    async fn sync_journal(&self, end: BlockSequence) -> Result<(), WriteError> {
        let journal = self.journal.as_ref().expect("only a journal has entries");
        journal.sync(end).await
    }

    fn sync_later(self: Rc<Self>, partition: Rc<OpenPartition>) {
        executor::spawn_local(async move {
            executor::sleep(Duration::from_millis(SHORTAGE_RETRY_MS)).await;
            self.request(&partition);
        })
        .detach();
    }

    async fn sync_files(
        &self,
        partition: &OpenPartition,
        files: &[(SegmentKey, PathBuf)],
    ) -> Result<(), SyncError> {
        if partition.new_names().needs_sync() {
            let (path, names) = (
                partition.directory().path().to_owned(),
                partition.new_names().mark(),
            );
            blocking::run(move || dir::sync_dir(&path)).await?;
            partition.new_names().on_synced(names);
        }
        for (key, path) in files {
            // Skip a segment that retention has deleted meanwhile. It was synced before it left the log.
            if self.context.files().is_retired(*key) {
                continue;
            }
            let files = self.context.files();
            let file = files.get(*key, path, OpenMode::Existing).await?;
            self.context.disk_activity().sync(file.fdatasync()).await?;
        }
        Ok(())
    }
}

fn is_unsynced(partition: &OpenPartition) -> bool {
    let replica = partition.replica();
    let marks = replica.log().marks();
    marks.durable().offset > marks.durable_synced().offset
}

/// Whether the partition's bytes in the ack buffer (a file in the page cache) are scheduled to be written, or being written. A sync follows that.
fn awaits_buffer_flush(partition: &OpenPartition) -> bool {
    partition.places().due(Deadline::BufferFlush).is_some() || partition.flush().is_some()
}

/// The topic's `flush.ms`, capped at `FLUSH_MS_MAX`. `None` if it is unlimited.
pub fn flush_interval(partition: &OpenPartition) -> Option<Duration> {
    let flush_ms = partition.config().flush_ms;
    (flush_ms != TopicConfig::NEVER).then(|| Duration::from_millis(flush_ms.min(FLUSH_MS_MAX)))
}
