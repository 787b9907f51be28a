//! Implements the read path: turns bytes from memory, or large blocks from disk, into complete batches.
//!
//! Owns: a shard's open segment files, the loading and prefetching of cache blocks, and the selection of batches for a fetch.
//! Must never know: who the reader is, or how far the reader may read. The caller passes that limit in.
//! Runs on: the core that owns the partition.
//! After a crash: nothing survives, and nothing needs to.

pub mod batch_selection;
pub mod byte_run;
mod descriptor_queue;
mod loaded_indexes;
pub mod newest_record;
pub mod offset_order;
pub mod open_files;
pub mod read_ahead;
pub mod read_steps;
pub mod reader;
pub mod record_steps;
pub mod retired_files;
