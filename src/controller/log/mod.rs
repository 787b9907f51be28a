//! Stores Raft's state on a node's disk, in `__metadata/`.
//!
//! Owns: the files (`frame_log`), the contents of their frames (`save`, `change`), and the identity of the data directory
//! (`data_directory`). The log is append-only: when Raft truncates an entry, a later frame supersedes the entry.
//! Must never know: when a vote is granted or an entry is committed.
//! Runs on: a thread that may block.
//! After a crash: every save that returned successfully is on disk. Any other save is either complete or absent.

mod change;
mod data_directory;
mod end_checkpoint;
mod frame;
mod frame_log;
mod metadata_log;
mod save;

pub use change::{
    BadChange, CHANGE_BYTES_MAX, Change, LevelViolation, founded, image_of, snapshot_of,
};
pub use data_directory::{
    DataDirectoryError, METADATA_DIRECTORY, check_identity, evidence_of_use, write_meta_properties,
};
pub use frame_log::MetadataLogError;
pub use metadata_log::{MetadataLog, SaveFailure};
pub use save::{LifecycleState, NodeState, Save};
