//! Produce (key 0), versions 3 to 13. KIP-98, KIP-516 (topic ids from 13 on), KIP-467 (record errors from 8 on).

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest};
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::leader_hints::LeaderHints;
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::{Gate, Operation, Resource};
use crate::owners::ByOwner;
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{
    Offset, PartitionIndex, TopicId, TopicPartition, TransactionFlow, TransactionalId,
};
use corelog_base::protocol::own_tags::EXPECTED_LOG_END;
use corelog_base::record::compression::Codec;
use corelog_base::record::header::RecordBatchHeader;
use corelog_partition::leader::Acks;
use corelog_shard::command::{
    AppendDone, AppendItem, AppendReply, AppendRequest, Command, ProducerTransaction,
};

/// From this version on topics are named by id.
const TOPIC_IDS_FROM: i16 = 13;

/// From this version on batches may be compressed with zstd.
const ZSTD_FROM: i16 = 7;

/// The first version in which a partition error has a message and lists the invalid records.
const RECORD_ERRORS_FROM: i16 = 8;

/// The first version in which a partition error names the current leader (KIP-951).
const LEADER_HINTS_FROM: i16 = 10;

/// From this version on, the partition leader adds the partition to the transaction, and the producer sends no AddPartitionsToTxn (KIP-890).
const TRANSACTION_V2_FROM: i16 = 12;

/// `acks=all`: respond once every in-sync replica has the batch.
const ACKS_ALL: i16 = -1;

/// One partition of the request. `answer` is `None` until the partition is rejected or its shard replies.
struct Slot {
    index: i32,
    answer: Option<Result<AppendDone, Refusal>>,
}

struct Refusal {
    error: ResponseError,
    message: String,
    record_indexes: Vec<i32>,
}

struct TopicSlots {
    name: WireTopicName,
    id: uuid::Uuid,
    slots: Vec<Slot>,
}

pub fn dispatch(context: &ApiContext, id: RequestId, request: ProduceRequest) -> PendingReply {
    context.shard.send_turns().on_produce();
    let mut topics = Vec::with_capacity(request.topic_data.len());
    let mut by_owner = ByOwner::default();
    let mut asked_count = 0;
    let refusal = authorize_transaction(context, &request)
        .err()
        .or_else(|| check_request(&request));
    let awaited = if request.acks == ACKS_ALL {
        Acks::All
    } else {
        Acks::Leader
    };
    let timeout = Duration::from_millis(request.timeout_ms.try_into().unwrap_or(0));
    let transaction = request
        .transactional_id
        .map(|transactional_id| ProducerTransaction {
            id: TransactionalId::new(&transactional_id),
            flow: if id.version >= TRANSACTION_V2_FROM {
                TransactionFlow::V2
            } else {
                TransactionFlow::Classic
            },
        });
    for topic in request.topic_data {
        let mut slots = TopicSlots {
            // Copy the name, because a slice would keep the receive buffer alive after the batches are appended.
            name: WireTopicName(StrBytes::from_string(topic.name.as_str().to_owned())),
            id: topic.topic_id,
            slots: Vec::new(),
        };
        let found = match id.version >= TOPIC_IDS_FROM {
            true => context.topic_by_id_for(Operation::Write, TopicId(slots.id)),
            false => context.topic_for(Operation::Write, &slots.name),
        };
        if let Ok(topic) = &found {
            slots.id = topic.id.0;
        }
        for data in topic.partition_data {
            let index = PartitionIndex(data.index);
            let refused = match (&refusal, &found) {
                (Some(error), _) | (None, Err(error)) => Some(Refusal::of(*error)),
                (None, Ok(topic)) if is_internal(topic.name.as_str()) => {
                    Some(Refusal::of(ResponseError::InvalidTopicException))
                }
                (None, Ok(topic)) if topic.partition(index).is_none() => {
                    Some(Refusal::of(ResponseError::UnknownTopicOrPartition))
                }
                (None, Ok(_)) if is_zstd_too_early(id.version, data.records.as_deref()) => {
                    Some(Refusal::of(ResponseError::UnsupportedCompressionType))
                }
                (None, Ok(topic)) => {
                    let partition = TopicPartition {
                        topic: topic.id,
                        partition: index,
                    };
                    let item = AppendItem {
                        partition,
                        expected_end: expected_end(&data),
                        records: data.records.unwrap_or_else(Bytes::new),
                    };
                    by_owner.push(context.shard.router(), partition, asked_count, item);
                    asked_count += 1;
                    None
                }
            };
            slots.slots.push(Slot {
                index: data.index,
                answer: refused.map(Err),
            });
        }
        topics.push(slots);
    }
    let sent_at = context.shard.clock().monotonic();
    let asked = by_owner.ask(|owner, items| {
        context.shard.call(owner, |reply| {
            Command::Append(
                AppendRequest {
                    items,
                    transaction: transaction.clone(),
                    acks: awaited,
                    timeout,
                    sent_at,
                },
                reply,
            )
        })
    });
    let (acks, context) = (request.acks, context.clone());
    Box::pin(async move {
        let mut answers: Vec<Option<AppendReply>> = (0..asked_count).map(|_| None).collect();
        asked.collect_into(&mut answers).await;
        fill(&mut topics, answers, id.version);
        respond(&context, id, acks, topics)
    })
}

/// Parses Corelog's tagged field with the log end offset that the producer expects. A malformed field becomes -1, which matches no offset.
fn expected_end(data: &PartitionProduceData) -> Option<Offset> {
    let field = data.unknown_tagged_fields.get(&EXPECTED_LOG_END)?;
    Some(Offset(field[..].try_into().map_or(-1, i64::from_be_bytes)))
}

/// Whether the batch uses zstd in a request version whose clients could not consume zstd (KIP-110).
fn is_zstd_too_early(version: i16, records: Option<&[u8]>) -> bool {
    version < ZSTD_FROM
        && records.is_some_and(|records| {
            RecordBatchHeader::parse(records)
                .is_ok_and(|header| header.attributes.codec() == Ok(Codec::Zstd))
        })
}

/// Checks the Write permission on the request's transactional id. With an authorizer, a request with a transactional batch but no
/// transactional id is denied. Only each partition's first batch is inspected, because validation rejects any bytes after it.
fn authorize_transaction(
    context: &ApiContext,
    request: &ProduceRequest,
) -> Result<(), ResponseError> {
    if let Some(id) = &request.transactional_id {
        return context.authorize(Operation::Write, Resource::TransactionalId(id));
    }
    let partitions = request
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data);
    let mut headers =
        partitions.filter_map(|data| RecordBatchHeader::parse(data.records.as_ref()?).ok());
    if context.gate.has_authorizer() && headers.any(|header| header.attributes.is_transactional()) {
        return Err(context.deny(Operation::Write, Resource::TransactionalId("")));
    }
    Ok(())
}

/// Returns the error that fails every partition of the request, if there is one.
fn check_request(request: &ProduceRequest) -> Option<ResponseError> {
    match request.acks {
        ACKS_ALL..=1 => None,
        _ => Some(ResponseError::InvalidRequiredAcks),
    }
}

/// Stores the shards' append results, in request order, in the partitions that were not already rejected.
fn fill(topics: &mut [TopicSlots], answers: Vec<Option<AppendReply>>, version: i16) {
    let mut answers = answers.into_iter();
    for slot in topics.iter_mut().flat_map(|topic| &mut topic.slots) {
        if slot.answer.is_none() {
            let answer = answers
                .next()
                .flatten()
                .expect("every requested partition has a result");
            slot.answer = Some(answer.map_err(|error| Refusal {
                error: error_code::of_append(&error, version),
                record_indexes: error_code::record_indexes(&error).to_vec(),
                message: error.to_string(),
            }));
        }
    }
}

fn respond(
    context: &ApiContext,
    id: RequestId,
    acks: i16,
    topics: Vec<TopicSlots>,
) -> Result<Reply, corelog_base::protocol::response::ResponseError> {
    let mut codes = Vec::new();
    let throttle_time_ms = context.throttle.time_ms(&context.shard);
    let mut response = ProduceResponse::default().with_throttle_time_ms(throttle_time_ms);
    let mut hints = LeaderHints::new(context);
    for topic in topics {
        let partitions = topic.slots.into_iter().map(|slot| {
            let answer = slot.answer.expect("every partition is answered");
            codes.extend(answer.as_ref().err().map(|refusal| refusal.error.code()));
            let mut response = partition_response(slot.index, answer, id.version);
            let partition = TopicPartition {
                topic: TopicId(topic.id),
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
                .with_name(topic.name)
                .with_topic_id(topic.id)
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
            let response = response
                .with_error_code(refusal.error.code())
                .with_base_offset(-1)
                .with_log_append_time_ms(-1)
                .with_log_start_offset(-1);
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
    fn of(error: ResponseError) -> Self {
        Self {
            error,
            message: error.to_string(),
            record_indexes: Vec::new(),
        }
    }
}
