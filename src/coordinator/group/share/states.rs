//! The stored state of each partition that a share group reads.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::entry::PartitionState;
use corelog_base::model::share_state::StateRun;
use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};

/// The estimated memory of one partition's state, not counting its `StateRun`s.
pub const STATE_BYTES: usize = 256;

/// The sequence number of a write within one share group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeNumber(pub u64);

type Value = Option<Arc<PartitionState>>;

#[derive(Debug, Default)]
struct Versions {
    committed: Value,
    /// The values of the writes in flight, in log order. Their number is bounded, like that of all group writes (see `pending_writes`).
    pending: Vec<(ChangeNumber, Value)>,
}

#[derive(Debug, Default)]
pub struct PartitionStates {
    by_partition: BTreeMap<TopicPartition, Versions>,
    run_count: usize,
}

impl PartitionStates {
    /// The partition's state once all writes in flight are committed. A new write is ordered after those, so it must be validated against this state.
    pub fn latest(&self, id: TopicPartition) -> Option<&PartitionState> {
        let versions = self.by_partition.get(&id)?;
        versions
            .pending
            .last()
            .map_or(&versions.committed, |(_, value)| value)
            .as_deref()
    }

    /// The number of the topic's partitions that have a `latest` state.
    pub fn count_of(&self, topic: TopicId) -> usize {
        let partition = PartitionIndex(0);
        let from_first = self
            .by_partition
            .range(TopicPartition { topic, partition }..);
        from_first
            .take_while(|(id, _)| id.topic == topic)
            .filter(|(id, _)| self.latest(**id).is_some())
            .count()
    }

    pub fn committed(&self) -> impl Iterator<Item = (TopicPartition, &PartitionState)> {
        let all = self.by_partition.iter();
        all.filter_map(|(id, versions)| Some((*id, versions.committed.as_deref()?)))
    }

    /// The partitions that have a state or a write in flight.
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = TopicPartition> {
        self.by_partition.keys().copied()
    }

    pub fn size_bytes(&self) -> usize {
        self.by_partition.len() * STATE_BYTES + self.run_count * size_of::<StateRun>()
    }

    pub fn begin_write(&mut self, id: TopicPartition, number: ChangeNumber, value: Value) {
        self.by_partition
            .entry(id)
            .or_default()
            .pending
            .push((number, value));
    }

    /// Removes a write from those in flight. If the write was committed, call `commit` afterwards.
    pub fn end_write(&mut self, id: TopicPartition, number: ChangeNumber) {
        self.update(id, |versions| {
            versions.pending.retain(|(pending, _)| *pending != number)
        });
    }

    pub fn commit(&mut self, id: TopicPartition, value: Value) {
        self.update(id, |versions| versions.committed = value);
    }

    fn update(&mut self, id: TopicPartition, change: impl FnOnce(&mut Versions)) {
        let versions = self.by_partition.entry(id).or_default();
        self.run_count -= run_count(versions.committed.as_deref());
        change(versions);
        self.run_count += run_count(versions.committed.as_deref());
        if versions.committed.is_none() && versions.pending.is_empty() {
            self.by_partition.remove(&id);
        }
    }
}

pub fn run_count(state: Option<&PartitionState>) -> usize {
    let snapshot = state.and_then(|state| state.snapshot.as_ref());
    snapshot.map_or(0, |snapshot| snapshot.runs.len())
}
