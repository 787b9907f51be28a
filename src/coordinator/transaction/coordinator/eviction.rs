//! Makes room for new transactional ids by expiring idle ones early. Flink uses each id once, so its ids would otherwise fill any memory.
//!
//! An id is kept for at least its transaction timeout after its last change. An application chooses that timeout to outlast its own restart,
//! after which it repeats its last commit. The id that has been idle for longest beyond its timeout goes first.

use super::{Coordinator, bytes_of};
use corelog_base::model::{TimestampMs, TransactionalId};

/// Eviction begins this fraction below the limit. The rest is for the coordinators that have no idle id, because all share the memory.
const HEADROOM_PART: usize = 16;

/// A new id evicts up to this multiple of its own size, so that the ids shrink if their limit does.
const EVICTED_PER_ADDED: usize = 2;

impl<T> Coordinator<T> {
    /// The wall clock time by which the next requests judge how long an id has been idle.
    pub fn set_judging_time(&mut self, judging: TimestampMs) {
        self.judging = judging;
    }

    /// How many ids were evicted since the last call.
    pub fn take_evicted_count(&mut self) -> u64 {
        std::mem::take(&mut self.evicted_count)
    }

    /// The ids to evict for a new id of `needed_bytes`. `None` if it does not fit even then.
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
