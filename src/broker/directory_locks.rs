//! Locks a node's directories for this process, and closes them to other users.

use std::path::{Path, PathBuf};

use super::{StartError, private_data};
use corelog_base::config::BrokerConfig;
use corelog_base::config::log_dirs::{absolute_path, find_overlap};
use corelog_io::dir;
use corelog_io::dir_lock::{DirLock, DirLockError};
use corelog_shard::log_dirs::{self, LogDirsError};

#[derive(Default)]
pub struct DirectoryLocks {
    paths: Vec<PathBuf>,
    locks: Vec<DirLock>,
}

impl DirectoryLocks {
    /// Finds or moves the home directory (the one with the metadata log), and locks it and every log directory that is already formatted. Creates
    /// nothing in an unformatted log directory, because that may be the mount point of an unmounted disk.
    pub fn of_existing(config: &mut BrokerConfig) -> Result<Self, StartError> {
        let mut all = config.log_dirs();
        all.extend(config.metadata_log_dir().filter(|home| !all.contains(home)));
        if let Some(overlap) = find_overlap(&all, follow_links) {
            return Err(LogDirsError::Overlap(overlap).into());
        }
        let home = log_dirs::find_home(config)?;
        let source = home.source.as_ref().filter(|source| **source != home.path);
        let source_lock = source.map(|source| DirLock::acquire(source)).transpose()?;
        dir::create_dir_all(&home.path)?;
        let mut locks = Self::default();
        locks.add(&home.path)?;
        config.log_dir = log_dirs::settle_home(config)?;
        drop(source_lock);
        for path in all.iter().filter(|path| **path != config.log_dir) {
            if log_dirs::is_formatted(path).unwrap_or(false) {
                match locks.add(path) {
                    // Ignore an I/O error of this directory: if it cannot be written, a later startup step takes it offline.
                    Err(DirLockError::Io { source, .. })
                        if !log_dirs::is_process_shortage(&source) => {}
                    added => added?,
                }
            }
        }
        Ok(locks)
    }

    /// Also locks the directories that this startup has formatted. Then registers all lock files with every io_uring, so that even after a crash
    /// the kernel keeps the locks until this process's in-flight writes have finished.
    pub fn complete(mut self, online: &[PathBuf]) -> Result<Vec<DirLock>, DirLockError> {
        for path in online {
            self.add(path)?;
        }
        DirLock::tie_to_rings(&self.locks)?;
        Ok(self.locks)
    }

    fn add(&mut self, path: &Path) -> Result<(), DirLockError> {
        if !self.paths.iter().any(|locked| locked == path) {
            self.locks.push(DirLock::acquire(path)?);
            private_data::close_log_dir(path);
            self.paths.push(path.to_owned());
        }
        Ok(())
    }
}

/// Resolves the symbolic links in the part of the path that exists.
fn follow_links(path: &Path) -> PathBuf {
    let path = absolute_path(path);
    let resolved = path.ancestors().find_map(|existing| {
        let rest = path.strip_prefix(existing).ok()?;
        Some(existing.canonicalize().ok()?.join(rest))
    });
    resolved.unwrap_or(path)
}
