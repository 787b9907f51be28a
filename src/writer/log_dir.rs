//! The health of a log directory, shared by all shards. One I/O error takes the directory offline until the broker restarts. In contrast, its
//! disk guard level (how full the disk is) can both worsen and recover.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use crate::catch_up_slots::CatchUpSlots;
use crate::checkpoint_turns::CheckpointTurns;
use crate::client_activity::ClientActivity;
use crate::disk_guard::{DiskGuard, Room};
use crate::paid_until::{PaidUntil, ThrottleBudgets};
use crate::removals::Removals;
use crate::shared_high_watermarks::SharedHighWatermarks;
use crate::shared_synced_ends::SharedSyncedEnds;
use corelog_base::metrics::DirectorySpace;
use corelog_storage::journal::stored::StoredJournal;

/// An offline directory accepts and acknowledges nothing until the broker restarts. After a failed fsync the disk's contents are unknown,
/// and a second fsync may falsely report success.
#[derive(Clone, Debug)]
pub struct LogDir {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    failure: OnceLock<Arc<str>>,
    guard: DiskGuard,
    high_watermarks: SharedHighWatermarks,
    synced_ends: SharedSyncedEnds,
    journal: StoredJournal,
    space: Mutex<DirectorySpace>,
    removals: Removals,
    catch_up_slots: CatchUpSlots,
    checkpoint_turns: CheckpointTurns,
    appended_bytes: AtomicU64,
    is_only: bool,
    rates: Arc<BrokerRates>,
}

/// The rate limiters, and the load that sets their pace. All log directories of a broker share them, because the configured rates apply to them together.
#[derive(Debug, Default)]
struct BrokerRates {
    paid_until: PaidUntil,
    throttle_budgets: ThrottleBudgets,
    clients: ClientActivity,
    appended_bytes: AtomicU64,
}

impl LogDir {
    pub fn new(path: PathBuf) -> Self {
        Self::with_journal(path, StoredJournal::default())
    }

    pub fn with_journal(path: PathBuf, journal: StoredJournal) -> Self {
        Self::sharing(path, journal, true, Arc::default())
    }

    /// The log directories of one broker.
    pub fn of_broker(directories: Vec<(PathBuf, StoredJournal)>) -> Vec<Self> {
        let (is_only, rates) = (directories.len() == 1, Arc::default());
        let all = directories.into_iter();
        all.map(|(path, journal)| Self::sharing(path, journal, is_only, Arc::clone(&rates)))
            .collect()
    }

    fn sharing(
        path: PathBuf,
        journal: StoredJournal,
        is_only: bool,
        rates: Arc<BrokerRates>,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                path,
                failure: OnceLock::new(),
                guard: DiskGuard::default(),
                high_watermarks: SharedHighWatermarks::default(),
                synced_ends: SharedSyncedEnds::default(),
                journal,
                space: Mutex::default(),
                removals: Removals::default(),
                catch_up_slots: CatchUpSlots::default(),
                checkpoint_turns: CheckpointTurns::default(),
                appended_bytes: AtomicU64::new(0),
                is_only,
                rates,
            }),
        }
    }

    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// Why the directory is offline. `None` while it is online.
    pub fn failure(&self) -> Option<Arc<str>> {
        self.inner.failure.get().cloned()
    }

    /// How full the disk is, as the disk guard level that decides which appends are accepted: all, only internal ones, or none.
    pub fn room(&self) -> Room {
        self.inner.guard.room()
    }

    pub fn guard(&self) -> &DiskGuard {
        &self.inner.guard
    }

    pub(crate) fn checkpoint_turns(&self) -> &CheckpointTurns {
        &self.inner.checkpoint_turns
    }

    /// The usage of the directory's file system, as last measured.
    pub fn space(&self) -> DirectorySpace {
        *(self.inner.space.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_space(&self, space: DirectorySpace) {
        *(self.inner.space.lock()).unwrap_or_else(PoisonError::into_inner) = space;
    }

    /// Whether the broker has no other log directory.
    pub(crate) fn is_only(&self) -> bool {
        self.inner.is_only
    }

    /// The entries that an earlier process left in the journal (the write-ahead log). They are replayed when their partitions are opened.
    pub fn stored_journal(&self) -> &StoredJournal {
        &self.inner.journal
    }

    pub fn high_watermarks(&self) -> &SharedHighWatermarks {
        &self.inner.high_watermarks
    }

    pub(crate) fn synced_ends(&self) -> &SharedSyncedEnds {
        &self.inner.synced_ends
    }

    pub fn removals(&self) -> &Removals {
        &self.inner.removals
    }

    pub(crate) fn catch_up_slots(&self) -> &CatchUpSlots {
        &self.inner.catch_up_slots
    }

    /// Counts a shard's appends, and returns the bytes that all shards have appended to this directory.
    pub(crate) fn add_appended(&self, bytes: u64) -> u64 {
        self.inner.rates.appended_bytes.fetch_add(bytes, Relaxed);
        self.inner.appended_bytes.fetch_add(bytes, Relaxed) + bytes
    }

    pub(crate) fn broker_appended_bytes(&self) -> u64 {
        self.inner.rates.appended_bytes.load(Relaxed)
    }

    pub(crate) fn clients(&self) -> &ClientActivity {
        &self.inner.rates.clients
    }

    pub(crate) fn paid_until(&self) -> &PaidUntil {
        &self.inner.rates.paid_until
    }

    pub(crate) fn throttle_budgets(&self) -> &ThrottleBudgets {
        &self.inner.rates.throttle_budgets
    }

    /// Takes the directory offline. Only the first failure is kept and logged.
    pub fn fail(&self, why: &dyn std::fmt::Display) {
        let mut is_first = false;
        self.inner.failure.get_or_init(|| {
            is_first = true;
            why.to_string().into()
        });
        if is_first {
            tracing::error!(target: "corelog_shard::log_dir", directory = %self.path().display(), reason = %why, "the log directory is offline until the broker restarts");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_shards_see_the_disk_guard_level_that_one_shard_measured() {
        let dir = LogDir::new("d".into());
        for room in Room::ALL {
            dir.clone()
                .guard()
                .set_room(room, corelog_io::clock::Monotonic::ZERO);
            assert_eq!(dir.room(), room);
        }
    }

    #[test]
    fn only_the_first_failure_is_kept() {
        let dir = LogDir::new("d".into());
        assert_eq!(dir.failure(), None);
        dir.fail(&"first");
        dir.clone().fail(&"second");
        assert_eq!(dir.failure().as_deref(), Some("first"));
    }
}
