//! What the stored journal tells about the end of the previous process.

use std::sync::atomic::Ordering;

use super::{JournalLoss, ScannedRing, StoredJournal, locked};
use crate::recovery::recover::{Crash, LostEntries};
use corelog_base::model::TopicPartition;

impl StoredJournal {
    /// Whether `partition` may have had entries in a file that is missing, or for which `has_lost` holds.
    fn is_affected(&self, partition: TopicPartition, has_lost: fn(&ScannedRing) -> bool) -> bool {
        let counts = |loss: &JournalLoss| {
            let mut files = self.rings.iter().flatten();
            self.may_lack_files
                || files
                    .any(|file| has_lost(file) && (loss.ring.is_none() || loss.path == file.path))
        };
        (self.losses.iter()).any(|loss| self.may_affect(loss, partition) && counts(loss))
    }
}

impl StoredJournal {
    /// Whether the damaged file may have held entries of `partition` that are not in its segments.
    pub fn may_affect(&self, loss: &JournalLoss, partition: TopicPartition) -> bool {
        let shards = loss.ring.zip(self.shards.get(&partition));
        self.may_cover(partition) && shards.is_none_or(|((damaged, _), own)| damaged == *own)
    }

    /// The most that `partition` has lost in any of the damaged files that may affect it. `None` if there is no such file.
    pub fn worst_loss(&self, partition: TopicPartition) -> Option<LostEntries> {
        (self.losses.iter())
            .filter(|loss| self.may_affect(loss, partition))
            .map(|loss| self.lost_entries(partition, loss.ring.map(|(shard, _)| shard)))
            .reduce(|one, other| LostEntries {
                log_end: one.log_end.max(other.log_end),
                unknown_count: one.unknown_count.max(other.unknown_count),
                spares_transactions: one.spares_transactions && other.spares_transactions,
            })
    }

    /// Whether `partition` may have lost acknowledged records whose offsets are unknown, because a
    /// whole file or its end is missing or outdated.
    pub fn has_unbounded_loss(&self, partition: TopicPartition) -> bool {
        self.is_affected(partition, ScannedRing::has_unbounded_loss)
    }

    /// Whether a file with entries of `partition` has lost acknowledged blocks, of any extent.
    pub fn has_lost_blocks(&self, partition: TopicPartition) -> bool {
        self.is_affected(partition, |file| {
            file.has_lost_blocks || file.has_unbounded_loss()
        })
    }

    /// Reports that the broker has lost its power, which a directory without a journal cannot tell by itself.
    pub fn note_power_loss(&self) {
        self.is_power_loss_noted.store(true, Ordering::Relaxed);
    }

    /// Whether the log that `partition` had in this directory may have lost its unsynced writes.
    pub fn may_lack_unsynced(&self, partition: TopicPartition) -> bool {
        match self.crash_of(partition) {
            Crash::PowerLoss { .. } => true,
            Crash::Kill => false,
            Crash::Unknown => self.is_power_loss_noted.load(Ordering::Relaxed),
        }
    }

    /// What the end of the previous process may have done to the log that `partition` had in this directory.
    pub fn crash_of(&self, partition: TopicPartition) -> Crash {
        match &self.synced_ends {
            _ if !self.may_cover(partition) => Crash::Unknown,
            Some(ends) => Crash::PowerLoss {
                synced_end: locked(ends).get(&partition).copied().unwrap_or_default(),
            },
            None if self.ring_count == 0 => Crash::Unknown,
            None => Crash::Kill,
        }
    }

    /// Whether the next start could still apply entries or a synced end to `partition`. The synced
    /// ends count also after a kill, when this start has not read them: a power loss may follow.
    pub fn outlives_restart(&self, partition: TopicPartition) -> bool {
        self.has_entries(partition)
            || self.ring_count > 0
                && self.may_cover(partition)
                && !self.are_synced_ends_void.load(Ordering::Relaxed)
    }

    /// Drops the synced end that this start has read, because it belongs to a removed replica.
    pub fn forget_synced_end(&self, partition: TopicPartition) {
        if let Some(ends) = &self.synced_ends {
            locked(ends).remove(&partition);
        }
    }
}
