//! The contents of a log directory's file of synced ends, in memory. Each shard updates its partitions' entries, and whichever shard comes
//! first writes the file for all. So the file costs one sync per second on any number of shards.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use corelog_base::model::{Offset, TopicPartition};
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_io::file_error::FileError;
use corelog_storage::journal::synced_ends::{SyncedEnds, SyncedEndsFile};

/// The time between two writes of the file.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Clones share the state. The mutex is never held during I/O.
#[derive(Clone, Debug, Default)]
pub struct SharedSyncedEnds(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    ends: SyncedEnds,
    is_unsaved: bool,
    next_save: Monotonic,
    /// The file beside the ring of the first shard that needed it. Recovery reads those of all rings.
    file: Option<SyncedEndsFile>,
    /// The partitions that the file may list.
    listed: BTreeSet<TopicPartition>,
    is_name_synced: bool,
    is_file_locked: bool,
}

/// The exclusive right to change the file. Its methods do blocking I/O.
pub struct LockedFile {
    shared: SharedSyncedEnds,
    file: SyncedEndsFile,
}

impl SharedSyncedEnds {
    pub fn update(&self, id: TopicPartition, end: Offset) {
        let mut state = self.lock();
        state.is_unsaved |= state.ends.insert(id, end) != Some(end);
    }

    /// Keeps the partition out of later writes. Returns whether the file may still list it.
    pub fn withdraw(&self, id: TopicPartition) -> bool {
        let mut state = self.lock();
        state.ends.remove(&id);
        state.listed.contains(&id)
    }

    pub fn until_next_save(&self, now: Monotonic) -> Duration {
        self.lock().next_save.since(now)
    }

    /// Waits until no other task changes the file. That takes at most one write and one sync for each task ahead.
    pub async fn lock_file(&self, of_own_ring: &SyncedEndsFile) -> LockedFile {
        while std::mem::replace(&mut self.lock().is_file_locked, true) {
            executor::next_tick().await;
        }
        let mut state = self.lock();
        let file = state
            .file
            .get_or_insert_with(|| of_own_ring.clone())
            .clone();
        let shared = self.clone();
        LockedFile { shared, file }
    }

    /// Returns whether the caller must save the changes. Other shards then see none.
    pub fn claim_save(&self, now: Monotonic) -> bool {
        let mut state = self.lock();
        let is_claimed = std::mem::take(&mut state.is_unsaved);
        if is_claimed {
            state.next_save = now + SAVE_INTERVAL;
        }
        is_claimed
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic in a shard ends the process")
    }
}

impl LockedFile {
    pub fn write(self) -> Result<(), FileError> {
        let mut state = self.shared.lock();
        let (ends, is_new) = (state.ends.clone(), !state.is_name_synced);
        if ends.is_empty() {
            return Ok(());
        }
        state.listed.extend(ends.keys());
        drop(state);
        let written = self.file.write(&ends, is_new);
        let listed = ends.into_keys().collect();
        let mut state = self.shared.lock();
        match written {
            Ok(()) => (state.listed, state.is_name_synced) = (listed, true),
            Err(_) => state.is_unsaved = true,
        }
        written
    }

    pub fn remove(self) -> Result<(), FileError> {
        self.shared.lock().is_name_synced = false;
        self.file.remove()?;
        let mut state = self.shared.lock();
        state.listed.clear();
        state.is_unsaved = true;
        Ok(())
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        self.shared.lock().is_file_locked = false;
    }
}
