//! ListOffsets: a partition's start offset, its end offset, or its offset at a timestamp.

use crate::plural::counted;
use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ApiKey, BrokerId, ListOffsetsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::connection::Connection;
use super::error::ClientError;

/// Which offset of each partition is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetAt {
    /// The log start offset.
    Earliest,
    /// The high watermark.
    Latest,
    /// The offset of the first record at or after this timestamp.
    UnixMs(i64),
}

impl OffsetAt {
    /// The value of the request's timestamp field.
    fn timestamp(self) -> i64 {
        match self {
            Self::Latest => -1,
            Self::Earliest => -2,
            // Clamp to 0, because negative timestamps have special meanings in ListOffsets.
            Self::UnixMs(unix_ms) => unix_ms.max(0),
        }
    }
}

/// Returns each partition with its offset, or None if no record is at or after the timestamp. `connection` must lead to the leader of
/// all these partitions.
pub fn list_offsets(
    connection: &mut Connection,
    topic: &str,
    partitions: &[usize],
    at: OffsetAt,
) -> Result<BTreeMap<usize, Option<i64>>, ClientError> {
    let asked = |&partition: &usize| {
        ListOffsetsPartition::default()
            .with_partition_index(partition as i32)
            .with_current_leader_epoch(-1)
            .with_timestamp(at.timestamp())
    };
    let wanted = ListOffsetsTopic::default()
        .with_name(TopicName(StrBytes::from_string(topic.to_owned())))
        .with_partitions(partitions.iter().map(asked).collect());
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![wanted]);
    let response = connection.call(&request, 1, 5)?;
    let mut offsets = BTreeMap::new();
    for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
        connection.refuse_error(ApiKey::ListOffsets, result.error_code, None)?;
        let offset = (result.offset >= 0).then_some(result.offset);
        offsets.insert(result.partition_index as usize, offset);
    }
    let wanted: BTreeSet<_> = partitions.iter().collect();
    match wanted.into_iter().eq(offsets.keys()) {
        true => Ok(offsets),
        false => Err(connection.protocol(format!(
            "ListOffsets: the response's {} did not match the request",
            counted(offsets.len(), "partition")
        ))),
    }
}
