//! The lock on a partition's directory. Only the task that holds the lock (a `DirectoryLock`) creates, renames, truncates or removes files.
//! Appends and reads do not take the lock.

use std::path::Path;
use std::sync::Arc;

use corelog_io::blocking;
use corelog_io::fifo_lock::{FifoLock, FifoLockGuard};

pub struct Directory {
    path: Arc<Path>,
    mutex: FifoLock,
}

/// While this guard exists, no other task changes the directory's files, and its path belongs to this partition.
#[must_use = "the lock is released when this guard is dropped"]
pub struct DirectoryLock {
    path: Arc<Path>,
    _lock: FifoLockGuard,
}

impl Directory {
    pub(crate) fn new(path: &Path) -> Self {
        Self {
            path: path.into(),
            mutex: FifoLock::default(),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Waits for the lock, in FIFO order. Returns `None` if the partition is closed, because another partition may then have its path.
    pub async fn lock(&self) -> Option<DirectoryLock> {
        self.mutex.take().await.map(|lock| self.guard(lock))
    }

    /// The lock, if it is free.
    pub fn try_lock(&self) -> Option<DirectoryLock> {
        self.mutex.try_take().map(|lock| self.guard(lock))
    }

    /// Refuses the lock to all other tasks from now on. The future completes when the current holder has released it.
    pub(crate) fn close(&self) -> impl Future<Output = DirectoryLock> {
        let last = self.mutex.close();
        async { self.guard(last.await) }
    }

    fn guard(&self, lock: FifoLockGuard) -> DirectoryLock {
        DirectoryLock {
            path: self.path.clone(),
            _lock: lock,
        }
    }
}

impl DirectoryLock {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Runs `work` with the directory's path, on a thread that may block.
    pub async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> T {
        let path = self.path.clone();
        blocking::run(move || work(&path)).await
    }
}
