//! Implements Raft's `Storage` as an in-memory log, which includes the entries that are still being saved. Snapshots are built from the
//! image on demand.

use std::sync::Arc;

use raft::eraftpb::{Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

use super::wire;
use crate::log::{Save, snapshot_of};
use corelog_metadata::MetadataImage;

/// The number of entries that are kept although the snapshot covers them, so that a slightly lagging follower needs no snapshot.
const KEPT_ENTRY_COUNT: u64 = 16;

pub(super) struct Store {
    at_start: HardState,
    /// The index and term of the entry before the first one in `entries`.
    base: (u64, u64),
    entries: Vec<Entry>,
    /// The metadata image that results from all applied Raft entries.
    image: Arc<MetadataImage>,
}

impl Store {
    pub fn new(saved: &Save, image: Arc<MetadataImage>) -> Self {
        let at_start = HardState {
            term: saved.state.term,
            vote: saved.state.vote,
            commit: saved.state.commit,
            ..HardState::default()
        };
        let mut store = Self {
            at_start,
            base: (0, 0),
            entries: Vec::new(),
            image,
        };
        store.take(saved);
        store
    }

    pub fn take(&mut self, save: &Save) {
        if let Some(snapshot) = &save.snapshot {
            (self.base, self.entries) = ((snapshot.index, snapshot.term), Vec::new());
        }
        if let Some(first) = save.entries.first() {
            self.entries.truncate(self.position(first.index));
        }
        self.entries
            .extend(save.entries.iter().cloned().map(wire::to_raft_entry));
    }

    /// Drops the entries up to `index`, which the snapshot on disk covers, except for the last `KEPT_ENTRY_COUNT` of them.
    pub fn compact(&mut self, index: u64) {
        let count = index.saturating_sub(KEPT_ENTRY_COUNT + self.base.0) as usize;
        if let Some(last) = self.entries.drain(..count).next_back() {
            self.base = (last.index, last.term);
        }
    }

    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    pub fn set_image(&mut self, image: Arc<MetadataImage>) {
        self.image = image;
    }

    /// Builds a snapshot of the applied image. Returns `None` while a newer snapshot is being saved.
    pub fn snapshot_of_image(&self) -> Option<corelog_peer::Snapshot> {
        Some(snapshot_of(
            &self.image,
            self.term(self.image.version().0).ok()?,
        ))
    }

    fn position(&self, index: u64) -> usize {
        (index - self.base.0 - 1) as usize
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(
            self.at_start.clone(),
            wire::members_of(&self.image),
        ))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.base.0 {
            return Err(StorageError::Compacted.into());
        }
        let entries = self.entries.get(self.position(low)..self.position(high));
        let mut entries = entries.ok_or(StorageError::Unavailable)?.to_vec();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match index.checked_sub(self.base.0) {
            None => Err(StorageError::Compacted.into()),
            Some(0) => Ok(self.base.1),
            Some(_) => Ok(self
                .entries
                .get(self.position(index))
                .ok_or(StorageError::Unavailable)?
                .term),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.base.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.base.0 + self.entries.len() as u64)
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let snapshot = self
            .snapshot_of_image()
            .ok_or(StorageError::SnapshotTemporarilyUnavailable)?;
        Ok(wire::to_raft_snapshot(snapshot, &self.image))
    }
}
