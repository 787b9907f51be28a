//! WriteTxnMarkers (key 27), version 1. KIP-664.
//!
//! Operators use this API to abort a hanging transaction. Corelog's transaction coordinators send their markers over the peer listener instead.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WriteTxnMarkersRequest,
};
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
};

use crate::context::ApiContext;
use crate::owners::Questions;
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::model::{
    CoordinatorEpoch, Marker, PartitionIndex, ProducerEpoch, ProducerId, TransactionFlow,
    TransactionOutcome,
};
use corelog_shard::command::{Command, MarkerItem, MarkerSender};

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: WriteTxnMarkersRequest,
) -> PendingReply {
    let context = context.clone();
    Box::pin(async move {
        let codes = write(&context, &request).await;
        let mut next_codes = codes.iter().copied();
        let markers = request.markers.into_iter();
        let markers = markers.map(|asked| result_of(asked, &mut next_codes));
        let response = WriteTxnMarkersResponse::default().with_markers(markers.collect());
        let errors: Vec<_> = codes.into_iter().filter(|code| *code != 0).collect();
        Ok(Reply::of(&id, &response)?.with_error_codes(errors))
    })
}

/// Returns an error code for each partition of the request. If a coordinator tracks a transaction, it aborts all of it instead.
async fn write(context: &ApiContext, request: &WriteTxnMarkersRequest) -> Vec<i16> {
    let shard = &context.shard;
    let tracked = questions(context, request, &[])
        .ask(|owner, items| shard.call(owner, |reply| Command::AbortIfTracked(items, reply)));
    let tracked: Vec<_> = tracked.collect().await.collect();
    let written = questions(context, request, &tracked)
        .ask(|owner, items| shard.call(owner, |reply| Command::WriteMarkers(items, reply)));
    let results = written.collect().await.zip(tracked);
    let codes = results.map(|(written, tracked)| match (written, tracked) {
        (Ok(_), _) | (_, Ok(true)) => 0,
        (_, Err(error)) | (Err(error), _) => error.code(),
    });
    codes.collect()
}

/// One marker for each partition of the request, except those that `tracked` has settled.
fn questions(
    context: &ApiContext,
    request: &WriteTxnMarkersRequest,
    tracked: &[Result<bool, ResponseError>],
) -> Questions<MarkerItem> {
    let (mut questions, mut tracked) = (Questions::default(), tracked.iter());
    for asked in &request.markers {
        let marker = marker_of(asked);
        for topic in &asked.topics {
            let found = context.topic(&topic.name);
            for index in &topic.partition_indexes {
                let is_settled = tracked.next().is_some_and(|it| !matches!(it, Ok(false)));
                let item = |partition| {
                    if is_settled {
                        return Err(ResponseError::OperationNotAttempted);
                    }
                    Ok(MarkerItem {
                        partition,
                        marker: marker?,
                        flow: TransactionFlow::Classic,
                        sender: MarkerSender::Operator,
                    })
                };
                questions.add(context, found.as_deref(), PartitionIndex(*index), item);
            }
        }
    }
    questions
}

fn marker_of(asked: &WritableTxnMarker) -> Result<Marker, ResponseError> {
    if asked.producer_id.0 < 0 || asked.producer_epoch < 0 {
        return Err(ResponseError::InvalidRequest);
    }
    Ok(Marker {
        producer_id: ProducerId(asked.producer_id.0),
        producer_epoch: ProducerEpoch(asked.producer_epoch),
        coordinator_epoch: CoordinatorEpoch(asked.coordinator_epoch),
        outcome: if asked.transaction_result {
            TransactionOutcome::Commit
        } else {
            TransactionOutcome::Abort
        },
    })
}

/// Builds the response entry for one marker, consuming one error code from `codes` for each of its partitions.
fn result_of(
    asked: WritableTxnMarker,
    codes: &mut impl Iterator<Item = i16>,
) -> WritableTxnMarkerResult {
    let topics = asked.topics.into_iter().map(|topic| {
        let partitions = topic.partition_indexes.into_iter().zip(&mut *codes);
        let partitions = partitions.map(|(index, code)| {
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(code)
        });
        WritableTxnMarkerTopicResult::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    WritableTxnMarkerResult::default()
        .with_producer_id(asked.producer_id)
        .with_topics(topics.collect())
}
