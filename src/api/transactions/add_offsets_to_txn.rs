//! AddOffsetsToTxn (key 25), versions 0 to 4. KIP-98. It adds the group's partition of `__consumer_offsets` to the transaction.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::producer_client::ProducerClient;
use super::transaction_coordinator::{ask, code_for, producer};
use crate::context::ApiContext;
use crate::{error_code, internal_topics};
use corelog_base::model::internal_topic::OFFSETS_TOPIC;
use corelog_base::model::{TransactionFlow, TransactionalId};
use corelog_coordinator::transaction::TransactionRequest;

const PRODUCER_FENCED_FROM: i16 = 2;
const ABORTABLE_FROM: i16 = 4;

pub async fn handle(
    context: ApiContext,
    client: ProducerClient,
    request: AddOffsetsToTxnRequest,
    version: i16,
) -> AddOffsetsToTxnResponse {
    let error = add(&context, &request).await.err();
    let code = error.map_or(0, |error| match client.recoverable(error) {
        // Send TRANSACTION_ABORTABLE instead: the Java client treats POLICY_VIOLATION as fatal here, and could not abort its transaction.
        ResponseError::PolicyViolation if version >= ABORTABLE_FROM => {
            ResponseError::TransactionAbortable.code()
        }
        error => code_for(error, version >= PRODUCER_FENCED_FROM),
    });
    AddOffsetsToTxnResponse::default().with_error_code(code)
}

async fn add(context: &ApiContext, request: &AddOffsetsToTxnRequest) -> Result<(), ResponseError> {
    // Create `__consumer_offsets` if it is missing, because a producer may send offsets before any consumer has sent FindCoordinator.
    let offsets_topic = internal_topics::ensure(context, OFFSETS_TOPIC).await?;
    let add = TransactionRequest::Add {
        id: TransactionalId::new(&request.transactional_id),
        producer: producer(request.producer_id, request.producer_epoch),
        partitions: vec![offsets_topic.coordinator_partition(&request.group_id)],
        flow: TransactionFlow::Classic,
    };
    let reply = ask(context, add).await;
    reply.map(drop).map_err(error_code::of_transaction)
}
