//! The path of a batch from the produce command into the log. `corelog_writer` then makes it durable. In reading order:
//!
//! ```text
//! intake                keeps a partition's batches in order, and appends them
//!   transactions          holds a transaction's first batch until its coordinator has verified it; appends markers
//!   checker               validates the batch
//!   producer_memory       limits the memory of producer state and aborted transactions
//! index_memory          limits the memory of the indexes of active segments
//! high_watermark_saver  stores all high watermarks between checkpoints
//! ```
//!
//! Owns: the decision whether a batch is appended, and the order of appends.
//! Must never know: readers, retention, groups, metadata changes.
//! Runs on: the shard's core.
//! After a crash: the stored high watermarks remain.

mod at_once;
mod checker;
pub(super) mod high_watermark_saver;
pub(super) mod index_memory;
pub(super) mod intake;
pub(crate) mod producer_memory;
pub mod transaction_sync;
