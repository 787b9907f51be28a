//! What the other components of a shard know about a tiered partition's uploads: whether they are stalled, and which uploaded records are
//! damaged on the local disk. After tiered storage is switched off, it also has an upper bound on the end of the discarded remote log.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::time::Duration;

use corelog_base::model::Offset;

/// Uploads count as stalled after this wait, which allows for a slow upload of a large segment. The alert CorelogUploadsStalled has the same limit.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// Like `WAIT_MAX`, once an upload attempt has failed. It leaves time for several retries.
const WAIT_AFTER_FAILURE_MAX: Duration = Duration::from_secs(10);

/// The most damaged offset ranges that are remembered. At the limit the oldest is forgotten, until a read finds that damage again.
const DAMAGED_RANGES_MAX: usize = 64;

#[derive(Debug, Default)]
pub struct Uploads {
    wait: Cell<Duration>,
    /// Whether an upload attempt has failed during the current `wait`.
    has_failed: Cell<bool>,
    /// The offset ranges that are damaged locally and read from the remote store instead. At most one range ends in each segment. It starts where
    /// the first failed read began.
    damaged: RefCell<Vec<Range<Offset>>>,
    /// The id of the last switch-off of tiered storage (`MetadataImage::last_remote_discard`), and the log end offset when this leader first saw it.
    discarded: Cell<Option<(u64, Offset)>>,
}

impl Uploads {
    /// Sets how long a segment has been ready for upload without any upload completing. Zero means that no upload is waiting.
    pub fn set_wait(&self, wait: Duration) {
        self.wait.set(wait);
        if wait.is_zero() {
            self.has_failed.set(false);
        }
    }

    pub fn on_failure(&self) {
        self.has_failed.set(true);
    }

    /// How long uploads have been waiting, if that is long enough to count as a stall.
    pub fn stall(&self) -> Option<Duration> {
        let wait_max = if self.has_failed.get() {
            WAIT_AFTER_FAILURE_MAX
        } else {
            WAIT_MAX
        };
        Some(self.wait.get()).filter(|wait| *wait > wait_max)
    }

    #[inline]
    pub fn end_of_damage_at(&self, offset: Offset) -> Option<Offset> {
        let damaged = self.damaged.borrow();
        let found = damaged.iter().filter(|range| range.contains(&offset));
        found.map(|range| range.end).max()
    }

    pub fn end_of_last_damage(&self) -> Option<Offset> {
        self.damaged.borrow().iter().map(|range| range.end).max()
    }

    /// Records a damaged offset range. Returns true if no damage was known in that segment yet.
    pub fn on_damage(&self, range: Range<Offset>) -> bool {
        let mut damaged = self.damaged.borrow_mut();
        if let Some(known) = damaged.iter_mut().find(|known| known.end == range.end) {
            known.start = known.start.min(range.start);
            return false;
        }
        if damaged.len() == DAMAGED_RANGES_MAX {
            damaged.remove(0);
        }
        damaged.push(range);
        true
    }

    pub fn on_repaired(&self, segment: &Range<Offset>) {
        self.damaged
            .borrow_mut()
            .retain(|range| !segment.contains(&range.end.plus(-1)));
    }

    /// An upper bound on the end of the remote log that was discarded when tiered storage was switched off: the log end offset when this leader
    /// first saw that switch-off. `discard` identifies the switch-off.
    pub fn end_at_discard(&self, discard: u64, log_end: Offset) -> Offset {
        let known = self.discarded.get().filter(|(seen, _)| *seen == discard);
        let end = known.map_or(log_end, |(_, end)| end);
        self.discarded.set(Some((discard, end)));
        end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_range_grows_downwards_and_the_oldest_is_forgotten() {
        let uploads = Uploads::default();
        assert!(uploads.on_damage(Offset(5)..Offset(10)));
        assert!(!uploads.on_damage(Offset(3)..Offset(10)));
        let ends = [2, 3, 9, 10].map(|offset| uploads.end_of_damage_at(Offset(offset)));
        assert_eq!(ends, [None, Some(Offset(10)), Some(Offset(10)), None]);
        for start in 10..10 + DAMAGED_RANGES_MAX as i64 {
            uploads.on_damage(Offset(start)..Offset(start + 1));
        }
        assert_eq!(uploads.end_of_damage_at(Offset(3)), None);
    }

    #[test]
    fn a_failure_shortens_only_the_wait_in_which_it_happened() {
        let (uploads, minute) = (Uploads::default(), Duration::from_secs(60));
        uploads.set_wait(minute);
        assert_eq!(uploads.stall(), None);
        uploads.on_failure();
        assert_eq!(uploads.stall(), Some(minute));
        for (wait, stall) in [(0, None), (1, None), (6, Some(6 * minute))] {
            uploads.set_wait(wait * minute);
            assert_eq!(uploads.stall(), stall);
        }
    }
}
