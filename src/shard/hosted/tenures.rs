//! The consecutive leader epochs in which this broker has led each partition. They outlast the
//! reopening of a replica.

use std::cell::RefCell;
use std::ops::RangeInclusive;

use rustc_hash::FxHashMap;

use corelog_base::model::{LeaderEpoch, TopicPartition};

/// Each change of the leader raises the leader epoch, so no other broker has led within a range.
/// An epoch that this shard has not seen in the metadata starts a new range.
#[derive(Default)]
pub struct Tenures(RefCell<FxHashMap<TopicPartition, RangeInclusive<LeaderEpoch>>>);

impl Tenures {
    pub fn on_leading(&self, id: TopicPartition, epoch: LeaderEpoch) {
        let first = self.first_epoch(id, epoch);
        self.0.borrow_mut().insert(id, first..=epoch);
    }

    pub fn remove(&self, id: TopicPartition) {
        self.0.borrow_mut().remove(&id);
    }

    /// Since which epoch this broker has led without interruption, given that it leads in `current`.
    pub fn first_epoch(&self, id: TopicPartition, current: LeaderEpoch) -> LeaderEpoch {
        let tenures = self.0.borrow();
        let continues = |led: &&RangeInclusive<LeaderEpoch>| {
            (led.start().0..=led.end().0.saturating_add(1)).contains(&current.0)
        };
        let tenure = tenures.get(&id).filter(continues);
        tenure.map_or(current, |led| *led.start())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_base::model::{PartitionIndex, TopicId};

    #[test]
    fn a_tenure_spans_consecutive_epochs_and_ends_at_a_gap() {
        let id = TopicPartition {
            topic: TopicId(uuid::Uuid::from_u128(7)),
            partition: PartitionIndex(0),
        };
        let tenures = Tenures::default();
        let first = |current| tenures.first_epoch(id, LeaderEpoch(current)).0;
        for epoch in [3, 4, 4, 5] {
            tenures.on_leading(id, LeaderEpoch(epoch));
        }
        assert_eq!([5, 6, 7].map(first), [3, 3, 7]);
        tenures.on_leading(id, LeaderEpoch(7));
        assert_eq!([7, 8].map(first), [7, 7]);
    }
}
