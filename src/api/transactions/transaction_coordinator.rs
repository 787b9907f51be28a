//! Routes requests to the coordinator of their transactional id, and holds the helpers that the transaction APIs share.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProducerId as WireProducerId;

use crate::admin_context::AdminContext;
use crate::context::ApiContext;
use crate::coordinator_calls::{ask_items, items_of_all};
use crate::error_code;
use corelog_base::model::internal_topic::TRANSACTION_STATE_TOPIC;
use corelog_base::model::{ProducerEpoch, ProducerId};
use corelog_controller::ControllerCommand;
use corelog_coordinator::transaction::{
    Producer, TransactionAnswer, TransactionError, TransactionRequest,
};
use corelog_shard::command::{Command, TransactionItem, TransactionReply};

/// Sends the request to the coordinator of its transactional id. It is sent during this call, not when the returned future is first polled.
pub fn ask(
    context: &ApiContext,
    request: TransactionRequest,
) -> impl Future<Output = TransactionReply> + use<> {
    let replies = ask_each(context, vec![request]);
    async move { replies.await.remove(0) }
}

/// Like `ask`, for several requests. The replies are in request order.
pub fn ask_each(
    context: &ApiContext,
    requests: Vec<TransactionRequest>,
) -> impl Future<Output = Vec<TransactionReply>> + use<> {
    let image = context.image();
    let topic = image.topic(TRANSACTION_STATE_TOPIC);
    let items = requests.into_iter().map(|request| {
        let partition = topic?.coordinator_partition(request.id()?.as_str());
        Some(TransactionItem { partition, request })
    });
    ask_coordinators(context, items.collect())
}

/// Lists the transactional ids of all transaction coordinators on this broker.
pub fn list(context: &ApiContext) -> impl Future<Output = Vec<TransactionReply>> + use<> {
    let items = items_of_all(context, TRANSACTION_STATE_TOPIC, &TransactionRequest::List);
    ask_coordinators(context, items)
}

fn ask_coordinators(
    context: &ApiContext,
    items: Vec<Option<TransactionItem>>,
) -> impl Future<Output = Vec<TransactionReply>> + use<> {
    let absent = TransactionError::NotCoordinator;
    ask_items(context, items, absent, Command::Transactions)
}

/// Asks the coordinator for the producer's next id and epoch, by sending `request(None)`. If the coordinator needs a new producer id, this
/// allocates one from the controller and sends `request(Some(id))`.
pub fn ask_for_producer<R: Fn(Option<ProducerId>) -> TransactionRequest>(
    context: &ApiContext,
    request: R,
) -> impl Future<Output = Result<Producer, ResponseError>> + use<R> {
    let (context, first) = (context.clone(), ask(context, request(None)));
    async move {
        let mut reply = first.await;
        if reply == Ok(TransactionAnswer::NeedsProducerId) {
            let unused_id = allocate_producer_id(&context).await?;
            reply = ask(&context, request(Some(unused_id))).await;
        }
        // Only a commit gets this error, when its transaction has lost batches and was aborted.
        if reply == Err(TransactionError::NotInTransaction) {
            return Err(ResponseError::TransactionAbortable);
        }
        match reply.map_err(error_code::of_transaction)? {
            TransactionAnswer::Producer(producer) => Ok(producer),
            other => wrong_answer(&other),
        }
    }
}

pub async fn allocate_producer_id(
    context: &impl AdminContext,
) -> Result<ProducerId, ResponseError> {
    let command = |reply| ControllerCommand::AllocateProducerId { reply };
    match context.controller().ask(command).await {
        Ok(allocated) => allocated.map_err(|error| error_code::of_producer_id(&error)),
        Err(_gone) => Err(ResponseError::CoordinatorLoadInProgress),
    }
}

pub fn producer(id: WireProducerId, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id.0),
        epoch: ProducerEpoch(epoch),
    }
}

/// The wire code of `error`. PRODUCER_FENCED becomes INVALID_PRODUCER_EPOCH for request versions before KIP-588, which do not know it.
pub fn code_for(error: ResponseError, knows_producer_fenced: bool) -> i16 {
    match error {
        ResponseError::ProducerFenced if !knows_producer_fenced => {
            ResponseError::InvalidProducerEpoch.code()
        }
        _ => error.code(),
    }
}

pub fn wrong_answer(answer: &TransactionAnswer) -> ! {
    unreachable!("the coordinator's answer does not match the request: {answer:?}")
}
