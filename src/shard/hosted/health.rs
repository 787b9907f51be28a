//! Tracks what keeps a replica from following its leader: a damaged log, a back-off after it could not append batches, or a running truncation.

use std::cell::Cell;
use std::time::Duration;

use corelog_base::model::Offset;
use corelog_io::clock::Monotonic;
use corelog_partition::recovery::facts::Damage;

/// How long a follower waits after a replication failure before it subscribes to its leader again.
const BACKOFF: Duration = Duration::from_millis(500);

/// The back-off doubles with each consecutive failure on a full disk, up to this limit. Each attempt makes the leader send a whole
/// flow-control window of batches.
const FULL_DISK_BACKOFF_MAX: Duration = Duration::from_secs(16);

#[derive(Debug, Default)]
pub struct Health {
    damage: Cell<Option<Damage>>,
    /// The highest offset at which damage was found. `damage` has the lowest.
    last_damaged: Cell<Offset>,
    readable_from: Cell<Offset>,
    is_known_compacted: Cell<bool>,
    failure_count: Cell<u64>,
    backoff_until: Cell<Monotonic>,
    /// The last back-off, if a full disk caused it and nothing was appended since.
    full_disk_backoff: Cell<Option<Duration>>,
    is_truncating: Cell<bool>,
}

impl Health {
    pub fn damage(&self) -> Option<Damage> {
        self.damage.get()
    }

    /// Records damage in the log. Returns whether no damage was known before.
    pub fn on_damage(&self, found: Damage) -> bool {
        self.last_damaged.update(|last| last.max(found.from));
        let before = self.damage.get();
        self.damage.set(Some(before.map_or(found, |it| Damage {
            from: it.from.min(found.from),
            ..it
        })));
        before.is_none()
    }

    /// Forgets damage below `log_start`. Only the lowest and the highest damaged offset are known, so the highest replaces the lowest if it is
    /// still in the log. Later reads will find any damage between the two again.
    pub fn forget_damage_below(&self, log_start: Offset) {
        if let Some(damage) = self.damage.get().filter(|damage| damage.from < log_start) {
            let from = self.last_damaged.get();
            self.damage
                .set((from >= log_start).then_some(Damage { from, ..damage }));
        }
    }

    /// Records that the log is readable from the batch at offset `batch`. The unreadable records before it are all below the log start offset.
    pub fn set_readable_from(&self, batch: Offset) {
        self.readable_from.set(batch);
    }

    pub fn readable_from(&self) -> Offset {
        self.readable_from.get()
    }

    /// Records that the log was compacted, so offset gaps between its batches are not damage.
    pub fn set_known_compacted(&self) {
        self.is_known_compacted.set(true);
    }

    pub fn is_known_compacted(&self) -> bool {
        self.is_known_compacted.get()
    }

    /// Records that the follower has dropped batches that it received, which ends its replication subscription, and starts a back-off.
    pub fn on_replication_failure(&self, is_full: bool, now: Monotonic) {
        self.failure_count.update(|it| it + 1);
        let backoff = match self.full_disk_backoff.get() {
            // Do not double the back-off while it is still running: these batches were already in flight when it began.
            Some(before) if is_full && now < self.backoff_until.get() => before,
            Some(before) if is_full => FULL_DISK_BACKOFF_MAX.min(2 * before),
            _ => BACKOFF,
        };
        self.backoff_until.set(now + backoff);
        self.full_disk_backoff.set(is_full.then_some(backoff));
    }

    /// Resets the back-off, because replicated batches have become durable.
    pub fn on_progress(&self) {
        self.full_disk_backoff.set(None);
    }

    pub fn has_hit_full_disk(&self) -> bool {
        self.full_disk_backoff.get().is_some()
    }

    pub fn failure_count(&self) -> u64 {
        self.failure_count.get()
    }

    /// Whether the follower is backing off because its disk was full.
    pub fn is_full(&self, now: Monotonic) -> bool {
        self.has_hit_full_disk() && now < self.backoff_until.get()
    }

    pub fn set_truncating(&self, is_so: bool) {
        self.is_truncating.set(is_so);
    }

    pub fn is_truncating(&self) -> bool {
        self.is_truncating.get()
    }

    /// Whether the follower is neither backing off nor being truncated.
    pub fn is_ready(&self, now: Monotonic) -> bool {
        !self.is_truncating.get() && now >= self.backoff_until.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::LeaderEpoch;

    #[test]
    fn retention_cancels_a_repair_only_when_it_has_deleted_all_known_damage() {
        let health = Health::default();
        for from in [Offset(500), Offset(10)] {
            let found_in = LeaderEpoch(3);
            health.on_damage(Damage { from, found_in });
        }
        for (log_start, damaged_from) in [(10, Some(10)), (11, Some(500)), (501, None)] {
            health.forget_damage_below(Offset(log_start));
            assert_eq!(health.damage().map(|damage| damage.from.0), damaged_from);
        }
    }
}
