//! What Raft keeps on a node's disk, in `__metadata/`.
//!
//! Owns: the files (`frame_log`), what their frames hold (`save`, `change`), and whose directory it is (`data_directory`). The files only grow:
//! an entry that Raft takes back is superseded by a later frame. Must never know: when a vote is given or an entry committed.
//! Runs on: a thread that may block. After a crash: every save that returned is there; one that did not is there whole or not at all.

mod change;
mod data_directory;
mod end_checkpoint;
mod frame;
mod frame_log;
mod metadata_log;
mod save;

pub use change::{BadChange, CHANGE_BYTES_MAX, Change, founded, image_of, snapshot_of};
pub use data_directory::{
    DataDirectoryError, META_PROPERTIES, METADATA_DIRECTORY, write_meta_properties,
};
pub use frame_log::MetadataLogError;
pub use metadata_log::{MetadataLog, SaveFailure};
pub use save::{Life, NodeState, Save};
