use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use super::Metadata;
#[cfg(feature = "simulation")]
use crate::simulation;

/// The entries of a directory, in no particular order.
#[derive(Debug)]
pub struct ReadDir(Entries);

#[derive(Debug)]
enum Entries {
    Real(std::fs::ReadDir),
    #[cfg(feature = "simulation")]
    Simulated {
        directory: PathBuf,
        names: std::vec::IntoIter<OsString>,
    },
}

#[derive(Debug)]
pub struct DirEntry(Entry);

#[derive(Debug)]
enum Entry {
    Real(std::fs::DirEntry),
    #[cfg(feature = "simulation")]
    Simulated(PathBuf),
}

/// Inside a simulation, returns early with the result of `$call`.
macro_rules! simulated {
    ($call:expr) => {
        #[cfg(feature = "simulation")]
        if simulation::here().is_some() {
            return $call;
        }
    };
}

pub fn read_dir(path: impl AsRef<Path>) -> io::Result<ReadDir> {
    simulated!({
        let directory = path.as_ref().to_owned();
        let names = simulation::list(&directory)?.into_iter();
        Ok(ReadDir(Entries::Simulated { directory, names }))
    });
    std::fs::read_dir(path).map(|entries| ReadDir(Entries::Real(entries)))
}

impl Iterator for ReadDir {
    type Item = io::Result<DirEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        match &mut self.0 {
            Entries::Real(entries) => {
                Some(entries.next()?.map(|entry| DirEntry(Entry::Real(entry))))
            }
            #[cfg(feature = "simulation")]
            Entries::Simulated { directory, names } => {
                let path = directory.join(names.next()?);
                Some(Ok(DirEntry(Entry::Simulated(path))))
            }
        }
    }
}

impl DirEntry {
    pub fn path(&self) -> PathBuf {
        match &self.0 {
            Entry::Real(entry) => entry.path(),
            #[cfg(feature = "simulation")]
            Entry::Simulated(path) => path.clone(),
        }
    }

    pub fn file_name(&self) -> OsString {
        match &self.0 {
            Entry::Real(entry) => entry.file_name(),
            #[cfg(feature = "simulation")]
            Entry::Simulated(path) => path.file_name().unwrap_or_default().to_owned(),
        }
    }

    pub fn metadata(&self) -> io::Result<Metadata> {
        match &self.0 {
            Entry::Real(entry) => entry.metadata().map(Metadata::real),
            #[cfg(feature = "simulation")]
            Entry::Simulated(path) => simulation::stat(path).map(Metadata::simulated),
        }
    }
}

pub fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    simulated!(simulation::create_dir(path.as_ref()));
    std::fs::create_dir(path)
}

/// Creates a directory and its missing ancestors.
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    simulated!(simulation::create_dir_all(path.as_ref()));
    std::fs::create_dir_all(path)
}

/// Removes a directory, which must be empty.
pub fn remove_dir(path: impl AsRef<Path>) -> io::Result<()> {
    simulated!(simulation::remove_dir(path.as_ref()));
    std::fs::remove_dir(path)
}

/// Removes a directory and all its contents.
pub fn remove_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    simulated!(simulation::remove_dir_all(path.as_ref()));
    std::fs::remove_dir_all(path)
}

/// Removes a file. Open handles of the file stay usable.
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    simulated!(simulation::remove_file(path.as_ref()));
    std::fs::remove_file(path)
}

/// Renames `from` to `to`. Replaces `to` if it exists.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    simulated!(simulation::rename(from.as_ref(), to.as_ref()));
    std::fs::rename(from, to)
}

/// Creates `to` as a hard link to `from`. Fails if `to` exists.
pub fn hard_link(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    simulated!(simulation::hard_link(from.as_ref(), to.as_ref()));
    std::fs::hard_link(from, to)
}

pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    simulated!(simulation::stat(path.as_ref()).map(Metadata::simulated));
    std::fs::metadata(path).map(Metadata::real)
}

/// Whether `path` is a directory. Returns false on any error.
pub fn is_dir(path: impl AsRef<Path>) -> bool {
    try_is_dir(path).unwrap_or(false)
}

pub fn try_is_dir(path: impl AsRef<Path>) -> io::Result<bool> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match metadata(path) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(false),
        found => found.map(|it| it.is_dir()),
    }
}

pub fn try_exists(path: impl AsRef<Path>) -> io::Result<bool> {
    match metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    simulated!(simulation::read(path.as_ref()));
    std::fs::read(path)
}
