//! One topic of a load file, with its defaults and its checks.

use corelog_sizing::defaults::{MESSAGE_BYTES, REPLICATION_FACTOR};
use corelog_sizing::demand::INGEST_BYTES_PER_S_MAX;
use serde::Deserialize;

use super::values::{CleanupPolicy, Codec, Retention, Size, SizeLimit, Time, TopicKeys, TopicRate};
use crate::input::settings_file::{Count, FileError, Number, PropertyBlock, Switch};
use crate::kafka::compression::Compression;
use crate::load::keys::KeyDistributor;

const PARTITIONS_MAX: u32 = 1_000_000;
const REPLICAS_MAX: u32 = 100;
const NUMBER_MAX: u64 = 1_000_000_000_000;
/// The payload that one client is expected to handle.
const CLIENT_BYTES_PER_S: f64 = 25e6;

/// Kafka's configs that have a key of their own, so that `size` and `run` read the same value.
const OWN_KEYS: [(&str, &str); 4] = [
    ("retention.ms", "retention"),
    ("retention.bytes", "retentionBytes"),
    ("cleanup.policy", "cleanupPolicy"),
    ("compression.type", "compression"),
];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct LoadTopic {
    pub name: String,
    pub(super) rate: Option<TopicRate>,
    #[serde(alias = "message_size", alias = "recordSize")]
    pub(super) message_size: Option<Size>,
    partitions: Option<Count>,
    #[serde(alias = "replicationFactor", alias = "replication_factor")]
    replicas: Option<Count>,
    keys: Option<TopicKeys>,
    pub retention: Option<Retention>,
    #[serde(alias = "retention_bytes")]
    pub retention_bytes: Option<SizeLimit>,
    #[serde(alias = "cleanup_policy")]
    pub cleanup_policy: Option<CleanupPolicy>,
    /// One replica of all partitions.
    pub(super) size: Option<Size>,
    pub readers: Option<Number<0, 10_000>>,
    /// In each group.
    pub consumers: Option<Number<1, 1_000_000>>,
    pub(super) producers: Option<Count>,
    compression: Option<Codec>,
    #[serde(alias = "compression_ratio")]
    pub compression_ratio: Option<Number<1, NUMBER_MAX>>,
    #[serde(alias = "transaction_interval")]
    pub transaction_interval: Option<Time>,
    pub producer_config: PropertyBlock,
    pub topic_config: PropertyBlock,
    pub measured: Option<Measured>,
}

/// What only a capture knows. Everything is relative to the topic's rate, which a user may change.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Measured {
    pub(super) records_per_batch: Option<Number<1, NUMBER_MAX>>,
    pub(super) markers_per_record: Option<Number<0, NUMBER_MAX>>,
    /// Stored bytes per byte of compressed payload.
    pub(super) framing_factor: Option<Number<0, NUMBER_MAX>>,
    pub(super) idempotent: Option<Switch>,
    pub(super) transactional: Option<Switch>,
    /// Pairs of a mean size and its share of the records.
    pub(super) message_sizes: Vec<[Number<0, NUMBER_MAX>; 2]>,
    pub(super) partition_weights: Vec<Number<0, NUMBER_MAX>>,
    /// The newest hour first.
    pub(super) hourly_rates: Option<Vec<Number<0, NUMBER_MAX>>>,
    pub(super) largest_partition: Option<Size>,
    pub(super) configs: PropertyBlock,
}

impl LoadTopic {
    pub fn partitions(&self) -> u32 {
        self.partitions.map_or(0, |count| count.0)
    }

    pub fn replicas(&self) -> u32 {
        self.replicas
            .map_or(REPLICATION_FACTOR as u32, |count| count.0)
    }

    pub fn keys(&self) -> KeyDistributor {
        self.keys.map_or(KeyDistributor::NoKey, |keys| keys.0)
    }

    pub fn codec(&self) -> Compression {
        self.compression.map_or(Compression::None, |codec| codec.0)
    }

    pub fn message_bytes(&self) -> f64 {
        self.message_size
            .map_or(MESSAGE_BYTES as f64, |size| size.0)
    }

    /// 0 if the rate is unknown.
    pub fn records_per_s(&self) -> f64 {
        match self.rate {
            Some(TopicRate::RecordsPerS(per_s)) => per_s,
            Some(TopicRate::BytesPerS(per_s)) if per_s > 0.0 => per_s / self.message_bytes(),
            _ => 0.0,
        }
    }

    pub fn bytes_per_s(&self) -> f64 {
        self.records_per_s() * self.message_bytes()
    }

    /// The producers or consumers that a rate needs.
    pub fn clients_for(bytes_per_s: f64) -> f64 {
        (bytes_per_s / CLIENT_BYTES_PER_S).ceil().max(1.0)
    }

    pub fn producers(&self) -> f64 {
        let needed = Self::clients_for(self.bytes_per_s());
        self.producers.map_or(needed, |count| count.0.into())
    }

    /// `entry` names the file and the topic.
    pub(super) fn check(&self, entry: &str) -> Result<(), FileError> {
        let refused = |key: &str, reason: &str| FileError::NotSupported {
            file: entry.to_owned(),
            key: key.to_owned(),
            reason: reason.to_owned(),
        };
        let (topic_config, producer_config) = (&self.topic_config.0, &self.producer_config.0);
        for (config, key) in OWN_KEYS {
            if topic_config.contains_key(config) || producer_config.contains_key(config) {
                return Err(refused(config, &format!("has its own key; write {key}")));
            }
        }
        let mut rules = self.rules();
        rules.extend(
            self.measured
                .iter()
                .flat_map(|measured| self.rules_of(measured)),
        );
        match rules.into_iter().find(|(is_broken, ..)| *is_broken) {
            Some((_, key, reason)) => Err(refused(key, reason)),
            None => Ok(()),
        }
    }

    /// Whether each rule is broken, with its key and its message.
    fn rules(&self) -> Vec<(bool, &'static str, &'static str)> {
        let is_written = self.measured.is_none();
        let is_in_records = matches!(self.rate, Some(TopicRate::RecordsPerS(_)));
        let is_in_bytes = matches!(self.rate, Some(TopicRate::BytesPerS(1.0..)));
        let is_compacted = self.cleanup_policy.unwrap_or_default() != CleanupPolicy::Delete;
        let lacks_keys = self.keys() == KeyDistributor::NoKey && self.records_per_s() > 0.0;
        vec![
            (
                self.rate.is_none(),
                "rate",
                "is missing; write a rate such as 20MB/s, or 0",
            ),
            (
                is_written && matches!(self.rate, Some(TopicRate::Unknown)),
                "rate",
                "must be known",
            ),
            (self.partitions.is_none(), "partitions", "is missing"),
            (
                !(1..=PARTITIONS_MAX).contains(&self.partitions()),
                "partitions",
                "must be from 1 to 1000000",
            ),
            (
                !(1..=REPLICAS_MAX).contains(&self.replicas()),
                "replicas",
                "must be from 1 to 100",
            ),
            (
                self.producers() == 0.0,
                "producers",
                "must be at least 1; an idle topic has the rate 0",
            ),
            (
                is_written && is_in_records && self.message_size.is_none(),
                "messageSize",
                "is missing, and a rate in messages needs it",
            ),
            (
                (is_written || is_in_bytes) && self.message_bytes() < 1.0,
                "messageSize",
                "must be at least 1 byte",
            ),
            (
                self.bytes_per_s() > INGEST_BYTES_PER_S_MAX as f64,
                "rate",
                "is too high",
            ),
            (
                self.compression_ratio.is_some() && self.codec() == Compression::None,
                "compressionRatio",
                "needs a compression, such as zstd",
            ),
            (
                self.transaction_interval
                    .is_some_and(|time| time.0.is_zero()),
                "transactionInterval",
                "must be above 0",
            ),
            (
                is_written && is_compacted && lacks_keys,
                "keys",
                "is needed for a compacted topic; write uniform",
            ),
        ]
    }

    fn rules_of(&self, measured: &Measured) -> [(bool, &'static str, &'static str); 6] {
        const CONTRADICTS: &str =
            "contradicts the measured batches; remove it, or the key measured";
        let weights = &measured.partition_weights;
        let fits = weights.len() == self.partitions() as usize
            && weights.iter().any(|weight| weight.0 > 0.0);
        let sizes = &measured.message_sizes;
        let has_shares = sizes.iter().any(|[_, share]| share.0 > 0.0);
        [
            (
                !self.producer_config.0.is_empty(),
                "producerConfig",
                CONTRADICTS,
            ),
            (!self.topic_config.0.is_empty(), "topicConfig", CONTRADICTS),
            (
                self.transaction_interval.is_some(),
                "transactionInterval",
                CONTRADICTS,
            ),
            (
                self.keys() == KeyDistributor::Zipf,
                "keys: zipf",
                CONTRADICTS,
            ),
            (
                !weights.is_empty() && !fits,
                "partitionWeights",
                "needs one weight for each partition, with a sum above 0; remove it for an even spread",
            ),
            (
                !sizes.is_empty() && !has_shares,
                "messageSizes",
                "needs a share above 0",
            ),
        ]
    }
}
