//! Opens a `DmaFile` without letting glommio inspect the file's device.
//!
//! glommio 0.9 has three faults in `dma_open`:
//!
//! - It reads `/sys/dev/block/MAJOR:0/queue/*` whatever the minor number is. It panics if that device is a partition, as 259:0 often is,
//!   or if an attribute is missing.
//! - It calls statfs on the path and panics if that fails.
//! - It decides from one read whether the device supports polled I/O. An empty file gives the wrong answer, and later reads fail with
//!   EOPNOTSUPP.
//!
//! A `DmaFile` is only a descriptor and the results of that inspection, and `dma_open` is its only constructor. So the process calls
//! `dma_open` once, on a pipe: a pipe has no block device, accepts O_DIRECT and never supports polled I/O. Every log file is a duplicate
//! of that template whose descriptor is then replaced with dup3(2). The template's alignment, path and inode are wrong for the log file.
//! Callers must use only the methods that work on the descriptor, and align to `PAGE_BYTES` themselves.

use std::cell::RefCell;
use std::fs;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::Path;
use std::rc::Rc;
use std::sync::OnceLock;

use glommio::io::{BufferedFile, DmaFile, OpenOptions, OwnedDmaFile};
use glommio::sync::Semaphore;
use rustix::fs::{FileType, OFlags};
use rustix::io::Errno;

use super::OpenMode;
use super::error::Cause;

/// A file has two descriptors for one event-loop iteration while it is opened. This many files per executor may be in that state;
/// further opens wait.
pub const OPEN_SPARE_DESCRIPTORS: u64 = 4;

/// What glommio looks up for the template. No device has this number.
const SYSFS_PATH_OF_TEMPLATE: &str = "/sys/dev/block/0:0";

static TEMPLATE: OnceLock<OwnedDmaFile> = OnceLock::new();

thread_local! {
    /// With the executor's id: a thread may run several executors in a row, and an earlier one may have leaked permits with its tasks.
    static SPARE_DESCRIPTORS: RefCell<Option<(usize, Rc<Semaphore>)>> = const { RefCell::new(None) };
}

/// Opens the file with O_DIRECT where its file system supports that, and through the page cache elsewhere.
pub(super) async fn open(path: &Path, mode: OpenMode) -> Result<DmaFile, Cause> {
    let template = template().await?;
    let opened = OpenOptions::new()
        .read(true)
        .write(mode != OpenMode::ReadOnly)
        .create(mode == OpenMode::Create)
        .create_new(mode == OpenMode::CreateNew)
        .buffered_open(path)
        .await?;
    let converted = convert(opened, template).await;
    if converted.is_err() && mode == OpenMode::CreateNew {
        // A retry must not find the name taken. If the removal fails too, the retry reports that.
        let _ = fs::remove_file(path);
    }
    converted
}

async fn convert(opened: BufferedFile, template: &OwnedDmaFile) -> Result<DmaFile, Cause> {
    request_direct_io(descriptor_of(&opened))?;
    let spare = spare_descriptors();
    let _permit = spare.acquire_permit(1).await?;
    let file = template.dup()?;
    // SAFETY: both descriptors are open and owned by this function. `file` keeps its number, which refers to the opened file afterwards.
    if unsafe { libc::dup3(opened.as_raw_fd(), file.as_raw_fd(), libc::O_CLOEXEC) } < 0 {
        return Err(io::Error::last_os_error().into());
    }
    let file = DmaFile::from(file);
    opened.close().await?;
    Ok(file)
}

fn request_direct_io(file: BorrowedFd<'_>) -> io::Result<()> {
    // Newer kernels accept the flag on tmpfs, where it has no effect.
    if rustix::fs::fstatfs(file)?.f_type as u32 == libc::TMPFS_MAGIC as u32 {
        return Ok(());
    }
    let flags = rustix::fs::fcntl_getfl(file)?;
    match rustix::fs::fcntl_setfl(file, flags | OFlags::DIRECT) {
        // The file system has no direct I/O.
        Err(Errno::INVAL) if is_regular_file(file)? => Ok(()),
        result => Ok(result?),
    }
}

fn is_regular_file(file: BorrowedFd<'_>) -> io::Result<bool> {
    Ok(FileType::from_raw_mode(rustix::fs::fstat(file)?.st_mode) == FileType::RegularFile)
}

fn spare_descriptors() -> Rc<Semaphore> {
    let executor = glommio::executor().id();
    SPARE_DESCRIPTORS.with_borrow_mut(|spare| {
        spare.take_if(|(owner, _)| *owner != executor);
        let new = || (executor, Rc::new(Semaphore::new(OPEN_SPARE_DESCRIPTORS)));
        spare.get_or_insert_with(new).1.clone()
    })
}

async fn template() -> Result<&'static OwnedDmaFile, Cause> {
    if let Some(template) = TEMPLATE.get() {
        return Ok(template);
    }
    // glommio copes with a missing /sys, but panics at any other error of this lookup.
    if let Err(error) = fs::canonicalize(SYSFS_PATH_OF_TEMPLATE)
        && error.kind() != io::ErrorKind::NotFound
    {
        let reason = format!("/sys/dev/block must be accessible or absent: {error}");
        return Err(io::Error::other(reason).into());
    }
    // Resolved here, because the io_uring workers of kernels before 5.12 cannot resolve /proc/self.
    let process = fs::canonicalize("/proc/self")
        .map_err(|error| io::Error::other(format!("/proc must be mounted: {error}")))?;
    let (reader, _writer) = io::pipe()?;
    let pipe = DmaFile::open(process.join(format!("fd/{}", reader.as_raw_fd()))).await?;
    Ok(TEMPLATE.get_or_init(|| pipe.into()))
}

pub(super) fn descriptor_of(file: &impl AsRawFd) -> BorrowedFd<'_> {
    // SAFETY: only glommio's files are passed here, and they keep their descriptor open as long as they live.
    unsafe { BorrowedFd::borrow_raw(file.as_raw_fd()) }
}
