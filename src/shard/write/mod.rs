//! The write path of a batch, from the produce command to the checkpoint. In reading order:
//!
//! ```text
//! intake          keeps a partition's batches in order, and appends them
//!   transactions    holds a transaction's first batch until its coordinator has verified it; appends markers
//!   checker         validates the batch
//!   append_memory   limits the memory of bytes that are appended but not in their segments
//!   producer_memory limits the memory of producer state and aborted transactions
//!   preparer        preallocates space in the segment, or creates the next segment
//!     preallocation   limits that space
//!     space_check     measures the file system for the disk guard
//! flusher         at the end of the event-loop iteration, sends the new bytes to the journal or to their segments
//!   queue           the partitions that the flusher has to visit
//!   journal         writes, syncs and frees the shard's ring
//!   segment_writer  writes a chunk to its segment
//!   write_back      limits the memory of bytes that are acknowledged but not in their segments
//!   caching         decides whether a partition may acknowledge from memory
//!   syncer          calls fdatasync, as flush.messages and flush.ms require
//!   sealer          truncates a full segment to its exact length and writes its indexes
//!   activity        tracks a partition until it is idle
//! index_memory    limits the memory of the indexes of active segments
//! reclaimer       moves the journal's bytes into synced segments, so that its blocks can be reused
//! checkpointer    advances the recovery point, and stores the high watermark
//! high_watermark_saver   stores all high watermarks between checkpoints
//! ```
//!
//! Owns: every write to the end of a log, and its timing.
//! Must never know: readers, retention, groups, metadata changes.
//! Runs on: the shard's core.
//! After a crash: every acknowledged batch remains, except with `write.caching`. After a power loss, every synced batch remains.

#[path = "../../writer/activity.rs"]
pub(super) mod activity;
#[path = "../../writer/append_memory.rs"]
mod append_memory;
#[path = "../../writer/caching.rs"]
pub(super) mod caching;
mod checker;
#[path = "../../writer/checkpointer.rs"]
pub(super) mod checkpointer;
#[path = "../../writer/flusher.rs"]
pub(super) mod flusher;
pub(super) mod high_watermark_saver;
pub(super) mod index_memory;
pub(super) mod intake;
#[path = "../../writer/journal.rs"]
pub(super) mod journal;
#[path = "../../writer/preallocation.rs"]
pub(super) mod preallocation;
#[path = "../../writer/preparer.rs"]
pub(super) mod preparer;
pub(crate) mod producer_memory;
#[path = "../../writer/queue.rs"]
pub(super) mod queue;
#[path = "../../writer/reclaimer.rs"]
pub(super) mod reclaimer;
#[path = "../../writer/sealer.rs"]
pub(super) mod sealer;
#[path = "../../writer/segment_writer.rs"]
pub(super) mod segment_writer;
#[path = "../../writer/space_check.rs"]
pub(super) mod space_check;
#[path = "../../writer/syncer.rs"]
pub(super) mod syncer;
#[path = "../../writer/write_back.rs"]
pub(super) mod write_back;
