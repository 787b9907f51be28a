//! Records whether consumers read from this shard's follower replicas. While they do, the shard asks its leaders to send each new high
//! watermark at once instead of with the next heartbeat.

use std::cell::Cell;
use std::time::Duration;

use corelog_io::clock::Monotonic;

/// The shard counts as having consumers for this long after the last read from a follower replica. That is twice the interval at which a
/// fetch session rechecks its idle partitions, so that an idle consumer still counts.
const RECENT: Duration = Duration::from_secs(120);

#[derive(Debug, Default)]
pub struct FollowerReads {
    last_at: Cell<Option<Monotonic>>,
}

impl FollowerReads {
    pub fn on_read(&self, now: Monotonic) {
        self.last_at.set(Some(now));
    }

    pub fn are_recent(&self, now: Monotonic) -> bool {
        self.last_at.get().is_some_and(|at| now.since(at) < RECENT)
    }
}
