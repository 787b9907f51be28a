//! What keeps the disk from filling up: retention, compaction, and the removal of files.
//!
//! Owns: when records and files go. Must never know: groups, roles, who reads. Runs on: the shard's core, mostly in the queue for what may
//! wait. After a crash: a log start that was shown stays; a start finishes a swap that was decided, and removes what was renamed.

pub(super) mod cleaner;
mod deleted_files;
pub(super) mod disk_watch;
pub(super) mod remover;
pub(super) mod retention;
pub(super) mod slow_removal;
pub mod strays;
pub(super) mod swapper;
