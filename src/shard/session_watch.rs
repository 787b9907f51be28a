//! Tells a fetch session which of its idle partitions have changed, so that its fetches need not look at the others.
//!
//! ```text
//! connection's core                             owner's core
//! SessionChanges::watch(key)  --WatchChanges->  the replica stores the watch, before it serves the fetch's read
//! SessionChanges::take        <---(shared)---   the first change reports the key, and ends the watch
//! ```
//!
//! These events end a watch. Together they cover every change to the result of a fetch at the high watermark:
//!
//! | Event | Reported by |
//! |---|---|
//! | The high watermark advances | `FetchWaiters::on_grown` |
//! | The role ends (new leader epoch, deletion, truncation), the shard stops or the log directory fails | `Replies::dismiss` |
//! | The log start offset advances | `Retention` |
//! | The leader has neither a lease nor contact with its ISR | `Polls::report_lost_contact` |
//! | A follower's replication subscription ends | `Replica::on_unsubscribed` |
//! | A follower's metadata changes, for example when it leaves the ISR | `ReplicaFetchers::run` |
//!
//! If a fetch of the session is waiting at that moment, the watch turns into a waiter of that fetch's long poll. The owner therefore counts
//! bytes towards `min_bytes` and wakes the fetch exactly as it does without a session.

use std::sync::{Arc, Mutex, MutexGuard, Weak};

use crate::long_poll::LongPoll;

/// The changes that the partitions' shards have reported to one fetch session. Clones share the same state.
#[derive(Clone, Debug, Default)]
pub struct SessionChanges(Arc<Mutex<Changes>>);

#[derive(Debug, Default)]
struct Changes {
    /// The keys of the changed partitions. Each watch adds at most one, so the session's size bounds this list.
    keys: Vec<usize>,
    poll: Weak<LongPoll>,
}

/// A watch on one partition. The session owns it and cancels it by dropping it. The partition's owner holds it weakly.
#[derive(Debug)]
pub struct Watch {
    changes: SessionChanges,
    key: usize,
}

impl SessionChanges {
    /// Creates a watch for the partition that `key` identifies within the fetch session.
    pub fn watch(&self, key: usize) -> Arc<Watch> {
        let changes = self.clone();
        Arc::new(Watch { changes, key })
    }

    /// Takes the keys of the partitions that have changed so far. Later changes count towards the long poll `poll`. Both happen under one
    /// lock, so each change is either returned or counted.
    pub fn take(&self, poll: Weak<LongPoll>) -> Vec<usize> {
        let mut changes = self.lock();
        changes.poll = poll;
        std::mem::take(&mut changes.keys)
    }

    fn lock(&self) -> MutexGuard<'_, Changes> {
        self.0
            .lock()
            .expect("no thread panics while holding the lock")
    }
}

impl Watch {
    /// Reports the partition as changed. Returns the long poll of the session's waiting fetch, which is dangling if no fetch waits.
    pub(super) fn report(&self) -> Weak<LongPoll> {
        let mut changes = self.changes.lock();
        changes.keys.push(self.key);
        changes.poll.clone()
    }
}
