//! The file `directory.stamp`, which identifies a log directory. Its number rises at each start and each clean stop, and the table of
//! replica locations records it. So a directory that is restored from a disk snapshot has a lower number than the table.
//!
//! ```text
//!  0              16       24
//! | directory id | number |      little-endian, in a `ChecksumFrame`
//! ```

use std::path::Path;

use super::reserve;
use corelog_io::bad_sectors;
use corelog_io::checksum_frame::ChecksumFrame;
use corelog_io::file_error::FileError;
use corelog_io::{atomic_file, fs};
use corelog_metadata::DirectoryId;

pub(super) const FILE_NAME: &str = "directory.stamp";

/// An operator puts this file into an empty directory to declare that the directory replaces a lost disk.
pub const REPLACED_FILE: &str = "directory.replaced";

/// The content of a `REPLACED_FILE` that gives up no records. Otherwise the file is empty.
pub const KEEP_OFFLINE: &[u8] = b"keep-offline\n";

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
        let file = bad_sectors::read(&log_dir.join(FILE_NAME), FILE_BYTES_MAX)?;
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
        let path = log_dir.join(FILE_NAME);
        reserve::draw_on(log_dir, || atomic_file::replace(&path, &self.encode()))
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
    let path = log_dir.join(FILE_NAME);
    fs::try_exists(&path).map_err(FileError::of("look up", &path))
}

/// Whether the `REPLACED_FILE` in `log_dir` also gives up the records that no other broker has. Does blocking I/O.
pub(super) fn gives_up_records(log_dir: &Path) -> Result<bool, FileError> {
    let content = atomic_file::read(&log_dir.join(REPLACED_FILE), FILE_BYTES_MAX)?;
    Ok(content.is_some_and(|content| content.is_empty()))
}
