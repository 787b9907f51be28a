//! The contents of a log directory's file of synced ends, in memory. Each shard updates its partitions' entries, and whichever shard comes
//! first writes the file for all. So the file costs one sync per second on any number of shards.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use corelog_base::model::{Offset, TopicPartition};
use corelog_io::clock::Monotonic;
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
    /// What the file may list: its latest content, and that of the write in flight.
    listed: Arc<SyncedEnds>,
    in_flight: Arc<SyncedEnds>,
    is_name_synced: bool,
    is_file_locked: bool,
}

/// The exclusive right to change the file. Its methods do blocking I/O. Take it on the thread that calls them, so that a shard whose
/// threads are all busy delays no other shard.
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
        state.listed.contains_key(&id) || state.in_flight.contains_key(&id)
    }

    pub fn until_next_save(&self, now: Monotonic) -> Duration {
        self.lock().next_save.since(now)
    }

    /// `None` while another thread changes the file.
    pub fn try_lock_file(&self, of_own_ring: SyncedEndsFile) -> Option<LockedFile> {
        let mut state = self.lock();
        if std::mem::replace(&mut state.is_file_locked, true) {
            return None;
        }
        let (shared, file) = (self.clone(), state.file.get_or_insert(of_own_ring).clone());
        Some(LockedFile { shared, file })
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
        if state.ends.is_empty() {
            return Ok(());
        }
        state.in_flight = Arc::new(state.ends.clone());
        let (mut listed, earlier) = (state.in_flight.clone(), state.listed.clone());
        let is_new = !state.is_name_synced;
        drop(state);
        let written = self.file.write(&listed, is_new);
        if written.is_err() {
            Arc::make_mut(&mut listed).extend(earlier.iter());
        }
        let mut state = self.shared.lock();
        (state.listed, state.in_flight) = (listed, Arc::default());
        state.is_name_synced |= written.is_ok();
        state.is_unsaved |= written.is_err();
        written
    }

    /// Removes the file if it may list `id`.
    pub fn remove_for(self, id: TopicPartition) -> Result<(), FileError> {
        if !self.shared.withdraw(id) {
            return Ok(());
        }
        self.shared.lock().is_name_synced = false;
        self.file.remove()?;
        let mut state = self.shared.lock();
        (state.listed, state.is_unsaved) = (Arc::default(), true);
        Ok(())
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        self.shared.lock().is_file_locked = false;
    }
}
