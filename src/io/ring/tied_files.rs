//! Registers a file with every io_uring instance (ring) of the process, so that it stays open until their last operation has completed. This keeps a
//! data directory locked while writes are in flight; see `dir_lock`.
//!
//! Each ring registers an empty file table when it is created, and files are added to the table later. Registering the table later would hang on
//! older kernels, which wait for the ring to become idle, and a running ring never does.

use std::io;
use std::os::fd::RawFd;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The size of each io_uring instance's table of registered files. Registering more files fails.
const TIED_FILES_MAX: usize = 16;

/// `IORING_REGISTER_FILES_UPDATE` of io_uring_register(2).
const REGISTER_FILES_UPDATE: libc::c_uint = 6;

/// `struct io_uring_files_update`
#[repr(C)]
struct FilesUpdate {
    offset: u32,
    reserved: u32,
    files: u64,
}

struct OpenRing {
    descriptor: RawFd,
    tied_count: u32,
}

fn open_rings() -> MutexGuard<'static, Vec<OpenRing>> {
    static RINGS: Mutex<Vec<OpenRing>> = Mutex::new(Vec::new());
    RINGS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps an io_uring instance in the process-wide list of open rings, until this value is dropped.
pub(super) struct Registration(RawFd);

impl Registration {
    pub const EMPTY_TABLE: [RawFd; TIED_FILES_MAX] = [-1; TIED_FILES_MAX];

    pub fn new(descriptor: RawFd) -> Self {
        open_rings().push(OpenRing {
            descriptor,
            tied_count: 0,
        });
        Self(descriptor)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        open_rings().retain(|ring| ring.descriptor != self.0);
    }
}

/// Registers `files` with every io_uring instance of the process. Returns the number of instances.
pub(crate) fn tie_to_all_rings(files: &[RawFd]) -> io::Result<usize> {
    let mut rings = open_rings();
    for ring in rings.iter_mut() {
        for file in files {
            let update = FilesUpdate {
                offset: ring.tied_count,
                reserved: 0,
                files: std::ptr::from_ref(file) as u64,
            };
            // SAFETY: the kernel reads `update` and one descriptor during the call, and keeps its own reference to the file.
            let result = unsafe {
                libc::syscall(
                    libc::SYS_io_uring_register,
                    ring.descriptor,
                    REGISTER_FILES_UPDATE,
                    &raw const update,
                    1,
                )
            };
            if result < 0 {
                return Err(io::Error::last_os_error());
            }
            ring.tied_count += 1;
        }
    }
    Ok(rings.len())
}
