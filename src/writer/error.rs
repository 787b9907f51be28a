//! Why the writer cannot do what it was asked for.

use std::sync::Arc;

use crate::disk_guard::Room;
use corelog_io::disk::DiskError;
use corelog_io::file_error::FileError;

#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    #[error("the partition is closed")]
    Closed,
    #[error("disk usage has reached {}", .0.setting())]
    NoRoom(Room),
    #[error("the disk is full: {0}")]
    DiskFull(Arc<DiskError>),
    /// File descriptors or kernel memory have run out. A later attempt may succeed.
    #[error("the system is out of resources: {0}")]
    Shortage(Arc<DiskError>),
    #[error("the log directory is offline: {0}")]
    LogDirOffline(Arc<str>),
    #[error("cannot write the checkpoint: {0}")]
    Checkpoint(Arc<FileError>),
}
