//! A topic with one partition that a single step creates, writes and deletes, so that the other checks need not know of its faults.

use corelog_base::record::encode::BatchBuilder;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, ProduceRequest, TransactionalId,
};

use super::Scenario;
use crate::admin::{text, topic_name};
use crate::copies::load::{Load, think};

impl Scenario {
    pub(super) fn create_side_topic(
        &mut self,
        name: &'static str,
        replication_factor: i16,
        configs: &[(&str, &str)],
    ) -> Option<()> {
        let configs = configs.iter().map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        });
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(1)
            .with_replication_factor(replication_factor)
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let created = self.spawn(move |load| async move {
            while load.image().topic(name).is_none() {
                load.any_broker().ask(7, &request).await;
                think(200).await;
            }
        });
        self.finish("a topic is created", vec![created])?;
        self.heal()
    }

    pub(super) fn delete_side_topic(&mut self, name: &'static str) -> Option<()> {
        let deleted = self.spawn(move |load| async move {
            let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]);
            while load.image().topic(name).is_some() {
                load.any_broker().ask(5, &request).await;
                think(200).await;
            }
        });
        self.finish("a topic is deleted", vec![deleted])
    }
}

/// Retries until the batch is acknowledged, and returns its offset.
pub async fn produce(
    load: &Load,
    topic: &str,
    transactional_id: Option<TransactionalId>,
    batch: BatchBuilder,
) -> i64 {
    let request = request(topic, &batch).with_transactional_id(transactional_id);
    loop {
        if let Some((mut connection, _)) = load.find_leader(topic).await
            && let Some(response) = connection.ask(9, &request).await
            && let answer = &response.responses[0].partition_responses[0]
            && answer.error_code == 0
        {
            return answer.base_offset;
        }
    }
}

/// A request with `acks=all`.
pub fn request(topic: &str, batch: &BatchBuilder) -> ProduceRequest {
    let data = TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(vec![
            PartitionProduceData::default().with_records(Some(batch.build().into())),
        ]);
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(3_000)
        .with_topic_data(vec![data])
}
