//! The system calls and the raw memory of a mapped file.

use std::ffi::c_void;
use std::fs::File;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering, fence};
use std::{io, ptr, slice};

use rustix::fs::Advice;

use super::bus_error;
use corelog_base::model::limits::PAGE_BYTES;

/// The system call number of cachestat(2), which is the same on all architectures. The call exists since Linux 6.5.
const SYS_CACHESTAT: libc::c_long = 451;

/// The kernel's `struct cachestat`, in pages.
#[derive(Default)]
#[repr(C)]
struct CacheCounts {
    cached: u64,
    dirty: u64,
    under_write_back: u64,
    evicted: u64,
    recently_evicted: u64,
}

pub struct Mapping {
    file: File,
    address: usize,
    len_bytes: usize,
    /// Whether cachestat(2) reports this file's dirty pages. False if the kernel lacks the call, or the file system does not count them.
    pub counts_dirty_pages: bool,
    has_failed: AtomicBool,
}

impl Mapping {
    pub fn open(path: &Path, len_bytes: usize) -> io::Result<Self> {
        bus_error::install()?;
        let file = File::options().read(true).write(true).open(path)?;
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: the kernel chooses a free address range.
        let address = unsafe {
            libc::mmap(
                ptr::null_mut(),
                len_bytes,
                access,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                0,
            )
        };
        if address == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        // Disable read-ahead, so that the kernel caches single pages and not large folios (groups of pages). A write fault walks all file system
        // blocks of its folio, so large folios make it slow.
        // SAFETY: this only advises on the new mapping.
        unsafe { libc::madvise(address, len_bytes, libc::MADV_RANDOM) };
        let mut mapping = Self {
            file,
            address: address.expose_provenance(),
            len_bytes,
            counts_dirty_pages: false,
            has_failed: false.into(),
        };
        // Probe whether cachestat counts dirty pages: dirty one page, then query it. Try three times, as the kernel may write it back in between.
        for _ in 0..3 {
            mapping.touch(0..1)?;
            mapping.counts_dirty_pages |=
                mapping.counts(0..1).is_some_and(|counts| counts.dirty > 0);
        }
        Ok(mapping)
    }

    /// Whether all pages of `range` are dirty in the page cache. Also returns true if the kernel cannot report their state.
    pub fn is_dirty(&self, range: Range<u64>) -> bool {
        let page_bytes = rustix::param::page_size() as u64;
        let page_count = range.end.div_ceil(page_bytes) - range.start / page_bytes;
        !self.counts_dirty_pages
            || self
                .counts(range)
                .is_none_or(|counts| counts.dirty >= page_count)
    }

    fn counts(&self, range: Range<u64>) -> Option<CacheCounts> {
        let (range, mut counts) = (
            [range.start, range.end - range.start],
            CacheCounts::default(),
        );
        let file = self.file.as_raw_fd();
        // SAFETY: both pointers lead to values with the kernel's layout, which outlive the call.
        let result =
            unsafe { libc::syscall(SYS_CACHESTAT, file, &raw const range, &raw mut counts, 0) };
        (result == 0).then_some(counts)
    }

    pub fn touch(&self, range: Range<u64>) -> io::Result<()> {
        let first = range.start - range.start % PAGE_BYTES as u64;
        // Have evicted pages read together. The faults would read them one by one.
        let len_bytes = NonZeroU64::new(range.end - first);
        let _only_a_hint = rustix::fs::fadvise(&self.file, first, len_bytes, Advice::WillNeed);
        self.access(first..range.end, |start, len_bytes| {
            for at in (0..len_bytes).step_by(PAGE_BYTES) {
                // SAFETY: the byte is mapped, and no store runs meanwhile.
                let byte = unsafe { AtomicU8::from_ptr(start.add(at)) };
                // Dirty the page by adding 0. Without `black_box`, the compiler would turn `fetch_add(0)` into a plain load.
                byte.fetch_add(std::hint::black_box(0), Ordering::Relaxed);
            }
        })
    }

    pub fn store(&self, range: Range<u64>, fill: impl FnOnce(&mut [u8])) -> io::Result<()> {
        self.access(range, |start, len_bytes| {
            // SAFETY: the bytes are mapped. `MappedFile` is not `Sync`, so one thread stores, and the slice does not outlive this call.
            fill(unsafe { slice::from_raw_parts_mut(start, len_bytes) });
            // The fence keeps successive writes to the mapping in order, as seen by another process that reads the file.
            fence(Ordering::Release);
        })
    }

    pub fn sync(&self, range: Range<u64>) -> io::Result<()> {
        let mut synced = Ok(());
        self.access(range, |start, len_bytes| {
            // SAFETY: the range is mapped.
            if unsafe { libc::msync(start.cast(), len_bytes, libc::MS_SYNC) } != 0 {
                synced = Err(io::Error::last_os_error());
            }
        })?;
        synced
    }

    fn access(&self, range: Range<u64>, work: impl FnOnce(*mut u8, usize)) -> io::Result<()> {
        let (start, end) = (range.start as usize, range.end as usize);
        assert!(
            start <= end && end <= self.len_bytes,
            "{range:?} lies in the file"
        );
        let pointer = ptr::with_exposed_provenance_mut(self.address + start);
        let whole = self.address..self.address + self.len_bytes;
        // SAFETY: this mapping owns `whole`, and relies on its content only while `has_failed` is false.
        unsafe { bus_error::catch(whole, &self.has_failed, || work(pointer, end - start)) };
        if self.has_failed.load(Ordering::SeqCst) {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        Ok(())
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        let address = ptr::with_exposed_provenance_mut::<c_void>(self.address);
        // SAFETY: nothing refers to the mapping any more.
        unsafe { libc::munmap(address, self.len_bytes) };
    }
}
