//! A temporary file for a disk baseline, opened with O_DIRECT.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use super::disk::DiskError;

/// A temporary file that is deleted on drop.
pub struct ScratchFile {
    path: PathBuf,
    file: File,
    o_direct: bool,
}

impl ScratchFile {
    /// Creates the file in `directory`. `purpose` becomes part of the file name, so that one process can have several files.
    pub fn create(directory: &Path, purpose: &str) -> Result<Self, DiskError> {
        let path = directory.join(format!(".corelog-perf-{purpose}-{}", std::process::id()));
        let open = |flags: i32| {
            OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(true)
                .custom_flags(flags)
                .open(&path)
        };
        let (file, o_direct) = match open(libc::O_DIRECT) {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => (open(0), false),
            opened => (opened, true),
        };
        match file {
            Ok(file) => Ok(Self {
                path,
                file,
                o_direct,
            }),
            Err(source) => Err(DiskError::File { path, source }),
        }
    }

    pub fn file(&self) -> &File {
        &self.file
    }

    /// False if the file system does not support O_DIRECT.
    pub fn is_o_direct(&self) -> bool {
        self.o_direct
    }

    /// Returns a function that adds the file's path and the operation to an I/O error.
    pub fn io(&self, during: &'static str) -> impl FnOnce(io::Error) -> DiskError {
        let path = self.path.clone();
        move |source| DiskError::Io {
            path,
            during,
            source,
        }
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        // Ignore errors: a leftover file affects no result.
        let _ = fs::remove_file(&self.path);
    }
}
