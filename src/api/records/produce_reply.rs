//! Builds the response to a Produce request. One without errors is encoded here, which saves the allocations of the `kafka-protocol` crate.

use std::cell::RefCell;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::leader_hints::LeaderHints;
use super::produce::TRANSACTION_V2_FROM;
use super::produce_request::{FLEXIBLE_FROM, ProducedTopic, TOPIC_IDS_FROM};
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::Operation;
use crate::owners::Few;
use crate::reply::{Reply, RequestId};
use crate::transactions::producer_client::ProducerClient;
use corelog_base::model::{PartitionIndex, TopicId, TopicName, TopicPartition};
use corelog_base::protocol::frame::SIZE_PREFIX_BYTES;
use corelog_base::protocol::varint;
use corelog_metadata::Topic;
use corelog_shard::command::AppendDone;
use corelog_shard::partition_error::PartitionError;

const LOG_START_FROM: i16 = 5;

/// The first version in which a partition error has a message and lists the invalid records.
const RECORD_ERRORS_FROM: i16 = 8;

/// The first version in which a partition error names the current leader (KIP-951).
const LEADER_HINTS_FROM: i16 = 10;

/// Responses up to this size share a buffer of this size, which is reused once they are sent. A larger one gets its own.
const SHARED_BUFFER_BYTES: usize = 512;

thread_local! { static SHARED_BUFFER: RefCell<BytesMut> = RefCell::default(); }

#[derive(Default)]
pub struct Results {
    pub topics: Few<TopicResult>,
    /// The partitions of all topics, in request order.
    pub slots: Few<Slot>,
}

pub struct TopicResult {
    pub name: Name,
    pub id: TopicId,
    pub partition_count: usize,
}

/// Not a slice of the request, which would keep the receive buffer alive after the batches are appended.
pub enum Name {
    Known(TopicName),
    Unknown(Box<str>),
}

/// One partition of the request. `answer` is `None` until the partition is rejected or its shard replies.
pub struct Slot {
    pub index: i32,
    pub answer: Option<Result<AppendDone, Refusal>>,
}

pub struct Refusal {
    pub error: ResponseError,
    pub message: String,
    pub record_indexes: Vec<i32>,
}

impl Name {
    fn as_str(&self) -> &str {
        match self {
            Self::Known(name) => name.as_str(),
            Self::Unknown(name) => name,
        }
    }
}

impl Slot {
    fn done(&self) -> Option<&AppendDone> {
        self.answer.as_ref()?.as_ref().ok()
    }
}

/// Adds the request's next topic to `results`. Returns the topic if the client may write to it.
#[inline]
pub fn add_topic(
    context: &ApiContext,
    id: RequestId,
    asked: &ProducedTopic<'_>,
    results: &mut Results,
) -> Result<Arc<Topic>, ResponseError> {
    let found = if id.version >= TOPIC_IDS_FROM {
        context.topic_by_id_for(Operation::Write, asked.id)
    } else {
        context.topic_for(Operation::Write, asked.name)
    };
    let (name, id) = match &found {
        Ok(topic) => (Name::Known(topic.name.clone()), topic.id),
        Err(_) => (Name::Unknown(asked.name.into()), asked.id),
    };
    results.topics.push(TopicResult {
        name,
        id,
        partition_count: asked.partition_count,
    });
    found
}

fn encode_success(id: RequestId, results: &Results, throttle_time_ms: i32) -> Bytes {
    const FIXED_BYTES_MAX: usize = 20;
    const TOPIC_BYTES_MAX: usize = 24;
    const PARTITION_BYTES_MAX: usize = 36;
    let topics = results
        .topics
        .iter()
        .map(|topic| TOPIC_BYTES_MAX + topic.name.as_str().len());
    let size_bytes =
        FIXED_BYTES_MAX + topics.sum::<usize>() + PARTITION_BYTES_MAX * results.slots.len();
    if size_bytes > SHARED_BUFFER_BYTES {
        return put_success(
            &mut BytesMut::with_capacity(size_bytes),
            id,
            results,
            throttle_time_ms,
        );
    }
    SHARED_BUFFER.with_borrow_mut(|buffer| {
        if !buffer.try_reclaim(size_bytes) {
            *buffer = BytesMut::with_capacity(SHARED_BUFFER_BYTES);
        }
        put_success(buffer, id, results, throttle_time_ms)
    })
}

fn put_success(
    out: &mut BytesMut,
    id: RequestId,
    results: &Results,
    throttle_time_ms: i32,
) -> Bytes {
    let is_flexible = id.version >= FLEXIBLE_FROM;
    let put_count = |out: &mut BytesMut, count: usize| {
        if is_flexible {
            varint::write(out, count as u32 + 1)
        } else {
            out.put_i32(count as i32)
        }
    };
    let put_no_tags = |out: &mut BytesMut| {
        if is_flexible {
            out.put_u8(0)
        }
    };
    out.put_i32(0);
    out.put_i32(id.correlation_id);
    put_no_tags(out);
    put_count(out, results.topics.len());
    let mut slots = results.slots.iter();
    for topic in &results.topics {
        let name = topic.name.as_str().as_bytes();
        match id.version {
            TOPIC_IDS_FROM.. => out.put_slice(topic.id.0.as_bytes()),
            FLEXIBLE_FROM.. => {
                put_count(out, name.len());
                out.put_slice(name);
            }
            _ => {
                out.put_i16(name.len() as i16);
                out.put_slice(name);
            }
        }
        put_count(out, topic.partition_count);
        for slot in slots.by_ref().take(topic.partition_count) {
            let done = slot.done().expect("no partition has an error");
            out.put_i32(slot.index);
            out.put_i16(0);
            out.put_i64(done.base_offset.0);
            out.put_i64(done.log_append_time.map_or(-1, |time| time.0));
            if id.version >= LOG_START_FROM {
                out.put_i64(done.log_start.0);
            }
            // No record errors, a null message and no tags.
            if is_flexible {
                out.put_slice(&[1, 0, 0]);
            } else if id.version >= RECORD_ERRORS_FROM {
                out.put_i32(0);
                out.put_i16(-1);
            }
        }
        put_no_tags(out);
    }
    out.put_i32(throttle_time_ms);
    put_no_tags(out);
    let prefix = (out.len() - SIZE_PREFIX_BYTES) as i32;
    out[..SIZE_PREFIX_BYTES].copy_from_slice(&prefix.to_be_bytes());
    out.split().freeze()
}

pub fn respond(
    context: &ApiContext,
    id: RequestId,
    acks: i16,
    results: Results,
) -> Result<Reply, corelog_base::protocol::response::ResponseError> {
    let mut codes = Vec::new();
    let throttle_time_ms = context.throttle.time_ms(&context.shard);
    if results.slots.iter().all(|slot| slot.done().is_some()) {
        let pieces = if acks == 0 {
            Vec::new()
        } else {
            vec![encode_success(id, &results, throttle_time_ms)]
        };
        return Ok(Reply {
            pieces,
            ..Reply::default()
        });
    }
    let mut slots = results.slots.into_iter();
    let mut response = ProduceResponse::default().with_throttle_time_ms(throttle_time_ms);
    let mut hints = LeaderHints::new(context);
    for topic in results.topics {
        let partitions = slots.by_ref().take(topic.partition_count).map(|slot| {
            let answer = slot.answer.expect("every partition is answered");
            codes.extend(answer.as_ref().err().map(|refusal| refusal.error.code()));
            let mut response = partition_response(slot.index, answer, id.version);
            let partition = TopicPartition {
                topic: topic.id,
                partition: PartitionIndex(slot.index),
            };
            if id.version >= LEADER_HINTS_FROM
                && let Some(leader) = hints.of(partition, response.error_code)
            {
                (
                    response.current_leader.leader_id.0,
                    response.current_leader.leader_epoch,
                ) = (leader.node.0, leader.epoch.0);
            }
            response
        });
        let partitions = partitions.collect();
        response.responses.push(
            TopicProduceResponse::default()
                .with_name(StrBytes::from_string(topic.name.as_str().into()).into())
                .with_topic_id(topic.id.0)
                .with_partition_responses(partitions),
        );
    }
    let endpoints = hints.into_endpoints().into_iter();
    response.node_endpoints = endpoints
        .map(|it| {
            NodeEndpoint::default()
                .with_node_id(it.node.0.into())
                .with_host(it.host)
                .with_port(it.port)
                .with_rack(it.rack)
        })
        .collect();
    if acks == 0 {
        return Ok(Reply {
            closes: !codes.is_empty(),
            error_codes: codes,
            ..Reply::default()
        });
    }
    Ok(Reply::of(&id, &response)?.with_error_codes(codes))
}

fn partition_response(
    index: i32,
    answer: Result<AppendDone, Refusal>,
    version: i16,
) -> PartitionProduceResponse {
    let response = PartitionProduceResponse::default().with_index(index);
    match answer {
        Ok(done) => response
            .with_base_offset(done.base_offset.0)
            .with_log_append_time_ms(done.log_append_time.map_or(-1, |time| time.0))
            .with_log_start_offset(done.log_start.0),
        Err(refusal) => {
            // Java repeats a batch that gets UNKNOWN_PRODUCER_ID and -1 until it times out. With 0 it aborts, and restarts at sequence 0. In
            // the classic flow it can keep its epoch meanwhile, and its next batch would count as a duplicate.
            let ends_retries =
                refusal.error == ResponseError::UnknownProducerId && version >= TRANSACTION_V2_FROM;
            let log_start = if ends_retries { 0 } else { -1 };
            let response = response
                .with_error_code(refusal.error.code())
                .with_base_offset(-1)
                .with_log_append_time_ms(-1)
                .with_log_start_offset(log_start);
            if version < RECORD_ERRORS_FROM {
                return response;
            }
            let message = StrBytes::from_string(refusal.message);
            let record_errors = refusal.record_indexes.iter().map(|&batch_index| {
                BatchIndexAndErrorMessage::default()
                    .with_batch_index(batch_index)
                    .with_batch_index_error_message(Some(message.clone()))
            });
            response
                .with_record_errors(record_errors.collect())
                .with_error_message(Some(message))
        }
    }
}

impl Refusal {
    pub fn of_append(error: &PartitionError, id: RequestId) -> Self {
        Self {
            error: error_code::of_append(error, id.version),
            record_indexes: error_code::record_indexes(error).to_vec(),
            message: error.to_string(),
        }
    }

    /// A refusal because of the topic stays as it is, since a new producer would get it too.
    pub fn for_client(mut self, client: ProducerClient, cause: &PartitionError) -> Self {
        if matches!(
            cause,
            PartitionError::Producer(_) | PartitionError::Unverified(_)
        ) {
            self.error = client.recoverable(self.error);
        }
        self
    }

    pub fn of(error: ResponseError) -> Self {
        Self {
            error,
            message: error.to_string(),
            record_indexes: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ApiKey;

    use super::*;
    use corelog_base::model::{Offset, TimestampMs};

    #[test]
    fn a_success_has_the_bytes_that_the_codec_library_writes() {
        let done = || AppendDone {
            base_offset: Offset(5),
            log_append_time: Some(TimestampMs(6)),
            log_start: Offset(2),
        };
        for (version, count) in (3..=13).flat_map(|version| [(version, 1), (version, 200)]) {
            let (mut results, mut expected) = (
                Results::default(),
                ProduceResponse::default().with_throttle_time_ms(3),
            );
            for (name, id) in
                [("a", 1), ("bb", 2)].map(|(name, id)| (name, uuid::Uuid::from_u128(id)))
            {
                results.topics.push(TopicResult {
                    name: Name::Unknown(name.into()),
                    id: TopicId(id),
                    partition_count: count as usize,
                });
                results.slots.extend((0..count).map(|index| Slot {
                    index,
                    answer: Some(Ok(done())),
                }));
                let partitions =
                    (0..count).map(|index| partition_response(index, Ok(done()), version));
                expected.responses.push(
                    TopicProduceResponse::default()
                        .with_name(StrBytes::from(name).into())
                        .with_topic_id(id)
                        .with_partition_responses(partitions.collect()),
                );
            }
            let id = RequestId {
                key: ApiKey::Produce,
                version,
                correlation_id: 77,
            };
            assert_eq!(
                encode_success(id, &results, 3),
                Reply::of(&id, &expected).unwrap().pieces[0]
            );
        }
    }
}
