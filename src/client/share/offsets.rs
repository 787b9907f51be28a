//! Reads, resets and deletes the start offsets of a share group.

use std::collections::BTreeMap;

use bytes::Buf;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as AlteredPartition,
    AlterShareGroupOffsetsRequestTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ApiKey, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};
use serde::Serialize;

use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::groups::{about, group_id};
use crate::metadata::{TopicPartition, by_topic, topic_name};
use corelog_base::model::Offset;
use corelog_base::protocol::own_tags::SHARE_TOTALS;

/// A share group's record counts since the start offset was last reset. They are `null` if the broker is not Corelog, or there is no start offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Totals {
    pub redeliveries: Option<i64>,
    /// Records that were rejected or have reached the delivery limit.
    pub given_up: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShareOffset {
    /// The share-partition start offset. All records before it are finished: they will not be delivered again.
    pub(super) start: Offset,
    /// The number of unfinished records. `None` if the partition is offline, or the broker is too old to report the number.
    pub(super) lag: Option<i64>,
    pub(super) totals: Totals,
}

/// The partitions in which a share group has a start offset.
#[derive(Clone, Debug, Default)]
pub struct ShareOffsets(pub(super) BTreeMap<TopicPartition, ShareOffset>);

impl ShareOffsets {
    pub fn starts(&self) -> BTreeMap<TopicPartition, Offset> {
        let offsets = self.0.iter();
        offsets
            .map(|(name, offset)| (name.clone(), offset.start))
            .collect()
    }

    pub fn of_topic(&self, topic: &str) -> Self {
        let offsets = self.0.range(TopicPartition::new(topic, 0)..);
        let own = offsets.take_while(|(name, _)| name.topic == topic);
        Self(own.map(|(name, offset)| (name.clone(), *offset)).collect())
    }

    pub(crate) fn has_topic(&self, topic: &str) -> bool {
        let mut offsets = self.0.range(TopicPartition::new(topic, 0)..);
        offsets.next().is_some_and(|(name, _)| name.topic == topic)
    }

    pub(crate) fn lag_in(&self, partition: &TopicPartition) -> Option<i64> {
        self.0.get(partition)?.lag
    }

    pub fn totals(&self) -> Totals {
        Totals {
            redeliveries: self.sum(|offset| offset.totals.redeliveries),
            given_up: self.sum(|offset| offset.totals.given_up),
        }
    }

    /// Sums `term` over all partitions. Returns `None` if there are none or any term is unknown, because a partial sum would hide records.
    fn sum(&self, term: impl Fn(&ShareOffset) -> Option<i64>) -> Option<i64> {
        let terms = self.0.values().map(term);
        terms.reduce(|sum, term| Some(sum?.saturating_add(term?)))?
    }
}

/// Reads the group's start offsets with DescribeShareGroupOffsets. The result is empty if the group does not exist.
pub fn offsets(cluster: &mut Cluster, group: &str) -> Result<ShareOffsets, ClientError> {
    let all_topics = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(group_id(group))
        .with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![all_topics]);
    cluster.ask_coordinator(group, |broker| {
        let response = broker.call(&request)?;
        read_offsets(broker, group, &response)
    })
}

fn read_offsets(
    broker: &Connection,
    group: &str,
    response: &DescribeShareGroupOffsetsResponse,
) -> Result<ShareOffsets, ClientError> {
    let api = ApiKey::DescribeShareGroupOffsets;
    let [described] = &response.groups[..] else {
        let group_count = response.groups.len();
        return Err(broker.protocol(format!(
            "a {api:?} response with {group_count} groups instead of one"
        )));
    };
    let mut offsets = BTreeMap::new();
    for topic in &described.topics {
        for partition in &topic.partitions {
            let name = TopicPartition::new(&topic.topic_name, partition.partition_index);
            let (code, message) = (partition.error_code, partition.error_message.as_deref());
            broker.refuse_error(api, &about_offset(group, &name), code, message)?;
            let tagged = partition.unknown_tagged_fields.get(&SHARE_TOTALS);
            let mut counts = tagged.cloned().unwrap_or_default();
            let offset = ShareOffset {
                start: Offset(partition.start_offset),
                lag: Some(partition.lag).filter(|lag| *lag >= 0),
                totals: Totals {
                    redeliveries: counts.try_get_i64().ok(),
                    given_up: counts.try_get_i64().ok(),
                },
            };
            if offset.start.0 >= 0 {
                offsets.insert(name, offset);
            }
        }
    }
    let message = described.error_message.as_deref();
    broker.refuse_error(api, &about(group), described.error_code, message)?;
    Ok(ShareOffsets(offsets))
}

/// Resets the group's start offsets, and creates the group if it does not exist. The group must have no members. It also forgets which records
/// after the new start offsets it had finished.
pub fn alter_offsets(
    cluster: &mut Cluster,
    group: &str,
    starts: &BTreeMap<TopicPartition, Offset>,
) -> Result<(), ClientError> {
    let api = ApiKey::AlterShareGroupOffsets;
    let partition = |(index, start): (i32, Offset)| {
        AlteredPartition::default()
            .with_partition_index(index)
            .with_start_offset(start.0)
    };
    let topics = by_topic(starts.iter().map(|(name, &start)| (name, start)));
    let topics = topics.into_iter().map(|(topic, starts)| {
        AlteredTopic::default()
            .with_topic_name(topic_name(topic))
            .with_partitions(starts.into_iter().map(partition).collect())
    });
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(group_id(group))
        .with_topics(topics.collect());
    cluster.ask_coordinator(group, |broker| {
        let response = broker.call(&request)?;
        let message = response.error_message.as_deref();
        broker.refuse_error(api, &about(group), response.error_code, message)?;
        for topic in &response.responses {
            for partition in &topic.partitions {
                let name = TopicPartition::new(&topic.topic_name, partition.partition_index);
                let message = partition.error_message.as_deref();
                broker.refuse_error(
                    api,
                    &about_offset(group, &name),
                    partition.error_code,
                    message,
                )?;
            }
        }
        Ok(())
    })
}

/// A topic, and whether its start offsets were deleted.
pub type DeletedTopic = (String, Result<(), ClientError>);

/// Deletes the group's start offsets in `topics`. The group must have no members.
pub fn delete_offsets(
    cluster: &mut Cluster,
    group: &str,
    topics: &[&str],
) -> Result<Vec<DeletedTopic>, ClientError> {
    let api = ApiKey::DeleteShareGroupOffsets;
    let topics = topics.iter().map(|topic| {
        DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic))
    });
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(group_id(group))
        .with_topics(topics.collect());
    cluster.ask_coordinator(group, |broker| {
        let response = broker.call(&request)?;
        let message = response.error_message.as_deref();
        broker.refuse_error(api, &about(group), response.error_code, message)?;
        let results = response.responses.iter().map(|topic| {
            let name = topic.topic_name.to_string();
            let about = format!("the start offsets of group '{group}' in topic '{name}'");
            let message = topic.error_message.as_deref();
            (
                name,
                broker.refuse_error(api, &about, topic.error_code, message),
            )
        });
        Ok(results.collect())
    })
}

fn about_offset(group: &str, partition: &TopicPartition) -> String {
    format!("the start offset of group '{group}' in {partition}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_is_unknown_without_partitions_and_if_one_term_is_unknown() {
        let with_lags = |lags: &[Option<i64>]| {
            let offset = |lag| ShareOffset {
                start: Offset::ZERO,
                lag,
                totals: Totals::default(),
            };
            let offsets = (0..)
                .zip(lags)
                .map(|(index, lag)| (TopicPartition::new("t", index), offset(*lag)));
            ShareOffsets(offsets.collect()).sum(|offset| offset.lag)
        };
        assert_eq!(with_lags(&[Some(2), Some(3)]), Some(5));
        assert_eq!(with_lags(&[Some(2), None]), None);
        assert_eq!(with_lags(&[]), None);
    }
}
