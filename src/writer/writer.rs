//! Creates the parts of a writer, and drives their background work. In reading order:
//!
//! ```text
//! append_memory   limits the memory of bytes that are appended but not in their segments
//! preparer        preallocates space in the segment, or creates the next segment
//!   preallocation   limits that space
//!   space_check     measures the file system for the disk guard
//! flusher         at the end of the event-loop iteration, sends the new bytes to the ack buffer, the journal or their segments
//!   route           chooses among those
//!   queue           the partitions that the flusher has to visit
//!   buffering       acknowledges bytes from the ack buffer
//!   ack_buffer      stores and frees the blocks of that buffer, a page-cache file of acknowledged bytes that are not on disk yet
//!   ack_laps        keeps that buffer to a small part of its file while the load is low
//!   buffer_flush    has the ack buffer's bytes written and synced within flush.ms
//!   journal         writes, syncs and frees the blocks of the shard's write-ahead log
//!   zero_fill       writes zeros ahead of small blocks in that log's first lap
//!   segment_writer  writes a chunk to its segment
//!   write_back      limits the memory of bytes that are acknowledged but not in their segments
//!   caching         acknowledges bytes from memory
//!   syncer          calls fdatasync, as flush.messages and flush.ms require
//!   synced_ends     stores how far the segments are synced
//!   sealer          truncates a full segment to its exact length and writes its indexes
//!   activity        tracks a partition until it is idle
//!   checkpoint_queue  makes checkpoints of few bytes wait for their turn
//! reclaimer       moves the journal's bytes into synced segments, so that its blocks can be reused
//! checkpointer    advances the recovery point, and stores the high watermark
//! ```

use std::rc::Rc;
use std::sync::Arc;

use crate::ack_buffer::AckBuffer;
use crate::activity::Activity;
use crate::append_memory::AppendMemory;
use crate::buffer_flush::BufferFlush;
use crate::buffering::Buffering;
use crate::caching::Caching;
use crate::checkpointer::Checkpointer;
use crate::context::{WriterContext, WriterSetup};
use crate::disk_scheduler::DiskScheduler;
use crate::error::WriteError;
use crate::flusher::{Flusher, FlusherParts};
use crate::journal::Journal;
use crate::log_dir::LogDir;
use crate::partition::shared_parts::SharedParts;
use crate::preallocation::Preallocation;
use crate::preparer::Preparer;
use crate::queue::WriteQueue;
use crate::reclaimer::Reclaimer;
use crate::sealer::Sealer;
use crate::segment_writer::SegmentWriter;
use crate::space_check::check_space;
use crate::synced_ends::SyncedEndsSaver;
use crate::syncer::Syncer;
use crate::write_back::WriteBack;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::Gauge;
use corelog_io::disk::FileSystemSpace;
use corelog_io::executor::{self, Task};
use corelog_storage::journal::ring::BlockSequence;

/// The writer of one shard and one log directory. Each field depends only on the fields before it.
pub struct Writer {
    pub(crate) context: Rc<WriterContext>,
    pub(crate) journal: Option<Rc<Journal>>,
    pub(crate) write_back: Rc<WriteBack>,
    pub(crate) memory: Rc<AppendMemory>,
    pub(crate) caching: Rc<Caching>,
    pub(crate) synced_ends: Option<Rc<SyncedEndsSaver>>,
    pub(crate) syncer: Rc<Syncer>,
    pub(crate) buffer_flush: Rc<BufferFlush>,
    pub(crate) ack_buffer: Option<Rc<AckBuffer>>,
    pub(crate) reclaimer: Option<Rc<Reclaimer>>,
    pub(crate) checkpointer: Rc<Checkpointer>,
    pub(crate) activity: Rc<Activity>,
    pub(crate) flusher: Rc<Flusher>,
    pub(crate) preallocation: Rc<Preallocation>,
    pub(crate) preparer: Rc<Preparer>,
}

impl Writer {
    pub fn new(mut setup: WriterSetup) -> Rc<Self> {
        let mut ring = setup.ring.take();
        let ack_buffer = ring.as_mut().and_then(|ring| ring.ack_buffer.take());
        let write_back = WriteBack::new(setup.write_back_bytes);
        let memory = Rc::new(AppendMemory::new(
            &write_back,
            setup.write_back_bytes,
            setup.unacknowledged_bytes,
        ));
        let context = WriterContext::new(setup);
        let queue = WriteQueue::new();
        let synced_ends = ring
            .as_ref()
            .map(|ring| SyncedEndsSaver::new(&context, ring));
        let journal = ring.map(|ring| Journal::new(&context, &queue, ring));
        let caching = Caching::new(&context, &queue);
        let syncer = Syncer::new(&context, &queue, journal.as_ref(), synced_ends.as_ref());
        let buffer_flush = BufferFlush::new(&context, &queue, &syncer);
        let ack_buffer =
            ack_buffer.map(|prepared| AckBuffer::new(&context, &queue, &buffer_flush, prepared));
        let buffering = ack_buffer.as_ref().map(|buffer| {
            Buffering::new(
                &context,
                &queue,
                (buffer, &buffer_flush),
                &write_back,
                &syncer,
            )
        });
        let reclaimer = journal
            .as_ref()
            .map(|journal| Reclaimer::new(&context, journal, &queue, &write_back, &syncer));
        let checkpointer = Checkpointer::new(&context, &queue, &syncer);
        let sealer = Sealer::new(&context, &checkpointer);
        let activity = Activity::new(&context, &checkpointer, &sealer, &queue);
        let flusher = Flusher::new(
            &context,
            FlusherParts {
                queue,
                journal: journal.clone(),
                buffering,
                write_back: write_back.clone(),
                memory: memory.clone(),
                caching: caching.clone(),
                segments: SegmentWriter::new(&context, &syncer, &sealer, &activity),
                syncer: syncer.clone(),
                activity: activity.clone(),
            },
        );
        let preallocation = Preallocation::new(&context, &activity);
        let preparer = Preparer::new(&context, &memory, &sealer, &flusher, &preallocation);
        Rc::new(Self {
            context,
            journal,
            write_back,
            memory,
            caching,
            synced_ends,
            syncer,
            buffer_flush,
            ack_buffer,
            reclaimer,
            checkpointer,
            activity,
            flusher,
            preallocation,
            preparer,
        })
    }

    /// Starts the writer's tasks. They run until they are dropped.
    #[must_use]
    pub fn start(&self) -> Vec<Task<()>> {
        let mut tasks = vec![executor::spawn_local(self.flusher.clone().run())];
        if let Some(reclaimer) = &self.reclaimer {
            tasks.push(executor::spawn_local(reclaimer.clone().run()));
        }
        if let Some(saver) = &self.synced_ends {
            tasks.push(executor::spawn_local(saver.clone().run()));
        }
        tasks.push(executor::spawn_local(self.preallocation.clone().run()));
        tasks
    }

    pub fn log_dir(&self) -> &LogDir {
        self.context.log_dir()
    }

    pub fn scheduler(&self) -> &Rc<DiskScheduler> {
        self.context.disk()
    }

    pub fn set_config(&self, config: Arc<BrokerConfig>) {
        self.context.set_config(config);
    }

    /// Starts the writes and syncs for which `flush.ms` has expired. Call this every 100 ms.
    pub fn tick(&self) {
        self.context.disk().tick();
        self.caching.write_due_partitions();
        self.syncer.sync_due_partitions();
        self.buffer_flush.flush_due_partitions();
        self.write_back.remove_closed();
        if let Some(journal) = &self.journal {
            // Have the journal's header record how many blocks the ack buffer has stored, so that recovery can detect lost blocks. Skip this when
            // offline: after a failed copy into the ack buffer, the count may include a block that the buffer's own header lacks.
            if let Some(buffer) = &self.ack_buffer
                && self.context.check_online().is_ok()
            {
                journal.report_buffered(buffer.ring().progress().written_below);
            }
            // Wake the tasks that wait for the journal or the ack buffer, because another shard may have taken the directory offline.
            if self.context.check_online().is_err() {
                journal.wake();
                self.ack_buffer
                    .iter()
                    .for_each(|buffer| buffer.on_offline());
            }
        }
    }

    /// Publishes the gauges of all writers of one shard.
    pub fn publish_gauges(writers: &[Rc<Self>]) {
        let metrics = writers[0].context.metrics();
        let ahead_bytes = writers.iter().map(|writer| writer.syncer.ahead_bytes());
        metrics.set_gauge(Gauge::FlushAheadBytes, ahead_bytes.min().unwrap_or(0));
        let held = writers.iter().map(|writer| writer.write_back.held_bytes());
        metrics.set_gauge(Gauge::WriteBackBytes, held.sum::<usize>() as u64);
        let journals = || writers.iter().flat_map(|writer| &writer.journal);
        let sizes = journals().map(|journal| journal.ring().size_bytes());
        metrics.set_gauge(Gauge::JournalSizeBytes, sizes.sum());
        let used = journals().map(|journal| journal.ring().used_bytes());
        metrics.set_gauge(Gauge::JournalUsedBytes, used.sum());
        let buffers = || writers.iter().flat_map(|writer| &writer.ack_buffer);
        let sizes = buffers().map(|buffer| buffer.ring().size_bytes());
        metrics.set_gauge(Gauge::AckBufferSizeBytes, sizes.sum());
        let used = buffers().map(|buffer| buffer.used_bytes());
        metrics.set_gauge(Gauge::AckBufferUsedBytes, used.sum());
    }

    /// Starts the checkpoints that are due, and releases the resources of idle partitions. Unlike `tick`, this may wait for the disk.
    pub async fn maintain(&self) {
        self.activity.maintain().await;
    }

    /// Whether any partition had recent appends.
    pub fn is_active(&self) -> bool {
        self.activity.active_count() > 0
    }

    /// Measures how full the file system is, and updates the disk guard, which refuses appends on a full disk. `None` if the measurement failed.
    pub async fn check_space(&self) -> Option<FileSystemSpace> {
        check_space(&self.context).await
    }

    /// Begins a clean stop. From now on, appends go straight to their segments, without the ack buffer or the journal.
    pub fn begin_stop(&self) {
        self.context.set_stopping();
    }

    /// Empties the ack buffer and the journal into the segments and closes the journal, so that the next start replays nothing.
    pub async fn close_journal(&self) -> Result<(), WriteError> {
        assert!(
            self.context.is_stopping(),
            "a closed journal gets no more entries"
        );
        if let Some(buffer) = &self.ack_buffer {
            buffer.drain().await?;
        }
        match &self.reclaimer {
            Some(reclaimer) => reclaimer.close().await,
            None => Ok(()),
        }
    }
}

impl SharedParts for Writer {
    fn journal_tail(&self) -> Option<BlockSequence> {
        Some(self.journal.as_ref()?.ring().tail().sequence)
    }

    fn assert_journal_blocks_in_flight(&self) {
        if let Some(journal) = &self.journal {
            let ring = journal.ring();
            assert_eq!(
                ring.head().sequence.0 - ring.progress().written_below.0,
                journal.in_flight_count() as u64,
                "each unwritten journal block is in flight"
            );
        }
    }

    fn ack_buffer_tail(&self) -> Option<BlockSequence> {
        Some(self.ack_buffer.as_ref()?.tail())
    }

    fn write_back_bytes(&self) -> usize {
        self.write_back.held_bytes()
    }
}
