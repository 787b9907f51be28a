//! Converts the result of a fetch into a Kafka Fetch response.

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::FetchRequest;

use super::fetch_selection::Selection;
use super::fetch_session_cache::NO_SESSION_ID;
use super::leader_hints::LeaderHints;
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::Operation;
use crate::reply::{Reply, RequestId};
use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};
use corelog_base::protocol::fetch_response::{
    self, AbortedTransaction, EpochEnd, FetchResponse, FetchedPartition, FetchedTopic, Segment,
};
use corelog_base::protocol::response;
use corelog_shard::command::ReadReply;
use corelog_shard::partition_error::PartitionError;

/// Clients of older versions do not expect OFFSET_NOT_AVAILABLE in a fetch response (KIP-392).
const OFFSET_NOT_AVAILABLE_FROM: i16 = 11;

/// The first version in which a partition error names the current leader (KIP-951).
const LEADER_HINTS_FROM: i16 = 16;

/// Builds a Fetch response that lists every partition of `selection`. `answers` has one result for each item of `selection.asked`.
pub fn response_of(
    context: &ApiContext,
    version: i16,
    selection: Selection,
    answers: Vec<Option<ReadReply>>,
) -> FetchResponse<Bytes> {
    let (mut answers, mut hints) = (answers.into_iter(), LeaderHints::new(context));
    let topics = selection.topics.into_iter().map(|topic| {
        // Authorize again: the client may have lost its Read permission on the topic while the fetch waited for these records.
        let denial = topic
            .found
            .as_ref()
            .and_then(|found| context.authorize_topic(Operation::Read, found).err());
        let partitions = topic.slots.into_iter().map(|slot| {
            let mut partition = match slot.refused {
                Some(error) => FetchedPartition::error(slot.index, error.code()),
                None => {
                    let answer = answers.next().flatten();
                    let answer = answer.expect("every requested partition has a result");
                    match denial {
                        Some(error) => FetchedPartition::error(slot.index, error.code()),
                        None => fetched(slot.index, answer, version),
                    }
                }
            };
            if version >= LEADER_HINTS_FROM {
                let id = TopicPartition {
                    topic: topic.id,
                    partition: slot.index,
                };
                partition.current_leader = hints.of(id, partition.error_code);
            }
            partition
        });
        FetchedTopic {
            partitions: partitions.collect(),
            name: topic.name,
            id: topic.id,
        }
    });
    FetchResponse {
        throttle_time_ms: context.throttle.time_ms(&context.shard),
        error_code: 0,
        session_id: NO_SESSION_ID,
        topics: topics.collect(),
        node_endpoints: hints.into_endpoints(),
    }
}

/// Replaces each error that names a new leader by an empty result, for a Java consumer whose fetch has waited. The next fetch gets the error.
///
/// With `group.protocol=consumer`, a background thread takes the hint and marks the position as unvalidated. Only a later `poll` validates
/// it, so a consumer that closes instead commits nothing for the partition. A consumer that still polls loses one round trip.
pub fn defer_leader_hints(response: &mut FetchResponse<Bytes>) {
    if std::mem::take(&mut response.node_endpoints).is_empty() {
        return;
    }
    let topics = response.topics.iter_mut();
    let partitions = topics.flat_map(|topic| &mut topic.partitions);
    for partition in partitions.filter(|partition| partition.current_leader.is_some()) {
        *partition = FetchedPartition::error(partition.index, 0);
    }
}

fn fetched(index: PartitionIndex, answer: ReadReply, version: i16) -> FetchedPartition<Bytes> {
    match answer {
        Ok(done) => FetchedPartition {
            index,
            error_code: 0,
            high_watermark: done.high_watermark,
            last_stable_offset: done.last_stable_offset,
            log_start_offset: done.log_start,
            aborted_transactions: (!done.aborted.is_empty()).then(|| {
                done.aborted
                    .iter()
                    .map(|aborted| AbortedTransaction {
                        producer_id: aborted.producer_id,
                        first_offset: aborted.first_offset,
                    })
                    .collect()
            }),
            diverging_epoch: done.diverging_epoch.map(|end| EpochEnd {
                epoch: end.epoch,
                end_offset: end.offset,
            }),
            current_leader: None,
            preferred_read_replica: done.preferred_replica,
            records: done.records,
        },
        Err(PartitionError::OffsetNotAvailable) if version < OFFSET_NOT_AVAILABLE_FROM => {
            FetchedPartition::error(index, ResponseError::NotLeaderOrFollower.code())
        }
        Err(error) => FetchedPartition::error(index, error_code::of_partition(&error).code()),
    }
}

/// Builds a response with only a top-level error code.
pub fn refuse(id: RequestId, error: ResponseError) -> Result<Reply, response::ResponseError> {
    let response = FetchResponse::<Bytes> {
        throttle_time_ms: 0,
        error_code: error.code(),
        session_id: NO_SESSION_ID,
        topics: Vec::new(),
        node_endpoints: Vec::new(),
    };
    Ok(encode(id, response)?.with_error_codes([error.code()]))
}

/// Sets `error` at the top level and on every requested partition, because versions 4 to 6 have no top-level error code.
pub fn refuse_each(
    id: RequestId,
    request: FetchRequest,
    error: ResponseError,
) -> Result<Reply, response::ResponseError> {
    let refused = |index| FetchedPartition::<Bytes>::error(PartitionIndex(index), error.code());
    let topics = request.topics.into_iter().map(|topic| FetchedTopic {
        partitions: topic
            .partitions
            .iter()
            .map(|it| refused(it.partition))
            .collect(),
        name: topic.topic.0,
        id: TopicId(topic.topic_id),
    });
    let response = FetchResponse {
        throttle_time_ms: 0,
        error_code: error.code(),
        session_id: NO_SESSION_ID,
        topics: topics.collect(),
        node_endpoints: Vec::new(),
    };
    Ok(encode(id, response)?.with_error_codes([error.code()]))
}

pub fn encode(
    id: RequestId,
    response: FetchResponse<Bytes>,
) -> Result<Reply, response::ResponseError> {
    let bytes_of = |(Segment::Head(bytes) | Segment::Records(bytes))| bytes;
    let pieces = fetch_response::encode_as(response, id.version, id.correlation_id, bytes_of)
        .map_err(|error| response::ResponseError {
            key: id.key,
            version: id.version,
            reason: error.to_string(),
        })?;
    Ok(Reply {
        pieces,
        ..Reply::default()
    })
}
