//! Reads, writes and syncs one O_DIRECT file.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::io;
use std::ops::Range;
use std::os::fd::{IntoRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use super::direct_open;
use super::{DiskError, DiskOperation, ReadBytes};
use crate::driver::file as driver;
use crate::memory::chunk::Chunk;
#[cfg(feature = "simulation")]
use crate::simulation::{self, DeviceFile, SimulatedOpen};
use crate::sync::fifo_lock::FifoLock;
use crate::threads::blocking;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::PAGE_BYTES;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading and writing.
    Existing,
    /// Creates a file for reading and writing. Fails if the file exists.
    CreateNew,
    /// Opens a file for reading and writing, and creates it if it is missing. An existing file keeps its content.
    Create,
    /// Opens an existing file for reading only.
    ReadOnly,
}

/// An open file on one executor. Clones share it. The file closes when the last clone is dropped and all its operations have completed.
#[derive(Clone)]
pub struct LogFile(Rc<OpenFile>);

/// A weak handle that reports whether a [`LogFile`] is still open.
#[derive(Clone)]
pub struct FileWatch(Weak<OpenFile>);

impl FileWatch {
    pub fn is_open(&self) -> bool {
        self.0.strong_count() > 0
    }
}

struct OpenFile {
    file: Handle,
    path: RefCell<PathBuf>,
    is_direct: bool,
    syncs: FifoLock,
    has_sync_failed: Cell<bool>,
}

enum Handle {
    Real(Arc<OwnedFd>),
    #[cfg(feature = "simulation")]
    Simulated(DeviceFile),
}

impl LogFile {
    pub async fn open(path: &Path, mode: OpenMode) -> Result<Self, DiskError> {
        let failed = |cause| DiskError::file(DiskOperation::Open, path, cause);
        #[cfg(feature = "simulation")]
        if simulation::here().is_some() {
            let open = SimulatedOpen {
                write: mode != OpenMode::ReadOnly,
                create: mode == OpenMode::Create,
                create_new: mode == OpenMode::CreateNew,
                truncate: false,
            };
            let file = DeviceFile::open(path, open).await.map_err(failed)?;
            return Ok(Self::new(Handle::Simulated(file), path, true));
        }
        let (file, is_direct) = direct_open::open(path, mode).await.map_err(failed)?;
        Ok(Self::new(Handle::Real(Arc::new(file)), path, is_direct))
    }

    fn new(file: Handle, path: &Path, is_direct: bool) -> Self {
        Self(Rc::new(OpenFile {
            file,
            path: RefCell::new(path.to_owned()),
            is_direct,
            syncs: FifoLock::default(),
            has_sync_failed: Cell::new(false),
        }))
    }

    /// Whether O_DIRECT is really on. It is off on tmpfs and on file systems that refuse it.
    pub fn is_direct(&self) -> bool {
        self.0.is_direct
    }

    pub fn path(&self) -> PathBuf {
        self.0.path.borrow().clone()
    }

    /// Records the file's new path, for error messages.
    pub fn note_renamed(&self, path: &Path) {
        *self.0.path.borrow_mut() = path.to_owned();
    }

    /// Writes the chunk (a page-aligned buffer), including the zeros that pad its last page. `Ok` means that the device has acknowledged every byte.
    /// After an error, any part of the chunk may have been written.
    ///
    /// If the future is dropped, the write still happens, and its result is lost.
    ///
    /// Panics if `position` is not page-aligned or the chunk is empty.
    pub async fn write(&self, chunk: &Chunk, position: FilePosition) -> Result<(), DiskError> {
        assert!(
            position.0.is_multiple_of(PAGE_BYTES as u64),
            "a write at {position} is not page-aligned"
        );
        assert!(!chunk.is_empty(), "an empty chunk has nothing to write");
        let wanted_bytes = chunk.padded_len();
        let written = match &self.0.file {
            Handle::Real(file) => driver::write(file, chunk, position.0).await,
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.write(position.0, chunk.padded_bytes()).await,
        };
        match written {
            Ok(got_bytes) if got_bytes == wanted_bytes => Ok(()),
            Ok(got_bytes) => Err(DiskError::Short {
                operation: DiskOperation::Write,
                path: self.path(),
                position,
                wanted_bytes,
                got_bytes,
                no_space: self.has_no_space_for(wanted_bytes - got_bytes),
            }),
            Err(error) => {
                Err(self.range_error(DiskOperation::Write, position, wanted_bytes, error))
            }
        }
    }

    /// Reads `len_bytes` at `position`, which need not be aligned. Returns fewer bytes only at the end of the file. The read is a single
    /// device request, so keep it to a megabyte or less.
    pub async fn read(
        &self,
        position: FilePosition,
        len_bytes: usize,
    ) -> Result<ReadBytes, DiskError> {
        let page_bytes = PAGE_BYTES as u64;
        let start = position.0 - position.0 % page_bytes;
        let lead_bytes = usize::try_from(position.0 - start).expect("less than a page");
        let wanted_bytes = (lead_bytes + len_bytes).next_multiple_of(PAGE_BYTES);
        let failed = |cause| self.range_error(DiskOperation::Read, position, len_bytes, cause);
        let result = match &self.0.file {
            Handle::Real(file) => driver::read(file, start, wanted_bytes).await,
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.read(start, wanted_bytes).await.map(Into::into),
        };
        let result = result.map_err(failed)?;
        let got_bytes = result.len();
        if got_bytes < wanted_bytes && start + (got_bytes as u64) < self.size_now()? {
            return Err(DiskError::Short {
                operation: DiskOperation::Read,
                path: self.path(),
                position: FilePosition(start),
                wanted_bytes,
                got_bytes,
                no_space: false,
            });
        }
        let end = got_bytes.min(lead_bytes + len_bytes);
        Ok(ReadBytes(result.slice(lead_bytes.min(end)..end)))
    }

    /// Allocates disk space for `range`, and extends the file to its end. New space reads as zeros. A failure may leave the file longer than it
    /// was. Leave out what the file has already: XFS needs free space for the whole range.
    pub async fn allocate(&self, range: Range<u64>) -> Result<(), DiskError> {
        let allocated = match &self.0.file {
            Handle::Real(file) => driver::allocate(file, range).await,
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.allocate(range.end).await,
        };
        allocated.map_err(|error| DiskError::file(DiskOperation::Allocate, &self.path(), error))
    }

    /// Truncates the file to `size_bytes`, or extends it with zeros for which no disk space is allocated.
    pub async fn truncate(&self, size_bytes: u64) -> Result<(), DiskError> {
        let truncated = match &self.0.file {
            Handle::Real(file) => {
                let file = Arc::clone(file);
                blocking::run(move || Ok(rustix::fs::ftruncate(file, size_bytes)?)).await
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.truncate(size_bytes).await,
        };
        truncated.map_err(|error| DiskError::file(DiskOperation::Truncate, &self.path(), error))
    }

    /// Once this returns `Ok`, every write that completed before the call survives a power loss.
    ///
    /// The kernel reports a write-back failure to only one fdatasync call. All other calls succeed, although the data is lost. So calls run one
    /// at a time here, and all fail after the first failure. Closing the file forgets that failure, so the caller must handle an error before
    /// it awaits anything else. Dropping the future early loses the error.
    pub async fn fdatasync(&self) -> Result<(), DiskError> {
        let _guard = self.0.syncs.take().await;
        let synced = match &self.0.file {
            _ if self.0.has_sync_failed.get() => Err(io::Error::from_raw_os_error(libc::EIO)),
            Handle::Real(file) => driver::fdatasync(file).await,
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.sync().await,
        };
        self.0.has_sync_failed.set(synced.is_err());
        synced.map_err(|error| DiskError::file(DiskOperation::Sync, &self.path(), error))
    }

    #[cfg(test)]
    pub(crate) async fn size_bytes(&self) -> Result<u64, DiskError> {
        self.size_now()
    }

    /// Closes the file and reports any error, if this is the only handle. Otherwise the file closes when its last handle is dropped.
    pub async fn close(self) -> Result<(), DiskError> {
        let Ok(open) = Rc::try_unwrap(self.0) else {
            return Ok(());
        };
        let closed = match open.file {
            Handle::Real(file) => Arc::into_inner(file).map_or(Ok(()), close),
            #[cfg(feature = "simulation")]
            Handle::Simulated(_) => Ok(()),
        };
        closed.map_err(|error| DiskError::file(DiskOperation::Close, &open.path.borrow(), error))
    }

    /// Whether there is another handle of the open file, so that it would stay open without this one.
    pub fn is_shared(&self) -> bool {
        Rc::strong_count(&self.0) > 1
    }

    /// Returns a weak handle, which does not keep the file open.
    pub fn watch(&self) -> FileWatch {
        FileWatch(Rc::downgrade(&self.0))
    }

    /// The file's current size. It is read through the descriptor and not the path, because the file may have been renamed.
    fn size_now(&self) -> Result<u64, DiskError> {
        let file = match &self.0.file {
            Handle::Real(file) => file,
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => {
                let size_bytes = file.size_bytes();
                return size_bytes
                    .map_err(|error| DiskError::file(DiskOperation::Stat, &self.path(), error));
            }
        };
        let stat = rustix::fs::fstat(file);
        let stat = stat.map_err(|error| {
            DiskError::file(DiskOperation::Stat, &self.path(), io::Error::from(error))
        })?;
        Ok(u64::try_from(stat.st_size).expect("a file's size is not negative"))
    }

    fn has_no_space_for(&self, len_bytes: usize) -> bool {
        let file = match &self.0.file {
            Handle::Real(file) => file,
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => return file.free_bytes() < len_bytes as u64,
        };
        let stat = rustix::fs::fstatvfs(file);
        stat.is_ok_and(|stat| stat.f_bavail.saturating_mul(stat.f_frsize) < len_bytes as u64)
    }

    fn range_error(
        &self,
        operation: DiskOperation,
        position: FilePosition,
        len_bytes: usize,
        source: io::Error,
    ) -> DiskError {
        DiskError::Range {
            operation,
            path: self.path(),
            position,
            len_bytes,
            source,
        }
    }
}

impl fmt::Debug for LogFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogFile({})", self.path().display())
    }
}

/// Closes the descriptor. Unlike dropping it, this reports an error from close(2).
fn close(file: OwnedFd) -> io::Result<()> {
    // SAFETY: this function owns the descriptor.
    match unsafe { libc::close(file.into_raw_fd()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
