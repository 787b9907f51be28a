//! Reads past the page cache, which fails a whole folio of up to 2 MiB for one bad sector, and
//! which can still serve the pages of a disk that has failed.

use std::io;
use std::path::{Path, PathBuf};

use super::PAGE;
use crate::fs::{self, File};
use corelog_base::model::limits::PAGE_BYTES;

/// The most files of one directory that are tried as proof that the disk works.
const WITNESSES_MAX: usize = 8;

/// A buffer with the alignment that O_DIRECT needs.
#[repr(align(4096))]
pub struct Page(pub [u8; PAGE_BYTES]);

impl Page {
    pub fn new() -> Self {
        Self([0; PAGE_BYTES])
    }
}

pub struct Uncached {
    file: File,
    size_bytes: u64,
}

impl Uncached {
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        file.bypass_page_cache();
        let size_bytes = file.metadata()?.size_bytes();
        Ok(Self { file, size_bytes })
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Fills `out`, which is whole sectors of a [`Page`], and with zeros after the end of the file.
    pub fn read(&self, out: &mut [u8], position: u64) -> io::Result<()> {
        let left_bytes = self.size_bytes.saturating_sub(position);
        let stored_bytes = left_bytes.min(out.len() as u64) as usize;
        // A short read is no damage. If it ended at a bad sector, the next read fails.
        let mut done = 0;
        while done < stored_bytes {
            match (self.file).read_once_at(&mut out[done..], position + done as u64)? {
                0 => return Err(io::Error::from_raw_os_error(libc::EIO)),
                read_bytes => done += read_bytes,
            }
        }
        out[stored_bytes..].fill(0);
        Ok(())
    }
}

/// Whether the disk delivers data now: a page beside the page at `failed` in `path`, or the first
/// page of a file in the same directory or the one above.
pub fn reads_other_data(path: &Path, failed: u64) -> bool {
    let beside = [failed.checked_sub(PAGE), Some(failed + PAGE)];
    let beside = (beside.into_iter().flatten()).map(|position| (path.to_owned(), position));
    let directories = path.ancestors().skip(1).take(2);
    let others = directories
        .flat_map(|directory| files_beside(directory, path))
        .map(|other| (other, 0));
    let mut page = Page::new();
    let mut witnesses = beside
        .chain(others)
        .filter(|(other, position)| (other.as_path(), *position) != (path, failed));
    witnesses.any(|(other, position)| {
        let read = Uncached::open(&other).and_then(|file| file.read(&mut page.0, position));
        // Zeros prove nothing, because preallocated space is not read from the disk.
        read.is_ok() && page.0.iter().any(|byte| *byte != 0)
    })
}

/// Some files of `directory` that have content, and are on the same disk as `path`.
fn files_beside(directory: &Path, path: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    // The inode of `path` may be the unreadable part.
    let known = path.ancestors().find_map(|path| fs::metadata(path).ok());
    let device = known.map(|metadata| metadata.device());
    let entries = fs::read_dir(Path::new(".").join(directory));
    let paths = (entries.into_iter().flatten().flatten()).map(|entry| entry.path());
    let has_content = move |other: &PathBuf| {
        fs::metadata(other).is_ok_and(|metadata| {
            metadata.is_file() && metadata.size_bytes() > 0 && Some(metadata.device()) == device
        })
    };
    paths.filter(has_content).take(WITNESSES_MAX)
}
