//! Reads and writes the state topic.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use serde::Serialize;
use serde::de::DeserializeOwned;

use corelog_base::model::{Offset, TopicId};
use corelog_base::protocol::own_tags::EXPECTED_LOG_END;
use corelog_base::record::encode::BatchBuilder;
use corelog_base::record::records::RecordReader;
use corelog_base::record::{Codec, DecompressionLimits, RecordBatchHeader};
use corelog_client::error::ErrorCode;
use corelog_client::metadata::TopicPartition;
use corelog_client::time::now;
use corelog_client::topics::NewTopic;

use super::{Key, RunReport, TopicReport};
use crate::wire::partitions::{self, Mark};
use crate::wire::topics::{self, Creation};
use crate::wire::{Address, Failure, Link, retry, topic_name};

pub const STATE_TOPIC: &str = "__corelog_mirror";

/// Small segments keep the uncompacted part short, which every `mirror status` reads. Appends are
/// synced, because `mirror back` cannot continue without its last record.
const TOPIC_CONFIGS: [(&str, &str); 9] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "producer"),
    ("flush.messages", "1"),
    ("max.message.bytes", "4194304"),
    ("message.timestamp.type", "LogAppendTime"),
    ("min.cleanable.dirty.ratio", "0.1"),
    ("min.compaction.lag.ms", "0"),
    ("segment.bytes", "4194304"),
    ("segment.ms", "60000"),
];
const REPLICAS_MAX: usize = 3;

/// A batch is sent once it has this many bytes before compression.
const BATCH_BYTES: usize = 1024 * 1024;
const FETCH_BYTES: i32 = 1024 * 1024;

pub(crate) struct Entry {
    key: String,
    value: Option<Vec<u8>>,
}

impl Entry {
    pub(crate) fn new(key: &Key<'_>, value: &impl Serialize) -> Self {
        let value = serde_json::to_vec(value).expect("a state record always serializes");
        Self {
            key: key.to_string(),
            value: Some(value),
        }
    }
}

/// The latest value of each key, as of the last `refresh`.
#[derive(Default)]
pub(crate) struct Store {
    topic: Option<TopicId>,
    next: Offset,
    values: BTreeMap<String, Vec<u8>>,
}

impl Store {
    pub(crate) fn load(link: &mut Link) -> Result<Self, Failure> {
        let mut store = Self::default();
        store.refresh(link)?;
        Ok(store)
    }

    /// Reads up to the topic's end. The store is empty if the topic does not exist.
    pub(crate) fn refresh(&mut self, link: &mut Link) -> Result<(), Failure> {
        retry(link.timeout(), || self.read_to_end(link)).map_err(about_topic)
    }

    fn read_to_end(&mut self, link: &mut Link) -> Result<(), Failure> {
        let Some((id, leader)) = locate(link)? else {
            *self = Self::default();
            return Ok(());
        };
        let route = [(partition(), Some(leader.clone()))];
        let mut offset = |mark| {
            partitions::take_result(
                &mut Ok(partitions::offsets(link, &route, mark)),
                &route[0].0,
            )
        };
        let end = offset(Mark::HighWatermark)?;
        if self.topic != Some(id) || end < self.next {
            *self = Self {
                topic: Some(id),
                next: offset(Mark::LogStart)?,
                values: BTreeMap::new(),
            };
        }
        while self.next < end {
            let from = self.next;
            self.apply(&fetch(link, &leader, from)?)?;
            if self.next == from {
                return Err(Failure::retriable(format!("no records at offset {from}")));
            }
        }
        Ok(())
    }

    fn apply(&mut self, mut batches: &[u8]) -> Result<(), Failure> {
        while let Ok(header) = RecordBatchHeader::parse(batches)
            && let Some(batch) = batches.split_off(..header.size_bytes())
        {
            let mut reader =
                RecordReader::new(batch, DecompressionLimits::WIDEST).map_err(Failure::lasting)?;
            while let Some(record) = reader.next_body().map_err(Failure::lasting)? {
                let key = String::from_utf8_lossy(record.key.unwrap_or_default());
                match record.value {
                    Some(value) => self.values.insert(key.into_owned(), value.to_vec()),
                    None => self.values.remove(&*key),
                };
            }
            self.next = header.next_offset();
        }
        Ok(())
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, key: &Key<'_>) -> Option<T> {
        serde_json::from_slice(self.values.get(&key.to_string())?).ok()
    }

    /// Adds the recorded lost ranges to the report of a topic with `partition_count` partitions.
    pub(crate) fn add_losses(
        &self,
        topic: TopicId,
        partition_count: usize,
        report: &mut TopicReport,
    ) {
        report.partitions.resize_with(
            partition_count.max(report.partitions.len()),
            Default::default,
        );
        for (index, partition) in (0..).zip(&mut report.partitions) {
            partition.lost = self.get(&Key::Lost(topic, index));
        }
    }

    pub(crate) fn entry(&self, key: &Key<'_>) -> Option<Entry> {
        let key = key.to_string();
        Some(Entry {
            value: Some(self.values.get(&key)?.clone()),
            key,
        })
    }

    /// The reports of all mirror processes, the newest first.
    pub(crate) fn runs(&self) -> Vec<RunReport> {
        let runs = self
            .values
            .iter()
            .filter(|(key, _)| key.starts_with(Key::RUNS));
        let mut runs: Vec<RunReport> = runs
            .filter_map(|(_, value)| serde_json::from_slice(value).ok())
            .collect();
        runs.sort_by_key(|run| std::cmp::Reverse(run.reported_ms));
        runs
    }

    /// The values of the keys that start with `prefix`, each with the rest of its key.
    pub(crate) fn under<T: DeserializeOwned>(&self, prefix: &str) -> Vec<(&str, T)> {
        let values = self.values.range(prefix.to_owned()..);
        values
            .map_while(|(key, value)| Some((key.strip_prefix(prefix)?, value)))
            .filter_map(|(rest, value)| Some((rest, serde_json::from_slice(value).ok()?)))
            .collect()
    }

    /// The groups whose commits were copied for a topic that is now fenced or promoted.
    pub(crate) fn groups_of_promoted_topics(&self) -> BTreeSet<&str> {
        let prefixes = self
            .values
            .keys()
            .filter_map(|key| Key::groups_of_promotion(key));
        let groups = prefixes.flat_map(|prefix| {
            let keys = self.values.range(prefix.clone()..);
            keys.map_while(move |(key, _)| key.strip_prefix(&prefix))
        });
        groups.collect()
    }

    /// Tombstones for the keys that start with `prefix` and whose rest `is_obsolete`.
    pub(crate) fn tombstones(
        &self,
        prefix: &str,
        is_obsolete: impl Fn(&str) -> bool,
    ) -> Vec<Entry> {
        let keys = self.values.range(prefix.to_owned()..).map(|(key, _)| key);
        keys.take_while(|key| key.starts_with(prefix))
            .filter(|key| is_obsolete(&key[prefix.len()..]))
            .map(|key| Entry {
                key: key.clone(),
                value: None,
            })
            .collect()
    }

    /// Removes the records of deleted topics. It asks for the topics by name, because a topic that
    /// an ACL hides is also missing from the list of all topics.
    pub(crate) fn forget_deleted_topics(&self, link: &mut Link) -> Result<(), Failure> {
        let expired = self.values.iter().filter_map(|(key, value)| {
            let id = Key::reported_topic(key)?;
            let report: TopicReport = serde_json::from_slice(value).ok()?;
            (!report.is_current()).then_some((id, report.topic))
        });
        let expired: Vec<_> = expired.collect();
        let layout = link.layout_of(&Vec::from_iter(
            expired.iter().map(|(_, name)| name.as_str()),
        ))?;
        let deleted = expired.iter().filter(|(id, name)| {
            layout
                .topics
                .get(name)
                .is_some_and(|topic| topic.id.to_string() != *id)
                || layout
                    .failures
                    .get(name)
                    .is_some_and(|failure| failure.is(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
        });
        let tombstones =
            deleted.flat_map(|(id, _)| self.tombstones(&format!("{}{id}/", Key::TOPICS), |_| true));
        write(link, &Vec::from_iter(tombstones))
    }

    /// Writes all `entries` or none, provided that their keys still have the values in `before`.
    pub(crate) fn replace(
        &mut self,
        link: &mut Link,
        before: &[Option<Entry>],
        entries: &[Entry],
        limit: Duration,
    ) -> Result<(), Failure> {
        let replaced = retry(limit, || {
            self.read_to_end(link)?;
            let current = || entries.iter().map(|entry| self.values.get(&entry.key));
            if current().eq(entries.iter().map(|entry| entry.value.as_ref())) {
                return Ok(());
            }
            if current().ne(before.iter().map(|entry| entry.as_ref()?.value.as_ref())) {
                return Err(Failure::lasting(
                    "another process is running the same command",
                ));
            }
            match append(link, entries, Some(self.next)) {
                Ok(()) => self.read_to_end(link),
                Err(failure) if failure.is(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                    Err(Failure::retriable(failure))
                }
                Err(failure) => Err(failure),
            }
        });
        replaced.map_err(about_topic)
    }
}

/// Appends `entries`, without retries. A `Store` has them after its next `refresh`.
pub(crate) fn write(link: &mut Link, mut entries: &[Entry]) -> Result<(), Failure> {
    while !entries.is_empty() {
        let mut size_bytes = 0;
        let filling = entries.iter().position(|entry| {
            size_bytes += entry.key.len() + entry.value.as_ref().map_or(0, Vec::len);
            size_bytes >= BATCH_BYTES
        });
        let (batch, rest) = entries.split_at(filling.map_or(entries.len(), |index| index + 1));
        append(link, batch, None).map_err(about_topic)?;
        entries = rest;
    }
    Ok(())
}

pub(crate) fn create_topic(link: &mut Link) -> Result<(), Failure> {
    let name = STATE_TOPIC.to_owned();
    let broker_count = link.layout_of(&[])?.brokers.len();
    let mut replication = Some(broker_count.min(REPLICAS_MAX) as i16);
    if broker_count < REPLICAS_MAX {
        // A topic that takes the target's default grows with the target's brokers.
        let (defaults, _) = topics::default_replication(link, &[&name])?;
        if defaults.get(&name).copied() >= replication {
            replication = None;
        }
    }
    let topic = NewTopic {
        name,
        partitions: Some(1),
        replication,
        settings: TOPIC_CONFIGS
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
    };
    topics::none_refused(topics::create(link, &[topic], Creation::Create)?)
}

fn partition() -> TopicPartition {
    TopicPartition::new(STATE_TOPIC, 0)
}

fn about_topic(failure: Failure) -> Failure {
    failure.about(format!("topic '{STATE_TOPIC}'"))
}

/// The topic's id and leader, or `None` if the topic does not exist.
fn locate(link: &mut Link) -> Result<Option<(TopicId, Address)>, Failure> {
    let mut layout = link.layout_of(&[STATE_TOPIC])?;
    match (
        layout.failures.remove(STATE_TOPIC),
        layout.route(&partition()).1,
    ) {
        (Some(failure), _) if failure.is(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(None),
        (Some(failure), _) => Err(failure),
        (None, Some(leader)) => Ok(Some((layout.topics[STATE_TOPIC].id, leader))),
        (None, None) => Err(Failure::retriable("the partition has no leader")),
    }
}

fn fetch(link: &mut Link, leader: &Address, from: Offset) -> Result<Bytes, Failure> {
    let partition = FetchPartition::default()
        .with_fetch_offset(from.0)
        .with_partition_max_bytes(FETCH_BYTES);
    let topic = FetchTopic::default()
        .with_topic(topic_name(STATE_TOPIC))
        .with_partitions(vec![partition]);
    let response = link.call(leader, &FetchRequest::default().with_topics(vec![topic]))?;
    let part = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .next()
        .unwrap_or_default();
    Failure::check(part.error_code, None)?;
    Ok(part.records.unwrap_or_default())
}

fn append(link: &mut Link, entries: &[Entry], expected_end: Option<Offset>) -> Result<(), Failure> {
    let Some((_, leader)) = locate(link)? else {
        create_topic(link)?;
        return Err(Failure::retriable("the topic is being created"));
    };
    let (mut batch, time) = (BatchBuilder::new().codec(Codec::Lz4), now());
    for entry in entries {
        batch.push(
            time,
            Some(entry.key.as_bytes()),
            entry.value.as_deref(),
            &[],
        );
    }
    let condition = expected_end.map(|end| {
        (
            EXPECTED_LOG_END,
            Bytes::copy_from_slice(&end.0.to_be_bytes()),
        )
    });
    let partition = PartitionProduceData::default()
        .with_records(Some(batch.build().into()))
        .with_unknown_tagged_fields(condition.into_iter().collect());
    let topic = TopicProduceData::default()
        .with_name(topic_name(STATE_TOPIC))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(link.broker_timeout_ms())
        .with_topic_data(vec![topic]);
    let response = link.call(&leader, &request)?;
    let mut parts = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partition_responses);
    parts.try_for_each(|part| Failure::check(part.error_code, part.error_message.as_deref()))
}
