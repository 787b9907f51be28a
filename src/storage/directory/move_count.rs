//! How often a replica has moved between the log directories of its broker. Of two copies, the one with the higher count is the newer.
//!
//! The file `move.count` holds the count as a little-endian `u32` in a `ChecksumFrame`. A replica that has never moved has no such file.

use std::path::Path;

use corelog_io::atomic_file;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;

pub const FILE_NAME: &str = "move.count";

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLMC",
    version: 1,
};

/// An upper bound on the file's size.
const FILE_BYTES_MAX: u64 = 256;

/// Reads the move count. A missing or damaged file counts as 0. Does blocking I/O.
pub fn read(directory: &Path) -> Result<u32, FileError> {
    let file = bad_sectors::read(&directory.join(FILE_NAME), FILE_BYTES_MAX)?;
    Ok(file.map_or(0, |file| decode(&file)))
}

/// Decodes the contents of `move.count`. A damaged file counts as 0.
pub fn decode(file: &[u8]) -> u32 {
    let body = FRAME.unwrap(file).ok();
    let count = body.and_then(|body| body.as_slice().try_into().ok());
    count.map_or(0, u32::from_le_bytes)
}

/// Writes `move.count` atomically, and syncs the directory. Does blocking I/O.
pub fn write(directory: &Path, count: u32) -> Result<(), FileError> {
    let file = FRAME.wrap(&count.to_le_bytes());
    atomic_file::replace(&directory.join(FILE_NAME), &file)
}
