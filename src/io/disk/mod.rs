//! O_DIRECT files. Writes take whole chunks (page-aligned buffers), and reads take any range. The result and length of every operation are checked.
//!
//! When [`LogFile::write`] succeeds, the device has acknowledged all the bytes. They are only certain to survive a power loss after
//! [`LogFile::fdatasync`].

mod activity;
mod direct_open;
mod error;
mod file_system;
mod log_file;
mod mapped_file;
mod marked_read;
mod read_bytes;
#[cfg(test)]
mod tests;

pub use activity::{ActivityTimes, DiskActivity};
pub use error::{DiskError, DiskOperation};
pub use file_system::FileSystemSpace;
pub use log_file::{FileWatch, LogFile, OpenMode};
pub use mapped_file::MappedFile;
pub use marked_read::{MarkedBytes, read_marked, read_marking_bad_sectors};
pub use read_bytes::ReadBytes;

/// Creates a temporary test directory under `target/`. O_DIRECT works there, while /tmp may be a tmpfs.
#[cfg(feature = "simulation")]
pub fn test_directory() -> tempfile::TempDir {
    let target = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target");
    std::fs::create_dir_all(&target).expect("the build's directory");
    tempfile::tempdir_in(target).expect("a directory on the disk")
}
