//! Looks up a partition's earliest offset, its latest offset, or the offset for a timestamp.

use std::collections::BTreeMap;
use std::ops::Range;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ApiKey, BrokerId, ListOffsetsRequest};

use corelog_base::model::{IsolationLevel, Offset, TimestampMs};

use super::cluster::Cluster;
use super::connection::Connection;
use super::error::ClientError;
use super::isolation::wire_code;
use super::metadata::{Broker, TopicPartition, by_topic, topic_name};

/// The offset to look up in each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAt {
    /// The log start offset.
    Earliest,
    /// The offset after the last visible record: the high watermark, or under `read_committed` the last stable offset.
    Latest,
    /// The offset of the first record with this timestamp or a later timestamp.
    Time(TimestampMs),
}

impl OffsetAt {
    /// The value of the `timestamp` field in ListOffsets.
    fn timestamp(self) -> i64 {
        match self {
            Self::Latest => -1,
            Self::Earliest => -2,
            // Negative timestamps have special meanings in ListOffsets.
            Self::Time(time) => time.0.max(0),
        }
    }
}

const EARLIEST_LOCAL_TIMESTAMP: i64 = -4;
const LATEST_TIERED_TIMESTAMP: i64 = -5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierOffsets {
    /// The offsets that are in the remote store. Empty if it has no record at or after the log start offset.
    pub remote: Range<Offset>,
    pub local_start: Offset,
}

impl Cluster {
    /// Looks up each partition's offset. The offset is `None` if no record is at or after the requested time.
    pub fn offsets(
        &mut self,
        partitions: &[TopicPartition],
        at: OffsetAt,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
        self.offsets_under(self.isolation(), partitions, at)
    }

    /// Each partition's high watermark, whatever the isolation level.
    pub fn high_watermarks(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
        self.offsets_under(
            IsolationLevel::ReadUncommitted,
            partitions,
            OffsetAt::Latest,
        )
    }

    fn offsets_under(
        &mut self,
        isolation: IsolationLevel,
        partitions: &[TopicPartition],
        at: OffsetAt,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ClientError> {
        self.until_ready(|cluster| {
            let mut offsets = BTreeMap::new();
            for (leader, partitions) in cluster.by_leader(partitions)? {
                let request = list_offsets_request(&partitions, at.timestamp(), isolation);
                let found = cluster.ask(&leader, |broker| list_offsets(broker, &request))?;
                offsets.extend(found);
            }
            match partitions.iter().find(|at| !offsets.contains_key(*at)) {
                None => Ok(offsets),
                Some(missing) => Err(ClientError::Protocol {
                    address: cluster.leader(missing)?,
                    reason: format!(
                        "a ListOffsets response without the requested partition {missing}"
                    ),
                }),
            }
        })
    }

    /// Like `offsets`, but asks only `broker` and does not retry. A partition for which that broker returns an error or no offset is left out.
    pub fn offsets_on(
        &mut self,
        broker: &Broker,
        partitions: &[&TopicPartition],
        at: OffsetAt,
    ) -> Result<Vec<(TopicPartition, Offset)>, ClientError> {
        let mut offsets = self.listed_on(broker, partitions, at.timestamp())?;
        offsets.retain(|(_, offset)| *offset >= Offset::ZERO);
        Ok(offsets)
    }

    /// Asks `leader` once for each partition's remote offset range and local log start offset. Partitions with an error are left out. The leader
    /// can answer even while the remote store is down.
    pub fn tier_offsets_on(
        &mut self,
        leader: &Broker,
        partitions: &[&TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, TierOffsets>, ClientError> {
        let mut list = |timestamp| {
            self.listed_on(leader, partitions, timestamp)
                .map(BTreeMap::from_iter)
        };
        let starts = list(OffsetAt::Earliest.timestamp())?;
        let local_starts = list(EARLIEST_LOCAL_TIMESTAMP)?;
        let lasts = list(LATEST_TIERED_TIMESTAMP)?;
        let offsets = starts.into_iter().filter_map(|(name, start)| {
            let offsets = TierOffsets {
                remote: start..Offset(lasts.get(&name)?.0.saturating_add(1)),
                local_start: *local_starts.get(&name)?,
            };
            Some((name, offsets))
        });
        Ok(offsets.collect())
    }

    /// Sends ListOffsets to one broker. Leaves out partitions with an error, and returns -1 for a partition that has no offset for `timestamp`.
    fn listed_on(
        &mut self,
        broker: &Broker,
        partitions: &[&TopicPartition],
        timestamp: i64,
    ) -> Result<Vec<(TopicPartition, Offset)>, ClientError> {
        let request = list_offsets_request(partitions, timestamp, self.isolation());
        let response = self.ask(&broker.address, |connection| connection.call(&request))?;
        let mut offsets = Vec::new();
        for topic in &response.topics {
            for result in &topic.partitions {
                if result.error_code == 0 {
                    let name = TopicPartition::new(&topic.name, result.partition_index);
                    offsets.push((name, Offset(result.offset)));
                }
            }
        }
        Ok(offsets)
    }
}

fn list_offsets_request(
    partitions: &[&TopicPartition],
    timestamp: i64,
    isolation: IsolationLevel,
) -> ListOffsetsRequest {
    let asked = |(partition, ()): &(i32, ())| {
        ListOffsetsPartition::default()
            .with_partition_index(*partition)
            .with_current_leader_epoch(-1)
            .with_timestamp(timestamp)
    };
    let topics = by_topic(partitions.iter().map(|&at| (at, ())))
        .into_iter()
        .map(|(topic, partitions)| {
            ListOffsetsTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(partitions.iter().map(asked).collect())
        })
        .collect();
    ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(wire_code(isolation))
        .with_topics(topics)
}

fn list_offsets(
    broker: &mut Connection,
    request: &ListOffsetsRequest,
) -> Result<Vec<(TopicPartition, Option<Offset>)>, ClientError> {
    let response = broker.call(request)?;
    let mut offsets = Vec::new();
    for topic in &response.topics {
        for result in &topic.partitions {
            let at = TopicPartition::new(&topic.name, result.partition_index);
            let about = format!("the offsets of {at}");
            broker.refuse_error(ApiKey::ListOffsets, &about, result.error_code, None)?;
            offsets.push((at, (result.offset >= 0).then_some(Offset(result.offset))));
        }
    }
    Ok(offsets)
}
