//! File operations through the executor's driver. Each returns the kernel's result unchanged, so the caller must check for short reads and writes.

use std::ffi::CString;
use std::ops::Range;
use std::os::fd::{FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::{io, slice};

use bytes::Bytes;
use rustix::fs::OFlags;

use super::operation::Operation;
use super::request::{FileRequest, Request};
use crate::memory::chunk::Chunk;
use crate::memory::page_memory::PageMemory;
use crate::memory::pool::Memory;

pub async fn open(path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let flags = flags | OFlags::CLOEXEC;
    let descriptor = start(FileRequest::Open { path, flags }).await?;
    // SAFETY: the kernel has just opened the descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor as RawFd) })
}

/// Writes `chunk`, an aligned buffer, at the file's `position`, including its padding to a whole page. Returns how many bytes were written.
pub async fn write(file: &Arc<OwnedFd>, chunk: &Chunk, position: u64) -> io::Result<usize> {
    length(chunk.padded_len())?;
    let written = start(FileRequest::Write {
        file: Arc::clone(file),
        chunk: chunk.clone(),
        position,
    });
    Ok(written.await? as usize)
}

pub async fn read(file: &Arc<OwnedFd>, position: u64, len_bytes: usize) -> io::Result<Bytes> {
    let wanted_bytes = length(len_bytes)?;
    let memory = Arc::new(PageMemory::allocate(len_bytes));
    let read = start(FileRequest::Read {
        file: Arc::clone(file),
        memory: Arc::clone(&memory),
        len_bytes: wanted_bytes,
        position,
    });
    let read_bytes = read.await?;
    assert!(read_bytes <= wanted_bytes, "a read stays within its buffer");
    let len_bytes = read_bytes as usize;
    Ok(Bytes::from_owner(Filled { memory, len_bytes }))
}

pub async fn allocate(file: &Arc<OwnedFd>, range: Range<u64>) -> io::Result<()> {
    let file = Arc::clone(file);
    start(FileRequest::Allocate { file, range }).await?;
    Ok(())
}

pub async fn fdatasync(file: &Arc<OwnedFd>) -> io::Result<()> {
    let file = Arc::clone(file);
    start(FileRequest::Fdatasync { file }).await?;
    Ok(())
}

fn start(request: FileRequest) -> Operation {
    Operation::start(Request::File(request))
}

fn length(len_bytes: usize) -> io::Result<u32> {
    u32::try_from(len_bytes).map_err(|_| io::ErrorKind::InvalidInput.into())
}

/// The memory of a completed read.
struct Filled {
    memory: Arc<PageMemory>,
    len_bytes: usize,
}

impl AsRef<[u8]> for Filled {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: the kernel has written these bytes, and nothing writes them again.
        unsafe { slice::from_raw_parts(self.memory.start(), self.len_bytes) }
    }
}
