//! Keeps released names working. New code calls the functions that these forward to.

use super::losses::Losses;
use super::{LeaderEpoch, Offset, TimestampMs};

/// For how long after a loss release 0.4.0 took a commit with an old leader epoch for a late one.
const LATE_COMMIT_MS_MAX: i64 = 5 * 60 * 1000;

impl Losses {
    #[doc(hidden)]
    pub fn rewound_offset(
        &self,
        offset: Offset,
        epoch: LeaderEpoch,
        committed_at: TimestampMs,
    ) -> Option<Offset> {
        let late_ms = i64::from(epoch.is_known()) * LATE_COMMIT_MS_MAX;
        let read_at = TimestampMs(committed_at.0.saturating_sub(late_ms));
        self.surviving_end(offset, |tail| {
            read_at < tail.found_at && epoch <= tail.epoch
        })
    }
}
