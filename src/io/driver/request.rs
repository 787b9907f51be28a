//! What a task can ask of a driver. A request owns the buffer and the descriptor that the kernel uses. Holding the descriptor also keeps
//! its number from being reused before the submission.

use std::ffi::CString;
use std::ops::Range;
use std::os::fd::{OwnedFd, RawFd};
use std::sync::Arc;

use rustix::fs::OFlags;

use crate::memory::chunk::Chunk;
use crate::memory::page_memory::PageMemory;

/// The permissions of a new file, before the umask.
pub(super) const NEW_FILE_MODE: u32 = 0o666;

/// A request's result is that of its system call, or a negated errno.
pub(super) enum Request {
    /// Waits for one of the `events` of poll(2). It holds no descriptor: if the number were reused, polling the wrong file would do no harm.
    Poll {
        descriptor: RawFd,
        events: u32,
    },
    File(FileRequest),
}

#[derive(Clone)]
pub(super) enum FileRequest {
    Open {
        path: CString,
        flags: OFlags,
    },
    /// Writes the chunk with its padding, which together are shorter than 4 GiB.
    Write {
        file: Arc<OwnedFd>,
        chunk: Chunk,
        position: u64,
    },
    /// `memory` has room for `len_bytes`, and nothing else uses it until the request completes.
    Read {
        file: Arc<OwnedFd>,
        memory: Arc<PageMemory>,
        len_bytes: u32,
        position: u64,
    },
    Allocate {
        file: Arc<OwnedFd>,
        range: Range<u64>,
    },
    Fdatasync {
        file: Arc<OwnedFd>,
    },
}
