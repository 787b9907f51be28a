//! The file `.deletion-reserve`: preallocated space without content, which is released when a full disk lacks the blocks for a step that
//! frees space or records a remedy. It is released in steps, because other writers compete for the freed space. All functions do blocking I/O.

use std::io;
use std::path::Path;

use corelog_io::disk::FileSystemSpace;
use corelog_io::file_error::FileError;
use corelog_io::fs::File;

pub(crate) const FILE_NAME: &str = ".deletion-reserve";

/// The full size of the reserve. It is enough for the producer snapshot of a partition with the maximum number of producers.
const BYTES_MAX: u64 = 4 << 20;

/// On a small file system, the reserve is limited to the file system's size divided by this number.
const FILE_SYSTEM_DIVISOR: u64 = 256;

const RELEASE_STEP_BYTES: u64 = 128 << 10;

/// Creates the reserve, or restores its size. On a full disk the reserve grows only to half of the free space, because other checkpoints and
/// the metadata log need the rest.
pub(crate) fn restore(directory: &Path, space: FileSystemSpace, is_full: bool) -> io::Result<()> {
    let mut size_bytes = BYTES_MAX.min(space.total_bytes() / FILE_SYSTEM_DIVISOR);
    if is_full {
        size_bytes = size_bytes.min(space.free_bytes / 2 / RELEASE_STEP_BYTES * RELEASE_STEP_BYTES);
    }
    if size_bytes == 0 {
        return Ok(());
    }
    let path = directory.join(FILE_NAME);
    let file = File::options().create(true).write(true).open(path)?;
    if file.metadata()?.size_bytes() < size_bytes {
        file.allocate(size_bytes)?;
    }
    Ok(())
}

/// Shrinks the reserve by `RELEASE_STEP_BYTES`. Returns false if it had nothing left to free.
pub(crate) fn release(directory: &Path) -> bool {
    let shrink = || -> io::Result<bool> {
        let file = File::options()
            .write(true)
            .open(directory.join(FILE_NAME))?;
        let size_bytes = file.metadata()?.size_bytes();
        if size_bytes > 0 {
            file.set_len(size_bytes.saturating_sub(RELEASE_STEP_BYTES))?;
        }
        Ok(size_bytes > 0)
    };
    shrink().unwrap_or(false)
}

/// Runs `write`, which changes `directory`. While the disk is full, releases a step of the reserve and tries again.
pub(crate) fn draw_on<T>(
    directory: &Path,
    write: impl Fn() -> Result<T, FileError>,
) -> Result<T, FileError> {
    loop {
        match write() {
            Err(error) if error.is_disk_full() && release(directory) => {}
            written => return written,
        }
    }
}
