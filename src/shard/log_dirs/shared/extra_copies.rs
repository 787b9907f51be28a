//! Removes the extra copies of a replica's directory once the replica is open. That can be long
//! after the startup that found them, because of a background recovery or a resource shortage.

use std::path::PathBuf;
use std::sync::{MutexGuard, PoisonError};

use super::{LogDirIndex, LogDirs};
use crate::log_dirs::copies::{Fate, Surplus};
use corelog_base::model::TopicPartition;

pub(super) struct ExtraCopy {
    surplus: Surplus,
    /// Where the replica was at startup. A replica that opens elsewhere was created again, and so
    /// is no evidence that the copy's records exist.
    replica_dir: Option<LogDirIndex>,
}

impl LogDirs {
    /// Remembers the copies for [`Self::remove_extra_copies`], except those of missing replicas.
    pub fn add_extra_copies(&self, found: Vec<Surplus>) {
        for surplus in found {
            let replica_dir = self.index_of(surplus.id);
            // A replica that is placed in the copy's log directory renames the copy itself, and
            // then owns the path.
            if replica_dir != Some(surplus.log_dir) && !self.is_missing(surplus.id) {
                self.extra_copies().push(ExtraCopy {
                    surplus,
                    replica_dir,
                });
            }
        }
    }

    /// Leaves the copies of a replica on disk, because the replica has lost its log or has left.
    pub fn keep_extra_copies(&self, id: TopicPartition) {
        self.extra_copies().retain(|copy| copy.surplus.id != id);
    }

    /// Turns the superseded copies of a damaged replica into stray directories, which are kept,
    /// because they may hold the only intact records.
    pub fn spare_extra_copies(&self, id: TopicPartition) {
        for ExtraCopy { surplus, .. } in self.extra_copies().iter_mut() {
            if surplus.id == id && surplus.fate == Fate::Superseded {
                surplus.fate = Fate::Kept;
            }
        }
    }

    /// Renames the copies of the replicas that have just opened, and returns the new paths. Call
    /// this before the replicas can move. After an error, a copy stays until the next start. Does
    /// blocking I/O.
    pub fn remove_extra_copies(&self, is_open: impl Fn(TopicPartition) -> bool) -> Vec<PathBuf> {
        let is_due = |copy: &mut ExtraCopy| is_open(copy.surplus.id);
        let due: Vec<_> = self.extra_copies().extract_if(.., is_due).collect();
        let is_online = |index| self.get(index).failure().is_none();
        let mut renamed = Vec::new();
        for copy in due {
            if self.index_of(copy.surplus.id) == copy.replica_dir
                && copy.replica_dir.is_some_and(is_online)
                && is_online(copy.surplus.log_dir)
            {
                match copy.surplus.remove() {
                    Ok(path) => renamed.extend(path),
                    Err(error) => {
                        tracing::warn!(%error, "cannot rename an outdated copy of a replica");
                    }
                }
            }
        }
        renamed
    }

    fn extra_copies(&self) -> MutexGuard<'_, Vec<ExtraCopy>> {
        let copies = self.0.extra_copies.lock();
        copies.unwrap_or_else(PoisonError::into_inner)
    }
}
