//! Tracks what keeps a replica from following its leader: a damaged log, a back-off after dropped batches, or a running truncation.

use std::cell::Cell;
use std::time::Duration;

use corelog_base::model::{LeaderEpoch, NodeId, Offset};
use corelog_io::clock::Monotonic;
use corelog_metadata::{Loss, Partition};

/// The back-off between a setback and the next subscription.
const REST: Duration = Duration::from_millis(500);

/// The back-off doubles with each consecutive setback on a full disk, up to this limit. Each attempt costs the leader a window of batches.
const FULL_DISK_REST_MAX: Duration = Duration::from_secs(16);

#[derive(Debug, Default)]
pub struct Health {
    damage: Cell<Option<Damage>>,
    /// The highest offset at which damage was found. `damage` has the lowest.
    last_damaged: Cell<Offset>,
    readable_from: Cell<Offset>,
    is_known_compacted: Cell<bool>,
    setback_count: Cell<u64>,
    rests_until: Cell<Monotonic>,
    /// The last back-off, if a full disk caused it and nothing was appended since.
    full_disk_rest: Cell<Option<Duration>>,
    is_being_cut: Cell<bool>,
}

#[derive(Clone, Copy, Debug)]
pub struct Damage {
    pub from: Offset,
    /// A leader of this epoch or an earlier one may still rely on the replica's acknowledgements.
    pub found_in: LeaderEpoch,
}

impl Damage {
    /// Whether the controller or a leader still assumes that the replica on `me` is intact.
    pub fn is_counted_on(self, state: &Partition, me: NodeId) -> bool {
        state.counts_on(me, Loss::Everything) || state.leader_epoch <= self.found_in
    }
}

impl Health {
    pub fn damage(&self) -> Option<Damage> {
        self.damage.get()
    }

    /// Returns whether this is the first damage found.
    pub fn on_damage(&self, found: Damage) -> bool {
        self.last_damaged.update(|last| last.max(found.from));
        let before = self.damage.get();
        self.damage.set(Some(before.map_or(found, |it| Damage {
            from: it.from.min(found.from),
            ..it
        })));
        before.is_none()
    }

    /// Forgets damage in deleted records. The last known damage stays on record; damage between the two will be found again.
    pub fn forget_damage_below(&self, log_start: Offset) {
        if let Some(damage) = self.damage.get().filter(|damage| damage.from < log_start) {
            let from = self.last_damaged.get();
            self.damage
                .set((from >= log_start).then_some(Damage { from, ..damage }));
        }
    }

    /// Records that a segment holds unreadable records before this batch, all of which are below the log start offset.
    pub fn set_readable_from(&self, batch: Offset) {
        self.readable_from.set(batch);
    }

    pub fn readable_from(&self) -> Offset {
        self.readable_from.get()
    }

    /// Gaps between the log's batches are not damage.
    pub fn set_known_compacted(&self) {
        self.is_known_compacted.set(true);
    }

    pub fn is_known_compacted(&self) -> bool {
        self.is_known_compacted.get()
    }

    /// Records that the follower has dropped received batches, which ends its subscription.
    pub fn on_setback(&self, is_full: bool, now: Monotonic) {
        self.setback_count.update(|it| it + 1);
        let rest = match self.full_disk_rest.get() {
            // Batches that were already in flight do not count as another attempt.
            Some(before) if is_full && now < self.rests_until.get() => before,
            Some(before) if is_full => FULL_DISK_REST_MAX.min(2 * before),
            _ => REST,
        };
        self.rests_until.set(now + rest);
        self.full_disk_rest.set(is_full.then_some(rest));
    }

    /// Batches of a subscription have become durable.
    pub fn on_progress(&self) {
        self.full_disk_rest.set(None);
    }

    pub fn has_met_full_disk(&self) -> bool {
        self.full_disk_rest.get().is_some()
    }

    pub fn setback_count(&self) -> u64 {
        self.setback_count.get()
    }

    /// Whether the follower is backing off because its disk was full.
    pub fn is_full(&self, now: Monotonic) -> bool {
        self.has_met_full_disk() && now < self.rests_until.get()
    }

    pub fn set_being_cut(&self, is_so: bool) {
        self.is_being_cut.set(is_so);
    }

    pub fn is_being_cut(&self) -> bool {
        self.is_being_cut.get()
    }

    /// Whether the follower is neither backing off nor being truncated.
    pub fn is_ready(&self, now: Monotonic) -> bool {
        !self.is_being_cut.get() && now >= self.rests_until.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
