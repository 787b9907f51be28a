//! DescribeTransactions (key 65), version 0. KIP-664.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId as WireProducerId,
    TopicName as WireTopicName,
};

use super::transaction_coordinator::{ask_each, wrong_answer};
use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use crate::text::text;
use corelog_base::model::TransactionalId;
use corelog_coordinator::transaction::{
    DescribedTransaction, TransactionAnswer, TransactionRequest,
};
use corelog_io::random::KeyedSet;

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: DescribeTransactionsRequest,
) -> PendingReply {
    let names = request.transactional_ids;
    // Reject a repeated transactional id. A description can be much larger than its id, so repeats would let a small request cause a huge response.
    let mut seen = KeyedSet::default();
    let refusals: Vec<_> = names
        .iter()
        .map(|name| {
            let denial = context
                .authorize(Operation::Describe, Resource::TransactionalId(name))
                .err();
            denial.or((!seen.insert(name.as_str())).then_some(ResponseError::InvalidRequest))
        })
        .collect();
    drop(seen);
    let asked = names.iter().zip(&refusals);
    let requests = asked
        .filter(|(_, refusal)| refusal.is_none())
        .map(|(name, _)| TransactionRequest::Describe(TransactionalId::new(name)));
    let replies = ask_each(context, requests.collect());
    let context = context.clone();
    Box::pin(async move {
        let mut replies = replies.await.into_iter();
        let mut next_reply = || {
            let reply = replies.next().expect("each id is answered");
            reply.map_err(error_code::of_transaction)
        };
        let states = names.into_iter().zip(refusals).map(|(name, refusal)| {
            let state = match refusal.map_or_else(&mut next_reply, Err) {
                Ok(TransactionAnswer::Described(described)) => describe(&context, &described),
                Ok(other) => wrong_answer(&other),
                Err(error) => TransactionState::default().with_error_code(error.code()),
            };
            state.with_transactional_id(name)
        });
        let response =
            DescribeTransactionsResponse::default().with_transaction_states(states.collect());
        let states = response.transaction_states.iter();
        Ok(Reply::of(&id, &response)?.with_error_codes(states.map(|state| state.error_code)))
    })
}

/// Converts one transaction to its response entry. Deleted topics, and topics that the client may not describe, are left out.
fn describe(context: &ApiContext, described: &DescribedTransaction) -> TransactionState {
    let image = context.image();
    let by_topic = described
        .partitions
        .chunk_by(|left, right| left.topic == right.topic);
    let topics = by_topic.filter_map(|partitions| {
        let name = image.topic_by_id(partitions[0].topic)?.name.as_str();
        if !context.may_quietly(Operation::Describe, Resource::Topic(name)) {
            return None;
        }
        let indexes = partitions.iter().map(|id| id.partition.0);
        let topic = TopicData::default().with_topic(WireTopicName(text(name)));
        Some(topic.with_partitions(indexes.collect()))
    });
    TransactionState::default()
        .with_transaction_state(text(described.state.name()))
        .with_transaction_timeout_ms(described.timeout_ms)
        .with_transaction_start_time_ms(described.started.0)
        .with_producer_id(WireProducerId(described.producer.id.0))
        .with_producer_epoch(described.producer.epoch.0)
        .with_topics(topics.collect())
}
