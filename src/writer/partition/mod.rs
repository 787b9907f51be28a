//! A partition's write state.
//!
//! Owns: everything that the writer remembers about one open partition.
//! Must never know: the order in which the writer's parts work on it.
//! Runs on: the shard's core.
//! After a crash: nothing remains, because all of this state is in memory.

mod awaited_sync;
pub mod checkpoints;
mod invariants;
pub mod newest_page;
pub mod places;
pub mod preparation;
pub mod shared_parts;
mod unsynced_names;

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use crate::context::WriterContext;
use crate::directory::Directory;
use crate::error::WriteError;
use crate::events::{SyncNeed, WriteEvents};
use crate::replica::WrittenReplica;
use awaited_sync::AwaitedSync;
use checkpoints::{Checkpointed, Checkpoints};
use corelog_base::config::TopicConfig;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{Offset, TopicName, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_io::disk::DiskError;
use corelog_io::event::Event;
use corelog_io::fifo_lock::FifoLock;
use corelog_storage::journal::ring::BlockSequence;
use corelog_storage::segment::segment_key::LogId;
use newest_page::NewestPage;
use places::Places;
use preparation::Preparation;
use shared_parts::SharedParts;
use unsynced_names::UnsyncedNames;

pub struct PartitionSetup {
    pub id: TopicPartition,
    pub topic: TopicName,
    pub config: TopicConfig,
    /// The recovery point and the high watermark in the checkpoint that recovery has left on disk.
    pub recovery_point: Offset,
    pub stored_high_watermark: Offset,
    /// The writer fires this when the log's written or synced positions or its segments change, and when a preallocation or roll has finished.
    /// The partition's owner fires it when the waiting appends change.
    pub changes: Event,
}

/// The writer's state for one open partition. The `invariants` module lists its rules.
pub struct OpenPartition {
    /// Used only by `assert_invariants`.
    shared: Weak<dyn SharedParts>,
    context: Rc<WriterContext>,
    id: TopicPartition,
    topic: TopicName,
    is_internal: bool,
    log_id: LogId,
    config: Cell<TopicConfig>,
    replica: Rc<RefCell<dyn WrittenReplica>>,
    events: Box<dyn WriteEvents>,
    changes: Event,
    directory: Directory,
    is_closed: Cell<bool>,
    appended_at: Cell<Monotonic>,
    is_paced: Cell<bool>,
    shortage: RefCell<Option<Arc<DiskError>>>,
    /// This partition's newest entry in the journal (the write-ahead log): the journal block that holds it, and the log offset at which it ends.
    last_entry: Cell<Option<(BlockSequence, Offset)>>,
    /// The newest block of the ack buffer (a page-cache file of acknowledged, unwritten bytes) that holds bytes of this partition.
    last_buffer_block: Cell<Option<BlockSequence>>,
    newest_page: NewestPage,
    awaited_sync: AwaitedSync,
    flush: Cell<Option<Flush>>,
    held_bytes: Cell<usize>,
    cached_backlog_bytes: Cell<usize>,
    caching_mark: Cell<CachingMark>,
    syncs: FifoLock,
    preparation: Preparation,
    places: Places,
    new_names: UnsyncedNames,
    checkpoints: Checkpoints,
}

/// The state of the file that tells the next start that acknowledged records were only in memory (`storage::caching_mark`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CachingMark {
    #[default]
    Absent,
    BeingCreated,
    Present,
}

/// A flush in progress: bytes in the ack buffer that are being written because of `flush.ms`, and need a sync afterwards.
#[derive(Clone, Copy, Debug)]
pub struct Flush {
    pub end_bytes: u64,
    /// When `flush.ms` expires for these bytes. After that, the partition's new acks wait until the write completes.
    pub late_at: Monotonic,
}

impl OpenPartition {
    pub fn new(
        context: &Rc<WriterContext>,
        shared: Weak<dyn SharedParts>,
        setup: PartitionSetup,
        replica: Rc<RefCell<dyn WrittenReplica>>,
        events: Box<dyn WriteEvents>,
    ) -> Self {
        let (now, borrowed) = (context.clock().monotonic(), replica.borrow());
        let log = borrowed.log();
        Self {
            shared,
            context: context.clone(),
            id: setup.id,
            is_internal: is_internal(setup.topic.as_str()),
            topic: setup.topic,
            log_id: log.id(),
            config: Cell::new(setup.config),
            replica: replica.clone(),
            events,
            changes: setup.changes,
            directory: Directory::new(log.directory()),
            is_closed: Cell::new(false),
            appended_at: Cell::new(now),
            is_paced: Cell::new(false),
            shortage: RefCell::default(),
            last_entry: Cell::default(),
            last_buffer_block: Cell::default(),
            newest_page: NewestPage::default(),
            awaited_sync: AwaitedSync::default(),
            flush: Cell::default(),
            held_bytes: Cell::new(0),
            cached_backlog_bytes: Cell::new(0),
            caching_mark: Cell::default(),
            syncs: FifoLock::default(),
            preparation: Preparation::default(),
            places: Places::default(),
            new_names: UnsyncedNames::default(),
            checkpoints: Checkpoints::new(Checkpointed {
                offset: setup.recovery_point,
                high_watermark: setup.stored_high_watermark,
                at: now,
                size_bytes: log.size_bytes(),
            }),
        }
    }

    pub fn id(&self) -> TopicPartition {
        self.id
    }

    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    pub fn is_internal(&self) -> bool {
        self.is_internal
    }

    pub fn log_id(&self) -> LogId {
        self.log_id
    }

    #[inline]
    pub fn config(&self) -> TopicConfig {
        self.config.get()
    }

    pub fn set_config(&self, config: TopicConfig) {
        self.config.set(config);
    }

    /// Borrows the replica. Never hold the result across an await or a `WriteEvents` call.
    pub fn replica(&self) -> Ref<'_, dyn WrittenReplica> {
        self.replica.borrow()
    }

    pub fn replica_mut(&self) -> RefMut<'_, dyn WrittenReplica> {
        self.replica.borrow_mut()
    }

    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    pub fn preparation(&self) -> &Preparation {
        &self.preparation
    }

    pub fn places(&self) -> &Places {
        &self.places
    }

    pub fn new_names(&self) -> &UnsyncedNames {
        &self.new_names
    }

    pub fn checkpoints(&self) -> &Checkpoints {
        &self.checkpoints
    }

    pub fn changes(&self) -> &Event {
        &self.changes
    }

    pub fn report_writing(&self) {
        self.events.on_writing();
    }

    pub fn report_durable(&self) -> SyncNeed {
        self.assert_invariants();
        self.changes.notify();
        self.events.on_durable()
    }

    pub fn report_failure(&self, error: WriteError) {
        self.events.on_failed(error);
        self.changes.notify();
    }

    /// Handles an I/O error. The files of a closed partition may be gone, so their errors say nothing about the disk.
    pub fn fail(&self, error: &dyn std::fmt::Display) {
        if !self.is_closed() {
            self.report_failure(self.context.fail(error));
        }
    }

    pub fn set_closed(&self) {
        assert!(!self.is_closed.replace(true), "a partition is closed once");
        self.changes.notify();
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.get()
    }

    /// Fails if the partition's files must not be written any more.
    pub fn check_usable(&self) -> Result<(), WriteError> {
        if self.is_closed() {
            return Err(WriteError::Closed);
        }
        self.context.check_online()
    }

    /// Completes when `condition` holds, which is checked each time `changes` fires. Fails if the partition is closed or its directory is offline.
    pub async fn until(&self, condition: impl Fn(&Self) -> bool) -> Result<(), WriteError> {
        loop {
            let changed = self.changes.wait();
            self.check_usable()?;
            if condition(self) {
                return Ok(());
            }
            changed.await;
        }
    }

    /// Completes when the log is written to its segments up to `end`. The caller must already have requested those writes.
    pub async fn until_in_segment(&self, end: Offset) -> Result<(), WriteError> {
        self.until(|partition| partition.replica().log().marks().in_segment().offset >= end)
            .await
    }

    /// Whether some acknowledged bytes are not written to disk yet: they are only in memory (`write.caching`) or in the page cache (the ack buffer).
    pub fn has_acknowledged_unwritten(&self) -> bool {
        let replica = self.replica();
        let marks = replica.log().marks();
        marks.has_cached_writes() || marks.has_buffered_writes()
    }

    /// Whether all rolled segments are sealed.
    pub fn is_sealed_up(&self) -> bool {
        self.replica().log().is_sealed_up()
    }

    /// Whether the log has records after its recovery point.
    pub fn has_grown(&self) -> bool {
        self.replica().log().end().offset > self.checkpoints.last().offset
    }

    /// Whether the log end or the high watermark has advanced since the last checkpoint.
    pub fn needs_checkpoint(&self) -> bool {
        self.has_grown()
            || self.replica().high_watermark().offset > self.checkpoints.last().high_watermark
    }

    /// The bytes that a recovery would have to scan.
    pub fn uncheckpointed_bytes(&self) -> u64 {
        let size_bytes = self.replica().log().size_bytes();
        size_bytes.saturating_sub(self.checkpoints.last().size_bytes)
    }

    /// The preallocated but unused bytes: the end of the active segment, and the spare file for the next segment.
    pub fn preallocated_bytes(&self) -> u64 {
        let replica = self.replica();
        let active = replica.log().active();
        active.space.prepared().0 - active.size().0 + self.preparation.spare().size_bytes()
    }

    pub fn on_appended(&self, now: Monotonic) {
        self.appended_at.set(now);
    }

    pub fn appended_at(&self) -> Monotonic {
        self.appended_at.get()
    }

    pub fn set_paced(&self, is_paced: bool) {
        self.is_paced.set(is_paced);
    }

    /// Whether the last appended batches came from this follower's catch-up, whose disk writes are rate-limited in favour of clients.
    pub fn is_paced(&self) -> bool {
        self.is_paced.get()
    }

    /// Records that a write has failed for lack of file descriptors or kernel memory. Returns false if such a failure was already recorded.
    pub fn on_shortage(&self, error: Arc<DiskError>) -> bool {
        self.shortage.replace(Some(error)).is_none()
    }

    pub fn end_shortage(&self) {
        self.shortage.take();
    }

    #[inline]
    pub fn shortage(&self) -> Option<Arc<DiskError>> {
        self.shortage.borrow().clone()
    }

    /// The newest journal block with an entry of this log.
    pub fn last_block(&self) -> Option<BlockSequence> {
        self.last_entry.get().map(|(block, _)| block)
    }

    pub fn on_journaled(&self, block: BlockSequence, end: Offset) {
        let before = self.last_block();
        self.last_entry.set(Some((block, end)));
        assert!(before <= Some(block), "journal blocks are filled in order");
    }

    pub fn last_buffer_block(&self) -> Option<BlockSequence> {
        self.last_buffer_block.get()
    }

    pub fn on_buffered(&self, block: BlockSequence) {
        let before = self.last_buffer_block.replace(Some(block));
        assert!(
            before < Some(block),
            "the ack buffer's blocks are filled in order"
        );
    }

    /// Records that the partition's bytes in the ack buffer are being flushed to disk. If such a flush is already in progress, extends it to the
    /// new end position and keeps its earlier deadline.
    pub fn begin_flush(&self, flush: Flush) {
        let earlier = self.flush.get().unwrap_or(flush);
        self.flush.set(Some(Flush {
            end_bytes: flush.end_bytes.max(earlier.end_bytes),
            late_at: earlier.late_at,
        }));
    }

    pub fn awaited_sync(&self) -> &AwaitedSync {
        &self.awaited_sync
    }

    pub fn newest_page(&self) -> &NewestPage {
        &self.newest_page
    }

    pub fn flush(&self) -> Option<Flush> {
        self.flush.get()
    }

    /// Ends the current flush of bytes from the ack buffer to disk, if all of them are written now. Returns whether it has ended the flush.
    pub fn end_written_flush(&self) -> bool {
        let is_written =
            |flush: &Flush| flush.end_bytes <= self.replica().log().marks().written_bytes();
        self.flush
            .get()
            .filter(is_written)
            .and_then(|_| self.flush.take())
            .is_some()
    }

    /// Records how much memory this log's unwritten bytes hold, and returns the previous value, so that the caller can adjust the shard's total.
    pub fn replace_held_bytes(&self, held_bytes: usize) -> usize {
        self.held_bytes.replace(held_bytes)
    }

    pub fn replace_cached_backlog_bytes(&self, bytes: usize) -> usize {
        self.cached_backlog_bytes.replace(bytes)
    }

    pub fn caching_mark(&self) -> CachingMark {
        self.caching_mark.get()
    }

    pub fn set_caching_mark(&self, next: CachingMark) {
        use CachingMark::{Absent, BeingCreated, Present};
        let before = self.caching_mark.replace(next);
        assert!(
            matches!(
                (before, next),
                (Absent, BeingCreated) | (BeingCreated, Present | Absent) | (Present, Absent)
            ),
            "the caching mark cannot change from {before:?} to {next:?}"
        );
        self.assert_invariants();
    }

    /// The lock that makes segment syncs run one at a time, because the kernel reports a failure to only one of two concurrent calls.
    pub fn syncs(&self) -> &FifoLock {
        &self.syncs
    }
}
