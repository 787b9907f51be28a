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
use corelog_metadata::ClusterLevel;
use corelog_shard::command::{Command, MarkerItem, MarkerSender};

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: WriteTxnMarkersRequest,
) -> PendingReply {
    let mut questions = Questions::default();
    for asked in &request.markers {
        let marker = marker_of(context, asked);
        for topic in &asked.topics {
            let found = context.topic(&topic.name);
            for index in &topic.partition_indexes {
                let item = |partition| {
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
    let answers = questions.ask(|owner, items| {
        context
            .shard
            .call(owner, |reply| Command::WriteMarkers(items, reply))
    });
    Box::pin(async move {
        let codes: Vec<_> = answers
            .collect()
            .await
            .map(|answer| answer.map_or_else(|error| error.code(), |_| 0))
            .collect();
        let mut next_codes = codes.iter().copied();
        let markers = request.markers.into_iter();
        let markers = markers.map(|asked| result_of(asked, &mut next_codes));
        let response = WriteTxnMarkersResponse::default().with_markers(markers.collect());
        let errors: Vec<_> = codes.into_iter().filter(|code| *code != 0).collect();
        Ok(Reply::of(&id, &response)?.with_error_codes(errors))
    })
}

fn marker_of(context: &ApiContext, asked: &WritableTxnMarker) -> Result<Marker, ResponseError> {
    let level = context.shard.newest_image().level();
    if !level.allows(ClusterLevel::Security) {
        return Err(ResponseError::UnsupportedForMessageFormat);
    }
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
