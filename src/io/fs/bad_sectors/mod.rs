//! Turns a sector that the disk cannot read into damaged bytes, which every reader of Corelog's
//! files already handles. All calls do blocking I/O.
//!
//! | A read fails with a device error, and | Result |
//! |---|---|
//! | a retry succeeds | The stored bytes |
//! | the same page keeps failing, while the disk reads other data | Each bad sector reads as [`MARK`]. |
//! | the same, beyond [`BAD_BYTES_MAX`] of one file | An error for which [`is_beyond_limit`] holds |
//! | the sector holds a directory or an inode | After [`confine`], such an error too |
//! | the disk reads no other data either | The device error: the disk has failed |
//!
//! A write or a change of length fails too if it has an edge inside a page with a bad sector,
//! because the kernel must first read that page. If the page stays unreadable for half a second, it
//! is written whole, with its marks, and the call is repeated. A `LogFile` never does that: its
//! writer has the page in memory.

#[cfg(test)]
mod tests;
mod uncached;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::{File, OpenOptions};
use crate::file_error::{FileError, SYNC_DIRECTORY, SYNC_FILE_SYSTEM, SYNC_LOG};
use crate::os_error::OsErrorKind;
use corelog_base::model::FilePosition;
use corelog_base::model::limits::{PAGE_BYTES, SECTOR_BYTES};
use uncached::{Page, Uncached, reads_other_data};

/// Each byte of a bad sector. It is not zero, because zeros mean that nothing was written there.
/// No file format accepts a run of these bytes.
pub const MARK: u8 = 0xff;

/// More unreadable bytes in one file are a failing disk, and no reason to give records up.
pub const BAD_BYTES_MAX: u64 = 256 * 1024;

/// How often a failed page is read again, each time after the disk has read other data.
const RETRY_COUNT: usize = 2;

/// The pause before each retry, until a file has its first bad sector.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Marks that are written destroy the stored bytes, so such a page first gets further reads.
const REWRITE_RETRY_COUNT: usize = 5;
const REWRITE_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How much of a file [`confine`] reads. That covers every file but a segment.
const CHECKED_BYTES_MAX: u64 = 16 << 20;

/// The most sectors that [`found`] lists.
const FOUND_MAX: usize = 4096;

const PAGE: u64 = PAGE_BYTES as u64;

static FOUND: Mutex<BTreeSet<(PathBuf, FilePosition)>> = Mutex::new(BTreeSet::new());

#[derive(Debug, thiserror::Error)]
enum BeyondLimit {
    #[error("more than {} KiB of the file are unreadable", BAD_BYTES_MAX / 1024)]
    Bytes,
    #[error("every page of the file is unreadable")]
    EveryPage,
    #[error("{0}; it stays unreadable, while the disk reads other files")]
    Confined(io::Error),
}

/// Opens an existing file for reading.
pub fn open(path: impl AsRef<Path>) -> io::Result<File> {
    open_with(File::options().read(true), path)
}

pub fn open_with(options: &OpenOptions, path: impl AsRef<Path>) -> io::Result<File> {
    let path = path.as_ref();
    Ok(options.open(path)?.with_bad_sectors(BadSectors::of(path)))
}

/// Like [`crate::atomic_file::read`], for a file whose decoder detects damage.
pub fn read(path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>, FileError> {
    let file = match open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(FileError::of("open", path))?,
    };
    let mut bytes = Vec::new();
    file.take(bytes_max.saturating_add(1))
        .read_to_end(&mut bytes)
        .map_err(FileError::of("read", path))?;
    Ok(Some(bytes))
}

/// Whether the page that `end` divides has a bad sector.
pub fn is_in_last_page(path: &Path, end: FilePosition) -> Result<bool, FileError> {
    let mut bytes = vec![0; (end.0 % PAGE) as usize];
    if bytes.is_empty() {
        return Ok(false);
    }
    let file = File::open(path).map_err(FileError::of("open", path))?;
    let start = end.0 - bytes.len() as u64;
    let has_bad_sector = match file.read_exact_at(&mut bytes, start) {
        Err(error) if is_device_error(&error) => Uncached::open(path)
            .and_then(|file| BadSectors::of(path).read_page(&file, &mut Page::new(), start)),
        read => read.map(|()| false),
    };
    has_bad_sector.map_err(FileError::of("read", path))
}

/// Whether the error concerns only one file, on a disk that reads others.
pub fn is_beyond_limit(error: &FileError) -> bool {
    let cause = error.source.get_ref();
    cause.is_some_and(|cause| cause.is::<BeyondLimit>())
}

/// Makes [`is_beyond_limit`] hold for a device error in `directory`, if that directory or the failed
/// file is still unreadable while the disk reads other data. A failed sync that may not be repeated
/// stays a failure of the disk.
pub fn confine(mut error: FileError, directory: &Path) -> FileError {
    if error.path.starts_with(directory)
        && is_device_error(&error.source)
        && ![SYNC_DIRECTORY, SYNC_FILE_SYSTEM, SYNC_LOG].contains(&error.operation)
        && (is_unreadable(directory) || is_unreadable(&error.path))
        && reads_other_data(directory, 0)
    {
        error.source = io::Error::other(BeyondLimit::Confined(error.source));
    }
    error
}

/// Whether listing a directory, or reading a file past the page cache, fails with a device error.
pub fn is_unreadable(path: &Path) -> bool {
    let read = || {
        if super::metadata(path)?.is_dir() {
            return super::read_dir(path)?.try_for_each(|entry| entry.map(drop));
        }
        let (file, mut page) = (Uncached::open(path)?, Page::new());
        let mut starts = (0..file.size_bytes().min(CHECKED_BYTES_MAX)).step_by(PAGE_BYTES);
        starts.try_for_each(|start| file.read(&mut page.0, start))
    };
    read().is_err_and(|error| is_device_error(&error))
}

/// Fails with an error for which [`is_beyond_limit`] holds if the file has data in several pages,
/// and none of them reads. That is a disk that fails in part, and no single bad sector.
pub fn check_some_page_reads(path: &Path) -> Result<(), FileError> {
    let file = match Uncached::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => opened.map_err(FileError::of("open", path))?,
    };
    let (mut page, mut failed_count) = (Page::new(), 0);
    let starts = (0..file.size_bytes()).step_by(PAGE_BYTES);
    // Each failed page has a bad sector, so any further page is beyond the limit of bytes too.
    for start in starts.take((BAD_BYTES_MAX / SECTOR_BYTES) as usize + 1) {
        match file.read(&mut page.0, start) {
            Ok(()) if page.0.iter().any(|byte| *byte != 0) => return Ok(()),
            // Preallocated space follows the data.
            Ok(()) => break,
            Err(error) if is_device_error(&error) => failed_count += 1,
            Err(error) => return Err(FileError::of("read", path)(error)),
        }
    }
    if failed_count > 1 {
        return Err(FileError::of("read", path)(io::Error::other(
            BeyondLimit::EveryPage,
        )));
    }
    Ok(())
}

/// The bad sectors that this process has met, each with its file and its position there.
pub fn found() -> Vec<(PathBuf, FilePosition)> {
    lock(&FOUND).iter().cloned().collect()
}

pub fn found_count() -> usize {
    lock(&FOUND).len()
}

/// The bad sectors of one open file.
#[derive(Debug)]
pub(crate) struct BadSectors {
    path: PathBuf,
    /// The positions of the sectors found so far. Each failed read can take a disk seconds.
    known: Mutex<BTreeSet<u64>>,
}

impl BadSectors {
    pub fn of(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            known: Mutex::default(),
        }
    }

    pub fn has_any(&self) -> bool {
        !lock(&self.known).is_empty()
    }

    /// Repeats a failed read page by page. Returns fewer bytes only at the end of the file.
    pub fn read_again(&self, out: &mut [u8], position: u64) -> io::Result<usize> {
        let file = Uncached::open(&self.path)?;
        let end = (position + out.len() as u64).min(file.size_bytes());
        if end <= position {
            return Ok(0);
        }
        let mut page = Page::new();
        for start in (position - position % PAGE..end).step_by(PAGE_BYTES) {
            self.read_page(&file, &mut page, start)?;
            let (from, to) = (start.max(position), end.min(start + PAGE));
            out[within(from..to, position)].copy_from_slice(&page.0[within(from..to, start)]);
        }
        Ok((end - position) as usize)
    }

    /// Rewrites the pages that a failed change has had to read, if they have bad sectors, and returns
    /// whether one had. Those are the pages that `edges` or the end of the file divide. No other
    /// write to them may be in flight.
    pub fn make_writable(&self, edges: &[u64]) -> io::Result<bool> {
        let file = Uncached::open(&self.path)?;
        let mut had_bad_sector = false;
        for &edge in edges.iter().chain([&file.size_bytes()]) {
            if !edge.is_multiple_of(PAGE) {
                had_bad_sector |= self.rewrite_page(&file, edge - edge % PAGE)?;
            }
        }
        Ok(had_bad_sector)
    }

    fn rewrite_page(&self, file: &Uncached, start: u64) -> io::Result<bool> {
        let mut page = Page::new();
        if start >= file.size_bytes() || !self.read_page(file, &mut page, start)? {
            return Ok(false);
        }
        let reads_again = (0..REWRITE_RETRY_COUNT).any(|_| {
            pause(REWRITE_RETRY_PAUSE);
            file.read(&mut Page::new().0, start).is_ok()
        });
        if !reads_again {
            let writable = File::options().write(true).open(&self.path)?;
            writable.write_all_at(&page.0, start)?;
            if file.size_bytes() < start + PAGE {
                writable.set_len(file.size_bytes())?;
            }
        }
        lock(&self.known).retain(|sector| !(start..start + PAGE).contains(sector));
        Ok(true)
    }

    /// Fills `page` from `start` on, and with zeros after the end of the file. Returns whether the
    /// page has a bad sector.
    fn read_page(&self, file: &Uncached, page: &mut Page, start: u64) -> io::Result<bool> {
        let mut known = lock(&self.known);
        let is_known = known.range(start..start + PAGE).next().is_some();
        let mut failure = None;
        if !is_known {
            for attempt in 0..=RETRY_COUNT {
                if attempt > 0 && known.is_empty() {
                    pause(RETRY_PAUSE);
                }
                match file.read(&mut page.0, start) {
                    Ok(()) => return Ok(false),
                    Err(error) if !is_device_error(&error) => return Err(error),
                    Err(error) if attempt < RETRY_COUNT && !reads_other_data(&self.path, start) => {
                        return Err(error);
                    }
                    Err(error) => failure = Some(error),
                }
            }
        }
        let mut bad = Vec::new();
        for sector in (start..start + PAGE).step_by(SECTOR_BYTES as usize) {
            let bytes = &mut page.0[within(sector..sector + SECTOR_BYTES, start)];
            let is_bad = known.contains(&sector)
                || match file.read(bytes, sector) {
                    Ok(()) => false,
                    Err(error) if is_known || !is_bad_sector(&error) => return Err(error),
                    Err(_) => true,
                };
            if is_bad {
                bytes.fill(MARK);
                bad.push(sector);
            }
        }
        if let Some(error) = failure.filter(|_| !bad.is_empty()) {
            if !reads_other_data(&self.path, start) {
                return Err(error);
            }
            if (known.len() + bad.len()) as u64 * SECTOR_BYTES > BAD_BYTES_MAX {
                return Err(io::Error::other(BeyondLimit::Bytes));
            }
            known.extend(&bad);
            self.report(&bad, &error);
        }
        Ok(!bad.is_empty())
    }

    fn report(&self, sectors: &[u64], error: &io::Error) {
        tracing::error!(path = %self.path.display(), position = sectors[0], sectors = sectors.len(), %error, "the disk cannot read a sector; its bytes count as damaged");
        let mut found = lock(&FOUND);
        let room_count = FOUND_MAX - found.len();
        let places = sectors
            .iter()
            .map(|sector| (self.path.clone(), FilePosition(*sector)));
        found.extend(places.take(room_count));
    }
}

/// A blocking call takes no time in a simulation.
fn pause(duration: Duration) {
    #[cfg(feature = "simulation")]
    if crate::simulation::here().is_some() {
        return;
    }
    std::thread::sleep(duration);
}

pub(super) fn is_device_error(error: &io::Error) -> bool {
    OsErrorKind::of(error) == OsErrorKind::Device
}

/// A disk with sectors of 4 KiB refuses a smaller read with EINVAL. Its whole page is then bad.
fn is_bad_sector(error: &io::Error) -> bool {
    is_device_error(error) || OsErrorKind::of(error) == OsErrorKind::Unsupported
}

/// The indexes of the file's bytes `positions` in a buffer that begins at `start`.
fn within(positions: Range<u64>, start: u64) -> Range<usize> {
    (positions.start - start) as usize..(positions.end - start) as usize
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
