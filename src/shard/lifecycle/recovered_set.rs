//! Collects the partitions that are recovered at startup, and keeps their producer state and indexes within the shards' memory limits.
//!
//! The files can hold more than the last process had in memory: an idle partition's producer snapshot still lists the producers that its
//! shard has forgotten since, and the index files keep the entries that were dropped from memory.

use crate::lifecycle::opening::RecoveredPartition;
use crate::memory_share::{CacheLoans, MemoryShare};
use crate::write::index_memory::{THINNED_DIVISOR, spacings_bytes};
use crate::write::producer_memory::fencing_expiry;
use corelog_base::config::BrokerConfig;
use corelog_base::model::TimestampMs;
use corelog_storage::producers::expiry::Expiry;
use corelog_storage::producers::producer_state::{ProducerState, RetryWindow};
use corelog_storage::recovery::recover::ActiveSegmentInfo;

pub struct RecoveredSet {
    partitions: Vec<RecoveredPartition>,
    producer_count: usize,
    /// The target number of idempotent producers. Once `producer_count` exceeds it by a quarter, idle ones are forgotten down to this number.
    kept_producer_count: usize,
    retry_window: RetryWindow,
    transactional_count: usize,
    /// Above this number of transactional producers, only those whose epoch is still needed to fence zombies are kept.
    transactional_count_max: usize,
    fencing_expiry: Expiry,
    index_bytes: usize,
    index_bytes_max: usize,
}

impl RecoveredSet {
    /// `cache_bytes` is the size of all shards' caches together.
    pub fn new(
        cache_bytes: usize,
        memory: MemoryShare,
        shard_count: usize,
        config: &BrokerConfig,
        now: TimestampMs,
    ) -> Self {
        let limits = CacheLoans::new(cache_bytes / shard_count, memory);
        Self {
            partitions: Vec::new(),
            producer_count: 0,
            // Allow an extra eighth, because a running shard may exceed its producer limit by that much between two checks.
            kept_producer_count: shard_count * (limits.producer_count + limits.producer_count / 8),
            retry_window: RetryWindow::at(now, 0).trusting_timestamps(),
            transactional_count: 0,
            transactional_count_max: shard_count * limits.transactional_count,
            fencing_expiry: fencing_expiry(config, now),
            index_bytes: 0,
            index_bytes_max: shard_count * limits.active_index_bytes,
        }
    }

    pub fn push(&mut self, mut partition: RecoveredPartition) {
        let transactions = partition.recovered_mut().producers.transactions_mut();
        if self.transactional_count + transactions.producer_count() > self.transactional_count_max {
            transactions.expire(self.fencing_expiry);
        }
        self.transactional_count += transactions.producer_count();
        self.producer_count += partition.recovered().producers.len();
        self.index_bytes += partition.recovered().active.indexes.memory_bytes();
        self.partitions.push(partition);
        if self.producer_count > self.kept_producer_count + self.kept_producer_count / 4 {
            let all = self.partitions.iter_mut();
            let states = all.map(|partition| &mut partition.recovered_mut().producers);
            self.producer_count = keep_most_recent(
                states.collect(),
                self.kept_producer_count,
                self.retry_window,
            );
        }
        if self.index_bytes > self.index_bytes_max {
            let all = self.partitions.iter_mut();
            let segments = all.map(|partition| &mut partition.recovered_mut().active);
            self.index_bytes = thin(segments.collect(), self.index_bytes_max / THINNED_DIVISOR);
        }
    }

    pub fn into_partitions(self) -> Vec<RecoveredPartition> {
        self.partitions
    }
}

/// Forgets idle producers until `count` producers are left, and prefers to keep the most recent ones
/// of each partition. Returns how many are left, without those beyond `count` that are not idle.
fn keep_most_recent(states: Vec<&mut ProducerState>, count: usize, window: RetryWindow) -> usize {
    let all_count: usize = states.iter().map(|state| state.len()).sum();
    let mut writes: Vec<_> = states
        .iter()
        .flat_map(|state| state.idle_writes(window))
        .collect();
    let forgotten_count = all_count.saturating_sub(count).min(writes.len());
    if let Some(last) = forgotten_count.checked_sub(1) {
        let (_, &mut newest_forgotten, _) = writes.select_nth_unstable(last);
        for state in states {
            state.forget_idle_up_to(newest_forgotten, window);
        }
    }
    all_count.min(count)
}

/// Drops entries from the in-memory indexes of `segments`, to fit them into `target_bytes`. Returns the memory that the indexes still take.
fn thin(mut segments: Vec<&mut ActiveSegmentInfo>, target_bytes: usize) -> usize {
    let mut memory_bytes = 0;
    for spacing_bytes in spacings_bytes() {
        memory_bytes = 0;
        for segment in &mut segments {
            segment.indexes.thin(spacing_bytes, segment.saved);
            memory_bytes += segment.indexes.memory_bytes();
        }
        if memory_bytes <= target_bytes {
            break;
        }
    }
    memory_bytes
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use corelog_base::model::{FilePosition, Offset, ProducerEpoch, ProducerId, Sequence};
    use corelog_storage::index::index_builder::IndexBuilder;
    use corelog_storage::producers::producer_snapshot;
    use corelog_storage::producers::stored_batches::ProducerBatch;

    /// Builds the state of the producers `ids`. Each has written one batch, whose timestamp equals its producer id.
    fn snapshot(ids: Range<i64>) -> ProducerState {
        let mut state = ProducerState::default();
        for (id, offset) in ids.zip((0..).map(Offset)) {
            let batch = ProducerBatch {
                producer_id: ProducerId(id),
                epoch: ProducerEpoch(0),
                first_sequence: Sequence(0),
                last_sequence: Sequence(0),
            };
            state.record(&batch, offset, offset, TimestampMs(id), 0);
        }
        let end = Offset(state.len() as i64);
        producer_snapshot::decode(&producer_snapshot::encode(&state, end), end, 0).unwrap()
    }

    #[test]
    fn each_partition_keeps_the_producers_that_may_retry_and_then_its_most_recent_ones() {
        let mut states = [100..200, 0..100, 200..300].map(snapshot);
        let [soon, later] =
            [300, i64::MAX].map(|now| RetryWindow::at(TimestampMs(now), 0).trusting_timestamps());
        keep_most_recent(states.iter_mut().collect(), 0, soon);
        assert_eq!(
            states.each_ref().map(ProducerState::len),
            [100; 3],
            "all may retry"
        );
        assert_eq!(
            keep_most_recent(states.iter_mut().collect(), 300, later),
            300
        );
        assert_eq!(
            keep_most_recent(states.iter_mut().collect(), 130, later),
            130
        );
        assert_eq!(states.each_ref().map(ProducerState::len), [43, 43, 44]);
        assert!(states[1].knows(ProducerId(57)));
    }

    #[test]
    fn recovered_indexes_are_thinned_no_further_than_their_limit_requires() {
        let mut segments = [100, 10_000].map(|batch_count| {
            let mut indexes = IndexBuilder::new(Offset::ZERO, 4096);
            for number in 0..batch_count {
                let position = FilePosition(number as u64 * 5_000);
                indexes.on_batch(Offset(number), TimestampMs(number), position);
            }
            ActiveSegmentInfo {
                base_offset: Offset::ZERO,
                size_bytes: batch_count as u64 * 5_000,
                saved: indexes.lengths(),
                indexes,
            }
        });
        let memory_bytes = thin(segments.iter_mut().collect(), 10_000);
        assert!((5_000..=10_000).contains(&memory_bytes), "{memory_bytes}");
        assert_eq!(segments[1].indexes.lengths(), segments[1].saved);
    }
}
