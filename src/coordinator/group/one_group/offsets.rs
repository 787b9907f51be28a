//! Commits, fetches and deletes a group's offsets, whichever protocol its members use.

use super::Group;
use crate::group::answer::{Committed, FetchedOffset, GroupAnswer, GroupError};
use crate::group::call_context::CallContext;
use crate::group::coordinator::LossReports;
use crate::group::group_offsets::{GroupOffsets, StoredOffset, TopicIds};
use crate::group::open_transactions::OpenTransactions;
use crate::group::pending_writes::{Awaited, CommittingOffset};
use crate::group::protocol::Protocol;
use crate::group::record::encode_offset_key;
use crate::group::request::{
    CommitRequest, DeleteOffsetsRequest, FetchOffsetsRequest, FetchPartitions, OffsetToCommit,
};
use crate::group::share::ShareGroup;
use crate::group::write::GroupRecord;
use corelog_base::model::{
    LeaderEpoch, PartitionIndex, ProducerId, TimestampMs, TopicId, TopicName, TopicPartition,
    TransactionOutcome,
};

/// The maximum number of partitions with offsets in one group. A commit for a further partition gets INVALID_COMMIT_OFFSET_SIZE.
pub const OFFSETS_PER_GROUP_MAX: usize = 100_000;

/// The maximum number of transactional commits that are pending or being written for one partition of one group. A further commit gets
/// INVALID_COMMIT_OFFSET_SIZE.
pub const PENDING_OFFSETS_PER_PARTITION_MAX: usize = 1_000;

/// The longest offset metadata string that a record can hold.
const RECORD_STRING_BYTES_MAX: usize = i16::MAX as usize;

impl<T> Group<T> {
    pub(super) fn commit_growth(&self, request: &CommitRequest) -> usize {
        let mut growth = 0usize;
        for wanted in &request.offsets {
            let held = self.offsets.bytes_of(&wanted.topic, wanted.partition);
            let metadata_bytes = wanted.metadata.len();
            growth += (GroupOffsets::SLOT_BYTES + metadata_bytes).saturating_sub(held);
            // Do not count a partition's first pending transactional offset, so that reaching the memory limit does not stop running applications.
            if request.transaction.is_some()
                && self
                    .offsets
                    .transaction_count(&wanted.topic, wanted.partition)
                    > 0
            {
                growth +=
                    GroupOffsets::PENDING_BYTES + OpenTransactions::ENTRY_BYTES + metadata_bytes;
            }
        }
        growth
    }

    pub fn restore_offset(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        stored: Option<StoredOffset>,
        producer: Option<ProducerId>,
    ) {
        match stored {
            Some(stored) => self.offsets.put(topic, partition, stored, producer),
            None => self.offsets.remove(topic, partition),
        }
    }

    pub fn end_pending_offset(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        producer: ProducerId,
        outcome: TransactionOutcome,
    ) {
        self.offsets
            .end_pending(topic, partition, producer, outcome);
    }

    pub(super) fn commit(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: CommitRequest,
        token: T,
    ) {
        let producer = request
            .transaction
            .as_ref()
            .map(|transaction| transaction.producer_id);
        if let Err(error) = self.protocol.check_commit(context, &request) {
            let results = vec![Err(error); request.offsets.len()];
            return context.answer(token, GroupAnswer::Commit(results));
        }
        let expire_time = match request.retention_ms {
            Some(retention_ms) => TimestampMs(context.wall.0.saturating_add(retention_ms)),
            None => TimestampMs::NONE,
        };
        let mut results = Vec::with_capacity(request.offsets.len());
        let mut records = Vec::new();
        let mut offsets = Vec::new();
        for (index, wanted) in request.offsets.into_iter().enumerate() {
            let checked = self.check_offset(context, &wanted, producer);
            results.push(checked);
            if checked.is_ok() {
                self.offsets
                    .begin(&wanted.topic, wanted.topic_id, wanted.partition, producer);
                let (previous, _) = self
                    .offsets
                    .get_with_stability(&wanted.topic, wanted.partition);
                let accepted_in = context
                    .losses
                    .and_then(|reports| epoch_at_commit(&wanted, previous, reports));
                let stored = StoredOffset {
                    accepted_in,
                    offset: wanted.offset,
                    leader_epoch: wanted.leader_epoch,
                    metadata: wanted.metadata.into(),
                    commit_time: context.wall,
                    expire_time,
                    topic_id: wanted.topic_id,
                };
                records.push(self.offset_record(&wanted.topic, wanted.partition, &stored));
                offsets.push(CommittingOffset {
                    index,
                    topic: wanted.topic,
                    partition: wanted.partition,
                    stored,
                });
            }
        }
        if records.is_empty() {
            return context.answer(token, GroupAnswer::Commit(results));
        }
        let awaited = Awaited::Commit {
            offsets,
            producer,
            answer: Some((token, results)),
        };
        context.write(self.id(), records, awaited);
    }

    fn check_offset(
        &self,
        context: &CallContext<'_, T>,
        wanted: &OffsetToCommit,
        producer: Option<ProducerId>,
    ) -> Result<(), GroupError> {
        let metadata_max = context.rules.offset_metadata_max_bytes;
        if wanted.metadata.len() > metadata_max.min(RECORD_STRING_BYTES_MAX) {
            return Err(GroupError::OffsetMetadataTooLarge);
        }
        if self.offsets.len() >= OFFSETS_PER_GROUP_MAX
            && !self.offsets.has(&wanted.topic, wanted.partition)
        {
            return Err(GroupError::CommitTooLarge);
        }
        if producer.is_some()
            && self
                .offsets
                .transaction_count(&wanted.topic, wanted.partition)
                >= PENDING_OFFSETS_PER_PARTITION_MAX
        {
            return Err(GroupError::CommitTooLarge);
        }
        Ok(())
    }

    /// Whether the partition's committed offset was accepted in `epoch` or later.
    pub fn has_committed_since(&self, wanted: &OffsetToCommit, epoch: LeaderEpoch) -> bool {
        let (stored, _) = self
            .offsets
            .get_with_stability(&wanted.topic, wanted.partition);
        stored.is_some_and(|stored| stored.accepted_in >= Some(epoch))
    }

    pub fn fetch(
        &self,
        request: &FetchOffsetsRequest,
        reports: Option<&dyn LossReports>,
    ) -> Result<Vec<FetchedOffset>, GroupError> {
        self.protocol.check_fetch(request)?;
        Ok(self.look_up(&request.partitions, reports))
    }

    fn look_up(
        &self,
        partitions: &FetchPartitions,
        reports: Option<&dyn LossReports>,
    ) -> Vec<FetchedOffset> {
        match partitions {
            FetchPartitions::All => {
                let stored = self.offsets.iter();
                let stored = stored.filter_map(|(topic, partition, stored)| {
                    let is_stable = self.offsets.transaction_count(topic, partition) == 0;
                    Some(fetched(topic, partition, Some(stored?), is_stable, reports))
                });
                stored.collect()
            }
            FetchPartitions::These(topics) => {
                let mut found = Vec::new();
                for asked in topics {
                    for &partition in &asked.partitions {
                        let (stored, is_stable) =
                            self.offsets.get_with_stability(&asked.topic, partition);
                        let stored = stored.filter(|it| is_same_topic(it.topic_id, asked.topic_id));
                        found.push(fetched(&asked.topic, partition, stored, is_stable, reports));
                    }
                }
                found
            }
        }
    }

    pub(super) fn delete_offsets(
        &mut self,
        context: &mut CallContext<'_, T>,
        request: DeleteOffsetsRequest,
        token: T,
    ) {
        let refusal = match &self.protocol {
            Protocol::Share(_) => Some(GroupError::GroupNotFound),
            other => other
                .has_opaque_members()
                .then_some(GroupError::NonEmptyGroup),
        };
        if let Some(error) = refusal {
            return context.answer(token, GroupAnswer::DeleteOffsets(Err(error)));
        }
        let (mut results, mut gone) = (Vec::new(), Vec::new());
        for (topic, partitions) in request.partitions {
            let is_subscribed = self.protocol.is_subscribed(&topic);
            for partition in partitions {
                if is_subscribed {
                    results.push(Err(GroupError::SubscribedToTopic));
                    continue;
                }
                results.push(Ok(()));
                if self.offsets.has(&topic, partition) {
                    gone.push((topic.clone(), partition));
                }
            }
        }
        if gone.is_empty() {
            return context.answer(token, GroupAnswer::DeleteOffsets(Ok(results)));
        }
        self.write_offset_tombstones(context, gone, Some((token, results)));
    }

    /// Deletes the offsets of topics that no longer exist.
    pub fn forget_deleted_topics(
        &mut self,
        context: &mut CallContext<'_, T>,
        topic_ids: TopicIds<'_>,
    ) {
        let gone = self.offsets.of_deleted_topics(topic_ids);
        if !gone.is_empty() && !self.is_deleting {
            self.write_offset_tombstones(context, gone, None);
        }
        if !self.is_deleting {
            self.on_share(context, ShareGroup::forget_deleted_topics);
        }
    }

    pub(super) fn write_offset_tombstones(
        &mut self,
        context: &mut CallContext<'_, T>,
        gone: Vec<(TopicName, PartitionIndex)>,
        answer: Option<(T, Vec<Result<(), GroupError>>)>,
    ) {
        let records = gone
            .iter()
            .map(|(topic, partition)| self.offset_tombstone(topic, *partition))
            .collect();
        let awaited = Awaited::OffsetDeletion {
            offsets: gone,
            answer,
        };
        context.write(self.id(), records, awaited);
    }

    fn offset_record(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
        stored: &StoredOffset,
    ) -> GroupRecord {
        let value = stored.value();
        GroupRecord {
            key: encode_offset_key(self.id(), topic, partition),
            value: Some(value.encode()),
            topic_id: value.omitted_topic_id(),
        }
    }

    pub(super) fn offset_tombstone(
        &self,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> GroupRecord {
        GroupRecord {
            key: encode_offset_key(self.id(), topic, partition),
            value: None,
            topic_id: None,
        }
    }
}

/// An offset beyond the high watermark cannot follow records of the current epoch, so its commit is late: it refers to lost records.
/// It counts from the first loss since the epoch that the client or the group's `previous` commit names, and otherwise from the last.
fn epoch_at_commit(
    wanted: &OffsetToCommit,
    previous: Option<&StoredOffset>,
    reports: &dyn LossReports,
) -> Option<LeaderEpoch> {
    let (topic, partition) = (wanted.topic_id, wanted.partition);
    let id = TopicPartition { topic, partition };
    let lost_epoch = || {
        reports
            .high_watermark(id)
            .filter(|end| *end < wanted.offset)?;
        let losses = reports.losses(id)?;
        let newest = losses.lost_epoch(wanted.offset, wanted.leader_epoch)?;
        // sarama claims the first epoch for any record.
        let claimed = Some(wanted.leader_epoch).filter(|epoch| *epoch > LeaderEpoch::FIRST);
        let read_since = claimed.max(previous.and_then(|stored| stored.accepted_in));
        let epochs = losses.tails.iter().map(|tail| tail.epoch);
        let first = epochs
            .filter(|epoch| *epoch >= read_since.unwrap_or(newest))
            .min();
        first.or(Some(newest))
    };
    lost_epoch().or_else(|| reports.leader_epoch(id))
}

fn fetched(
    topic: &TopicName,
    partition: PartitionIndex,
    stored: Option<&StoredOffset>,
    is_stable: bool,
    reports: Option<&dyn LossReports>,
) -> FetchedOffset {
    let topic_id = stored.map_or(TopicId::ZERO, |it| it.topic_id);
    let id = TopicPartition {
        topic: topic_id,
        partition,
    };
    // An offset beyond the records that survived a power loss would skip the new records that have taken their offsets.
    let rewound = stored.and_then(|stored| stored.rewound(&*reports?.losses(id)?));
    // With a leader epoch, the consumer itself checks the offset against the next leader's log (KIP-320).
    let is_unchecked = stored.is_some_and(|stored| !stored.leader_epoch.is_known())
        && reports.is_some_and(|reports| reports.awaits_report(id));
    FetchedOffset {
        is_unstable: !is_stable || is_unchecked,
        topic_id,
        topic: topic.clone(),
        partition,
        committed: stored.map(|stored| Committed {
            offset: rewound.unwrap_or(stored.offset),
            leader_epoch: rewound.map_or(stored.leader_epoch, |_| LeaderEpoch::UNKNOWN),
            metadata: stored.metadata.clone(),
        }),
    }
}

/// The offset of a deleted topic does not apply to a new topic with the same name. An id of `ZERO` matches any topic.
fn is_same_topic(stored: TopicId, asked: TopicId) -> bool {
    stored == asked || stored == TopicId::ZERO || asked == TopicId::ZERO
}
