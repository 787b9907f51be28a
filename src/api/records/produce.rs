//! Produce (key 0), versions 3 to 13. KIP-98, KIP-516 (topic ids from 13 on), KIP-467 (record errors from 8 on).

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;

use super::produce_reply::{Refusal, Results, Slot, add_topic, respond};
use super::produce_request::Produce;
use super::{held_fetches, produce_copies};
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::owners::ByOwner;
use crate::reply::{PendingReply, RequestId};
use crate::transactions::producer_client::ProducerClient;
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{TopicPartition, TransactionFlow, TransactionalId};
use corelog_base::record::compression::Codec;
use corelog_base::record::header::RecordBatchHeader;
use corelog_partition::leader::Acks;
use corelog_shard::command::{AppendItem, AppendRequest, Command, ProducerTransaction};

/// From this version on batches may be compressed with zstd.
const ZSTD_FROM: i16 = 7;

/// From this version on, the partition leader adds the partition to the transaction, and the producer sends no AddPartitionsToTxn (KIP-890).
pub(super) const TRANSACTION_V2_FROM: i16 = 12;

/// `acks=all`: respond once every in-sync replica has the batch.
const ACKS_ALL: i16 = -1;

/// For a request that the `kafka-protocol` crate has decoded.
pub fn dispatch(context: &ApiContext, id: RequestId, request: ProduceRequest) -> PendingReply {
    start(context, id, ProducerClient::Other, Produce::from(&request))
}

pub(crate) fn start(
    context: &ApiContext,
    id: RequestId,
    client: ProducerClient,
    request: Produce<'_>,
) -> PendingReply {
    context.shard.send_turns().on_produce();
    if request
        .topics
        .iter()
        .any(|topic| topic.mirror_config.is_some())
    {
        return produce_copies::start(context, id, request);
    }
    let mut results = Results::default();
    results.slots.reserve_exact(request.partitions.len());
    let mut by_owner = ByOwner::expecting(request.partitions.len(), context.shard.router());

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
            id: TransactionalId::new(transactional_id),
            flow: if id.version >= TRANSACTION_V2_FROM {
                TransactionFlow::V2
            } else {
                TransactionFlow::Classic
            },
        });
    let mut partitions = request.partitions.into_iter();
    for asked in &request.topics {
        let found = add_topic(context, id, asked, &mut results);
        for data in partitions.by_ref().take(asked.partition_count) {
            let index = data.index;
            let refused = match (&refusal, &found) {
                (Some(error), _) | (None, Err(error)) => Some(Refusal::of(*error)),
                (None, Ok(topic)) if is_internal(topic.name.as_str()) => {
                    Some(Refusal::of(ResponseError::InvalidTopicException))
                }
                (None, Ok(topic)) if topic.partition(index).is_none() => {
                    Some(Refusal::of(ResponseError::UnknownTopicOrPartition))
                }
                (None, Ok(_)) if is_zstd_too_early(id.version, &data.records) => {
                    Some(Refusal::of(ResponseError::UnsupportedCompressionType))
                }
                (None, Ok(topic)) => {
                    let partition = TopicPartition {
                        topic: topic.id,
                        partition: index,
                    };
                    let item = AppendItem {
                        partition,
                        expected_end: data.expected_end,
                        records: data.records,
                    };
                    by_owner.push(context.shard.router(), partition, results.slots.len(), item);
                    None
                }
            };
            results.slots.push(Slot {
                index: index.0,
                answer: refused.map(Err),
            });
        }
    }
    let sent_at = context.shard.clock().monotonic();
    let mut asked = by_owner.ask(|owner, items| {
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
    let joined = asked.take_joined();
    let replied = joined.map(|joined| held_fetches::until_replied(&context.shard, joined));
    let (acks, context) = (request.acks, context.clone());
    Box::pin(async move {
        if let Some(replied) = replied {
            replied.await;
        }
        asked
            .for_each(|index, answer| {
                results.slots[index].answer =
                    Some(answer.map_err(|error| {
                        Refusal::of_append(&error, id).for_client(client, &error)
                    }));
            })
            .await;
        respond(&context, id, acks, results)
    })
}

/// Whether the batch uses zstd in a request version whose clients could not consume zstd (KIP-110).
fn is_zstd_too_early(version: i16, records: &[u8]) -> bool {
    version < ZSTD_FROM
        && RecordBatchHeader::parse(records)
            .is_ok_and(|header| header.attributes.codec() == Ok(Codec::Zstd))
}

/// Checks the Write permission on the request's transactional id. With an authorizer, a request with a transactional batch but no
/// transactional id is denied. Only each partition's first batch is inspected, because validation rejects any bytes after it.
fn authorize_transaction(context: &ApiContext, request: &Produce<'_>) -> Result<(), ResponseError> {
    if let Some(id) = request.transactional_id {
        return context.authorize(Operation::Write, Resource::TransactionalId(id));
    }
    let mut headers = request
        .partitions
        .iter()
        .filter_map(|data| RecordBatchHeader::parse(&data.records).ok());
    if context.has_authorizer() && headers.any(|header| header.attributes.is_transactional()) {
        return Err(context.deny(Operation::Write, Resource::TransactionalId("")));
    }
    Ok(())
}

/// Returns the error that fails every partition of the request, if there is one.
fn check_request(request: &Produce<'_>) -> Option<ResponseError> {
    match request.acks {
        ACKS_ALL..=1 => None,
        _ => Some(ResponseError::InvalidRequiredAcks),
    }
}
