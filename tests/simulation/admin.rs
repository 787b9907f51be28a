//! The admin client: it creates, deletes and recreates topics, adds partitions, changes configs and deletes records.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_lite::future;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::ledger::{Caching, Name, Partition, Topic, TopicRules};
use crate::load::Load;
use crate::wire::Client;

const NAMES: [&str; 5] = ["clicks", "orders", "state", "audit", "tmp"];

/// A topic config that is used only to check that a changed value reads back.
pub const MARKER: &str = "min.compaction.lag.ms";

pub fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub async fn run(load: Load) {
    let mut client = load.client("admin");
    while !load.is_ending() {
        load.think().await;
        let _busy = load.busy();
        if load.is_ending() {
            return;
        }
        let name = NAMES[load.one_of(NAMES.len())];
        let known = load.with(|it| it.names.get(name).cloned());
        match known {
            None | Some(Name::Absent) => create(&load, &mut client, name).await,
            Some(Name::Unclear { .. }) => {}
            Some(Name::Present {
                id,
                partition_counts,
                markers,
            }) => match load.one_of(12) {
                0 if load.chance(0.5) => replace(&load, &mut client, name, id).await,
                0 => delete(&load, &mut client, name, id).await,
                1 => grow(&load, &mut client, name, id, &partition_counts).await,
                2..5 => mark(&load, &mut client, name, &markers).await,
                5..8 => delete_records(&load, &mut client, name, id).await,
                8 => switch_caching(&load, &mut client, name, id).await,
                _ => {
                    corelog_io::executor::sleep(Duration::from_millis(500)).await;
                }
            },
        }
        load.with(|it| it.admin_count += 1);
    }
}

/// Returns a CreateTopics request with random configs, the topic's rules and its partition count.
fn creation(load: &Load, name: &str) -> (CreateTopicsRequest, TopicRules, i32) {
    let (rules, count, settings) = load.draw(|rng| {
        use rand::RngExt;
        let policy = rng.random_range(0..4);
        let is_compacted = policy == 0 || policy == 1;
        let has_retention = policy == 1 || policy == 2;
        let is_durable = rng.random_bool(0.4);
        let mut settings = vec![
            (
                "segment.ms",
                ["700", "3000", "60000"][rng.random_range(0..3)],
            ),
            ("segment.bytes", "1048576"),
            ("segment.jitter.ms", ["0", "500"][rng.random_range(0..2)]),
            (
                "compression.type",
                [
                    "producer",
                    "producer",
                    "producer",
                    "uncompressed",
                    "gzip",
                    "snappy",
                    "lz4",
                    "zstd",
                ][rng.random_range(0..8)],
            ),
            (
                "index.interval.bytes",
                ["1", "4096"][rng.random_range(0..2)],
            ),
            (
                "file.delete.delay.ms",
                ["0", "2000"][rng.random_range(0..2)],
            ),
            (
                "cleanup.policy",
                match policy {
                    0 => "compact",
                    1 => "compact,delete",
                    _ => "delete",
                },
            ),
        ];
        let (retention_s, retention_ms) =
            [(3, "3000"), (9, "9000"), (20, "20000")][rng.random_range(0..3)];
        let retention = has_retention.then_some(Duration::from_secs(retention_s));
        settings.push((
            "retention.ms",
            if has_retention { retention_ms } else { "-1" },
        ));
        if is_durable {
            settings.push(("flush.messages", "1"));
        }
        // Without those syncs, most batches use the ack buffer.
        let syncs_acks_all = rng.random_bool(0.4);
        if !syncs_acks_all {
            settings.push(("flush.only.replica", "false"));
        }
        let mut caching = Caching::OffSince(Duration::ZERO);
        if rng.random_bool(0.25) {
            caching = Caching::On;
            settings.push(("write.caching", "true"));
        }
        let delete_retention_ms = [0, 4_000, 30_000][rng.random_range(0..3)];
        if is_compacted {
            settings.push(("min.cleanable.dirty.ratio", "0.01"));
            settings.push((
                "delete.retention.ms",
                match delete_retention_ms {
                    0 => "0",
                    4_000 => "4000",
                    _ => "30000",
                },
            ));
        }
        let rules = TopicRules {
            is_compacted,
            retention,
            is_durable,
            syncs_acks_all,
            delete_retention: Duration::from_millis(delete_retention_ms),
            caching,
        };
        (rules, rng.random_range(1..=3), settings)
    });
    let settings = settings.into_iter().map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(count)
        .with_replication_factor(1)
        .with_configs(settings.collect());
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    (request, rules, count)
}

async fn create(load: &Load, client: &mut Client, name: &str) {
    let (request, rules, count) = creation(load, name);
    let unclear = Name::Unclear {
        before: None,
        rules: Box::new(Some((rules.clone(), count))),
    };
    load.with(|it| it.names.insert(name.to_owned(), unclear));
    match client.ask(7, &request).await {
        Ok(response) if response.topics[0].error_code == 0 => {
            let id = response.topics[0].topic_id;
            load.with(|it| it.add_topic(name, id, rules, count));
        }
        Ok(response) => {
            let code = response.topics[0].error_code;
            let is_definite = !is_open(code);
            load.with(|it| {
                // TOPIC_ALREADY_EXISTS is a violation, because no other client creates topics.
                if code == 36 {
                    it.violation(format!(
                        "the topic {name} exists, although it was never made or is deleted"
                    ));
                }
                if is_definite {
                    it.names.insert(name.to_owned(), Name::Absent);
                }
            });
        }
        Err(lost) => load.check_lost(lost, "CreateTopics"),
    }
}

/// Whether a change may have been applied despite this error: KAFKA_STORAGE_ERROR, REQUEST_TIMED_OUT, UNKNOWN_SERVER_ERROR or NETWORK_EXCEPTION.
fn is_open(code: i16) -> bool {
    matches!(code, -1 | 7 | 56 | 13)
}

/// Builds a DeleteTopics request and marks the topic's state as unknown. `next` is a topic that may be created under the same name meanwhile.
fn deletion(
    load: &Load,
    name: &str,
    id: Uuid,
    next: Option<(TopicRules, i32)>,
) -> DeleteTopicsRequest {
    let request = DeleteTopicsRequest::default()
        .with_topics(vec![
            DeleteTopicState::default()
                .with_topic_id(id)
                .with_name(None),
        ])
        .with_timeout_ms(30_000);
    load.with(|it| {
        if let Some(topic) = it.topics.get_mut(&id) {
            topic.is_being_deleted = true;
        }
        // The broker eventually deletes the committed offsets of a deleted topic.
        it.forget_commits(name);
        let unclear = Name::Unclear {
            before: Some(id),
            rules: Box::new(next),
        };
        it.names.insert(name.to_owned(), unclear);
    });
    request
}

/// Deletes a topic, and concurrently creates a topic of the same name on another connection.
async fn replace(load: &Load, client: &mut Client, name: &str, id: Uuid) {
    let (creation, rules, count) = creation(load, name);
    let deletion = deletion(load, name, id, Some((rules.clone(), count)));
    let mut other = load.client("hasty admin");
    let (deleted, created) = future::zip(client.ask(6, &deletion), other.ask(7, &creation)).await;
    let deleted = deleted.map(|it| it.responses[0].error_code);
    let created = created.map(|it| (it.topics[0].error_code, it.topics[0].topic_id));
    for lost in [deleted.err(), created.err()].into_iter().flatten() {
        load.check_lost(lost, "the replacement of a topic");
    }
    load.with(|it| {
        match (deleted, created) {
            (_, Ok((0, new))) => it.add_topic(name, new, rules, count),
            // TOPIC_ALREADY_EXISTS: the creation came first.
            (Ok(0), Ok((36, _))) => drop(it.names.insert(name.to_owned(), Name::Absent)),
            _ => return,
        }
        it.topics.remove(&id);
        it.forget_commits(name);
    });
}

async fn delete(load: &Load, client: &mut Client, name: &str, id: Uuid) {
    match client.ask(6, &deletion(load, name, id, None)).await {
        Ok(response) if response.responses[0].error_code == 0 => load.with(|it| {
            it.names.insert(name.to_owned(), Name::Absent);
            it.topics.remove(&id);
            // Also forget the offsets that were committed during the deletion.
            it.forget_commits(name);
        }),
        Ok(_) => {}
        Err(lost) => load.check_lost(lost, "DeleteTopics"),
    }
}

async fn grow(load: &Load, client: &mut Client, name: &str, id: Uuid, counts: &[i32]) {
    let [count] = counts else { return };
    let count = count + 1;
    if count > 5 {
        return;
    }
    let topic = CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(count)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    load.with(|it| it.set_counts(name, vec![count - 1, count]));
    match client.ask(3, &request).await {
        Ok(response) if response.results[0].error_code == 0 => load.with(|it| {
            it.set_counts(name, vec![count]);
            if let Some(topic) = it.topics.get_mut(&id) {
                topic.partitions.entry(count - 1).or_default();
            }
        }),
        Ok(response) if !is_open(response.results[0].error_code) => {
            load.with(|it| it.set_counts(name, vec![count - 1]));
        }
        Ok(_) => {}
        Err(lost) => load.check_lost(lost, "CreatePartitions"),
    }
}

fn config_change(topic: &str, name: &str, value: &str) -> IncrementalAlterConfigsRequest {
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(0)
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

/// Disables `write.caching` if it is enabled, and sometimes enables it otherwise.
async fn switch_caching(load: &Load, client: &mut Client, name: &str, id: Uuid) {
    let before = load.with(|ledger| ledger.topics.get(&id).map(|topic| topic.rules.caching));
    let set = |caching| {
        load.with(|ledger| {
            if let Some(topic) = ledger.topics.get_mut(&id) {
                topic.rules.caching = caching;
            }
        });
    };
    let enables = match before {
        Some(Caching::On) => false,
        Some(Caching::OffSince(_)) if load.chance(0.3) => true,
        _ => return,
    };
    if enables {
        set(Caching::Unknown);
    }
    let request = config_change(name, "write.caching", &enables.to_string());
    match client.ask(1, &request).await {
        Ok(response) if response.responses[0].error_code != 0 => {}
        Ok(_) if enables => set(Caching::On),
        Ok(_) => set(Caching::OffSince(load.now())),
        Err(lost) => load.check_lost(lost, "IncrementalAlterConfigs"),
    }
}

/// Changes the `MARKER` config, whose value is checked later.
async fn mark(load: &Load, client: &mut Client, name: &str, markers: &[i64]) {
    let marker = load.one_of(50) as i64;
    let request = config_change(name, MARKER, &marker.to_string());
    let mut possible = markers.to_vec();
    possible.push(marker);
    load.with(|it| it.set_markers(name, possible));
    match client.ask(1, &request).await {
        Ok(response) if response.responses[0].error_code == 0 => {
            // An earlier change whose response was lost may still be in flight, and be applied after this change.
            let mut possible = markers.to_vec();
            match possible.first_mut() {
                Some(first) => *first = marker,
                None => possible.push(marker),
            }
            load.with(|it| it.set_markers(name, possible));
        }
        Ok(response) if !is_open(response.responses[0].error_code) => {
            load.with(|it| it.set_markers(name, markers.to_vec()));
        }
        Ok(_) => {}
        Err(lost) => load.check_lost(lost, "IncrementalAlterConfigs"),
    }
}

async fn delete_records(load: &Load, client: &mut Client, name: &str, id: Uuid) {
    let count = load.with(|it| it.topics.get(&id).map_or(0, |it| it.partitions.len()));
    if count == 0 {
        return;
    }
    let place = crate::ledger::Place {
        topic: id,
        partition: load.one_of(count) as i32,
    };
    let high_watermark = load.with(|it| it.marks(place).high_watermark);
    if high_watermark <= 0 || load.chance(0.5) {
        return;
    }
    let to = load.one_of(high_watermark as usize + 1) as i64;
    let partition = DeleteRecordsPartition::default()
        .with_partition_index(place.partition)
        .with_offset(to);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(name))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    load.with(|it| it.delete_requested(place, to));
    match client.ask(2, &request).await {
        Ok(response) => {
            let answer = &response.topics[0].partitions[0];
            if answer.error_code == 0 {
                load.with(|it| it.delete_acked(place, answer.low_watermark));
            }
        }
        Err(lost) => load.check_lost(lost, "DeleteRecords"),
    }
}

impl crate::ledger::Ledger {
    pub fn add_topic(&mut self, name: &str, id: Uuid, rules: TopicRules, count: i32) {
        let partitions: BTreeMap<i32, Partition> =
            (0..count).map(|it| (it, Partition::default())).collect();
        let topic = Topic {
            name: name.to_owned(),
            rules,
            partitions,
            is_being_deleted: false,
        };
        self.topics.insert(id, topic);
        let present = Name::Present {
            id,
            partition_counts: vec![count],
            markers: vec![0],
        };
        self.names.insert(name.to_owned(), present);
    }

    /// Retires the committed offsets of a topic that is being deleted. They may still be read if the deletion fails, but never for a new topic of
    /// that name.
    pub fn forget_commits(&mut self, name: &str) {
        let keys: Vec<_> = self.commits.keys().cloned().collect();
        for key in keys.into_iter().filter(|(_, topic, _)| topic == name) {
            let commits = self.commits.remove(&key).expect("it was there");
            let earlier = self.earlier_commits.entry(key).or_default();
            earlier.extend(commits.asked);
        }
    }

    pub fn set_counts(&mut self, name: &str, counts: Vec<i32>) {
        if let Some(Name::Present {
            partition_counts, ..
        }) = self.names.get_mut(name)
        {
            *partition_counts = counts;
        }
    }

    pub fn set_markers(&mut self, name: &str, values: Vec<i64>) {
        if let Some(Name::Present { markers, .. }) = self.names.get_mut(name) {
            *markers = values;
        }
    }
}
