//! Makes room for new transactional ids by expiring idle ones early. Flink uses each id once, so its ids would otherwise fill any memory.
//!
//! An id is kept for at least its transaction timeout after its last change. An application chooses that timeout to outlast its own restart,
//! so it can still repeat its last commit after restarting. The id whose timeout passed longest ago is expired first.

use super::{Coordinator, bytes_of};
use corelog_base::model::{TimestampMs, TransactionalId};

/// Eviction starts when less than 1/`HEADROOM_PART` of the memory limit for ids is free. That headroom is for other coordinators, which share
/// the memory but may have no idle id to evict.
const HEADROOM_PART: usize = 16;

/// Near the memory limit, each new transactional id expires idle ids early until it has freed this multiple of its own size. Freeing more than
/// it needs makes memory use fall after the limit was lowered.
const EVICTED_PER_ADDED: usize = 2;

impl<T> Coordinator<T> {
    /// Sets the current time for computing how long a transactional id has been idle. `judging` ignores forward jumps of the wall clock, so that a
    /// wrong clock does not expire ids too early.
    pub fn set_judging_time(&mut self, judging: TimestampMs) {
        self.judging = judging;
    }

    /// How many idle transactional ids were expired early to free memory since the last call.
    pub fn take_evicted_count(&mut self) -> u64 {
        std::mem::take(&mut self.evicted_count)
    }

    /// Chooses the idle transactional ids to expire early for a new id that needs `needed_bytes`. Returns `None` if it would not fit even then.
    pub(super) fn plan_eviction(&self, needed_bytes: usize) -> Option<Vec<TransactionalId>> {
        let limit_bytes = self.memory.bytes_max / 4 * 3;
        let (mut evicted, mut freed_bytes) = (Vec::new(), 0);
        if needed_bytes > self.free_bytes(limit_bytes - limit_bytes / HEADROOM_PART) {
            let idle = self.idle.iter();
            let due = idle.take_while(|(kept_until, _)| *kept_until <= self.judging);
            for (_, id) in due.filter(|(_, id)| self.is_settled(id)) {
                freed_bytes += bytes_of(id);
                evicted.push(id.clone());
                if freed_bytes >= EVICTED_PER_ADDED * needed_bytes {
                    break;
                }
            }
        }
        (needed_bytes <= self.free_bytes(limit_bytes) + freed_bytes).then_some(evicted)
    }

    pub(super) fn evict(&mut self, ids: &[TransactionalId]) {
        ids.iter().for_each(|id| self.expire(id));
        self.evicted_count += ids.len() as u64;
    }
}
