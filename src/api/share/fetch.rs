//! ShareFetch (key 78) and ShareAcknowledge (key 79), versions 1 to 2. KIP-1206 (the acquire mode) and KIP-1222 (renewals), from version 2 on.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::future;
use kafka_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};

use super::exchange::{Exchange, SessionRequest, lock_duration, refuse};
use super::wait::{Limits, RecordWait};
use super::{Failure, invalid};
use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::dispatch::{Body, DecodeError};
use crate::records::fetch::PIECE_OVERHEAD_BYTES;
use crate::reply::PendingReply;
use crate::reply_budget::{ReplyBudget, ReplySize};
use corelog_base::model::{PartitionIndex, TopicId, TopicPartition};

const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

/// The most record bytes in one response, unless its first batch is larger. Clients ask for 50 MB, which would use up the memory budget that all
/// responses of a shard share.
const RESPONSE_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Builds a `SessionRequest` from a ShareFetch or ShareAcknowledge request. It is a macro because the two have different types for the same fields.
macro_rules! session_request {
    ($request:ident, $forgotten:expr) => {
        SessionRequest {
            group: $request.group_id.as_ref().map(|group| group.as_str()),
            member: $request.member_id.as_deref(),
            epoch: $request.share_session_epoch,
            is_renewal: $request.is_renew_ack,
            partitions: (std::mem::take(&mut $request.topics).into_iter())
                .flat_map(|topic| {
                    topic.partitions.into_iter().map(move |partition| {
                        let batches = partition.acknowledgement_batches.into_iter();
                        let batches = batches.map(|batch| {
                            (
                                batch.first_offset,
                                batch.last_offset,
                                batch.acknowledge_types,
                            )
                        });
                        (
                            partition_of(topic.topic_id, partition.partition_index),
                            batches.collect(),
                        )
                    })
                })
                .collect(),
            forgotten: $forgotten,
        }
    };
}

fn partition_of(topic: uuid::Uuid, index: i32) -> TopicPartition {
    TopicPartition {
        topic: TopicId(topic),
        partition: PartitionIndex(index),
    }
}

pub fn acknowledge(
    context: &ApiContext,
    replies: &ReplyBudget,
    body: Body,
) -> Result<PendingReply, DecodeError> {
    let (id, context) = (body.id, context.clone());
    let mut request: ShareAcknowledgeRequest = body.decode()?;
    // End this connection's waiting fetches. Responses leave in request order, so this response would otherwise be held up by them.
    replies.end_long_polls();
    Ok(
        match Exchange::begin(&context, id.key, session_request!(request, Vec::new())) {
            Ok((exchange, _)) => Box::pin(async move { exchange.respond(&context, id).await }),
            Err(failure) => Box::pin(future::ready(refuse(&context, id, &failure))),
        },
    )
}

pub fn fetch(
    context: &ApiContext,
    replies: &ReplyBudget,
    body: Body,
) -> Result<PendingReply, DecodeError> {
    let (id, context) = (body.id, context.clone());
    let mut request: ShareFetchRequest = body.decode()?;
    let forgotten = (request.forgotten_topics_data.iter())
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| partition_of(topic.topic_id, *index))
        })
        .collect();
    let begun = limits_of(&context, &request).and_then(|limits| {
        Ok((
            limits,
            Exchange::begin(&context, id.key, session_request!(request, forgotten))?,
        ))
    });
    let (limits, (mut exchange, view)) = match begun {
        Ok(begun) => begun,
        Err(failure) => return Ok(Box::pin(future::ready(refuse(&context, id, &failure)))),
    };
    let items = view.items_in_turn();
    let (holder, mut held, ended) = (
        Arc::downgrade(&view.holder),
        replies.hold(ReplySize::OfGrant),
        replies.long_polls_ended(),
    );
    Ok(Box::pin(async move {
        let (shard, throttle) = (&context.shard, &context.throttle);
        if limits.record_count > 0 && !items.is_empty() && throttle.has_paid_share_fetches(shard) {
            let wait = RecordWait {
                context: &context,
                holder,
                items: &items,
                limits,
                results: &mut exchange.results,
                held: &mut held,
            };
            wait.run(ended).await;
            let has_delivered = |id: &TopicPartition| {
                (exchange.results.get(id)).is_some_and(|result| result.delivery.is_some())
            };
            if let Some(first) = items.iter().map(|item| item.partition).find(has_delivered) {
                let sessions = context.shard.budgets().share_sessions();
                sessions.on_served(&exchange.session, first);
            }
        }
        let deliveries = exchange
            .results
            .values()
            .filter_map(|result| result.delivery.as_ref());
        let sent_bytes = deliveries
            .flat_map(|delivery| &delivery.pieces)
            .map(Bytes::len)
            .sum();
        throttle.charge_share_fetch(shard, sent_bytes, || {
            lock_duration(&context, &exchange.session)
        });
        held.settle(sent_bytes);
        let mut reply = exchange.respond(&context, id).await?;
        held.settle(reply.size_bytes() + reply.pieces.len() * PIECE_OVERHEAD_BYTES);
        reply.held = Some(held);
        Ok(reply)
    }))
}

fn limits_of(context: &ApiContext, request: &ShareFetchRequest) -> Result<Limits, Failure> {
    let (mode, is_renewal) = (request.share_acquire_mode, request.is_renew_ack);
    let numbers = [
        request.max_records,
        request.min_bytes,
        request.max_bytes,
        request.max_wait_ms,
    ];
    if is_renewal && numbers != [0; 4] {
        return Err(invalid(
            "if IsRenewAck is true, MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0",
        ));
    }
    if !matches!(mode, BATCH_OPTIMIZED | RECORD_LIMIT) {
        return Err(invalid("the acquire mode is unknown"));
    }
    let [record_count, min_bytes, max_bytes, max_wait_ms] =
        numbers.map(|number| usize::try_from(number).unwrap_or(0));
    let quota_bytes = context
        .throttle
        .fetch_bytes_max(&context.shard)
        .unwrap_or(usize::MAX);
    let max_bytes = max_bytes
        .min(quota_bytes)
        .min(context.config().fetch_max_bytes)
        .min(RESPONSE_BYTES_MAX);
    Ok(Limits {
        record_count,
        is_strict: mode == RECORD_LIMIT,
        range_count: match request.batch_size {
            size @ 1.. => size as usize,
            _ => usize::MAX,
        },
        min_bytes: min_bytes.min(max_bytes) as u64,
        max_bytes,
        max_wait: Duration::from_millis(max_wait_ms as u64),
    })
}
