//! Lets a new leader adopt the higher high watermark of a follower whose log is a prefix of its own. An earlier leader committed those records.

use crate::fetch_waiters::WaitsForBytes;
use corelog_base::model::{LogMark, Offset};

use super::Replica;

impl<A, W: WaitsForBytes> Replica<A, W> {
    /// Whether this leader should adopt `committed_end` as its high watermark: it has those records from an earlier leader, and its ISR is too
    /// small to commit them again.
    pub fn lacks_commit(&self, committed_end: Offset) -> bool {
        self.high_watermark() < committed_end
            && self.leader().is_ok_and(|leader| {
                leader.followers().are_too_few()
                    && !leader.is_unverified()
                    && committed_end <= leader.inherited_end().min(self.durable_end())
            })
    }

    /// Raises the high watermark to `mark`, and returns the waiting fetches that now have enough bytes.
    #[must_use]
    pub fn learn_commit(&mut self, mark: LogMark) -> Vec<W> {
        assert!(
            self.lacks_commit(mark.offset),
            "a leader learns only of commits that it has inherited"
        );
        let grown_bytes = self.committed_mark.advance_to(mark);
        self.wake_fetches(grown_bytes)
    }
}
