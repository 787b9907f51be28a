//! Decides at which sequence a producer may start in a partition that does not know it.
//!
//! A batch whose sequence is not 0 has either overtaken a batch that was refused or dropped, or it
//! continues after batches that the partition has forgotten. The batch does not say which. But after
//! an error, clients retry from their oldest unacknowledged batch. The first row that matches applies:
//!
//! | Case | Result |
//! |---|---|
//! | The sequence is 0. | accepted |
//! | Sequence 0 has arrived, or the producer cannot have written here | OUT_OF_ORDER_SEQUENCE_NUMBER |
//! | It is the lowest sequence that has arrived in this leader epoch, and it has arrived twice. | accepted |
//! | Otherwise | a retriable error |
//!
//! Batches are noted as they arrive, so it does not matter what refuses or drops them afterwards.
//!
//! UNKNOWN_PRODUCER_ID cannot be used instead: librdkafka treats it as fatal for a batch that was
//! refused before, for example by the old leader.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use corelog_base::model::{
    LeaderEpoch, ProducerEpoch, ProducerId, Sequence, TopicName, TopicPartition,
};
use corelog_io::clock::Monotonic;
use corelog_partition::producer_refusal::ProducerRefusal;
use corelog_storage::producers::stored_batches::ProducerBatch;

/// The most names of deleted topics that are remembered. At the limit all are forgotten, and every
/// producer that exists at that time may continue its sequence in any topic.
const DELETED_NAMES_MAX: usize = 1_000;

/// The most unknown producers whose arrivals are noted. Further ones can only start at sequence 0.
const ARRIVALS_MAX: usize = 10_000;

/// At the limit, all notes are dropped, but at most this often. So clients have time to retry.
const CLEARING_INTERVAL: Duration = Duration::from_secs(10);

pub struct ContinuingProducers {
    /// Producers with a lower id may have written to a topic whose deletion this shard does not know of.
    unknown_history_below: Cell<ProducerId>,
    /// For the name of each deleted topic, the next producer id at the deletion. Only producers with a lower id can have written to that topic.
    deleted: RefCell<BTreeMap<TopicName, ProducerId>>,
    arrivals: RefCell<BTreeMap<(TopicPartition, ProducerId), LowestArrival>>,
    next_clearing: Cell<Monotonic>,
}

#[derive(Clone, Copy)]
struct LowestArrival {
    epochs: (LeaderEpoch, ProducerEpoch),
    sequence: Sequence,
    is_repeated: bool,
}

/// A batch for a leader that does not know its producer.
#[derive(Clone, Copy)]
pub struct FirstBatch {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    pub batch: ProducerBatch,
}

impl FirstBatch {
    fn key(&self) -> (TopicPartition, ProducerId) {
        (self.partition, self.batch.producer_id)
    }

    fn epochs(&self) -> (LeaderEpoch, ProducerEpoch) {
        (self.leader_epoch, self.batch.epoch)
    }
}

impl ContinuingProducers {
    pub fn new(next_producer_id: ProducerId) -> Self {
        Self {
            unknown_history_below: Cell::new(next_producer_id),
            deleted: RefCell::default(),
            arrivals: RefCell::default(),
            next_clearing: Cell::new(Monotonic::ZERO),
        }
    }

    pub fn on_topic_deleted(&self, name: &TopicName, next_producer_id: ProducerId) {
        let mut deleted = self.deleted.borrow_mut();
        if deleted.len() >= DELETED_NAMES_MAX {
            deleted.clear();
            self.unknown_history_below.set(next_producer_id);
        }
        deleted.insert(name.clone(), next_producer_id);
    }

    /// Whether the producer may have written to an earlier topic of this name.
    pub fn may_continue_deleted(&self, topic: &TopicName, producer: ProducerId) -> bool {
        let deleted = self.deleted.borrow();
        producer < self.unknown_history_below.get()
            || deleted.get(topic).is_some_and(|next| producer < *next)
    }

    /// Call this before anything can refuse or drop the batch.
    pub fn on_arrival(&self, first: &FirstBatch, now: Monotonic) {
        let mut arrivals = self.arrivals.borrow_mut();
        let arrival = LowestArrival {
            epochs: first.epochs(),
            sequence: first.batch.first_sequence,
            is_repeated: false,
        };
        if let Some(lowest) = arrivals.get_mut(&first.key()) {
            let is_same_epoch = arrival.epochs == lowest.epochs;
            if is_same_epoch && arrival.sequence.0 >= lowest.sequence.0 {
                lowest.is_repeated |= arrival.sequence == lowest.sequence;
            } else if arrival.epochs >= lowest.epochs {
                *lowest = arrival;
            }
            return;
        }
        if arrivals.len() >= ARRIVALS_MAX {
            if now < self.next_clearing.get() {
                return;
            }
            self.next_clearing.set(now + CLEARING_INTERVAL);
            arrivals.clear();
        }
        arrivals.insert(first.key(), arrival);
    }

    /// Call this when a batch arrives that cannot be noted, because the partition has no leader
    /// here. That batch may precede a noted one.
    pub fn on_unnoted_arrival(&self, partition: TopicPartition) {
        let all = (partition, ProducerId::NONE)..=(partition, ProducerId(i64::MAX));
        let mut arrivals = self.arrivals.borrow_mut();
        arrivals.extract_if(all, |_, _| true).for_each(drop);
    }

    /// `may_have_written` says that the producer may have had batches in this topic.
    pub fn check(&self, first: &FirstBatch, may_have_written: bool) -> Result<(), ProducerRefusal> {
        let (given, expected) = (first.batch.first_sequence, Sequence::FIRST);
        let lowest = self.arrivals.borrow().get(&first.key()).copied();
        let lowest = lowest.filter(|lowest| lowest.epochs == first.epochs());
        if given == expected {
            Ok(())
        } else if !may_have_written || lowest.is_some_and(|lowest| lowest.sequence == expected) {
            Err(ProducerRefusal::OutOfOrder { given, expected })
        } else if lowest.is_some_and(|lowest| lowest.sequence == given && lowest.is_repeated) {
            Ok(())
        } else {
            Err(ProducerRefusal::MustRepeat(given))
        }
    }

    /// From now on, the partition's producer state checks the producer's sequences.
    pub fn on_appended(&self, partition: TopicPartition, producer: ProducerId) {
        self.arrivals.borrow_mut().remove(&(partition, producer));
    }
}

#[cfg(test)]
mod tests {
    use crate::hosted::partition::HostedPartition;
    use crate::partition_error::PartitionError;
    use crate::test_shard::{TestShard, sequenced};
    use corelog_metadata::MetadataRecord;
    use corelog_writer::disk_guard::Room;
    use std::rc::Rc;

    use super::*;

    async fn with_producer_ids(shard: &TestShard) -> Rc<HostedPartition> {
        let next_producer_id = 1_000;
        let allocation = MetadataRecord::ProducerIdsAllocated { next_producer_id };
        shard.apply(allocation).await;
        shard.create("t", &[]).await
    }

    async fn created_again(shard: &TestShard) -> Rc<HostedPartition> {
        let old = with_producer_ids(shard).await;
        shard.delete(&old).await;
        shard.create("t", &[]).await
    }

    /// Appends a batch for each sequence, and returns one letter for each outcome: appended, must be repeated, or out of order.
    async fn send(shard: &TestShard, partition: &HostedPartition, sequences: &[i32]) -> String {
        let mut outcomes = String::new();
        for &sequence in sequences {
            outcomes.push(
                match shard.append(partition, sequenced(sequence, 1)).await {
                    Ok(_) => 'a',
                    Err(PartitionError::Producer(ProducerRefusal::MustRepeat(_))) => 'r',
                    Err(PartitionError::Producer(ProducerRefusal::OutOfOrder { .. })) => 'o',
                    Err(other) => panic!("{other}"),
                },
            );
        }
        outcomes
    }

    #[test]
    fn a_producer_continues_with_its_lowest_sequence_in_a_topic_that_was_created_again() {
        TestShard::run(async |shard| {
            let topic = created_again(&shard).await;
            assert_eq!(send(&shard, &topic, &[8, 9, 7, 8, 7, 8]).await, "rrrraa");
        });
    }

    #[test]
    fn a_first_batch_that_overtakes_its_predecessor_is_not_appended() {
        TestShard::run(async |shard| {
            let again = created_again(&shard).await;
            assert_eq!(send(&shard, &again, &[1, 2, 0, 1]).await, "rraa");
            let new = shard.create("new", &[]).await;
            assert_eq!(send(&shard, &new, &[1, 1, 0, 1]).await, "ooaa");
        });
    }

    #[test]
    fn another_producers_batch_does_not_let_a_later_batch_pass_a_refused_one() {
        TestShard::run(async |shard| {
            let topic = created_again(&shard).await;
            assert_eq!(send(&shard, &topic, &[7]).await, "r");
            shard.produce(&topic, 1).await.unwrap();
            assert_eq!(send(&shard, &topic, &[8, 7, 8]).await, "raa");
        });
    }

    #[test]
    fn a_batch_is_refused_again_after_its_predecessor_may_have_been_missed() {
        TestShard::run(async |shard| {
            let topic = created_again(&shard).await;
            assert_eq!(send(&shard, &topic, &[7]).await, "r");
            shard.elect(&topic, Some(TestShard::NODE)).await;
            assert_eq!(send(&shard, &topic, &[7, 7]).await, "ra");
        });
    }

    #[test]
    fn a_batch_does_not_pass_a_lower_one_that_was_refused_for_another_reason() {
        TestShard::run(async |shard| {
            let topic = created_again(&shard).await;
            assert_eq!(send(&shard, &topic, &[7]).await, "r");
            let mut corrupt = sequenced(6, 1).to_vec();
            *corrupt.last_mut().unwrap() ^= 1;
            assert!(shard.append(&topic, corrupt.into()).await.is_err());
            assert_eq!(send(&shard, &topic, &[7, 7, 6, 7]).await, "rraa");
        });
    }

    #[test]
    fn a_new_producer_starts_at_0_in_a_log_with_records_also_under_a_new_leader() {
        TestShard::run(async |shard| {
            let topic = with_producer_ids(&shard).await;
            shard.produce(&topic, 1).await.unwrap();
            assert_eq!(send(&shard, &topic, &[1]).await, "o");
            shard.elect(&topic, Some(TestShard::NODE)).await;
            assert_eq!(send(&shard, &topic, &[1, 1, 0, 1]).await, "ooaa");
        });
    }

    #[test]
    fn nothing_passes_a_first_batch_that_a_full_disk_refused_even_if_producers_may_be_forgotten() {
        TestShard::run(async |shard| {
            let topic = created_again(&shard).await;
            shard.produce(&topic, 1).await.unwrap();
            shard.set_room(Room::Full);
            assert!(shard.append(&topic, sequenced(0, 1)).await.is_err());
            shard.set_room(Room::Free);
            assert_eq!(send(&shard, &topic, &[1, 1, 0, 1]).await, "ooaa");
        });
    }

    #[test]
    fn a_producer_continues_although_the_broker_has_restarted_since_the_deletion() {
        TestShard::run(async |shard| {
            let id = created_again(&shard).await.id();
            let shard = shard.restart().await;
            let topic = shard.parts.table.get(id).unwrap();
            assert_eq!(send(&shard, &topic, &[7, 7]).await, "ra");
        });
    }
}
