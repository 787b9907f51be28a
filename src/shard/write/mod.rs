//! The way of a batch, from the command to the checkpoint. In the order of reading:
//!
//! ```text
//! intake          keeps a partition's batches in order, and appends them
//!   checker         may the batch be appended?
//!   preparer        space in the segment, or the next segment
//!     preallocation   how much space that may be
//!     space_check     measures the file system for the disk guard
//! flusher         writes at the end of the turn; a completed write confirms
//!   syncer          fdatasync, as flush.messages and flush.ms ask
//!   sealer          a full segment gets its exact length and its indexes
//!   activity        looks after a partition until it is idle
//! checkpointer    moves the recovery point, and stores the high watermark
//! high_watermark_saver   stores all high watermarks between checkpoints
//! ```
//!
//! Owns: every write to the end of a log, and when it is made. Must never know: readers, retention, groups, changes of the metadata.
//! Runs on: the shard's core. After a crash: every batch that was confirmed; after a power loss every batch that was synced.

pub(super) mod activity;
mod checker;
pub(super) mod checkpointer;
pub(super) mod flusher;
pub(super) mod high_watermark_saver;
pub(super) mod intake;
pub(super) mod preallocation;
pub(super) mod preparer;
pub(super) mod sealer;
pub(super) mod space_check;
pub(super) mod syncer;
