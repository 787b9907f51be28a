//! One partition's log on disk.
//!
//! Owns: segments, indexes, leader epochs, producer state, compaction, recovery. Must never know: who waits for a write, requests, replicas.
//! Runs on: the core that owns the partition; what touches files through io::fs runs on its blocking threads.
//! After a crash: everything up to the recovery point, and every whole batch behind it up to the first damaged one.

pub mod appender;
pub mod checkpoint;
pub mod cleaner;
pub mod copied_run;
pub mod directory;
#[cfg(test)]
mod fault_sweep;
pub mod high_watermarks;
pub mod index;
pub mod leader_epochs;
pub mod log;
pub mod producers;
pub mod reading;
pub mod recovery;
pub mod retention;
pub mod segment;
pub mod snapshot;
pub mod tail_cache;
pub mod verify;
