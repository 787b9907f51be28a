//! Moves the sealed segments of tiered topics to the remote store, and deletes them from either tier. `README.md` in this folder has the
//! order of the steps and the reasons.
//!
//! `schedule` checks every tiered partition once in each `remote.log.manager.task.interval.ms`, and starts what is due. Without a store,
//! none of this runs.

mod attempt;
mod commit;
mod deletions;
mod evidence;
mod garbage;
mod identity;
mod led_log;
mod local_retention;
mod manifests;
pub mod schedule;
mod segment_upload;
mod store_access;
mod sweep;
pub(crate) mod upload_pace;
mod uploader;
