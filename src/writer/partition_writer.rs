//! The operations on one open partition.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use crate::append_memory::AppendPriority;
use crate::caching;
use crate::closed_partition::ClosedPartition;
use crate::directory::Directory;
use crate::error::WriteError;
use crate::events::{WaitingAppends, WriteEvents};
use crate::log_dir::LogDir;
use crate::partition::preparation::Spare;
use crate::partition::{OpenPartition, PartitionSetup};
use crate::writer::Writer;
use corelog_base::config::TopicConfig;
use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;
use corelog_io::disk::DiskError;
use corelog_partition::fetch_waiters::WaitsForBytes;
use corelog_partition::replica::Replica;
use corelog_storage::reading::retired_files::Retired;

pub struct PartitionWriter {
    writer: Rc<Writer>,
    pub(crate) partition: Rc<OpenPartition>,
}

/// Describes the batches that the partition's owner has just added to the log in memory.
#[derive(Clone, Copy, Debug)]
pub struct Appended {
    pub size_bytes: usize,
    /// How much `Log::held_bytes` has grown.
    pub allocated_bytes: usize,
    pub at: Monotonic,
}

/// What the writer is doing with a partition.
#[derive(Clone, Debug)]
pub struct WriteStatus {
    pub recovery_point: Offset,
    /// The partition had recent appends.
    pub is_active: bool,
    pub is_making_room: bool,
    /// A roll is in progress. The new segment is named after the log end offset, so the owner must not append meanwhile.
    pub is_rolling: bool,
    pub is_checkpointing: bool,
    /// The last preallocation failed.
    pub is_out_of_space: bool,
    /// Set while a write is being retried after this error, a lack of file descriptors or kernel memory.
    pub shortage: Option<Arc<DiskError>>,
}

impl PartitionWriter {
    /// Takes over the writes of a replica whose log is recovered and synced.
    pub fn open<A: 'static, W: WaitsForBytes + 'static>(
        writer: &Rc<Writer>,
        setup: PartitionSetup,
        replica: Rc<RefCell<Replica<A, W>>>,
        events: impl WriteEvents + 'static,
    ) -> Self {
        let (shared, events) = (Rc::downgrade(writer), Box::new(events));
        let partition = OpenPartition::new(&writer.context, shared, setup, replica, events);
        let partition = Rc::new(partition);
        // Recovery has synced the log, but may have kept its recovery point.
        writer.syncer.note_synced_segments(&partition);
        Self {
            writer: writer.clone(),
            partition,
        }
    }

    /// Whether the memory limit for unwritten batches allows one more batch, of any size.
    #[inline]
    pub fn has_memory(&self, priority: AppendPriority) -> bool {
        self.writer.memory.has_room(priority)
    }

    /// Schedules the write of the log's new bytes for the end of this event-loop iteration. Call this right after adding the batches to the log,
    /// with no await in between.
    pub fn append(&self, appended: Appended) {
        let Self { writer, partition } = self;
        writer.memory.on_allocated(appended.allocated_bytes);
        partition.on_appended(appended.at);
        let is_compacted = partition.config().cleanup_policy.compact;
        writer
            .scheduler()
            .on_appended(appended.size_bytes, is_compacted);
        writer.flusher.mark_dirty(partition);
        let required_end = partition.replica().required_sync_end();
        writer.syncer.demand(partition, required_end);
    }

    /// Preallocates space or rolls the segment in the background, for the `waiting` batches and those that will follow. Call this after each
    /// attempt to append.
    pub fn make_room(&self, waiting: impl WaitingAppends + 'static) {
        self.writer.preparer.make_room(&self.partition, waiting);
    }

    /// Sets whether the appends come from this follower's catch-up, whose disk writes are rate-limited in favour of clients.
    #[inline]
    pub fn set_paced(&self, is_paced: bool) {
        self.partition.set_paced(is_paced);
    }

    /// Starts a sync of all written bytes. Bytes that are only in the ack buffer (a file in the page cache) are written and synced too.
    pub fn sync(&self) {
        if self.partition.replica().log().marks().has_buffered_writes() {
            self.writer.buffer_flush.flush(&self.partition);
        }
        self.writer.syncer.request(&self.partition);
    }

    /// Starts the writes and the sync that make the log survive a power loss up to `end`. No ack waits for them.
    pub fn sync_up_to(&self, end: Offset) {
        self.writer.syncer.demand(&self.partition, end);
    }

    /// Completes when a checkpoint of everything appended so far is on disk.
    pub async fn checkpoint(&self) -> Result<(), WriteError> {
        self.writer.checkpointer.checkpoint(&self.partition).await?;
        if self.partition.places().awaits_checkpoint() {
            self.writer.activity.dequeue(&self.partition);
        }
        Ok(())
    }

    /// Completes when everything appended so far is synced in its segments.
    pub async fn sync_segments(&self) -> Result<(), WriteError> {
        let end = self.partition.replica().log().end().offset;
        self.writer
            .checkpointer
            .await_sync(&self.partition, end)
            .await
    }

    /// The highest recovery point that may be on disk. `None` during a roll or a preallocation, and with a `write.caching` file.
    pub fn highest_point_if_tidy(&self) -> Option<Offset> {
        let (partition, preparation) = (&self.partition, self.partition.preparation());
        let is_tidy = !preparation.is_running() && !caching::may_have_mark(partition);
        is_tidy.then(|| partition.checkpoints().highest_point())
    }

    /// Whether the file for the next segment exists.
    pub fn has_spare(&self) -> bool {
        matches!(self.partition.preparation().spare(), Spare::Ready(_))
    }

    /// Takes over the age and the size of the checkpoint that this log shares with its `closed` predecessor.
    pub fn continue_checkpoints(&self, closed: &Self) {
        self.partition
            .checkpoints()
            .set_last(closed.partition.checkpoints().last());
    }

    pub fn stored_high_watermark(&self) -> Offset {
        self.partition.checkpoints().last().high_watermark
    }

    /// Starts a new segment if `is_due` still holds under the directory lock. Completes when the previous segment is sealed.
    pub async fn roll_if(&self, is_due: impl Fn() -> bool) {
        self.writer.preparer.roll_if(&self.partition, is_due).await;
    }

    /// Call this when the replica becomes leader or follower. Calls `WriteEvents::on_durable` again, and schedules a checkpoint if the high
    /// watermark has advanced without an append.
    pub fn on_role_changed(&self) {
        self.writer.syncer.advance(&self.partition);
        if self.partition.needs_checkpoint() {
            self.writer.activity.mark_active(&self.partition);
        }
    }

    /// Records that the log has shrunk by `size_bytes` below the recovery point, through deletion, local retention or compaction.
    pub fn on_removed(&self, size_bytes: u64) {
        self.partition.checkpoints().on_removed(size_bytes);
    }

    #[inline]
    pub fn config(&self) -> TopicConfig {
        self.partition.config()
    }

    /// Applies a new topic config. A shorter `flush.ms`, or turning `write.caching` off, also applies to bytes that are already acknowledged.
    pub fn set_config(&self, config: TopicConfig) {
        if config.flush_ms != self.config().flush_ms {
            // Flush the ack buffer now, so that no batch waits longer than either value allows. This also clears the old deadline, which later
            // batches would otherwise inherit.
            self.writer.buffer_flush.flush(&self.partition);
        }
        self.partition.set_config(config);
        self.writer.syncer.on_reconfigured(&self.partition);
    }

    #[inline]
    pub fn status(&self) -> WriteStatus {
        let partition = &self.partition;
        WriteStatus {
            recovery_point: partition.checkpoints().last().offset,
            is_active: partition.places().is_active(),
            is_making_room: partition.preparation().is_running(),
            is_rolling: partition.preparation().is_rolling(),
            is_checkpointing: partition.checkpoints().is_in_flight(),
            is_out_of_space: partition.preparation().is_out_of_space(),
            shortage: partition.shortage(),
        }
    }

    pub fn directory(&self) -> &Directory {
        self.partition.directory()
    }

    #[inline]
    pub fn log_dir(&self) -> &LogDir {
        self.writer.context.log_dir()
    }

    /// Takes the log directory offline because of an I/O error in the partition's files, unless the partition is closed.
    pub fn fail(&self, error: &dyn std::fmt::Display) {
        self.partition.fail(error);
    }

    /// For a clean stop: checkpoints the log and releases its preallocated space. Fails if the next start has to recover records.
    pub async fn stop(&self) -> Result<(), WriteError> {
        let partition = &self.partition;
        if partition.needs_checkpoint()
            && let Err(error) = self.checkpoint().await
        {
            // The failure is harmless if only the high watermark has changed: an older stored value needs no recovery.
            let is_harmless = partition.is_closed() || !partition.has_grown();
            return if is_harmless { Ok(()) } else { Err(error) };
        }
        if partition.places().is_unreleased()
            && let Some(lock) = partition.directory().lock().await
        {
            self.writer.activity.release_idle(partition, lock).await;
        }
        Ok(())
    }

    /// Stops the partition's writes: no further write or sync starts, and bytes that are only in memory are dropped. [`Self::close`] must follow.
    pub fn begin_close(&self) {
        self.partition.set_closed();
    }

    /// Frees the partition's memory and files. Completes when no operation uses its directory any more.
    pub async fn close(&self) -> ClosedPartition {
        let (Self { writer, partition }, log_id) = (self, self.partition.log_id());
        assert!(partition.is_closed(), "begin_close comes first");
        let last_lock = partition.directory().close();
        writer.flusher.forget(partition);
        let context = &writer.context;
        context
            .cache()
            .forget_log(partition.replica().log().tail(), log_id);
        context.files().retire(Retired::Log(log_id)).await;
        // Stop all loads and rebuilds of index files. They open files by path, and the next log in this directory reuses those paths.
        let sealed: Vec<_> = partition.replica().log().sealed().iter().cloned().collect();
        for segment in sealed {
            segment.retire().await;
        }
        ClosedPartition::new(partition, writer, last_lock.await)
    }
}
