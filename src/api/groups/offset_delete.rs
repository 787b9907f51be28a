//! OffsetDelete (key 47), version 0. KIP-496.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::TopicName as WireTopicName;
use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequest;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};

use super::group_coordinator::{ask, code_of, wrong_answer};
use crate::context::ApiContext;
use crate::gate::{Gate, Operation, Resource};
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::model::PartitionIndex;
use corelog_coordinator::group::{
    DeleteOffsetsRequest, GroupAnswer, GroupError, GroupId, GroupRequest,
};

/// One topic of the request. A partition has an error if it was rejected here, and otherwise went to the coordinator.
struct TopicSlots {
    name: WireTopicName,
    partitions: Vec<(i32, Option<ResponseError>)>,
}

pub fn dispatch(context: &ApiContext, id: RequestId, request: OffsetDeleteRequest) -> PendingReply {
    let group = GroupId::new(&request.group_id);
    let image = context.shard.committed_image();
    let mut partitions = Vec::new();
    let topics = request.topics.into_iter().map(|topic| {
        let known = context
            .authorize(Operation::Read, Resource::Topic(&topic.name))
            .and_then(|()| {
                image
                    .topic(&topic.name)
                    .ok_or(ResponseError::UnknownTopicOrPartition)
            });
        let refusal = |index: i32| match known {
            Ok(known) if usize::try_from(index).is_ok_and(|at| at < known.partitions.len()) => None,
            Ok(_) => Some(ResponseError::UnknownTopicOrPartition),
            Err(error) => Some(error),
        };
        let indexes = topic.partitions.iter().map(|asked| asked.partition_index);
        let slots: Vec<_> = indexes.map(|index| (index, refusal(index))).collect();
        partitions.extend(known.map(|known| {
            let accepted = slots.iter().filter(|(_, refusal)| refusal.is_none());
            let indexes = accepted.map(|(index, _)| PartitionIndex(*index));
            (known.name.clone(), indexes.collect())
        }));
        TopicSlots {
            name: topic.name,
            partitions: slots,
        }
    });
    let topics: Vec<TopicSlots> = topics.collect();
    let delete = DeleteOffsetsRequest {
        group: group.clone(),
        partitions,
    };
    let answer = ask(context, &group, GroupRequest::DeleteOffsets(delete));
    Box::pin(async move {
        let result = match answer.await {
            Ok(GroupAnswer::DeleteOffsets(result)) => result,
            Ok(other) => wrong_answer(&other),
            Err(error) => Err(error),
        };
        // Old clients commit with an empty group id, so such a group can exist and have offsets.
        let result = result.map_err(|error| match error {
            GroupError::GroupNotFound if group.as_str().is_empty() => GroupError::InvalidGroupId,
            error => error,
        });
        let response = respond(topics, result);
        let places = response.topics.iter().flat_map(|topic| &topic.partitions);
        let codes: Vec<i16> = places.map(|it| it.error_code).collect();
        Ok(Reply::of(&id, &response)?
            .with_error_codes([response.error_code])
            .with_error_codes(codes))
    })
}

fn respond(
    topics: Vec<TopicSlots>,
    result: Result<Vec<Result<(), GroupError>>, GroupError>,
) -> OffsetDeleteResponse {
    let mut answers = match result {
        Ok(answers) => answers.into_iter(),
        Err(error) => return OffsetDeleteResponse::default().with_error_code(code_of(error)),
    };
    let topics = topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|(index, refusal)| {
            let code = match refusal {
                Some(error) => error.code(),
                None => {
                    let answer = answers.next().expect("each partition is answered");
                    answer.map_or_else(code_of, |()| 0)
                }
            };
            OffsetDeleteResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(code)
        });
        OffsetDeleteResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_context::{read_back, string};

    fn places(name: &str, indexes: &[i32], is_known: bool) -> TopicSlots {
        let refusal = (!is_known).then_some(ResponseError::UnknownTopicOrPartition);
        TopicSlots {
            name: WireTopicName(string(name)),
            partitions: indexes.iter().map(|index| (*index, refusal)).collect(),
        }
    }

    #[test]
    fn each_partition_has_its_answer_and_unknown_topics_are_refused() {
        let topics = vec![places("gone", &[0], false), places("t", &[0, 1], true)];
        let result = Ok(vec![Ok(()), Err(GroupError::SubscribedToTopic)]);
        let response = read_back(&respond(topics, result), 0);
        let codes: Vec<i16> = response
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|it| it.error_code))
            .collect();
        assert_eq!((response.error_code, codes), (0, vec![3, 0, 86]));
    }

    #[test]
    fn a_group_error_is_returned_without_partition_results() {
        let topics = vec![places("t", &[0], true)];
        let response = read_back(&respond(topics, Err(GroupError::GroupNotFound)), 0);
        assert_eq!((response.error_code, response.topics.len()), (69, 0));
    }
}
