//! Opens a file with O_DIRECT where its file system supports that, and through the page cache elsewhere.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::{fs, io};

use rustix::fs::{FileType, OFlags};
use rustix::io::Errno;

use super::OpenMode;
use crate::driver;

/// Opens the file, and returns its descriptor and whether O_DIRECT is enabled.
pub(super) async fn open(path: &Path, mode: OpenMode) -> io::Result<(OwnedFd, bool)> {
    let flags = match mode {
        OpenMode::Existing => OFlags::RDWR,
        OpenMode::CreateNew => OFlags::RDWR | OFlags::CREATE | OFlags::EXCL,
        OpenMode::Create => OFlags::RDWR | OFlags::CREATE,
        OpenMode::ReadOnly => OFlags::RDONLY,
    };
    let file = driver::file::open(path, flags).await?;
    let is_direct = request_direct_io(&file);
    if is_direct.is_err() && mode == OpenMode::CreateNew {
        // Remove the new file, or a retry would fail because it exists. If the removal fails too, the retry reports that error.
        let _ = fs::remove_file(path);
    }
    Ok((file, is_direct?))
}

fn request_direct_io(file: &OwnedFd) -> io::Result<bool> {
    // Do not report tmpfs as direct: newer kernels accept O_DIRECT there, but it has no effect.
    if rustix::fs::fstatfs(file)?.f_type as u32 == libc::TMPFS_MAGIC as u32 {
        return Ok(false);
    }
    let flags = rustix::fs::fcntl_getfl(file)?;
    match rustix::fs::fcntl_setfl(file, flags | OFlags::DIRECT) {
        Ok(()) => Ok(true),
        // The file system has no direct I/O.
        Err(Errno::INVAL) if is_regular_file(file)? => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn is_regular_file(file: &OwnedFd) -> io::Result<bool> {
    Ok(FileType::from_raw_mode(rustix::fs::fstat(file)?.st_mode) == FileType::RegularFile)
}
