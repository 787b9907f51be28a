//! The file `directory.stamp`, which identifies a log directory. Its number rises at each start and each clean stop, and the table of
//! replica locations records it. So a directory that is restored from a disk snapshot has a lower number than the table.
//!
//! ```text
//!  0              16       24
//! | directory id | number |      little-endian, in a `ChecksumFrame`
//! ```

use std::path::Path;

use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, fs};
use corelog_metadata::DirectoryId;

pub(super) const FILE_NAME: &str = "directory.stamp";

/// An operator puts this file into an empty directory to declare that the directory replaces a lost disk.
pub const REPLACED_FILE: &str = "directory.replaced";

const FRAME: ChecksumFrame = ChecksumFrame {
    magic: *b"CLDS",
    version: 1,
};

/// An upper bound on the file's size.
const FILE_BYTES_MAX: u64 = 512;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp {
    pub id: DirectoryId,
    pub number: u64,
}

impl Stamp {
    /// Reads the stamp file. `None` if it is missing or damaged. Does blocking I/O.
    pub fn read(log_dir: &Path) -> Result<Option<Self>, FileError> {
        let file = atomic_file::read(&log_dir.join(FILE_NAME), FILE_BYTES_MAX)?;
        let body = file.and_then(|file| FRAME.unwrap(&file).ok());
        Ok(body.and_then(|body| {
            let (id, number) = body.split_first_chunk()?;
            Some(Self {
                id: DirectoryId(u128::from_le_bytes(*id)),
                number: u64::from_le_bytes(number.try_into().ok()?),
            })
        }))
    }

    /// Writes the stamp file atomically. Does blocking I/O.
    pub fn create(self, log_dir: &Path) -> Result<(), FileError> {
        atomic_file::replace(&log_dir.join(FILE_NAME), &self.encode())
    }

    /// Overwrites an intact stamp file in place. The write lies within one sector, and needs no free disk space. Does blocking I/O.
    pub fn overwrite(self, log_dir: &Path) -> Result<(), FileError> {
        atomic_file::overwrite(&log_dir.join(FILE_NAME), &self.encode())
    }

    fn encode(self) -> Vec<u8> {
        FRAME.wrap(&[&self.id.0.to_le_bytes()[..], &self.number.to_le_bytes()].concat())
    }
}

/// Whether a broker with several directories has formatted `log_dir`. Does blocking I/O.
pub fn is_formatted(log_dir: &Path) -> Result<bool, FileError> {
    exists(&log_dir.join(FILE_NAME))
}

pub(super) fn is_declared_replaced(log_dir: &Path) -> Result<bool, FileError> {
    exists(&log_dir.join(REPLACED_FILE))
}

fn exists(path: &Path) -> Result<bool, FileError> {
    fs::try_exists(path).map_err(FileError::of("look up", path))
}
