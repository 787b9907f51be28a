//! Lets an idempotent producer continue its sequence in a topic that was deleted and created again.
//!
//! A log that was never written expects sequence 0. A batch with another sequence has either overtaken its predecessor, which was refused
//! while the partition was being opened, or it continues the sequence of the deleted topic. The batch does not say which. But clients retry
//! in order. So the partition answers with a retriable error, remembers the lowest sequence that it has refused, and accepts the retry of that one.
//!
//! UNKNOWN_PRODUCER_ID cannot be used instead: librdkafka treats it as fatal for a batch that was refused before, for example by the old leader.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use corelog_base::model::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TopicName, TopicPartition,
};
use corelog_partition::replica::ProducerRefusal;
use corelog_storage::producers::producer_state::ProducerBatch;

/// The most names of deleted topics that are remembered. At the limit all are forgotten, and every producer that exists at that time may
/// continue its sequence in any empty topic.
const DELETED_NAMES_MAX: usize = 1_000;

/// The most refused sequence numbers that are remembered. At the limit all are forgotten, so the retries of those batches are refused once more.
const REFUSALS_MAX: usize = 10_000;

pub struct ContinuingProducers {
    /// Producers with a lower id may have written to a topic whose deletion this shard does not know of.
    unknown_history_below: Cell<ProducerId>,
    /// For the name of each deleted topic, the next producer id at the deletion. Only producers with a lower id can have written to that topic.
    deleted: RefCell<BTreeMap<TopicName, ProducerId>>,
    refused: RefCell<BTreeMap<TopicPartition, BTreeMap<ProducerId, Refusal>>>,
    refusal_count: Cell<usize>,
}

#[derive(Clone, Copy)]
struct Refusal {
    epochs: (LeaderEpoch, ProducerEpoch),
    sequence: Sequence,
}

/// The partition for which a batch is checked.
pub struct Target<'a> {
    pub topic: &'a TopicName,
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    pub log_end: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The usual sequence check of the partition's producer state decides.
    AsUsual,
    /// Accept the batch as the producer's first in this log, whatever its sequence.
    Continues,
    Refused(ProducerRefusal),
}

impl ContinuingProducers {
    pub fn new(next_producer_id: ProducerId) -> Self {
        Self {
            unknown_history_below: Cell::new(next_producer_id),
            deleted: RefCell::default(),
            refused: RefCell::default(),
            refusal_count: Cell::new(0),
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

    /// Decides how to treat the sequence of a batch whose producer is not in the partition's producer state.
    pub fn check(&self, target: &Target<'_>, batch: &ProducerBatch) -> Start {
        let (given, epochs) = (batch.first_sequence, (target.leader_epoch, batch.epoch));
        let mut refused = self.refused.borrow_mut();
        let lowest = refused
            .get(&target.partition)
            .and_then(|producers| producers.get(&batch.producer_id))
            .filter(|refusal| refusal.epochs == epochs);
        match lowest.map(|refusal| refusal.sequence) {
            Some(expected) if given == expected => return Start::Continues,
            // An earlier batch of this producer was refused and must be retried first. So refuse this one, even if another producer has written
            // meanwhile, after which the usual check would accept any sequence from a new producer.
            Some(expected) if given.0 > expected.0 => {
                return Start::Refused(ProducerRefusal::OutOfOrder { given, expected });
            }
            Some(_) | None => {}
        }
        if given == Sequence::FIRST
            || target.log_end > Offset::ZERO
            || !self.may_have_written(target.topic, batch.producer_id)
        {
            return Start::AsUsual;
        }
        if self.refusal_count.get() >= REFUSALS_MAX {
            refused.clear();
            self.refusal_count.set(0);
        }
        self.refusal_count.update(|count| count + 1);
        let refusal = Refusal {
            epochs,
            sequence: given,
        };
        let producers = refused.entry(target.partition).or_default();
        producers.insert(batch.producer_id, refusal);
        Start::Refused(ProducerRefusal::MustRepeat(given))
    }

    /// Forgets the producer's refused sequence after one of its batches was appended. From now on the partition's producer state checks it.
    pub fn on_appended(&self, partition: TopicPartition, producer: ProducerId) {
        if let Some(producers) = self.refused.borrow_mut().get_mut(&partition) {
            producers.remove(&producer);
        }
    }

    /// Forgets the partition's remembered sequence numbers. Call this when the partition refuses a batch before checking its sequence: that
    /// batch may come before a remembered one, and accepting the remembered one's retry would then reorder the producer's records.
    pub fn on_refused_unread(&self, partition: TopicPartition) {
        self.refused.borrow_mut().remove(&partition);
    }

    fn may_have_written(&self, topic: &TopicName, producer: ProducerId) -> bool {
        let deleted = self.deleted.borrow();
        producer < self.unknown_history_below.get()
            || deleted.get(topic).is_some_and(|next| producer < *next)
    }
}

#[cfg(test)]
mod tests {
    use crate::command::PartitionError;
    use crate::hosted::partition::HostedPartition;
    use crate::test_shard::{TestShard, sequenced};
    use corelog_metadata::MetadataRecord;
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
            assert_eq!(send(&shard, &topic, &[8, 9, 7, 8, 7, 8]).await, "roroaa");
        });
    }

    #[test]
    fn a_first_batch_that_overtakes_its_predecessor_is_not_appended() {
        TestShard::run(async |shard| {
            let again = created_again(&shard).await;
            assert_eq!(send(&shard, &again, &[1, 2, 0, 1]).await, "roaa");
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
            assert_eq!(send(&shard, &topic, &[8, 7, 8]).await, "oaa");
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
    fn a_batch_is_refused_again_after_a_batch_whose_sequence_was_not_read() {
        TestShard::run(async |shard| {
            let topic = created_again(&shard).await;
            assert_eq!(send(&shard, &topic, &[7]).await, "r");
            let mut corrupt = sequenced(6, 1).to_vec();
            *corrupt.last_mut().unwrap() ^= 1;
            assert!(shard.append(&topic, corrupt.into()).await.is_err());
            assert_eq!(send(&shard, &topic, &[7, 6, 6, 7]).await, "rraa");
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
