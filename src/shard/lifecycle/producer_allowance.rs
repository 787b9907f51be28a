//! Limits the idempotent producers that a start loads.
//!
//! An idle partition's snapshot still lists the producers that its shard has forgotten since, so all snapshots together may not fit.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::memory_share::{CacheLoans, MemoryShare};
use corelog_storage::producers::producer_state::ProducerState;

pub struct ProducerAllowance {
    count_max: usize,
    loaded_count: AtomicUsize,
}

impl ProducerAllowance {
    /// `cache_bytes` is the size of all shards' caches together.
    pub fn new(cache_bytes: usize, memory: MemoryShare, shard_count: usize) -> Self {
        let running_count = CacheLoans::new(cache_bytes / shard_count, memory).producer_count;
        Self {
            // A running shard may exceed its limit a little between two counts.
            count_max: shard_count * (running_count + running_count / 4),
            loaded_count: AtomicUsize::new(0),
        }
    }

    /// Once the allowance is used up, each of the broker's `partition_count` partitions keeps only an equal share of it.
    pub(super) fn apply(&self, producers: &mut ProducerState, partition_count: usize) {
        let before = self
            .loaded_count
            .fetch_add(producers.len(), Ordering::Relaxed);
        if before + producers.len() > self.count_max {
            producers.keep_most_recent(self.count_max.div_ceil(partition_count));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
    use corelog_storage::producers::producer_state::ProducerBatch;

    #[test]
    fn snapshots_load_whole_until_the_allowance_is_used_up() {
        let allowance = ProducerAllowance {
            count_max: 200,
            loaded_count: AtomicUsize::new(0),
        };
        let mut snapshot = ProducerState::default();
        for id in 0..100 {
            let batch = ProducerBatch {
                producer_id: ProducerId(id),
                epoch: ProducerEpoch(0),
                first_sequence: Sequence(0),
                last_sequence: Sequence(0),
            };
            snapshot.record(&batch, Offset(id), Offset(id), TimestampMs(0), 0);
        }
        let loaded_counts = [(); 4].map(|()| {
            let mut loaded = snapshot.clone();
            allowance.apply(&mut loaded, 4);
            assert!(loaded.knows(ProducerId(99)));
            loaded.len()
        });
        assert_eq!(loaded_counts, [100, 100, 50, 50]);
    }
}
