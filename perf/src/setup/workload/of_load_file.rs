//! The workload of a load file. A topic that a person wrote is a class of its own, and measured
//! topics are merged into a few.

use std::path::Path;

use super::Workload;
use super::keys::{Keys, OuterKeys};
use super::replay::Replay;
use crate::input::settings_file::{Count, FileError, Number};
use crate::setup::load_file::{LoadFile, LoadTopic};

/// From this size on, a record needs a higher `max.message.bytes` than Kafka's default.
const LARGE_MESSAGE_BYTES: f64 = 1e6;

impl Workload {
    pub(super) fn of_load_file(path: &Path, load: &LoadFile) -> Result<Self, FileError> {
        let file = &path.display().to_string();
        let mut replay = Replay::of(&load.capture(|topic| topic.measured.is_some()));
        for topic in load.topics.iter().filter(|topic| topic.measured.is_none()) {
            let class = class_of(topic, &mut replay.warnings);
            replay.classes.push(class);
        }
        let mut rates = replay
            .classes
            .iter()
            .filter_map(|class| class.producer_rate);
        if !rates.any(|rate| rate.0 > 0.0) {
            return Err(FileError::NotSupported {
                file: file.to_owned(),
                key: "topics".to_owned(),
                reason: "has no traffic to run: one topic needs a rate and a messageSize"
                    .to_owned(),
            });
        }
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let outer = OuterKeys {
            name: Some(load.name.clone().unwrap_or_else(|| stem.into_owned())),
            warmup_duration_minutes: None,
            test_duration_minutes: None,
            classes: replay.classes,
        };
        Ok(Self {
            warmup: load.warmup.map(|time| time.0),
            test_duration: load.duration.map(|time| time.0),
            warnings: replay.warnings,
            ..Self::of_classes(file, outer, path)?
        })
    }
}

fn class_of(topic: &LoadTopic, warnings: &mut Vec<String>) -> Keys {
    let (records_per_s, message_bytes) = (topic.records_per_s(), topic.message_bytes());
    let readers = topic.readers.map_or(1.0, |count| count.0);
    if readers.fract() > 0.0 {
        let (name, whole) = (&topic.name, readers.ceil());
        warnings.push(format!(
            "The run rounds the {readers} readers of {name} up to {whole}."
        ));
    }
    let needed = LoadTopic::clients_for(topic.bytes_per_s()).min(topic.partitions().into());
    let (mut producer_config, mut topic_config) =
        (topic.producer_config.clone(), topic.topic_config.clone());
    producer_config.set("compression.type", topic.codec().name());
    let configs = [
        (
            "retention.ms",
            topic.retention.map(|time| time.0.to_string()),
        ),
        (
            "retention.bytes",
            topic.retention_bytes.map(|size| size.0.to_string()),
        ),
        (
            "cleanup.policy",
            topic.cleanup_policy.map(|policy| policy.name().to_owned()),
        ),
        (
            "max.message.bytes",
            (message_bytes > LARGE_MESSAGE_BYTES)
                .then(|| (2.0 * message_bytes).round().to_string()),
        ),
    ];
    for (name, value) in configs {
        if let Some(value) = value {
            topic_config.0.entry(name.to_owned()).or_insert(value);
        }
    }
    let count = |count: f64| Some(Count(count.round() as u32));
    let per_transaction =
        |interval_s: f64| (records_per_s / topic.producers() * interval_s).max(1.0);
    Keys {
        name: Some(topic.name.clone()),
        topics: Some(Count(1)),
        partitions_per_topic: Some(Count(topic.partitions())),
        replication_factor: Some(Count(topic.replicas())),
        producer_rate: Some(Number(records_per_s)),
        message_size: count(message_bytes),
        key_distributor: Some(topic.keys().name().to_owned()),
        compression_ratio: topic.compression_ratio.map(|ratio| Number(ratio.0)),
        records_per_transaction: (topic.transaction_interval)
            .map(|time| Number(per_transaction(time.0.as_secs_f64()))),
        producers_per_topic: count(topic.producers()),
        subscriptions_per_topic: count(readers.ceil()),
        consumer_per_subscription: count(topic.consumers.map_or(needed, |count| count.0)),
        producer_config: Some(producer_config),
        topic_config: Some(topic_config),
        ..Keys::default()
    }
}
