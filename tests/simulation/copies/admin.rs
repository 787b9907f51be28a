//! The operator creates the topics, deletes records, moves leaders, changes configs, and creates and deletes an extra topic.

use std::rc::Rc;

use corelog_base::config::ThrottleSide;
use corelog_io::random::up_to;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest,
};

use super::load::{Load, Topic, think};
use crate::admin::{text, topic_name};

pub async fn create_topics(load: Rc<Load>) {
    let topics = Topic::ALL.map(|topic| {
        let own = match topic {
            Topic::Kept => ("segment.bytes", "1048576"),
            Topic::Deleting => ("retention.ms", ["-1", "2000"][up_to(1) as usize]),
            Topic::Compacted => ("cleanup.policy", "compact"),
        };
        let settings = [
            own,
            ("segment.ms", ["500", "3000"][up_to(1) as usize]),
            ("segment.jitter.ms", ["0", "400"][up_to(1) as usize]),
            // The broker stores batches uncompressed whatever the producer's codec, so the checks know the stored bytes.
            ("compression.type", "uncompressed"),
        ]
        .map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        });
        let broker_count = load.image().nodes().brokers().count() as i16;
        let factor = [
            -1,
            -1,
            -1,
            -1,
            if load.allows_min_isr_1 { 2 } else { 3 },
            broker_count,
        ][up_to(5) as usize];
        new_topic(topic.name())
            .with_replication_factor(factor.min(broker_count))
            .with_configs(settings.into())
    });
    create(&load, topics.into()).await;
}

/// Creates a topic with the default configs.
pub async fn create_plain_topic(load: &Load, name: &str) {
    create(load, vec![new_topic(name)]).await;
}

async fn create(load: &Load, topics: Vec<CreatableTopic>) {
    let request = CreateTopicsRequest::default().with_topics(topics);
    let response = load.any_broker().ask(7, &request).await;
    assert!(
        response.is_some_and(|it| it.topics.iter().all(|it| it.error_code == 0)),
        "a sound cluster makes topics"
    );
}

pub async fn run(load: Rc<Load>) {
    while !load.is_over.get() {
        let is_done = step(&load).await == Some(0);
        load.counts.borrow_mut().admin += u64::from(is_done);
        think(1_000).await;
    }
}

/// One attempt to set a config of the topic, or with `None` of all brokers. Returns the error code.
pub async fn set_config(
    load: &Load,
    topic: Option<Topic>,
    name: &'static str,
    value: &'static str,
) -> Option<i16> {
    set_config_of(load, topic.map(Topic::name), name, value).await
}

/// The same for a topic of any name.
pub async fn set_config_of(
    load: &Load,
    topic: Option<&str>,
    name: &str,
    value: &str,
) -> Option<i16> {
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(if topic.is_some() { 2 } else { 4 })
        .with_resource_name(text(topic.unwrap_or_default()))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    Some(load.any_broker().ask(1, &request).await?.responses[0].error_code)
}

/// Retries `set_config` until it succeeds.
pub async fn insist_on_config(
    load: &Load,
    topic: Option<Topic>,
    name: &'static str,
    value: &'static str,
) {
    while set_config(load, topic, name, value).await != Some(0) {
        think(200).await;
    }
}

/// Sends one random admin request, and returns its error code.
async fn step(load: &Load) -> Option<i16> {
    if up_to(3) == 0 {
        return change_throttle(load).await;
    }
    if up_to(7) == 0 {
        let policy = ["delete", "compact", "compact"][up_to(2) as usize];
        return set_config(load, Some(Topic::Compacted), "cleanup.policy", policy).await;
    }
    let mut connection = load.any_broker();
    Some(match up_to(9) {
        0 => {
            connection
                .ask(
                    7,
                    &CreateTopicsRequest::default().with_topics(vec![new_topic("side")]),
                )
                .await?
                .topics[0]
                .error_code
        }
        1 => {
            connection
                .ask(
                    5,
                    &DeleteTopicsRequest::default().with_topic_names(vec![topic_name("side")]),
                )
                .await?
                .responses[0]
                .error_code
        }
        2 => {
            let setting = AlterableConfig::default()
                .with_name(text("min.insync.replicas"))
                .with_value(Some(
                    (3 - up_to(1 + u64::from(load.allows_min_isr_1)))
                        .to_string()
                        .into(),
                ));
            let resource = AlterConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(text(Topic::ALL[up_to(2) as usize].name()))
                .with_configs(vec![setting]);
            connection
                .ask(
                    1,
                    &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]),
                )
                .await?
                .responses[0]
                .error_code
        }
        3..6 => {
            connection
                .ask(
                    2,
                    &ElectLeadersRequest::default().with_topic_partitions(None),
                )
                .await?
                .error_code
        }
        _ => delete_records(load).await?,
    })
}

/// The rates are well above the load, so that every follower still catches up.
async fn change_throttle(load: &Load) -> Option<i16> {
    let side = [ThrottleSide::Leader, ThrottleSide::Follower][up_to(1) as usize];
    if up_to(1) == 0 {
        let rate = ["1500000", "5000000"][up_to(1) as usize];
        return set_config(load, None, side.rate_config(), rate).await;
    }
    let (topic, replicas) = (
        Topic::ALL[up_to(2) as usize],
        ["*", "*", ""][up_to(2) as usize],
    );
    set_config(load, Some(topic), side.replicas_config(), replicas).await
}

async fn delete_records(load: &Load) -> Option<i16> {
    let (mut connection, _) = load.find_leader(Topic::Deleting.name()).await?;
    let (history, era) = (load.history(Topic::Deleting), load.era.get());
    let offset = (history.borrow().end() - up_to(30) as i64).max(0);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(Topic::Deleting.name()))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
    let response = connection
        .ask(2, &DeleteRecordsRequest::default().with_topics(vec![topic]))
        .await
        .filter(|_| era == load.era.get())?;
    let (answer, mut history) = (&response.topics[0].partitions[0], history.borrow_mut());
    history.log_start = history.log_start.max(answer.low_watermark);
    Some(answer.error_code)
}

fn new_topic(name: &str) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(1)
        .with_replication_factor(-1)
}
