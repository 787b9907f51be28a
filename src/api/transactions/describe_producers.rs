//! DescribeProducers (key 61), version 0. KIP-664.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::describe_producers_request::DescribeProducersRequest;
use kafka_protocol::messages::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::context::ApiContext;
use crate::gate::Operation;
use crate::owners::Questions;
use crate::reply::{PendingReply, Reply, RequestId};
use corelog_base::model::PartitionIndex;
use corelog_shard::command::Command;
use corelog_storage::producers::producer_state::ActiveProducer;

pub fn dispatch(
    context: &ApiContext,
    id: RequestId,
    request: DescribeProducersRequest,
) -> PendingReply {
    let mut questions = Questions::default();
    let mut topics = Vec::with_capacity(request.topics.len());
    // Answer a repeated partition once. It may have thousands of producers, so repeats would let a small request cause a huge response.
    let mut seen: BTreeMap<TopicName, BTreeSet<i32>> = BTreeMap::new();
    for mut topic in request.topics {
        let seen = seen.entry(topic.name.clone()).or_default();
        topic.partition_indexes.retain(|index| seen.insert(*index));
        let found = context.topic_for(Operation::Read, &topic.name);
        for index in &topic.partition_indexes {
            questions.add_if_allowed(context, &found, PartitionIndex(*index), Ok);
        }
        topics.push((topic.name, topic.partition_indexes));
    }
    let answers = questions.ask(|owner, items| {
        context
            .shard
            .call(owner, |reply| Command::Producers(items, reply))
    });
    Box::pin(async move {
        let mut answers = answers.collect().await;
        let mut codes = Vec::new();
        let topics = topics.into_iter().map(|(name, partitions)| {
            let partitions = partitions.iter().zip(&mut answers).map(|(index, answer)| {
                let response = PartitionResponse::default().with_partition_index(*index);
                match answer {
                    Ok(producers) => response
                        .with_active_producers(producers.iter().map(producer_state).collect()),
                    Err(error) => {
                        codes.push(error.code());
                        let message = Some(StrBytes::from_string(error.to_string()));
                        response
                            .with_error_code(error.code())
                            .with_error_message(message)
                    }
                }
            });
            TopicResponse::default()
                .with_name(name)
                .with_partitions(partitions.collect())
        });
        let response = DescribeProducersResponse::default().with_topics(topics.collect());
        Ok(Reply::of(&id, &response)?.with_error_codes(codes))
    })
}

fn producer_state(producer: &ActiveProducer) -> ProducerState {
    ProducerState::default()
        .with_producer_id(producer.producer_id.0.into())
        .with_producer_epoch(producer.epoch.0.into())
        .with_last_sequence(producer.last_sequence.0)
        .with_last_timestamp(producer.last_timestamp.0)
        .with_coordinator_epoch(producer.coordinator_epoch.0)
        .with_current_txn_start_offset(producer.transaction_start.map_or(-1, |offset| offset.0))
}
