//! AddPartitionsToTxn (key 24), versions 0 to 3. KIP-98. Kafka's later versions are for requests between brokers, for which Corelog uses
//! its own protocol on the peer listener.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::producer_client::ProducerClient;
use super::transaction_coordinator::{ask, code_for, producer};
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::Operation;
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::model::internal_topic::is_internal;
use corelog_base::model::{PartitionIndex, TopicPartition, TransactionFlow, TransactionalId};
use corelog_coordinator::transaction::TransactionRequest;

const PRODUCER_FENCED_FROM: i16 = 2;

/// All partitions are added, or none. If one is refused, the others get OPERATION_NOT_ATTEMPTED.
pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    client: ProducerClient,
    request: AddPartitionsToTxnRequest,
) -> PendingReply {
    let topics = request.v3_and_below_topics;
    let found: Vec<_> = topics
        .iter()
        .flat_map(|topic| find_partitions(context, topic))
        .collect();
    let all_found: Result<Vec<_>, _> = found.iter().copied().collect();
    let asked = all_found.ok().map(|partitions| {
        let add = TransactionRequest::Add {
            id: TransactionalId::new(&request.v3_and_below_transactional_id),
            producer: producer(
                request.v3_and_below_producer_id,
                request.v3_and_below_producer_epoch,
            ),
            partitions,
            flow: TransactionFlow::Classic,
        };
        ask(context, add)
    });
    Box::pin(async move {
        let common = match asked {
            Some(reply) => reply.await.err().map(error_code::of_transaction),
            None => Some(ResponseError::OperationNotAttempted),
        };
        let codes = found.iter().map(|found| {
            let error = found.err().or(common);
            error.map_or(0, |error| {
                code_for(
                    client.recoverable(error),
                    id.version >= PRODUCER_FENCED_FROM,
                )
            })
        });
        let response = respond(topics, codes.clone());
        Ok(Reply::of(&id, &response)?.with_error_codes(codes))
    })
}

fn find_partitions<'a>(
    context: &ApiContext,
    named: &'a AddPartitionsToTxnTopic,
) -> impl Iterator<Item = Result<TopicPartition, ResponseError>> + use<'a> {
    let topic = match context.topic_for(Operation::Write, &named.name) {
        // Reject internal topics with the same code as Kafka. A client cannot write to them, and uses AddOffsetsToTxn for `__consumer_offsets`.
        _ if is_internal(&named.name) => Err(ResponseError::TopicAuthorizationFailed),
        found => found,
    };
    named.partitions.iter().map(move |&index| {
        let topic = topic.as_ref().map_err(|error| *error)?;
        let partition = PartitionIndex(index);
        let found = topic.partition(partition).map(|_| TopicPartition {
            topic: topic.id,
            partition,
        });
        found.ok_or(ResponseError::UnknownTopicOrPartition)
    })
}

/// Builds the response. `codes` has one error code for each partition of `topics`, in order.
fn respond(
    topics: Vec<AddPartitionsToTxnTopic>,
    mut codes: impl Iterator<Item = i16>,
) -> AddPartitionsToTxnResponse {
    let results = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut codes);
        let partitions = partitions.map(|(&index, code)| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code)
        });
        AddPartitionsToTxnTopicResult::default()
            .with_results_by_partition(partitions.collect())
            .with_name(topic.name)
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results.collect())
}
