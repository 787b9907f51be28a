//! The keys of a workload file. A key without a value counts as absent.

use indexmap::IndexMap;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::input::settings_file::{Count, FileError, Number, PropertyBlock, Switch};

pub const NUMBER_MAX: u64 = 1_000_000_000_000;

/// The keys of a file, or of one of its classes.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Keys {
    pub name: Option<String>,
    pub topics: Option<Count>,
    pub partitions_per_topic: Option<Count>,
    pub message_size: Option<Count>,
    pub message_size_distribution: Option<IndexMap<String, Count>>,
    pub payload_file: Option<String>,
    pub use_randomized_payloads: Option<Switch>,
    pub random_bytes_ratio: Option<Number<0, 1>>,
    pub randomized_payload_pool_size: Option<Count>,
    pub key_distributor: Option<String>,
    pub producers_per_topic: Option<Count>,
    pub subscriptions_per_topic: Option<Count>,
    pub consumer_per_subscription: Option<Count>,
    pub producer_rate: Option<Number<0, NUMBER_MAX>>,
    pub compression_ratio: Option<Number>,

    pub classes: Option<IgnoredAny>,
    #[serde(rename = "consumerBacklogSizeGB")]
    pub consumer_backlog_size_gb: Option<Number>,
    pub backlog_drain_ratio: Option<Number<0, 1>>,
    pub warmup_duration_minutes: Option<Number>,
    pub test_duration_minutes: Option<Number>,
    // Added by forks of the benchmark.
    pub backlog_producer_rate: Option<IgnoredAny>,
    pub sample_rate_millis: Option<IgnoredAny>,
    pub warmup_producer_rate: Option<IgnoredAny>,
    pub warmup_producer_rate_separation_minutes: Option<IgnoredAny>,

    pub replication_factor: Option<Count>,
    pub producer_config: Option<PropertyBlock>,
    pub topic_config: Option<PropertyBlock>,
    pub records_per_batch: Option<Number<1, NUMBER_MAX>>,
    pub batches_per_burst: Option<Number<1, NUMBER_MAX>>,
    pub records_per_transaction: Option<Number<1, NUMBER_MAX>>,
    pub partition_weights: Option<Vec<Number>>,
}

/// The keys of a file that has classes.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct OuterKeys {
    pub name: Option<String>,
    pub warmup_duration_minutes: Option<Number>,
    pub test_duration_minutes: Option<Number>,
    pub classes: Vec<Keys>,
}

impl Keys {
    pub fn check_for_file(&self, file: &str) -> Result<(), FileError> {
        let keys = [
            ("replicationFactor", self.replication_factor.is_some()),
            ("producerConfig", self.producer_config.is_some()),
            ("topicConfig", self.topic_config.is_some()),
            ("recordsPerBatch", self.records_per_batch.is_some()),
            ("batchesPerBurst", self.batches_per_burst.is_some()),
            (
                "recordsPerTransaction",
                self.records_per_transaction.is_some(),
            ),
            ("partitionWeights", self.partition_weights.is_some()),
        ];
        refuse(file, &keys, "is allowed only in a class")
    }

    pub fn check_for_class(&self, file: &str) -> Result<(), FileError> {
        let has_separation = self.warmup_producer_rate_separation_minutes.is_some();
        let keys = [
            ("classes", self.classes.is_some()),
            (
                "consumerBacklogSizeGB",
                self.consumer_backlog_size_gb.is_some(),
            ),
            ("backlogDrainRatio", self.backlog_drain_ratio.is_some()),
            (
                "warmupDurationMinutes",
                self.warmup_duration_minutes.is_some(),
            ),
            ("testDurationMinutes", self.test_duration_minutes.is_some()),
            ("backlogProducerRate", self.backlog_producer_rate.is_some()),
            ("sampleRateMillis", self.sample_rate_millis.is_some()),
            ("warmupProducerRate", self.warmup_producer_rate.is_some()),
            ("warmupProducerRateSeparationMinutes", has_separation),
        ];
        refuse(file, &keys, "is not allowed in a class")
    }

    pub fn names_payload(&self) -> bool {
        self.payload_file.is_some()
            || self.use_randomized_payloads.is_some()
            || self.random_bytes_ratio.is_some()
            || self.randomized_payload_pool_size.is_some()
            || self.compression_ratio.is_some()
    }

    pub fn is_randomized(&self) -> bool {
        self.use_randomized_payloads == Some(Switch::On)
    }
}

fn refuse(file: &str, keys: &[(&str, bool)], reason: &str) -> Result<(), FileError> {
    match keys.iter().find(|(_, is_set)| *is_set) {
        Some((key, _)) => Err(FileError::NotSupported {
            file: file.to_owned(),
            key: (*key).to_owned(),
            reason: reason.to_owned(),
        }),
        None => Ok(()),
    }
}
