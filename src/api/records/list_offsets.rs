//! ListOffsets (key 2), versions 1 to 11. KIP-79, KIP-734 (max timestamp, -3, from version 7 on), KIP-1075 (a timeout for the remote store,
//! from version 10 on).

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};

use super::read_client;
use crate::context::ApiContext;
use crate::gate::Operation;
use crate::owners::Questions;
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::model::{LeaderEpoch, PartitionIndex, TimestampMs};
use corelog_shard::command::{Command, ListOffsetsItem, OffsetAt};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
/// Requests the earliest offset on local disk (KIP-405, from version 8 on). Without tiered storage this is the log start offset.
const EARLIEST_LOCAL: i64 = -4;
/// The last offset in the remote store (KIP-1005, from version 9 on).
const LATEST_TIERED: i64 = -5;
/// The first offset that is not uploaded yet (KIP-1023, from version 11 on).
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The first version whose response has the offset's leader epoch.
const LEADER_EPOCH_FROM: i16 = 4;

/// Clients of older versions do not know OFFSET_NOT_AVAILABLE (KIP-207).
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

pub fn dispatch(context: &ApiContext, id: RequestId, request: ListOffsetsRequest) -> PendingReply {
    let client = read_client::of_list_offsets(request.replica_id.0);
    let mut questions = Questions::default();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let found = context.topic_for(Operation::Describe, &topic.name);
        for asked in &topic.partitions {
            questions.add_if_allowed(
                context,
                &found,
                PartitionIndex(asked.partition_index),
                |partition| {
                    let at = offset_at(asked.timestamp, id.version)?;
                    Ok(ListOffsetsItem {
                        partition,
                        current_epoch: LeaderEpoch(asked.current_leader_epoch),
                        at,
                        client,
                        isolation: read_client::isolation(request.isolation_level),
                    })
                },
            );
        }
        topics.push((topic.name, topic.partitions));
    }
    let timeout =
        (request.timeout_ms > 0).then(|| Duration::from_millis(request.timeout_ms as u64));
    let answers = questions.ask(|owner, items| {
        context
            .shard
            .call(owner, |reply| Command::ListOffsets(items, timeout, reply))
    });
    Box::pin(async move {
        let mut answers = answers.collect().await;
        let mut codes = Vec::new();
        let topics = topics.into_iter().map(|(name, partitions)| {
            let partitions = partitions.iter().zip(&mut answers).map(|(asked, answer)| {
                let response = ListOffsetsPartitionResponse::default()
                    .with_partition_index(asked.partition_index)
                    .with_timestamp(-1)
                    .with_offset(-1);
                match answer {
                    Ok(Some(found)) => response
                        .with_timestamp(found.timestamp.0)
                        .with_offset(found.offset.0)
                        .with_leader_epoch(if id.version >= LEADER_EPOCH_FROM {
                            found.leader_epoch.0
                        } else {
                            -1
                        }),
                    Ok(None) => response,
                    Err(error) => {
                        let error = match error {
                            ResponseError::OffsetNotAvailable
                                if id.version < OFFSET_NOT_AVAILABLE_FROM =>
                            {
                                ResponseError::LeaderNotAvailable
                            }
                            error => error,
                        };
                        codes.push(error.code());
                        response.with_error_code(error.code())
                    }
                }
            });
            ListOffsetsTopicResponse::default()
                .with_name(name)
                .with_partitions(partitions.collect())
        });
        let response = ListOffsetsResponse::default().with_topics(topics.collect());
        Ok(Reply::of(&id, &response)?.with_error_codes(codes))
    })
}

fn offset_at(timestamp: i64, version: i16) -> Result<OffsetAt, ResponseError> {
    match timestamp {
        LATEST => Ok(OffsetAt::Latest),
        EARLIEST => Ok(OffsetAt::Earliest),
        MAX_TIMESTAMP if version >= 7 => Ok(OffsetAt::MaxTimestamp),
        EARLIEST_LOCAL if version >= 8 => Ok(OffsetAt::EarliestLocal),
        LATEST_TIERED if version >= 9 => Ok(OffsetAt::LatestTiered),
        EARLIEST_PENDING_UPLOAD if version >= 11 => Ok(OffsetAt::EarliestPendingUpload),
        0.. => Ok(OffsetAt::Timestamp(TimestampMs(timestamp))),
        _ => Err(ResponseError::UnsupportedVersion),
    }
}
