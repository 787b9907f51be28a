//! The limits that apply when a request opens a transaction or adds partitions to it.

use std::collections::BTreeSet;

use crate::transaction::answer::Limit;
use crate::transaction::producer_transaction::ProducerTransaction;
use corelog_base::model::TopicPartition;

/// Keeps a transaction's record below 1 MiB, the smallest allowed segment size. Adding more topics fails with `Limit::Partitions`.
const TOPICS_PER_TRANSACTION_MAX: usize = 2_000;

pub struct Room {
    pub partitions_max: usize,
    pub may_open: bool,
    pub free_partition_count: usize,
}

impl Room {
    pub fn admit(
        &self,
        transaction: &ProducerTransaction,
        added: &BTreeSet<TopicPartition>,
    ) -> Result<(), Limit> {
        let partition_count = transaction.partitions.len() + added.len();
        let topic_count = || {
            let partitions = transaction.partitions.union(added);
            let topics: BTreeSet<_> = partitions.map(|partition| partition.topic).collect();
            topics.len()
        };
        if partition_count > self.partitions_max
            || partition_count > TOPICS_PER_TRANSACTION_MAX
                && topic_count() > TOPICS_PER_TRANSACTION_MAX
        {
            return Err(Limit::Partitions);
        }
        if !(self.may_open || transaction.state.is_open())
            || added.len() > self.free_partition_count
        {
            return Err(Limit::Open);
        }
        Ok(())
    }
}
