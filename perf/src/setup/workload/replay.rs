//! The classes that replay measured topics.

use std::collections::BTreeMap;

use corelog_perf_engine::capture::Capture;
use corelog_sizing::notation::number;

use super::keys::Keys;
use super::merged_topics::{self, Class};
use crate::input::settings_file::{Count, Number, PropertyBlock};
use crate::kafka::compression::Compression;
use crate::load::keys::{
    KEY_BYTES, KEY_COUNT_DEFAULT, KeyDistributor, KeyPlan, ZIPF_EXPONENT_DEFAULT,
};
use crate::load::producer::text_tuning::BatchModel;
use crate::load::record::STAMP_BYTES;
use crate::load::size_mix::{SizeMix, WeightedSize};
use crate::output::plural::counted;
use crate::setup::load_file::LoadTopic;

/// Each client is a thread, so a class has at most this many producers, and as many consumers.
const CLIENTS_MAX: f64 = 64.0;
const MARKER_BYTES: f64 = 78.0;
const RECORD_FRAMING_BYTES: f64 = 7.0;
/// Stays below the default of `max.message.bytes`.
const BATCH_BYTES_MAX: f64 = 1e6;
const WEIGHT_SUM: f64 = 1e7;
/// Stands for a transaction that outlasted the capture.
const TRANSACTION_S_MAX: f64 = 60.0;
/// A difference between the replay and the capture is reported from this factor on.
const NOTABLE_FACTOR: f64 = 1.05;

#[derive(Default)]
pub struct Replay {
    pub(super) classes: Vec<Keys>,
    /// How the replay differs from the capture.
    pub warnings: Vec<String>,
}

impl Replay {
    pub fn of(capture: &Capture) -> Self {
        let mut replay = Self::default();
        for class in merged_topics::of(capture) {
            replay.add_class(&class);
        }
        replay.add_idle(capture);
        replay
    }

    fn add_class(&mut self, class: &Class) {
        let name = match class.topic_count {
            1 => class.name.clone(),
            count => format!("{} and {} more", class.name, count - 1),
        };
        let (
            kind,
            Records {
                joined,
                sizes,
                ratio,
            },
        ) = (class.kind, Records::of(class));
        if joined > NOTABLE_FACTOR {
            self.warnings.push(format!(
                "The replay of {name} has the same bytes in {} times fewer records, because the audit needs {STAMP_BYTES} bytes in each.",
                number(joined)
            ));
        }
        let readers = class.read_bytes / class.stored_bytes;
        let subscriptions = readers.round().min(CLIENTS_MAX);
        if (1.0 + readers) / (1.0 + subscriptions) > NOTABLE_FACTOR {
            self.warnings.push(format!(
                "The replay of {name} has {} instead of {}.",
                counted(subscriptions as u64, "reader"),
                number(readers)
            ));
        }
        let (records, clients_min) = (
            class.records / joined,
            LoadTopic::clients_for(class.payload_bytes),
        );
        let consumers = class
            .consumers
            .round()
            .max(clients_min)
            .min(CLIENTS_MAX / subscriptions.max(1.0));
        let producers = class
            .producers
            .min(class.bursts)
            .max(clients_min)
            .min(CLIENTS_MAX);
        let per_transaction = records / class.commits_per_s().max(1.0 / TRANSACTION_S_MAX);
        let sizes = sizes
            .iter()
            .map(|(bytes, weight)| (format!("{bytes}-{bytes}"), Count(*weight)));
        let (producer_config, topic_config) = configs(class);
        let mean = |count: f64| Number(count.max(1.0));
        let count = |count: f64| Some(Count(count as u32));
        let partitions = class.partition_records.len() as f64;
        self.classes.push(Keys {
            name: Some(name),
            topics: Some(Count(1)),
            partitions_per_topic: count(partitions),
            replication_factor: count((class.replicated_bytes / class.stored_bytes).round()),
            producer_rate: Some(Number(records)),
            message_size_distribution: Some(sizes.collect()),
            key_distributor: Some(key_plan(class).distributor.name().to_owned()),
            compression_ratio: ratio.map(Number),
            records_per_batch: Some(mean(records / class.batches)),
            batches_per_burst: Some(mean(class.batches / class.bursts)),
            records_per_transaction: kind.is_transactional.then(|| mean(per_transaction)),
            producers_per_topic: count(producers),
            subscriptions_per_topic: count(subscriptions),
            consumer_per_subscription: count(consumers.min(partitions)),
            producer_config: Some(producer_config),
            topic_config: Some(topic_config),
            partition_weights: Some(
                class
                    .partition_records
                    .iter()
                    .copied()
                    .map(Number)
                    .collect(),
            ),
            ..Keys::default()
        });
    }

    fn add_idle(&mut self, capture: &Capture) {
        let idle = capture
            .topics
            .values()
            .filter(|topic| !merged_topics::is_replayable(topic));
        let partitions: u32 = idle.clone().map(|topic| topic.partitions).sum();
        let replicas: u32 = idle
            .clone()
            .map(|topic| topic.partitions * u32::from(topic.replication_factor))
            .sum();
        let unknown_count = idle
            .filter(|topic| topic.traffic.records_per_s != Some(0.0))
            .count();
        if unknown_count > 0 {
            self.warnings.push(format!(
                "The replay lacks the unknown traffic of {}.",
                counted(unknown_count, "topic")
            ));
        }
        if let Some(replication_factor) = (replicas + partitions / 2).checked_div(partitions) {
            self.classes.push(Keys {
                name: Some("idle".to_owned()),
                topics: Some(Count(1)),
                partitions_per_topic: Some(Count(partitions)),
                replication_factor: Some(Count(replication_factor)),
                message_size: Some(Count(STAMP_BYTES as u32)),
                producers_per_topic: Some(Count(0)),
                subscriptions_per_topic: Some(Count(0)),
                ..Keys::default()
            });
        }
    }
}

/// The configs of the producers and of the topic.
fn configs(class: &Class) -> (PropertyBlock, PropertyBlock) {
    let kind = class.kind;
    let batch_bytes = (2.0 * class.payload_bytes / class.batches).max(BATCH_BYTES_MAX);
    let (mut producer, mut topic) = (PropertyBlock::default(), PropertyBlock::default());
    producer.set("compression.type", kind.codec.name());
    producer.set("batch.size", batch_bytes as u64);
    if !kind.is_idempotent && !kind.is_transactional {
        // These are librdkafka's defaults: no idempotence, and a request for each batch.
        producer.set("enable.idempotence", false);
        producer.set("max.request.size", 1);
    }
    if kind.is_compacted && kind.is_keyed {
        topic.set("cleanup.policy", "compact");
    }
    if kind.is_flushed {
        topic.set("flush.messages", 1);
    }
    if batch_bytes > BATCH_BYTES_MAX {
        let largest_bytes = class
            .sizes
            .values()
            .map(|(records, bytes)| bytes / records)
            .fold(0.0, f64::max);
        topic.set("max.message.bytes", (batch_bytes + largest_bytes) as u64);
    }
    (producer, topic)
}

fn key_plan(class: &Class) -> KeyPlan {
    let distributor = if class.kind.is_keyed {
        KeyDistributor::Uniform
    } else {
        KeyDistributor::NoKey
    };
    KeyPlan {
        distributor,
        count: KEY_COUNT_DEFAULT,
        zipf_exponent: ZIPF_EXPONENT_DEFAULT,
    }
}

/// The records of a class in the replay. Headers, and keys beyond [`KEY_BYTES`], become value bytes.
struct Records {
    /// How many captured records make one. It is above 1 if they are too small for the audit's
    /// stamp, or compress better than records with a stamp can.
    joined: f64,
    /// The weight of each value size.
    sizes: BTreeMap<usize, u32>,
    ratio: Option<f64>,
}

impl Records {
    fn of(class: &Class) -> Self {
        let key_bytes = if class.kind.is_keyed {
            KEY_BYTES as f64
        } else {
            0.0
        };
        let stamped_bytes = key_bytes + STAMP_BYTES as f64 + RECORD_FRAMING_BYTES;
        let joined_max = (class.records / class.batches).max(1.0);
        let mut joined = (stamped_bytes
            / (class.payload_bytes / class.records + RECORD_FRAMING_BYTES))
            .clamp(1.0, joined_max);
        let ratio = class.payload_bytes
            / (class.stored_bytes - MARKER_BYTES * class.markers).max(class.batches);
        if class.kind.codec == Compression::None {
            // Where a smaller part was compressed, the stored bytes count.
            return Self {
                joined,
                sizes: sizes(class, joined / ratio.max(1.0), key_bytes),
                ratio: None,
            };
        }
        loop {
            let sizes = sizes(class, joined, key_bytes);
            let mix = sizes
                .iter()
                .map(|(&bytes, &weight)| WeightedSize { bytes, weight });
            let model = BatchModel {
                sizes: &SizeMix::new(mix.collect()).expect("an active class has records"),
                keys: key_plan(class),
                records_per_batch: joined_max / joined,
                codec: class.kind.codec,
            };
            if joined >= joined_max || model.can_reach(ratio) {
                return Self {
                    joined,
                    sizes,
                    ratio: Some(ratio),
                };
            }
            joined = (1.5 * joined).min(joined_max);
        }
    }
}

fn sizes(class: &Class, factor: f64, key_bytes: f64) -> BTreeMap<usize, u32> {
    let mut sizes = BTreeMap::new();
    for (records, bytes) in class.sizes.values() {
        let value_bytes = (bytes / records * factor - key_bytes).round() as usize;
        *sizes.entry(value_bytes.max(STAMP_BYTES)).or_default() +=
            (records / class.records * WEIGHT_SUM).round() as u32;
    }
    sizes
}
