//! Describes the topics of a load file as a capture would. For a topic that a person wrote, it
//! predicts the batches that a Java producer, and so a run, would send.

use corelog_perf_engine::capture::{
    Capture, CapturedTopic, History, RecordSize, TopicConfigs, Traffic,
};
use corelog_sizing::defaults::BATCH_BYTES;
use corelog_sizing::fan_out::keyed_batches;
use corelog_sizing::record_batch::{BatchSize, framing_factor};

use super::LoadFile;
use super::topic::{LoadTopic, Measured};
use super::values::{CleanupPolicy, TopicRate};
use crate::input::settings_file::Switch;
use crate::load::keys::{KEY_COUNT_DEFAULT, KeyDistributor, ZIPF_EXPONENT_DEFAULT};
use crate::load::producer::batch_limit::RECORD_OVERHEAD_BYTES;

/// Batches with less payload compress clearly worse than full ones.
const COMPRESSIBLE_BATCH_BYTES_MIN: f64 = BATCH_BYTES as f64 / 2.0;
/// The Java producer's default.
const LINGER_MS: f64 = 5.0;

impl LoadFile {
    pub fn capture(&self, is_wanted: impl Fn(&LoadTopic) -> bool) -> Capture {
        let topics = self.topics.iter().filter(|topic| is_wanted(topic));
        Capture {
            complete: true,
            topics: topics
                .map(|topic| (topic.name.clone(), topic.captured()))
                .collect(),
            ..Capture::default()
        }
    }

    /// The mean payload of a Produce request. None if every request is one batch.
    pub fn request_bytes(&self) -> Option<f64> {
        let requests_per_s = |topic: &LoadTopic| {
            topic.records_per_s() / topic.records_per_batch() / topic.batches_per_request()
        };
        let topics = || self.topics.iter();
        let bytes_per_s: f64 = topics().map(LoadTopic::bytes_per_s).sum();
        let has_several = topics().any(|topic| topic.batches_per_request() > 1.0);
        has_several.then(|| bytes_per_s / topics().map(requests_per_s).sum::<f64>())
    }
}

impl LoadTopic {
    fn captured(&self) -> CapturedTopic {
        let measured = self.measured.as_ref();
        let traffic = self.traffic();
        let offsets_per_s = (traffic.records_per_s)
            .map(|records| records + traffic.transactions_per_s.unwrap_or(0.0));
        let history = |hours: Vec<f64>| History {
            hourly_offsets_per_s: hours,
            ..History::default()
        };
        let hourly_rates = measured.and_then(|measured| measured.hourly_rates.as_ref());
        let weights = measured
            .iter()
            .flat_map(|measured| &measured.partition_weights);
        CapturedTopic {
            partitions: self.partitions(),
            replication_factor: self.replicas() as u16,
            configs: self.configs(),
            size_bytes: self.size.map(|size| size.0 as u64),
            largest_partition_bytes: measured
                .and_then(|measured| Some(measured.largest_partition?.0 as u64)),
            offsets_per_s,
            partition_offsets_per_s: weights.map(|weight| Some(weight.0)).collect(),
            hottest_partition_share: self.hottest_partition_share(),
            traffic,
            readers: self.readers.map(|count| count.0),
            consumers_per_group: self.consumers.map(|count| count.0),
            history: hourly_rates
                .zip(offsets_per_s)
                .map(|(hours, now)| history(hours.iter().map(|hour| hour.0 * now).collect())),
            ..CapturedTopic::default()
        }
    }

    fn configs(&self) -> TopicConfigs {
        let configs = &self
            .measured
            .as_ref()
            .map_or(&self.topic_config, |measured| &measured.configs)
            .0;
        let number = |name: &str| configs.get(name)?.parse().ok();
        let policy = self.cleanup_policy.unwrap_or_default();
        TopicConfigs {
            retention_ms: self.retention.map(|time| time.0),
            retention_bytes: self.retention_bytes.map(|size| size.0),
            compacted: Some(policy != CleanupPolicy::Delete),
            cleanup_policy: Some(policy.name().to_owned()),
            segment_bytes: number("segment.bytes"),
            segment_ms: number("segment.ms"),
            compression_type: None,
            flush_messages: number("flush.messages"),
            tiered: configs
                .get("remote.storage.enable")
                .map(|value| value == "true"),
        }
    }

    /// The partition of the most frequent key also has its share of the other keys.
    fn hottest_partition_share(&self) -> Option<f64> {
        (self.keys() == KeyDistributor::Zipf).then(|| {
            let weights =
                (1..=KEY_COUNT_DEFAULT).map(|rank| f64::from(rank).powf(-ZIPF_EXPONENT_DEFAULT));
            let key_share = weights.sum::<f64>().recip();
            key_share + (1.0 - key_share) / f64::from(self.partitions())
        })
    }

    fn traffic(&self) -> Traffic {
        let (records, payload) = (self.records_per_s(), self.bytes_per_s());
        let measured = self.measured.as_ref();
        match self.rate {
            Some(TopicRate::Unknown) => return Traffic::default(),
            // The capture saw only offsets.
            Some(TopicRate::RecordsPerS(_)) if self.message_size.is_none() => {
                return Traffic {
                    records_per_s: Some(records),
                    ..Traffic::default()
                };
            }
            _ => {}
        }
        let (per_batch, ratio) = (self.records_per_batch(), self.ratio());
        let message_bytes = self.message_bytes();
        let framing = measured
            .and_then(|measured| measured.framing_factor)
            .map_or_else(
                || {
                    let batch = BatchSize::Payload((per_batch * message_bytes) as u64);
                    framing_factor(message_bytes.max(1.0) as u64, batch, ratio)
                },
                |factor| factor.0,
            );
        let share = |switch: fn(&Measured) -> Option<Switch>| {
            Some(f64::from(measured.and_then(switch) == Some(Switch::On)))
        };
        Traffic {
            records_per_s: Some(records),
            batches_per_s: Some(records / per_batch),
            transactions_per_s: Some(self.markers_per_s()),
            // Records without a payload still take space.
            stored_bytes_per_s: Some(payload.max(records) / ratio * framing),
            payload_bytes_per_s: Some(payload),
            record_sizes: (records > 0.0).then(|| self.record_sizes()),
            codec: Some(self.codec().name().to_owned()),
            keyed_share: Some(f64::from(self.keys() != KeyDistributor::NoKey)),
            idempotent_share: share(|measured| measured.idempotent),
            transactional_share: share(|measured| measured.transactional),
            idempotent_producers: self.producers.map(|count| count.0 as usize),
            ..Traffic::default()
        }
    }

    /// The payload of the predicted batch, if that is too small to trust the written ratio.
    pub fn small_compressed_batch_bytes(&self) -> Option<f64> {
        let has_ratio = self.measured.is_none() && self.ratio() > 1.0 && self.records_per_s() > 0.0;
        let bytes = self.records_per_batch() * self.message_bytes();
        (has_ratio && bytes < COMPRESSIBLE_BATCH_BYTES_MIN).then_some(bytes)
    }

    /// Without a ratio, no saving is planned.
    fn ratio(&self) -> f64 {
        self.compression_ratio.map_or(1.0, |ratio| ratio.0)
    }

    /// The measured sizes, scaled so that their mean is `messageSize`.
    fn record_sizes(&self) -> Vec<RecordSize> {
        let pairs = self
            .measured
            .iter()
            .flat_map(|measured| &measured.message_sizes);
        let pairs = pairs.filter(|[_, share]| share.0 > 0.0);
        let shares: f64 = pairs.clone().map(|[_, share]| share.0).sum();
        let bytes: f64 = pairs.clone().map(|[size, share]| size.0 * share.0).sum();
        if bytes == 0.0 {
            return vec![RecordSize {
                mean_bytes: self.message_bytes(),
                share: 1.0,
            }];
        }
        let sizes = pairs.map(|[size, share]| RecordSize {
            mean_bytes: size.0 * self.message_bytes() * shares / bytes,
            share: share.0 / shares,
        });
        sizes.collect()
    }

    fn producer_number(&self, name: &str) -> Option<f64> {
        let number = self.producer_config.0.get(name)?.parse().ok();
        number.filter(|number: &f64| number.is_finite() && *number >= 0.0)
    }

    /// Whether the predicted requests depend on a producer count that the file does not give.
    pub fn lingers_with_assumed_producers(&self) -> bool {
        self.lacks_producers() && self.producer_number("linger.ms").is_some()
    }

    fn lacks_producers(&self) -> bool {
        self.measured.is_none() && self.producers.is_none()
    }

    /// The records that a producer collects while its first one lingers. If the file does not
    /// describe the producers, each broker gets a request of the size that the flags assume.
    fn lingering_records(&self) -> f64 {
        if self.lacks_producers() && !self.lingers_with_assumed_producers() {
            let per_request = BATCH_BYTES as f64 * self.ratio() / self.message_bytes();
            return per_request.max(1.0) * f64::from(self.replicas());
        }
        let linger_ms = self.producer_number("linger.ms").unwrap_or(LINGER_MS);
        1.0 + self.records_per_s() / self.producers() * linger_ms / 1e3
    }

    /// The partitions that those records reach before they are sent.
    fn open_batches(&self) -> f64 {
        if self.keys() == KeyDistributor::NoKey || self.measured.is_some() {
            return 1.0;
        }
        keyed_batches(self.lingering_records(), self.partitions().into())
    }

    fn records_per_batch(&self) -> f64 {
        let batch_bytes = self
            .producer_number("batch.size")
            .unwrap_or(BATCH_BYTES as f64);
        let record_bytes = self.message_bytes() + RECORD_OVERHEAD_BYTES as f64;
        let full_count = (batch_bytes * self.ratio() / record_bytes).floor().max(1.0);
        let predicted = full_count.min(self.lingering_records() / self.open_batches());
        let measured = self
            .measured
            .as_ref()
            .and_then(|measured| measured.records_per_batch);
        measured.map_or(predicted, |count| count.0)
    }

    /// On the smallest cluster, which has one broker for each replica.
    fn batches_per_request(&self) -> f64 {
        (self.open_batches() / f64::from(self.replicas())).max(1.0)
    }

    /// A commit writes a marker to each partition that its batches reached.
    fn markers_per_s(&self) -> f64 {
        let measured = self
            .measured
            .as_ref()
            .and_then(|measured| measured.markers_per_record);
        let Some(interval) = self.transaction_interval else {
            return measured.map_or(0.0, |markers| markers.0 * self.records_per_s());
        };
        let commits_per_s = self.producers() / interval.0.as_secs_f64();
        let batches_per_s = self.records_per_s() / self.records_per_batch();
        let reached = keyed_batches(batches_per_s / commits_per_s, self.partitions().into());
        (commits_per_s * reached).min(self.records_per_s())
    }
}
