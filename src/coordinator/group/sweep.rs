//! The periodic, incremental scan for expired offsets and groups.

use std::time::Duration;

use super::id::GroupId;
use corelog_io::clock::Monotonic;

/// The minimum interval between scans for expired offsets. It applies at the groups' memory limit, where a scan starts early instead of waiting for
/// `offsets.retention.check.interval.ms`.
const GROUP_SWEEP_WHEN_FULL_MS: u64 = 10_000;

/// A periodic scan of all groups for expired offsets. Each step visits only a few groups, so that the scan does not stall the shard.
#[derive(Debug, Default)]
pub struct Sweep {
    due: Monotonic,
    begun: Monotonic,
    left: Vec<GroupId>,
}

impl Sweep {
    pub fn postpone(&mut self, due: Monotonic) {
        self.due = due;
    }

    /// Brings the next sweep forward to free memory: to now, or to `GROUP_SWEEP_WHEN_FULL_MS` after the last sweep began if that is later.
    pub fn bring_forward(&mut self, now: Monotonic) {
        let earliest = self.begun + Duration::from_millis(GROUP_SWEEP_WHEN_FULL_MS);
        self.due = self.due.min(earliest.max(now));
    }

    pub fn is_due(&self, now: Monotonic) -> bool {
        self.left.is_empty() && self.due <= now
    }

    pub fn begin(
        &mut self,
        now: Monotonic,
        next: Monotonic,
        groups: impl Iterator<Item = GroupId>,
    ) {
        self.left = groups.collect();
        self.begun = now;
        self.due = next;
    }

    /// Takes the next `count` groups of the current sweep.
    pub fn take(&mut self, count: usize) -> Vec<GroupId> {
        self.left.split_off(self.left.len().saturating_sub(count))
    }

    /// When the next step is due. During a sweep, the next step is due immediately.
    pub fn next(&self) -> Option<Monotonic> {
        match self.left.is_empty() {
            true => Some(self.due),
            false => Some(self.begun),
        }
    }
}
