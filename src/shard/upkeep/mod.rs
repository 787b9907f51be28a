//! Frees disk space: retention, compaction and the removal of files.
//!
//! Owns: when records and files are deleted.
//! Must never know: groups, replica roles, readers.
//! Runs on: the shard's core, mostly in the background task queue.
//! After a crash: a log start offset that clients have seen remains. Startup finishes a committed segment swap, and removes renamed files.

pub(super) mod cleaner;
mod deleted_files;
mod deletion_reserve;
pub(super) mod disk_watch;
pub(super) mod eviction;
mod log_dir_reporter;
pub(super) mod remover;
pub(super) mod retention;
pub(super) mod sealed_state;
pub(super) mod segment_tables;
pub(super) mod single_start;
pub(super) mod slow_removal;
pub mod strays;
pub(super) mod swapper;
