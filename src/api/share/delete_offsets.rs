//! DeleteShareGroupOffsets (key 92), version 0.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as ResponseTopic;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

use super::{Failure, admit, ask_coordinator, wrong_share_answer};
use crate::context::ApiContext;
use crate::gate::Operation;
use crate::text::message;
use corelog_coordinator::group::{ShareAnswer, ShareRequest};

pub async fn handle(
    context: ApiContext,
    request: DeleteShareGroupOffsetsRequest,
    _version: i16,
) -> DeleteShareGroupOffsetsResponse {
    let response = DeleteShareGroupOffsetsResponse::default();
    match delete(&context, request).await {
        Ok(topics) => response.with_responses(topics),
        Err((error, reason)) => response
            .with_error_code(error.code())
            .with_error_message(message(reason)),
    }
}

async fn delete(
    context: &ApiContext,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, Failure> {
    let group = admit(context, Operation::Delete, &request.group_id)?;
    let find = |name: &str| {
        context
            .topic_for(Operation::Read, name)
            .map(|topic| topic.id)
    };
    let ids: Vec<_> = request
        .topics
        .iter()
        .map(|topic| find(&topic.topic_name))
        .collect();
    context.shard.router().ready().await;
    let deletion = ShareRequest::DeleteOffsets(ids.iter().flatten().copied().collect());
    let mut were_known = match ask_coordinator(context, &group, deletion).await? {
        ShareAnswer::DeleteOffsets(were_known) => were_known.into_iter(),
        other => wrong_share_answer(other),
    };
    let topics = request.topics.into_iter().zip(ids).map(|(topic, id)| {
        let answered = ResponseTopic::default().with_topic_name(topic.topic_name);
        match id {
            Ok(id) if were_known.next() == Some(true) => answered.with_topic_id(id.0),
            Ok(_) => answered
                .with_error_code(ResponseError::UnknownTopicOrPartition.code())
                .with_error_message(message("There is no offset information to delete.")),
            Err(error) => answered.with_error_code(error.code()),
        }
    });
    Ok(topics.collect())
}
