//! The blocking system call of each file request, and the queue in which the request waits for a thread.

use std::ffi::OsStr;
use std::mem::MaybeUninit;
use std::os::fd::{IntoRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::slice;

use rustix::fs::{self, AtFlags, Dev, FallocateFlags, Mode, StatxFlags};
use rustix::io::{self, retry_on_intr};

use crate::driver::request::{FileRequest, NEW_FILE_MODE};
use crate::executor::thread_limit::DiskThreads;

const WRITES_OR_SYNCS_MAX: usize = 32;
const READS_MAX: usize = 16;
const OPENS_OR_ALLOCATIONS_MAX: usize = 4;

/// The sum of the limits of one disk's queues.
pub const THREADS_PER_DISK_MAX: usize =
    2 * WRITES_OR_SYNCS_MAX + READS_MAX + 2 * OPENS_OR_ALLOCATIONS_MAX;

/// Each queue has its own limit on threads. So a hung disk delays no other disk, and slow syncs delay no write.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum QueueId {
    /// Finding a path's disk can block, so the directory two levels up stands for it. For a segment, that is its log directory.
    Opens(Option<PathBuf>),
    Writes(Dev),
    Reads(Dev),
    Allocations(Dev),
    Syncs(Dev),
}

impl QueueId {
    pub fn of(request: &FileRequest) -> Self {
        match request {
            FileRequest::Open { path, .. } => {
                let path = Path::new(OsStr::from_bytes(path.to_bytes()));
                Self::Opens(path.ancestors().nth(2).map(Path::to_owned))
            }
            FileRequest::Write { file, .. } => Self::Writes(device_of(file)),
            FileRequest::Read { file, .. } => Self::Reads(device_of(file)),
            FileRequest::Allocate { file, .. } => Self::Allocations(device_of(file)),
            FileRequest::Fdatasync { file } => Self::Syncs(device_of(file)),
        }
    }

    /// The most calls of this queue that one executor runs at once. Further requests wait in order.
    /// Under a limit on threads, each queue gets the same fraction of its usual number, so that a hung disk leaves threads to the others.
    pub fn running_count_max(&self, limit: Option<DiskThreads>) -> usize {
        let usual_count = match self {
            Self::Writes(_) | Self::Syncs(_) => WRITES_OR_SYNCS_MAX,
            Self::Reads(_) => READS_MAX,
            Self::Opens(_) | Self::Allocations(_) => OPENS_OR_ALLOCATIONS_MAX,
        };
        limit.map_or(usual_count, |limit| {
            let share =
                usual_count * limit.thread_count / (limit.disk_count * THREADS_PER_DISK_MAX);
            share.clamp(1, usual_count)
        })
    }
}

/// Unlike `fstat`, this never waits for a FUSE or network file system. Files whose device is unknown share device 0.
fn device_of(file: &OwnedFd) -> Dev {
    let flags = AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC;
    let status = fs::statx(file, c"", flags, StatxFlags::empty());
    status.map_or(0, |status| {
        fs::makedev(status.stx_dev_major, status.stx_dev_minor)
    })
}

/// Makes the call, and returns the result that io_uring would. Linux transfers less than 2 GiB in one call, so a length fits.
pub(super) fn perform(request: FileRequest) -> i32 {
    let result = match request {
        FileRequest::Open { path, flags } => {
            let mode = Mode::from_raw_mode(NEW_FILE_MODE);
            retry_on_intr(|| fs::openat(fs::CWD, &path, flags, mode)).map(OwnedFd::into_raw_fd)
        }
        FileRequest::Write {
            file,
            chunk,
            position,
        } => retry_on_intr(|| Ok(io::pwrite(&file, chunk.padded_bytes(), position)? as i32)),
        FileRequest::Read {
            file,
            memory,
            len_bytes,
            position,
        } => {
            let start = memory.start().cast::<MaybeUninit<u8>>();
            // SAFETY: the memory has this size, and nothing else uses it until the request completes.
            let room = unsafe { slice::from_raw_parts_mut(start, len_bytes as usize) };
            retry_on_intr(|| Ok(io::pread(&file, &mut *room, position)?.0.len() as i32))
        }
        FileRequest::Allocate { file, range } => {
            let len_bytes = range.end - range.start;
            retry_on_intr(|| fs::fallocate(&file, FallocateFlags::empty(), range.start, len_bytes))
                .map(|()| 0)
        }
        // A sync is never retried. The file threads block signals, so none interrupts it.
        FileRequest::Fdatasync { file } => fs::fdatasync(file).map(|()| 0),
    };
    result.unwrap_or_else(|error| -error.raw_os_error())
}
