//! TxnOffsetCommit (key 28), versions 0 to 5. KIP-320 (leader epochs, from version 2 on), KIP-447 (the consumer's member id and generation,
//! from 3 on), KIP-890 (TRANSACTION_ABORTABLE from 4 on; from 5 on no AddOffsetsToTxn precedes the request).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use super::producer_client::ProducerClient;
use crate::context::ApiContext;
use crate::error_code;
use crate::gate::{Gate, Operation, Resource};
use crate::groups::group_coordinator::{ask, instance, wrong_answer};
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::model::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, TransactionFlow,
    TransactionalId,
};
use corelog_coordinator::group::{
    CommitRequest, Generation, GroupAnswer, GroupError, GroupId, GroupRequest, MemberId,
    OffsetToCommit, OffsetTransaction,
};
use corelog_metadata::MetadataImage;
use corelog_shard::command::GroupReply;

const ABORTABLE_FROM: i16 = 4;
const V2_FLOW_FROM: i16 = 5;

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    client: ProducerClient,
    request: TxnOffsetCommitRequest,
) -> PendingReply {
    let (mut response, offsets) = split_commit(context, &context.shard.committed_image(), &request);
    let answer = (!offsets.is_empty()).then(|| {
        let commit = commit_of(&request, offsets, id.version);
        ask(context, &commit.group.clone(), GroupRequest::Commit(commit))
    });
    Box::pin(async move {
        if let Some(answer) = answer {
            fill(&mut response, answer.await, client, id.version);
        }
        let codes = codes(&response);
        Ok(Reply::of(&id, &response)?.with_error_codes(codes))
    })
}

/// Checks each partition of the request. Returns a response in which denied and unknown partitions already have their error code, and the
/// offsets of the remaining partitions, to send to the group coordinator.
fn split_commit(
    gate: &impl Gate,
    image: &MetadataImage,
    request: &TxnOffsetCommitRequest,
) -> (TxnOffsetCommitResponse, Vec<OffsetToCommit>) {
    let (mut response, mut offsets) = (TxnOffsetCommitResponse::default(), Vec::new());
    for asked_topic in &request.topics {
        let denial = gate
            .authorize(Operation::Read, Resource::Topic(&asked_topic.name))
            .err();
        let found = image.topic(&asked_topic.name).filter(|_| denial.is_none());
        let mut results =
            TxnOffsetCommitResponseTopic::default().with_name(asked_topic.name.clone());
        for asked in &asked_topic.partitions {
            let partition = PartitionIndex(asked.partition_index);
            let mut result =
                TxnOffsetCommitResponsePartition::default().with_partition_index(partition.0);
            match found.filter(|topic| topic.partition(partition).is_some()) {
                None => {
                    result.error_code = denial
                        .unwrap_or(ResponseError::UnknownTopicOrPartition)
                        .code()
                }
                Some(topic) => offsets.push(OffsetToCommit {
                    topic: topic.name.clone(),
                    topic_id: topic.id,
                    partition,
                    offset: Offset(asked.committed_offset),
                    leader_epoch: LeaderEpoch(asked.committed_leader_epoch),
                    metadata: asked
                        .committed_metadata
                        .as_deref()
                        .unwrap_or_default()
                        .to_owned(),
                }),
            }
            results.partitions.push(result);
        }
        response.topics.push(results);
    }
    (response, offsets)
}

fn commit_of(
    request: &TxnOffsetCommitRequest,
    offsets: Vec<OffsetToCommit>,
    version: i16,
) -> CommitRequest {
    CommitRequest {
        group: GroupId::new(&request.group_id),
        generation: Generation(request.generation_id_or_member_epoch),
        member: MemberId::new(&request.member_id),
        instance: instance(request.group_instance_id.as_ref()),
        retention_ms: None,
        supports_member_epoch: true,
        offsets,
        transaction: Some(OffsetTransaction {
            id: TransactionalId::new(&request.transactional_id),
            producer_id: ProducerId(request.producer_id.0),
            producer_epoch: ProducerEpoch(request.producer_epoch),
            flow: if version >= V2_FLOW_FROM {
                TransactionFlow::V2
            } else {
                TransactionFlow::Classic
            },
        }),
    }
}

/// Copies the coordinator's results into the partitions that have no error yet.
fn fill(
    response: &mut TxnOffsetCommitResponse,
    reply: GroupReply,
    client: ProducerClient,
    version: i16,
) {
    let mut is_over_limit = false;
    let partitions = response
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions);
    for (index, partition) in partitions
        .filter(|partition| partition.error_code == 0)
        .enumerate()
    {
        let result = match &reply {
            Ok(GroupAnswer::Commit(results)) => results[index],
            Ok(other) => wrong_answer(other),
            Err(error) => Err(*error),
        };
        is_over_limit |= result == Err(GroupError::CommitTooLarge);
        partition.error_code = match result {
            Ok(()) => 0,
            // Send TRANSACTION_ABORTABLE: the Java client treats the usual codes for these errors as fatal, and could not abort its transaction.
            Err(GroupError::NotInTransaction | GroupError::CommitTooLarge)
                if version >= ABORTABLE_FROM =>
            {
                client
                    .recoverable(ResponseError::TransactionAbortable)
                    .code()
            }
            Err(error) => client.recoverable(error_code::of_group(error)).code(),
        };
    }
    if is_over_limit {
        tracing::warn!(
            target: "corelog::api::txn_offset_commit",
            "refused a transactional offset commit: it exceeds a limit on offsets or on the memory for groups"
        );
    }
}

fn codes(response: &TxnOffsetCommitResponse) -> Vec<i16> {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.error_code).collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::txn_offset_commit_request::{
        TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    };

    use super::*;
    use crate::admin_context::AdminContext;
    use crate::test_context::{TestContext, read_back, string};

    /// The error codes for partitions 0, 7 and 1 of a topic with two partitions.
    fn answered(reply: GroupReply, version: i16) -> Vec<i16> {
        answered_to(ProducerClient::Other, reply, version)
    }

    fn answered_to(client: ProducerClient, reply: GroupReply, version: i16) -> Vec<i16> {
        let partitions = [0, 7, 1]
            .map(|index| TxnOffsetCommitRequestPartition::default().with_partition_index(index));
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(TopicName(string("t")))
            .with_partitions(partitions.into());
        let request = TxnOffsetCommitRequest::default().with_topics(vec![topic]);
        let context = TestContext::new().with_topic("t", 2);
        let (mut response, offsets) = split_commit(&context, &context.image(), &request);
        assert_eq!(offsets.len(), 2);
        fill(&mut response, reply, client, version);
        codes(&read_back(&response, version))
    }

    #[test]
    fn each_known_partition_gets_the_coordinators_result() {
        for version in 0..=5 {
            let results = vec![Ok(()), Err(GroupError::OffsetMetadataTooLarge)];
            assert_eq!(
                answered(Ok(GroupAnswer::Commit(results)), version),
                [0, 3, 12]
            );
            assert_eq!(
                answered(Err(GroupError::ProducerFenced), version),
                [47, 3, 47]
            );
        }
    }

    #[test]
    fn each_refusal_of_the_transaction_fences_kafka_streams() {
        use GroupError::{CommitTooLarge, NotInTransaction, WrongProducerId};
        for version in 0..=5 {
            for error in [CommitTooLarge, NotInTransaction, WrongProducerId] {
                assert_eq!(
                    answered_to(ProducerClient::Streams, Err(error), version),
                    [47, 3, 47]
                );
            }
        }
    }

    #[test]
    fn a_commit_over_a_limit_is_abortable_for_clients_that_know_the_code() {
        assert_eq!(answered(Err(GroupError::CommitTooLarge), 3), [28, 3, 28]);
        assert_eq!(answered(Err(GroupError::CommitTooLarge), 4), [120, 3, 120]);
    }

    #[test]
    fn a_commit_outside_a_transaction_is_abortable_for_clients_that_know_the_code() {
        assert_eq!(answered(Err(GroupError::NotInTransaction), 3), [48, 3, 48]);
        assert_eq!(
            answered(Err(GroupError::NotInTransaction), 4),
            [120, 3, 120]
        );
    }
}
