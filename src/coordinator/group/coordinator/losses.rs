//! Connects offset commits and OffsetFetch to what the partitions' leaders have reported about lost records.

use std::fmt::Debug;
use std::rc::Rc;

use super::Coordinator;
use crate::group::id::Generation;
use crate::group::request::{CommitRequest, FetchOffsetsRequest, OffsetToCommit};
use corelog_base::model::losses::Losses;
use corelog_base::model::{LeaderEpoch, Offset, TopicPartition};

pub trait LossReports: Debug {
    /// What the partition's log has lost, if its leader has reported that.
    fn losses(&self, partition: TopicPartition) -> Option<Rc<Losses>>;

    /// The newest leader epoch in which the partition can have got records, as far as this broker knows.
    fn leader_epoch(&self, partition: TopicPartition) -> Option<LeaderEpoch>;

    /// Whether consumers should wait for the report of a partition whose leader is missing or silent.
    fn awaits_report(&self, partition: TopicPartition) -> bool;

    /// The partition's high watermark, if its leader was asked after the current commit had arrived.
    fn high_watermark(&self, partition: TopicPartition) -> Option<Offset>;
}

impl<T> Coordinator<T> {
    pub fn with_losses(self, losses: Rc<dyn LossReports>) -> Self {
        Self {
            losses: Some(losses),
            ..self
        }
    }

    /// The partitions for which `request` would return an offset.
    pub fn committed_partitions(&self, request: &FetchOffsetsRequest) -> Vec<TopicPartition> {
        let group = self.groups.get(&request.group);
        let fetched = group.and_then(|group| group.fetch(request, None).ok());
        let committed = fetched
            .into_iter()
            .flatten()
            .filter(|fetched| fetched.committed.is_some());
        committed
            .map(|fetched| TopicPartition {
                topic: fetched.topic_id,
                partition: fetched.partition,
            })
            .collect()
    }

    /// The offsets of `request` that can follow records of an earlier leader epoch: a consumer commits them, and the group has not committed
    /// in the current epoch yet.
    pub fn possibly_late<'a>(&self, request: &'a CommitRequest) -> Vec<&'a OffsetToCommit> {
        let group = self.groups.get(&request.group);
        let is_consumer = request.generation != Generation::NONE || request.transaction.is_some();
        let is_possibly_late = |wanted: &&OffsetToCommit| {
            let (topic, partition) = (wanted.topic_id, wanted.partition);
            let current = (self.losses.as_ref())
                .and_then(|reports| reports.leader_epoch(TopicPartition { topic, partition }));
            // A tool commits without a leader epoch, and may set any offset.
            (is_consumer || wanted.leader_epoch.is_known())
                && current.is_some_and(|current| {
                    wanted.leader_epoch.max(LeaderEpoch::FIRST) < current
                        && !group.is_some_and(|group| group.has_committed_since(wanted, current))
                })
        };
        request.offsets.iter().filter(is_possibly_late).collect()
    }
}
