//! Small files and directories: atomic replacement, checksums and locks. These calls block.

pub mod atomic_file;
pub mod checksum_frame;
pub mod dir;
pub mod dir_lock;
pub mod file_error;
pub mod privacy;
