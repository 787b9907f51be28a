//! The lock on a partition's directory. Only the task that holds the lock (a `DirectoryLock`) creates, renames, truncates or removes files.
//! Appends and reads do not take the lock.

use std::path::Path;
use std::sync::Arc;

use corelog_io::blocking;
use corelog_io::turns::{Turn, Turns};

pub struct Directory {
    path: Arc<Path>,
    turns: Turns,
}

/// The proof that nobody else changes the directory's files, and that its path is still this partition's.
#[must_use = "the lock is released when this guard is dropped"]
pub struct DirectoryLock {
    path: Arc<Path>,
    _turn: Turn,
}

impl Directory {
    pub(crate) fn new(path: &Path) -> Self {
        Self {
            path: path.into(),
            turns: Turns::default(),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Completes when everybody who asked before is done. `None`: the partition is gone, and the path may be another's.
    pub async fn lock(&self) -> Option<DirectoryLock> {
        self.turns.take().await.map(|turn| self.proof(turn))
    }

    /// The turn now, if nobody has it.
    pub fn try_lock(&self) -> Option<DirectoryLock> {
        self.turns.try_take().map(|turn| self.proof(turn))
    }

    /// From this call on nobody else gets a turn. The future is the last one.
    pub(crate) fn close(&self) -> impl Future<Output = DirectoryLock> {
        let last = self.turns.close();
        async { self.proof(last.await) }
    }

    fn proof(&self, turn: Turn) -> DirectoryLock {
        DirectoryLock {
            path: self.path.clone(),
            _turn: turn,
        }
    }
}

impl DirectoryLock {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Runs `work` with the directory's path, where it may block.
    pub async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> T {
        let path = self.path.clone();
        blocking::run(move || work(&path)).await
    }
}
