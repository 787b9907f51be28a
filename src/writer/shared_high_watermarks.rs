//! The contents of a log directory's high watermark file, in memory. Each shard updates its partitions' entries, and one shard writes the file.
//!
//! One file for all shards costs the same two syncs for any number of partitions, and does not depend on the number of cores.

use std::path::Path;
use std::sync::{Mutex, MutexGuard};

use corelog_base::model::TopicPartition;
use corelog_io::file_error::FileError;
use corelog_storage::high_watermarks::{self, HighWatermarks, StoredHighWatermark};

/// The lock is taken about once a second by each shard, and is never held during I/O.
#[derive(Debug, Default)]
pub struct SharedHighWatermarks(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    all: HighWatermarks,
    is_unsaved: bool,
}

impl SharedHighWatermarks {
    /// Reads the file, before any partition is opened. A partition that stays closed keeps its entry. Does blocking I/O.
    pub fn load(&self, log_dir: &Path) -> Result<(), FileError> {
        let all = high_watermarks::read(log_dir)?;
        self.lock().all = all;
        Ok(())
    }

    pub fn get(&self, id: TopicPartition) -> Option<StoredHighWatermark> {
        self.lock().all.get(&id).copied()
    }

    pub fn update(&self, entries: &[(TopicPartition, StoredHighWatermark)]) {
        let mut state = self.lock();
        for &(id, entry) in entries {
            state.is_unsaved |= state.all.insert(id, entry) != Some(entry);
        }
    }

    /// Drops the entry of a replica that a reassignment has removed.
    pub fn forget(&self, id: TopicPartition) {
        let mut state = self.lock();
        state.is_unsaved |= state.all.remove(&id).is_some();
    }

    /// The entries to write, if any has changed since the last call. Those of replicas that no longer exist are dropped.
    pub fn take_unsaved(&self, exists: impl Fn(TopicPartition) -> bool) -> Option<HighWatermarks> {
        let mut state = self.lock();
        std::mem::take(&mut state.is_unsaved).then(|| {
            state.all.retain(|id, _| exists(*id));
            state.all.clone()
        })
    }

    pub fn on_save_failed(&self) {
        self.lock().is_unsaved = true;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic in a shard ends the process")
    }
}
