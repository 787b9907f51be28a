//! The committed offsets of one group, and the pending offsets of open transactions.
//!
//! For each partition, the last of these records in the log wins: plain offset commits, tombstones, and offset commits of committed transactions.
//! The position of a transaction's marker does not matter. Compaction also keeps the last record, so loading the log restores the same offset.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::OffsetValue;
use corelog_base::model::losses::Losses;
use corelog_base::model::{
    LeaderEpoch, Offset, PartitionIndex, ProducerId, TimestampMs, TopicId, TopicName,
    TransactionOutcome,
};

/// The offsets of one group. Each partition has one `Slot`, which holds its committed offset, the pending offsets of open transactions, and a count
/// of the commits being written. An offset becomes visible only once its record is below the high watermark.
///
/// The invariants:
/// - A slot has an offset that is committed, pending or being written.
/// - A producer has at most one pending offset in a slot, and its open transaction lists that slot.
/// - The counts of slots and bytes are exact.
#[derive(Debug, Default)]
pub struct GroupOffsets {
    topics: BTreeMap<TopicName, BTreeMap<PartitionIndex, Slot>>,
    count: usize,
    metadata_bytes: usize,
    pending_bytes: usize,
}

#[derive(Debug, Default)]
struct Slot {
    stored: Option<StoredOffset>,
    /// The number of offset commits for this partition whose write is in flight.
    writing: u32,
    /// The topic id of the newest offset commit in flight.
    writing_for: Option<TopicId>,
    /// How many of the offset commits in flight belong to a transaction.
    writing_transactional: u32,
    /// The offsets that wait for a transaction marker, in log order. There is at most one for each producer.
    pending: Vec<PendingOffset>,
}

/// An offset that is in the log and waits for its transaction's marker.
#[derive(Debug)]
struct PendingOffset {
    producer: ProducerId,
    offset: StoredOffset,
    /// A later record for the partition has taken effect, so this offset is ignored even if its transaction commits.
    is_superseded: bool,
}

impl PendingOffset {
    fn bytes(&self) -> usize {
        GroupOffsets::PENDING_BYTES + self.offset.metadata.len()
    }
}

impl Slot {
    /// The topic id that this partition's offset will have once the offset commits in flight are replicated.
    fn newest_topic_id(&self) -> Option<TopicId> {
        let writing_for = self.writing_for.filter(|_| self.writing > 0);
        let pending = self.pending.last().filter(|pending| !pending.is_superseded);
        let newest = pending
            .map(|pending| &pending.offset)
            .or(self.stored.as_ref());
        writing_for.or(newest.map(|newest| newest.topic_id))
    }

    fn transaction_count(&self) -> usize {
        self.pending.len() + self.writing_transactional as usize
    }

    fn end_write(&mut self, producer: Option<ProducerId>) {
        self.writing -= 1;
        self.writing_transactional -= u32::from(producer.is_some());
    }

    /// Removes the producer's pending offset. Also returns how many pending offsets are before it in the log.
    fn take_pending(&mut self, producer: ProducerId) -> Option<(PendingOffset, usize)> {
        let index = self
            .pending
            .iter()
            .position(|pending| pending.producer == producer)?;
        let taken = self.pending.remove(index);
        if self.pending.is_empty() {
            self.pending = Vec::new();
        }
        Some((taken, index))
    }

    /// Stores a committed offset, and returns the offset that it replaces. The first `earlier_count` pending offsets precede it in the log, so
    /// they are marked as superseded.
    fn store(&mut self, stored: StoredOffset, earlier_count: usize) -> Option<StoredOffset> {
        for earlier in self.pending.iter_mut().take(earlier_count) {
            earlier.is_superseded = true;
        }
        self.stored.replace(stored)
    }
}

/// Looks up the current id of the topic with a given name.
pub type TopicIds<'a> = &'a dyn Fn(&TopicName) -> Option<TopicId>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredOffset {
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: Arc<str>,
    pub commit_time: TimestampMs,
    /// If `NONE`, `offsets.retention.minutes` decides when the offset expires.
    pub expire_time: TimestampMs,
    pub topic_id: TopicId,
    /// See `OffsetValue`.
    pub accepted_in: Option<LeaderEpoch>,
}

impl StoredOffset {
    pub fn of(value: &OffsetValue<'_>) -> Self {
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.into(),
            commit_time: value.commit_time,
            expire_time: value.expire_time,
            topic_id: value.topic_id,
            accepted_in: value.accepted_in,
        }
    }

    pub fn value(&self) -> OffsetValue<'_> {
        OffsetValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: &self.metadata,
            commit_time: self.commit_time,
            expire_time: self.expire_time,
            topic_id: self.topic_id,
            accepted_in: self.accepted_in,
        }
    }

    /// The offset at which the group must continue, if this one lies beyond the records that survived a loss. Leader epochs order the commit
    /// and the loss. Only a record without `accepted_in` is ordered by its time.
    pub fn rewound(&self, losses: &Losses) -> Option<Offset> {
        losses.surviving_end(self.offset, |tail| {
            let was_accepted_before = match self.accepted_in {
                Some(epoch) => epoch <= tail.epoch,
                None => self.commit_time < tail.found_at,
            };
            // The client can know a newer epoch than the coordinator.
            was_accepted_before && self.leader_epoch <= tail.epoch
        })
    }
}

impl GroupOffsets {
    /// The estimated memory use of one partition's entry, without its offset metadata.
    pub const SLOT_BYTES: usize = 160;

    /// The estimated memory use of one pending offset, without its metadata.
    pub const PENDING_BYTES: usize = 96;

    /// The number of partitions whose offset is committed, pending in an open transaction, or being written.
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The estimated memory use of all offsets.
    pub fn bytes(&self) -> usize {
        const TOPIC_BYTES: usize = 512;
        self.count * Self::SLOT_BYTES
            + self.topics.len() * TOPIC_BYTES
            + self.metadata_bytes
            + self.pending_bytes
    }

    pub fn has(&self, topic: &TopicName, partition: PartitionIndex) -> bool {
        self.slot(topic, partition).is_some()
    }

    /// The estimated memory use of one partition's offset, or 0 if the group has no entry for the partition.
    pub fn bytes_of(&self, topic: &TopicName, partition: PartitionIndex) -> usize {
        let slot = self.slot(topic, partition);
        slot.map_or(0, |slot| {
            let metadata = slot.stored.as_ref().map_or(0, |it| it.metadata.len());
            Self::SLOT_BYTES + metadata
        })
    }

    /// How many transactional commits for this partition are pending or being written.
    pub fn transaction_count(&self, topic: &TopicName, partition: PartitionIndex) -> usize {
        self.slot(topic, partition)
            .map_or(0, Slot::transaction_count)
    }

    /// The committed offset, and whether it is stable. It is unstable while a transactional commit for the partition is pending or being written.
    pub fn get_with_stability(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> (Option<&StoredOffset>, bool) {
        self.slot(topic, partition).map_or((None, true), |slot| {
            (slot.stored.as_ref(), slot.transaction_count() == 0)
        })
    }

    /// Iterates over all partitions with their committed offsets. The offset is `None` if it is only pending in a transaction or being written.
    pub fn iter(
        &self,
    ) -> impl Iterator<Item = (&TopicName, PartitionIndex, Option<&StoredOffset>)> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            let of = partitions.iter();
            of.map(move |(partition, slot)| (topic, *partition, slot.stored.as_ref()))
        })
    }

    /// The partitions whose offset belongs to a topic id that no longer exists. A partition with a commit in flight for the new topic of
    /// the same name is left out: the record key has only the name, so a tombstone would erase that commit.
    pub fn of_deleted_topics(&self, topic_ids: TopicIds<'_>) -> Vec<(TopicName, PartitionIndex)> {
        let mut deleted = Vec::new();
        for (topic, partitions) in &self.topics {
            let current = topic_ids(topic);
            let stale = partitions
                .iter()
                .filter(|(_, slot)| slot.newest_topic_id() != current);
            deleted.extend(stale.map(|(partition, _)| (topic.clone(), *partition)));
        }
        deleted
    }

    /// Records that a commit for this partition is being written. `producer` is set if the commit belongs to a transaction.
    pub fn begin(
        &mut self,
        topic: &TopicName,
        topic_id: TopicId,
        partition: PartitionIndex,
        producer: Option<ProducerId>,
    ) {
        let slot = self.slot_mut(topic, partition);
        slot.writing += 1;
        slot.writing_transactional += u32::from(producer.is_some());
        slot.writing_for = Some(topic_id);
    }

    /// Completes a write that `begin` registered, once its record is below the high watermark, and applies its offset.
    pub fn on_write_committed(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        stored: StoredOffset,
        producer: Option<ProducerId>,
    ) {
        self.slot_mut(topic, partition).end_write(producer);
        self.put(topic, partition, stored, producer);
    }

    /// Cancels a write that `begin` registered, after the log has refused it.
    pub fn refuse(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        producer: Option<ProducerId>,
    ) {
        self.slot_mut(topic, partition).end_write(producer);
        self.drop_if_unused(topic, partition);
    }

    /// Applies the next offset record for this partition, in log order. If `producer` is set, the offset stays pending until its transaction ends.
    pub fn put(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        offset: StoredOffset,
        producer: Option<ProducerId>,
    ) {
        let Some(producer) = producer else {
            return self.store(topic, partition, offset, usize::MAX);
        };
        let pending = PendingOffset {
            producer,
            offset,
            is_superseded: false,
        };
        self.pending_bytes += pending.bytes();
        let slot = self.slot_mut(topic, partition);
        let replaced = slot.take_pending(producer);
        slot.pending.reserve_exact(1);
        slot.pending.push(pending);
        self.pending_bytes -= replaced.map_or(0, |(replaced, _)| replaced.bytes());
    }

    /// Commits or drops the producer's pending transactional offset for this partition, if it has one, as the transaction marker says.
    pub fn end_pending(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        producer: ProducerId,
        outcome: TransactionOutcome,
    ) {
        let slot = self
            .topics
            .get_mut(topic)
            .and_then(|partitions| partitions.get_mut(&partition));
        let Some((pending, earlier_count)) = slot.and_then(|slot| slot.take_pending(producer))
        else {
            return;
        };
        self.pending_bytes -= pending.bytes();
        if outcome == TransactionOutcome::Commit && !pending.is_superseded {
            self.store(topic, partition, pending.offset, earlier_count);
        } else {
            self.drop_if_unused(topic, partition);
        }
    }

    fn store(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        stored: StoredOffset,
        earlier_count: usize,
    ) {
        self.metadata_bytes += stored.metadata.len();
        if let Some(old) = self.slot_mut(topic, partition).store(stored, earlier_count) {
            self.metadata_bytes -= old.metadata.len();
        }
    }

    /// Applies a replicated tombstone: deletes the partition's committed offset and its pending transactional offsets. The partition's entry stays if
    /// a later offset commit is being written.
    pub fn remove(&mut self, topic: &TopicName, partition: PartitionIndex) {
        if self.has(topic, partition) {
            let slot = self.slot_mut(topic, partition);
            let (stored, pending) = (slot.stored.take(), std::mem::take(&mut slot.pending));
            self.metadata_bytes -= stored.map_or(0, |old| old.metadata.len());
            self.pending_bytes -= pending.iter().map(PendingOffset::bytes).sum::<usize>();
            self.drop_if_unused(topic, partition);
        }
    }

    /// Applies a replicated tombstone to every partition. See `remove`.
    pub fn remove_all(&mut self) {
        let all: Vec<_> = self
            .iter()
            .map(|(topic, partition, _)| (topic.clone(), partition))
            .collect();
        for (topic, partition) in all {
            self.remove(&topic, partition);
        }
    }

    pub fn assert_invariants(
        &self,
        is_listed: impl Fn(ProducerId, &TopicName, PartitionIndex) -> bool,
    ) {
        let (mut count, mut metadata_bytes, mut pending_bytes) = (0, 0, 0);
        for (topic, partitions) in &self.topics {
            for (partition, slot) in partitions {
                assert!(
                    slot.stored.is_some() || slot.writing > 0 || !slot.pending.is_empty(),
                    "an unused slot is removed"
                );
                for (index, pending) in slot.pending.iter().enumerate() {
                    let is_first = slot.pending[..index]
                        .iter()
                        .all(|earlier| earlier.producer != pending.producer);
                    assert!(
                        is_first && is_listed(pending.producer, topic, *partition),
                        "a marker finds each pending offset: {slot:?}"
                    );
                    pending_bytes += pending.bytes();
                }
                count += 1;
                metadata_bytes += slot
                    .stored
                    .as_ref()
                    .map_or(0, |stored| stored.metadata.len());
            }
        }
        assert_eq!(
            (self.count, self.metadata_bytes, self.pending_bytes),
            (count, metadata_bytes, pending_bytes),
            "the counts are those of the offsets"
        );
    }

    fn slot(&self, topic: &TopicName, partition: PartitionIndex) -> Option<&Slot> {
        self.topics.get(topic)?.get(&partition)
    }

    fn slot_mut(&mut self, topic: &TopicName, partition: PartitionIndex) -> &mut Slot {
        if !self.topics.contains_key(topic) {
            self.topics.insert(topic.clone(), BTreeMap::new());
        }
        let partitions = self
            .topics
            .get_mut(topic)
            .expect("the entry was just inserted");
        partitions.entry(partition).or_insert_with(|| {
            self.count += 1;
            Slot::default()
        })
    }

    fn drop_if_unused(&mut self, topic: &TopicName, partition: PartitionIndex) {
        let Some(partitions) = self.topics.get_mut(topic) else {
            return;
        };
        let unused =
            |slot: &Slot| slot.stored.is_none() && slot.writing == 0 && slot.pending.is_empty();
        if partitions.get(&partition).is_some_and(unused) {
            partitions.remove(&partition);
            self.count -= 1;
            if partitions.is_empty() {
                self.topics.remove(topic);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(offset: i64) -> StoredOffset {
        StoredOffset {
            offset: Offset(offset),
            leader_epoch: LeaderEpoch::UNKNOWN,
            metadata: "meta".into(),
            commit_time: TimestampMs(1),
            expire_time: TimestampMs::NONE,
            topic_id: TopicId::ZERO,
            accepted_in: None,
        }
    }

    #[test]
    fn an_offset_is_visible_once_its_write_is_committed() {
        let (topic, zero) = (TopicName::new("t").unwrap(), PartitionIndex(0));
        let mut offsets = GroupOffsets::default();
        offsets.begin(&topic, TopicId::ZERO, zero, None);
        assert_eq!(
            (offsets.len(), offsets.get_with_stability(&topic, zero).0),
            (1, None)
        );
        offsets.on_write_committed(&topic, zero, stored(5), None);
        assert_eq!(offsets.get_with_stability(&topic, zero).0, Some(&stored(5)));
        offsets.begin(&topic, TopicId::ZERO, zero, None);
        offsets.refuse(&topic, zero, None);
        assert_eq!(offsets.get_with_stability(&topic, zero).0, Some(&stored(5)));
        offsets.remove(&topic, zero);
        assert!(offsets.is_empty());
        assert_eq!(offsets.bytes(), 0);
    }

    #[test]
    fn a_refused_first_commit_leaves_nothing() {
        let (topic, zero) = (TopicName::new("t").unwrap(), PartitionIndex(0));
        let mut offsets = GroupOffsets::default();
        offsets.begin(&topic, TopicId::ZERO, zero, None);
        offsets.refuse(&topic, zero, None);
        assert!(offsets.is_empty());
        assert_eq!(offsets.bytes(), 0);
    }

    #[test]
    fn a_commit_after_a_tombstone_keeps_its_slot() {
        let (topic, zero) = (TopicName::new("t").unwrap(), PartitionIndex(0));
        let mut offsets = GroupOffsets::default();
        offsets.put(&topic, zero, stored(5), None);
        offsets.begin(&topic, TopicId::ZERO, zero, None);
        offsets.remove(&topic, zero);
        assert_eq!(
            (offsets.len(), offsets.get_with_stability(&topic, zero).0),
            (1, None)
        );
        offsets.on_write_committed(&topic, zero, stored(6), None);
        assert_eq!(offsets.get_with_stability(&topic, zero).0, Some(&stored(6)));
    }
}
