//! The stray directories that a broker keeps for its operator, as the health checks see them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use corelog_base::config::log_dirs::absolute_path;
use corelog_metadata::health::UnknownLogs;

/// Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct UnknownLogsWatch(Arc<Mutex<BTreeSet<PathBuf>>>);

impl UnknownLogsWatch {
    /// Returns whether the directory is new.
    pub fn add(&self, path: &Path) -> bool {
        self.paths().insert(path.to_owned())
    }

    pub fn remove(&self, path: &Path) {
        self.paths().remove(path);
    }

    pub fn report(&self) -> Option<UnknownLogs> {
        let paths = self.paths();
        Some(UnknownLogs {
            count: paths.len(),
            first_path: absolute_path(paths.first()?).display().to_string(),
        })
    }

    fn paths(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
