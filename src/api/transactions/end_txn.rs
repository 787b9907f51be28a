//! EndTxn (key 26), versions 0 to 5. KIP-98, and KIP-890 (an epoch bump, from version 5 on).
//!
//! The response is sent once the decision to commit or abort is replicated in `__transaction_state`. The transaction markers are written later.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId as WireProducerId};

use super::producer_client::{ProducerClient, refused_commit};
use super::transaction_coordinator::{ask_for_producer, code_for, producer};
use crate::context::ApiContext;
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::model::{TransactionFlow, TransactionOutcome, TransactionalId};
use corelog_coordinator::transaction::TransactionRequest;

const PRODUCER_FENCED_FROM: i16 = 2;
const EPOCH_BUMP_FROM: i16 = 5;

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    client: ProducerClient,
    request: EndTxnRequest,
) -> PendingReply {
    let transactional_id = TransactionalId::new(&request.transactional_id);
    let producer = producer(request.producer_id, request.producer_epoch);
    let outcome = if request.committed {
        TransactionOutcome::Commit
    } else {
        TransactionOutcome::Abort
    };
    let flow = if id.version >= EPOCH_BUMP_FROM {
        TransactionFlow::V2
    } else {
        TransactionFlow::Classic
    };
    let next = ask_for_producer(context, move |unused_id| TransactionRequest::End {
        id: transactional_id.clone(),
        producer,
        outcome,
        flow,
        unused_id,
    });
    Box::pin(async move {
        let response = EndTxnResponse::default();
        let response = match next.await {
            Ok(next) if flow == TransactionFlow::V2 => response
                .with_producer_id(WireProducerId(next.id.0))
                .with_producer_epoch(next.epoch.0),
            Ok(_) => response,
            Err(error) => {
                let error = client.recoverable(match error {
                    ResponseError::TransactionAbortable => refused_commit(flow),
                    other => other,
                });
                response.with_error_code(code_for(error, id.version >= PRODUCER_FENCED_FROM))
            }
        };
        Ok(Reply::of(&id, &response)?.with_error_codes([response.error_code]))
    })
}
