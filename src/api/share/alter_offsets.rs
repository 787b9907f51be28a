//! AlterShareGroupOffsets (key 91), version 0.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as ResponsePartition,
    AlterShareGroupOffsetsResponseTopic as ResponseTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};

use super::{Failure, admit, ask_coordinator};
use crate::context::ApiContext;
use crate::gate::Operation;
use crate::text::message;
use corelog_base::model::share_state::ShareSnapshot;
use corelog_base::model::{Offset, PartitionIndex, TopicPartition};
use corelog_coordinator::group::ShareRequest;

pub async fn handle(
    context: ApiContext,
    request: AlterShareGroupOffsetsRequest,
    _version: i16,
) -> AlterShareGroupOffsetsResponse {
    let response = AlterShareGroupOffsetsResponse::default();
    match alter(&context, request).await {
        Ok(topics) => response.with_responses(topics),
        Err((error, reason)) => response
            .with_error_code(error.code())
            .with_error_message(message(reason)),
    }
}

async fn alter(
    context: &ApiContext,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, Failure> {
    let group = admit(context, Operation::Read, &request.group_id)?;
    let (mut offsets, mut topics) = (Vec::new(), Vec::new());
    for wanted in request.topics {
        let topic = context.topic_for(Operation::Read, &wanted.topic_name);
        let partitions = wanted.partitions.iter().map(|wanted| {
            let (partition, start) = (
                PartitionIndex(wanted.partition_index),
                Offset(wanted.start_offset),
            );
            let error = match &topic {
                Err(error) => Some(*error),
                Ok(topic) if topic.partition(partition).is_none() => {
                    Some(ResponseError::UnknownTopicOrPartition)
                }
                Ok(_) if !ShareSnapshot::starting_at(start).is_valid() => {
                    Some(ResponseError::InvalidRequest)
                }
                Ok(topic) => {
                    offsets.push((
                        TopicPartition {
                            topic: topic.id,
                            partition,
                        },
                        start,
                    ));
                    None
                }
            };
            ResponsePartition::default()
                .with_partition_index(partition.0)
                .with_error_code(error.map_or(0, |error| error.code()))
        });
        let answered = ResponseTopic::default()
            .with_partitions(partitions.collect())
            .with_topic_name(wanted.topic_name);
        topics.push(answered.with_topic_id(topic.map(|topic| topic.id.0).unwrap_or_default()));
    }
    context.shard.router().ready().await;
    ask_coordinator(context, &group, ShareRequest::AlterOffsets(offsets)).await?;
    Ok(topics)
}
