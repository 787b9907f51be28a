//! Connects OffsetFetch to what the partitions' leaders have reported about lost records.

use std::fmt::Debug;
use std::rc::Rc;

use super::Coordinator;
use crate::group::request::FetchOffsetsRequest;
use corelog_base::model::losses::Losses;
use corelog_base::model::{LeaderEpoch, TopicPartition};

pub trait LossReports: Debug {
    /// What the partition's log has lost, if its leader has reported that.
    fn losses(&self, partition: TopicPartition) -> Option<Rc<Losses>>;

    /// The newest leader epoch in which the partition can have got records, as far as this broker knows.
    fn leader_epoch(&self, partition: TopicPartition) -> Option<LeaderEpoch>;

    /// Whether consumers should wait for the report of a partition whose leader is missing or silent.
    fn awaits_report(&self, partition: TopicPartition) -> bool;
}

/// Extends the released `Coordinator`.
pub trait RewindsOffsets {
    fn with_losses(self, losses: Rc<dyn LossReports>) -> Self;

    /// The partitions for which `request` would return an offset.
    fn committed_partitions(&self, request: &FetchOffsetsRequest) -> Vec<TopicPartition>;
}

impl<T> RewindsOffsets for Coordinator<T> {
    fn with_losses(self, losses: Rc<dyn LossReports>) -> Self {
        Self {
            losses: Some(losses),
            ..self
        }
    }

    fn committed_partitions(&self, request: &FetchOffsetsRequest) -> Vec<TopicPartition> {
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
}
