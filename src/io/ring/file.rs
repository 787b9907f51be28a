//! File operations through io_uring. Each returns the kernel's result unchanged, so the caller must check for short reads and writes.

use std::ffi::CString;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::{io, slice};

use bytes::Bytes;
use io_uring::opcode;
use io_uring::types::{Fd, FsyncFlags};
use rustix::fs::OFlags;

use super::operation::{Held, Operation};
use crate::memory::chunk::Chunk;
use crate::memory::page_memory::PageMemory;
use crate::memory::pool::Memory;

pub async fn open(path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let entry = opcode::OpenAt::new(Fd(libc::AT_FDCWD), path.as_ptr())
        .flags((flags | OFlags::CLOEXEC).bits() as i32)
        .mode(0o666);
    // SAFETY: `Held::Open` keeps the path alive until the operation completes.
    let descriptor = unsafe { Operation::start(entry.build(), Held::Open(path)) }.await?;
    // SAFETY: the kernel has just opened the descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor as RawFd) })
}

/// Writes `chunk`, an aligned buffer, at the file's `position`, including its padding to a whole page. Returns how many bytes were written.
pub async fn write(file: &Arc<OwnedFd>, chunk: &Chunk, position: u64) -> io::Result<usize> {
    let bytes = chunk.padded_bytes();
    let entry = opcode::Write::new(Fd(file.as_raw_fd()), bytes.as_ptr(), length(bytes.len())?);
    let held = Held::Write(Arc::clone(file), chunk.clone());
    // SAFETY: `held` keeps the chunk alive until the operation completes, and a chunk never changes.
    let written = unsafe { Operation::start(entry.offset(position).build(), held) };
    Ok(written.await? as usize)
}

pub async fn read(file: &Arc<OwnedFd>, position: u64, len_bytes: usize) -> io::Result<Bytes> {
    let wanted_bytes = length(len_bytes)?;
    let memory = Arc::new(PageMemory::allocate(len_bytes));
    let entry = opcode::Read::new(Fd(file.as_raw_fd()), memory.start(), wanted_bytes);
    let held = Held::Read(Arc::clone(file), Arc::clone(&memory));
    // SAFETY: `held` keeps the buffer alive until the operation completes, and nothing reads the buffer before then.
    let read_bytes = unsafe { Operation::start(entry.offset(position).build(), held) }.await?;
    assert!(read_bytes <= wanted_bytes, "a read stays within its buffer");
    let len_bytes = read_bytes as usize;
    Ok(Bytes::from_owner(Filled { memory, len_bytes }))
}

pub async fn allocate(file: &Arc<OwnedFd>, size_bytes: u64) -> io::Result<()> {
    let entry = opcode::Fallocate::new(Fd(file.as_raw_fd()), size_bytes);
    // SAFETY: the submission entry points to no memory.
    unsafe { Operation::start(entry.build(), Held::File(Arc::clone(file))) }.await?;
    Ok(())
}

pub async fn fdatasync(file: &Arc<OwnedFd>) -> io::Result<()> {
    let entry = opcode::Fsync::new(Fd(file.as_raw_fd())).flags(FsyncFlags::DATASYNC);
    // SAFETY: the submission entry points to no memory.
    unsafe { Operation::start(entry.build(), Held::File(Arc::clone(file))) }.await?;
    Ok(())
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
