//! A file that is written through a shared memory mapping. A completed write (a "store") is in the page cache, so it survives a crash of the
//! process. The kernel writes it to disk much later.
//!
//! A store into a page that the kernel has written to disk causes a page fault, which waits for the file system. On a frozen or hung file system
//! that would block the executor. So callers check [`MappedFile::is_ready`] first, and [`MappedFile::prepare`] takes the faults on another thread.

mod bus_error;
mod mapping;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::files::file_error::{FileError, SYNC_LOG};
use crate::fs::File;
#[cfg(feature = "simulation")]
use crate::simulation::{self, SimulatedMapping};
use crate::threads::blocking;
use crate::threads::worker_pool::WorkerPool;
use corelog_base::model::limits::PAGE_BYTES;
use mapping::Mapping;

const STORE: &str = "store into";

pub struct MappedFile {
    path: PathBuf,
    handle: Handle,
    /// For each page: whether `prepare` has pre-faulted it for writing. All flags are cleared when `is_ready` finds that the kernel has written any
    /// page back to disk, which write-protects that page again.
    is_prepared: RefCell<Vec<bool>>,
}

enum Handle {
    /// The mapping, and a dedicated thread that takes its page faults. The executor's blocking threads may be busy with slow syncs.
    Real(Arc<Mapping>, WorkerPool),
    #[cfg(feature = "simulation")]
    Simulated(Arc<SimulatedMapping>),
}

impl MappedFile {
    /// Creates and maps a file of `size_bytes` zeros, with its disk space allocated. Replaces any existing content. Does blocking I/O.
    pub fn create(path: &Path, size_bytes: u64) -> Result<Self, FileError> {
        let create = || {
            File::create(path)?.allocate(size_bytes)?;
            #[cfg(feature = "simulation")]
            if simulation::here().is_some() {
                return Ok(Handle::Simulated(SimulatedMapping::open(path)?.into()));
            }
            let mapping = Mapping::open(path, size_bytes as usize)?;
            let thread = WorkerPool::with_niceness("page-faults", 1, 0)?;
            Ok(Handle::Real(mapping.into(), thread))
        };
        Ok(Self {
            handle: create().map_err(FileError::of("map", path))?,
            path: path.to_owned(),
            is_prepared: vec![false; (size_bytes as usize).div_ceil(PAGE_BYTES)].into(),
        })
    }

    /// Whether a write to `range` should cause no page fault, because its pages were pre-faulted and are still dirty. Before Linux 6.5, this cannot
    /// detect that the kernel has written them to disk since, so the write may fault anyway.
    pub fn is_ready(&self, range: Range<u64>) -> bool {
        let mut is_prepared = self.is_prepared.borrow_mut();
        if is_prepared[pages_of(&range)].contains(&false) {
            return false;
        }
        let is_dirty = match &self.handle {
            Handle::Real(mapping, _) => mapping.is_dirty(range),
            #[cfg(feature = "simulation")]
            Handle::Simulated(mapping) => mapping.is_dirty(),
        };
        if !is_dirty {
            // The kernel has written pages to disk, so pre-fault all pages again, even dirty ones. A dirty page may still be write-protected: a
            // fault dirties the whole folio (the kernel's group of pages) but makes only one page writable.
            is_prepared.fill(false);
        }
        is_dirty
    }

    /// Pre-faults the pages of `range`: makes them dirty and writable without changing their content. `store` must not be called meanwhile.
    pub async fn prepare(&self, range: Range<u64>) -> Result<(), FileError> {
        let pages = pages_of(&range);
        let prepared = match &self.handle {
            Handle::Real(mapping, thread) => {
                let mapping = mapping.clone();
                let call = thread.submit(usize::MAX, move || mapping.touch(range));
                let call = call.expect("the thread lives as long as the file");
                call.await.expect("the thread completes its calls")
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(mapping) => mapping.touch().await,
        };
        prepared.map_err(FileError::of(STORE, &self.path))?;
        self.is_prepared.borrow_mut()[pages].fill(true);
        Ok(())
    }

    /// Calls `fill` with the mapped bytes of `range`, all of which it must write. If the process is killed meanwhile, the file may have any part
    /// of these bytes, but nothing from a later call. After an I/O error, all calls fail.
    pub fn store(&self, range: Range<u64>, fill: impl FnOnce(&mut [u8])) -> Result<(), FileError> {
        let stored = match &self.handle {
            Handle::Real(mapping, _) => mapping.store(range, fill),
            #[cfg(feature = "simulation")]
            Handle::Simulated(mapping) => mapping.store(range, fill),
        };
        stored.map_err(FileError::of(STORE, &self.path))
    }

    /// Syncs `range` to disk, so that all earlier writes to it survive a power loss. The range must start on a page boundary.
    pub async fn sync(&self, range: Range<u64>) -> Result<(), FileError> {
        let synced: io::Result<()> = match &self.handle {
            Handle::Real(mapping, _) => {
                let mapping = mapping.clone();
                blocking::run(move || mapping.sync(range)).await
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(mapping) => {
                let mapping = mapping.clone();
                blocking::run(move || mapping.sync(range)).await
            }
        };
        synced.map_err(FileError::of(SYNC_LOG, &self.path))
    }
}

fn pages_of(range: &Range<u64>) -> Range<usize> {
    range.start as usize / PAGE_BYTES..(range.end as usize).div_ceil(PAGE_BYTES)
}
