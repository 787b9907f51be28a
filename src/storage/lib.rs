//! Stores one partition's log on disk.
//!
//! Owns: segments, indexes, leader epochs, producer and transaction state, compaction and recovery.
//! Must never know: requests, replicas, or which callers are waiting for a write.
//! Runs on: the core that owns the partition. File operations that use `io::fs` run on that core's blocking threads.
//! After a crash: the log keeps everything up to the recovery point, and every complete batch after that point up to the first torn
//! batch. A partition without other replicas also keeps the intact batches after damage.

pub mod appender;
pub mod cache;
pub mod caching_mark;
pub mod checkpoint;
pub mod cleaner;
pub mod directory;
pub mod due_segments;
pub mod extent;
#[cfg(test)]
mod fault_sweep;
mod flipped_bit;
pub mod high_watermarks;
pub mod index;
pub mod journal;
pub mod leader_epochs;
pub mod local_start;
pub mod log;
pub mod loss_marks;
pub mod marks;
pub mod problem;
pub mod producers;
pub mod reading;
pub mod recovery;
pub mod replicated_run;
pub mod retention;
pub mod scrub_files;
mod search;
pub mod segment;
pub mod set_aside;
#[cfg(any(test, feature = "testing"))]
pub mod shorthands;
pub mod snapshot;
pub mod transactions;
pub mod verify;
