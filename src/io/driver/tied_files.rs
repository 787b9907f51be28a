//! Keeps files open until every driver of the process has completed its last operation. This keeps a data directory locked while writes are
//! in flight; see `dir_lock`.
//!
//! The operations of an io_uring outlive a killed process, so the files are registered with each ring. A ring registers an empty table when
//! it is created. Registering the table later would hang on older kernels, which wait for the ring to become idle.
//!
//! The epoll driver needs no such help after a kill: the files of a process close only when its last thread has left its system call.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_base::config::log_dirs::LOG_DIRS_MAX;
use io_uring::IoUring;
use rustix::process::{Resource, getrlimit};
use slab::Slab;

/// One lock for each log directory, and one for `metadata.log.dir`. Tying more files fails.
pub(crate) const TIED_FILES_MAX: usize = LOG_DIRS_MAX + 1;

/// `IORING_REGISTER_FILES_UPDATE` of io_uring_register(2).
const REGISTER_FILES_UPDATE: libc::c_uint = 6;

/// `struct io_uring_files_update`
#[repr(C)]
struct FilesUpdate {
    offset: u32,
    reserved: u32,
    files: u64,
}

enum Holder {
    Ring { descriptor: RawFd, tied_count: u32 },
    Threads(Vec<Arc<File>>),
}

fn holders() -> MutexGuard<'static, Slab<Holder>> {
    static HOLDERS: Mutex<Slab<Holder>> = Mutex::new(Slab::new());
    HOLDERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps a driver in the process-wide list, until this value is dropped.
pub(super) struct Registration(usize);

impl Registration {
    /// The result must be dropped before the ring closes.
    pub fn of_ring(ring: &IoUring) -> io::Result<Self> {
        // The kernel refuses a table that is longer than the limit on open files.
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let empty_table = vec![-1; limit.min(TIED_FILES_MAX as u64) as usize];
        ring.submitter().register_files(&empty_table)?;
        Ok(Self(holders().insert(Holder::Ring {
            descriptor: ring.as_raw_fd(),
            tied_count: 0,
        })))
    }

    pub fn of_threads() -> Self {
        Self(holders().insert(Holder::Threads(Vec::new())))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let _closed_without_the_lock = holders().remove(self.0);
    }
}

/// Returns the number of drivers.
pub(crate) fn tie_to_all_drivers(files: &[Arc<File>]) -> io::Result<usize> {
    let mut holders = holders();
    for (_, holder) in holders.iter_mut() {
        match holder {
            Holder::Threads(tied) => tied.extend_from_slice(files),
            Holder::Ring {
                descriptor,
                tied_count,
            } => {
                for file in files {
                    register(*descriptor, *tied_count, file.as_raw_fd())?;
                    *tied_count += 1;
                }
            }
        }
    }
    Ok(holders.len())
}

fn register(ring: RawFd, offset: u32, file: RawFd) -> io::Result<()> {
    let update = FilesUpdate {
        offset,
        reserved: 0,
        files: &raw const file as u64,
    };
    let call = libc::SYS_io_uring_register;
    // SAFETY: the kernel reads `update` and one descriptor during the call, and keeps its own reference to the file.
    if unsafe { libc::syscall(call, ring, REGISTER_FILES_UPDATE, &raw const update, 1) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}
