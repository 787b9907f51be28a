use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::Metadata;
use super::bad_sectors::{BadSectors, is_device_error};
#[cfg(feature = "simulation")]
use crate::simulation;

/// XFS needs free space for the whole range of a call, even if the file has that range already.
const ALLOCATION_STEP_BYTES: u64 = 4 * 1024 * 1024;

/// An open file. If `bad_sectors` has opened it, a sector that cannot be read counts as damage.
#[derive(Debug)]
pub struct File(Handle, Option<Box<BadSectors>>);

#[derive(Debug)]
enum Handle {
    Real(std::fs::File),
    #[cfg(feature = "simulation")]
    Simulated(simulation::SimulatedFile),
}

/// The options for opening a file, as in `std::fs::OpenOptions`.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpenOptions {
    reads: bool,
    writes: bool,
    creates: bool,
    creates_new: bool,
    truncates: bool,
}

impl File {
    /// Opens an existing file for reading.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        Self::options().read(true).open(path)
    }

    /// Opens a file for writing. Creates a missing file, and truncates an existing file.
    pub fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        let mut options = Self::options();
        options.truncates = true;
        options.write(true).create(true).open(path)
    }

    pub fn options() -> OpenOptions {
        OpenOptions::default()
    }

    pub fn metadata(&self) -> io::Result<Metadata> {
        match &self.0 {
            Handle::Real(file) => file.metadata().map(Metadata::real),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.stat().map(Metadata::simulated),
        }
    }

    /// Truncates the file, or extends it with zeros.
    pub fn set_len(&self, size_bytes: u64) -> io::Result<()> {
        self.change_pages(&[size_bytes], || self.set_len_once(size_bytes))
    }

    fn set_len_once(&self, size_bytes: u64) -> io::Result<()> {
        match &self.0 {
            Handle::Real(file) => file.set_len(size_bytes),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.set_len(size_bytes),
        }
    }

    /// Makes the file at least `size_bytes` long, with disk space for all of it. A failure may leave the file longer than it was.
    pub fn allocate(&self, size_bytes: u64) -> io::Result<()> {
        match &self.0 {
            Handle::Real(file) => {
                let flags = rustix::fs::FallocateFlags::empty();
                for start in (0..size_bytes).step_by(ALLOCATION_STEP_BYTES as usize) {
                    let len_bytes = ALLOCATION_STEP_BYTES.min(size_bytes - start);
                    rustix::fs::fallocate(file, flags, start, len_bytes)?;
                }
                Ok(())
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.allocate(size_bytes),
        }
    }

    /// Frees the disk space of a range, which then reads as zeros. The file keeps its length. Not every file system can do that.
    pub fn deallocate(&self, range: std::ops::Range<u64>) -> io::Result<()> {
        match &self.0 {
            Handle::Real(file) => {
                use rustix::fs::FallocateFlags;
                let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                rustix::fs::fallocate(file, flags, range.start, range.end - range.start)
                    .map_err(io::Error::from)
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// Asks the kernel to drop the file's clean pages from the page cache. It is only a hint, so an error is ignored.
    pub fn drop_cached_pages(&self) {
        match &self.0 {
            Handle::Real(file) => {
                let _hint = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(_) => {}
        }
    }

    /// Makes the file's content and length survive a power loss. Do not retry after an error.
    pub fn sync_all(&self) -> io::Result<()> {
        match &self.0 {
            Handle::Real(file) => file.sync_all(),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.sync(),
        }
    }

    /// Like `sync_all`, for the whole file system that holds this file (syncfs(2)).
    pub fn sync_file_system(&self) -> io::Result<()> {
        match &self.0 {
            Handle::Real(file) => rustix::fs::syncfs(file).map_err(io::Error::from),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.sync_file_system(),
        }
    }

    /// Like `sync_all`, but does not sync the file's timestamps.
    pub fn sync_data(&self) -> io::Result<()> {
        match &self.0 {
            Handle::Real(file) => file.sync_data(),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.sync(),
        }
    }

    pub fn read_exact_at(&self, out: &mut [u8], position: u64) -> io::Result<()> {
        match (self.fill_at(out, position), &self.1) {
            (Err(error), Some(bad_sectors)) if is_device_error(&error) => {
                if bad_sectors.read_again(out, position)? < out.len() {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                Ok(())
            }
            (read, _) => read,
        }
    }

    fn fill_at(&self, out: &mut [u8], position: u64) -> io::Result<()> {
        match &self.0 {
            Handle::Real(file) => file.read_exact_at(out, position),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => {
                let mut done = 0;
                while done < out.len() {
                    match file.read_at(&mut out[done..], position + done as u64)? {
                        0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                        read_bytes => done += read_bytes,
                    }
                }
                Ok(())
            }
        }
    }

    pub fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let end = position + bytes.len() as u64;
        self.change_pages(&[position, end], || self.write_once_at(bytes, position))
    }

    /// Runs `change`, which may write a part of the pages around `edges`. Repeats it if it has
    /// failed at a bad sector there.
    fn change_pages(&self, edges: &[u64], change: impl Fn() -> io::Result<()>) -> io::Result<()> {
        match (change(), &self.1) {
            (Err(error), Some(bad_sectors)) if is_device_error(&error) => {
                match bad_sectors.make_writable(edges) {
                    Ok(true) => change(),
                    Ok(false) | Err(_) => Err(error),
                }
            }
            (changed, _) => changed,
        }
    }

    pub(super) fn with_bad_sectors(self, bad_sectors: BadSectors) -> Self {
        Self(self.0, Some(Box::new(bad_sectors)))
    }

    /// Makes reads go to the disk: with O_DIRECT, or else without cached pages and read-ahead.
    pub(super) fn bypass_page_cache(&self) {
        match &self.0 {
            Handle::Real(file) => {
                if rustix::fs::fcntl_setfl(file, rustix::fs::OFlags::DIRECT).is_err() {
                    self.drop_cached_pages();
                    let _hint = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::Random);
                }
            }
            #[cfg(feature = "simulation")]
            Handle::Simulated(_) => {}
        }
    }

    pub(super) fn read_once_at(&self, out: &mut [u8], position: u64) -> io::Result<usize> {
        match &self.0 {
            Handle::Real(file) => file.read_at(out, position),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.read_at(out, position),
        }
    }

    fn write_once_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        match &self.0 {
            Handle::Real(file) => file.write_all_at(bytes, position),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => {
                let mut done = 0;
                while done < bytes.len() {
                    done += file.write_at(&bytes[done..], position + done as u64)?;
                }
                Ok(())
            }
        }
    }
}

impl Read for File {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = match &mut self.0 {
            Handle::Real(file) => file.read(out),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.read(out),
        };
        if self.1.is_none() || !read.as_ref().is_err_and(is_device_error) {
            return read;
        }
        let position = self.stream_position()?;
        let read_bytes = match &self.1 {
            Some(bad_sectors) => bad_sectors.read_again(out, position)?,
            None => return read,
        };
        self.seek(SeekFrom::Start(position + read_bytes as u64))?;
        Ok(read_bytes)
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.0 {
            Handle::Real(file) => file.write(bytes),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.0 {
            Handle::Real(file) => file.flush(),
            #[cfg(feature = "simulation")]
            Handle::Simulated(_) => Ok(()),
        }
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        match &mut self.0 {
            Handle::Real(file) => file.seek(to),
            #[cfg(feature = "simulation")]
            Handle::Simulated(file) => file.seek(to),
        }
    }
}

impl OpenOptions {
    pub fn read(&mut self, on: bool) -> &mut Self {
        self.reads = on;
        self
    }

    pub fn write(&mut self, on: bool) -> &mut Self {
        self.writes = on;
        self
    }

    /// Creates the file if it is missing. An existing file keeps its content.
    pub fn create(&mut self, on: bool) -> &mut Self {
        self.creates = on;
        self
    }

    /// Creates the file, and fails if it exists.
    pub fn create_new(&mut self, on: bool) -> &mut Self {
        self.creates_new = on;
        self
    }

    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        #[cfg(feature = "simulation")]
        if simulation::here().is_some() {
            let open = simulation::SimulatedOpen {
                write: self.writes,
                create: self.creates,
                create_new: self.creates_new,
                truncate: self.truncates,
            };
            return open
                .open(path.as_ref())
                .map(|file| File(Handle::Simulated(file), None));
        }
        let opened = std::fs::File::options()
            .read(self.reads)
            .write(self.writes)
            .create(self.creates)
            .create_new(self.creates_new)
            .truncate(self.truncates)
            .open(path);
        opened.map(|file| File(Handle::Real(file), None))
    }
}
