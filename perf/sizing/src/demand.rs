//! The load that the cluster must carry.

use std::rc::Rc;

use serde::Serialize;

use crate::defaults::SEGMENT_S_MAX;
pub use crate::defaults::TIME_S_MAX;
use crate::groups::Groups;
use crate::record_batch::{self, BatchSize, HEADER_BYTES};
use crate::source::{Source, Sourced};
use crate::tiering::Tiering;
use crate::topic_load::{Overrides, TopicLoad};
use crate::topic_mix::TopicMix;

pub const INGEST_BYTES_PER_S_MAX: u64 = 1_000_000_000_000_000;

/// How the broker stores a batch before it acknowledges it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum WritePath {
    /// The broker's default: batches are acked from the ack buffer (a memory-mapped file that holds unwritten log bytes), and are later written
    /// to their segment in larger writes.
    AckBuffer,
    /// With `log.ack.buffer.bytes=0`: small batches are first written to the journal (the shard's write-ahead log), and later
    /// again to their segment.
    Journal,
    /// With `flush.messages=1`: like `Journal`, but the size limit for going through the journal is higher, and each write is synced.
    Flush,
}

impl WritePath {
    /// As `--write-path` spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::AckBuffer => "ack-buffer",
            Self::Journal => "journal",
            Self::Flush => "flush",
        }
    }
}

/// What becomes of a lost broker's replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LostBroker {
    /// The broker's default: the partitions stay under-replicated until a replacement broker has caught up.
    Wait,
    /// With `self.healing.enable=true` or `corelog cluster drain`: the replicas are reassigned to the other brokers.
    Heal,
}

/// The load and its retention. Brokers store batches as producers send them, so compression shrinks everything that a broker writes,
/// stores and sends. Only producers and consumers see the uncompressed payload.
#[derive(Clone, Debug, Serialize)]
pub struct Demand {
    /// The average rate of produced payload, before compression.
    pub ingest_bytes_per_s: Sourced<u64>,
    pub message_bytes: Sourced<u64>,
    /// The peak rate divided by the average rate.
    pub peak_factor: Sourced<f64>,
    /// The uncompressed size divided by the compressed size.
    pub compression_ratio: Sourced<f64>,
    /// The overhead of Kafka's record format: the bytes of record batches per byte of compressed payload.
    pub framing_factor: Sourced<f64>,
    pub write_path: Sourced<WritePath>,
    pub lost_broker: Sourced<LostBroker>,
    /// How many brokers may be lost at the same time. Above 1, it is below the replication factor.
    pub lost_broker_count: Sourced<u64>,
    /// The deadline for rebuilding a lost broker while it also takes new writes.
    pub rebuild_s_max: Option<Sourced<u64>>,
    /// The replication factor.
    #[serde(rename = "copies")]
    pub replication_factor: Sourced<u64>,
    /// Racks or availability zones.
    pub racks: Sourced<u64>,
    pub retention_s: Sourced<u64>,
    /// Consumer groups that each read everything.
    pub reader_groups: Sourced<Groups>,
    /// How many of `reader_groups` lag behind and read from disk.
    pub cold_reader_groups: Sourced<Groups>,
    /// None: as many as `consumer_bytes_per_s` requires.
    pub consumers_per_group: Option<Sourced<u64>>,
    /// The payload bytes that a producer puts into one Produce request.
    pub request_bytes: Sourced<u64>,
    /// Size of a record batch as the broker receives it. None: a request is one batch.
    pub batch_bytes: Option<Sourced<u64>>,
    /// The average rate of produced payload in the busiest topic.
    pub topic_ingest_bytes_per_s: Sourced<u64>,
    /// The payload rate that one consumer can process.
    pub consumer_bytes_per_s: Sourced<u64>,
    /// The partitions of all topics, not counting replicas.
    pub partitions: Sourced<u64>,
    /// None if all partitions carry the same load, or a capture gives their loads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quiet: Option<QuietPartitions>,
    pub segment_bytes: Sourced<u64>,
    /// How many seconds of the newest data must stay in memory, for consumers and followers that keep up.
    pub cached_s: Sourced<u64>,
    /// The tiered storage inputs. None without tiered storage: all retained data is then on the brokers' disks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tiering: Option<Tiering>,
    /// The time between two transaction commits that reach a partition. None without transactions.
    #[serde(rename = "transaction_interval_ms")]
    pub commit_interval_ms: Option<Sourced<u64>>,
    /// The topics of a capture. Inputs that come from the capture are their totals or means, but
    /// the replication factor is the one with the most bytes.
    #[serde(skip)]
    pub topics: Option<Rc<TopicMix>>,
}

/// Partitions that get single messages, seconds or minutes apart.
#[derive(Clone, Debug, Serialize)]
pub struct QuietPartitions {
    /// Included in the partitions of the demand, as their messages are in its ingest.
    pub count: Sourced<u64>,
    /// The mean time between two messages of one partition.
    pub gap_ms: Sourced<u64>,
}

impl QuietPartitions {
    pub fn messages_per_s(&self) -> f64 {
        self.count.value as f64 * 1e3 / self.gap_ms.value as f64
    }
}

impl Demand {
    /// Whether the partition count is an input. If not, the plan chooses it.
    pub fn has_fixed_partitions(&self) -> bool {
        matches!(self.partitions.source, Source::Flag | Source::Capture)
    }

    /// How this load differs from the captured one.
    pub fn overrides(&self) -> Overrides {
        let flag = |input: &Sourced<u64>| (input.source == Source::Flag).then_some(input.value);
        self.topics
            .as_ref()
            .map_or(Overrides::NONE, |mix| Overrides {
                rate_factor: self.average_log_bytes_per_s() as f64 / mix.log_bytes_per_s.max(1.0),
                partition_factor: self.partitions.value as f64 / mix.partitions as f64,
                retention_s: flag(&self.retention_s),
                local_retention_s: self
                    .tiering
                    .as_ref()
                    .map(|tiering| tiering.local_retention_s.value),
                segment_bytes: flag(&self.segment_bytes),
            })
    }

    pub fn replication_of(&self, topic: &TopicLoad) -> u64 {
        if self.replication_factor.source == Source::Capture {
            topic.replication_factor
        } else {
            self.replication_factor.value
        }
    }

    /// The replication factors of all topics. A factor can occur twice.
    pub fn replication_factors(&self) -> impl Iterator<Item = u64> {
        let is_captured = self.replication_factor.source == Source::Capture;
        self.topics
            .iter()
            .filter(move |_| is_captured)
            .flat_map(|mix| mix.replication_factors.iter().copied())
            .chain([self.replication_factor.value])
    }

    /// Each replica of a partition needs its own broker.
    pub fn brokers_min(&self) -> u64 {
        self.replication_factors().fold(1, u64::max)
    }

    /// How many followers receive the average byte.
    pub fn followers(&self) -> Groups {
        match (&self.topics, &self.replication_factor.source) {
            (Some(mix), Source::Capture) => Groups::nearest(mix.replication_factor - 1.0),
            _ => Groups::whole(self.replication_factor.value - 1),
        }
    }

    /// Whether the ingest rate is an input. If not, it is computed as the highest rate that `--brokers` can carry.
    pub fn has_ingest(&self) -> bool {
        self.ingest_bytes_per_s.source != Source::Derived
    }

    /// The average rate of record batches that the leaders receive, after compression and including headers.
    pub fn average_log_bytes_per_s(&self) -> u64 {
        self.compressed(self.ingest_bytes_per_s.value as f64 * self.framing_factor.value)
    }

    /// The peak rate of record batches that the leaders receive.
    pub fn peak_log_bytes_per_s(&self) -> u64 {
        (self.peak_bytes_per_s() as f64 * self.framing_factor.value).round() as u64
    }

    /// Payload before compression at the busiest time.
    pub fn peak_uncompressed_bytes_per_s(&self) -> u64 {
        (self.ingest_bytes_per_s.value as f64 * self.peak_factor.value).round() as u64
    }

    /// Payload after compression at the busiest time.
    pub fn peak_bytes_per_s(&self) -> u64 {
        self.compressed(self.ingest_bytes_per_s.value as f64 * self.peak_factor.value)
    }

    /// The retained bytes of all replicas.
    pub fn kept_bytes(&self) -> u128 {
        u128::from(self.average_log_bytes_per_s())
            * u128::from(self.replication_factor.value)
            * u128::from(self.retention_s.value)
    }

    /// The disk space for one replica of every partition. Retention deletes only whole segments, so each partition holds up to one extra segment.
    pub fn disk_bytes(&self) -> u128 {
        if let Some(mix) = &self.topics {
            let plan = self.overrides();
            return mix
                .cohorts
                .iter()
                .map(|topic| topic.space(plan).bytes)
                .sum::<f64>() as u128;
        }
        u128::from(self.average_log_bytes_per_s()) * u128::from(self.local_retention_s())
            + self.unsealed_bytes()
    }

    /// The total size of the active segments just before they roll, for one replica of every partition.
    pub fn unsealed_bytes(&self) -> u128 {
        let of = |partitions: u64, bytes_per_s: u64| {
            let segments = u128::from(partitions) * u128::from(self.segment_bytes.value);
            segments.min(u128::from(bytes_per_s) * u128::from(SEGMENT_S_MAX))
        };
        let all = self.average_log_bytes_per_s();
        let quiet = ((all as f64 * self.quiet_share()) as u64).min(all);
        of(self.busy_partitions(), all - quiet) + of(self.quiet_partitions(), quiet)
    }

    /// How long records stay on the brokers' disks.
    pub fn local_retention_s(&self) -> u64 {
        let tiering = self.tiering.as_ref();
        tiering.map_or(self.retention_s.value, |tiering| {
            tiering.local_retention_s.value
        })
    }

    pub fn set_local_retention(&mut self, retention_s: u64) {
        match &mut self.tiering {
            Some(tiering) => tiering.local_retention_s.value = retention_s,
            None => self.retention_s = Sourced::new(retention_s, Source::Flag),
        }
    }

    /// Whether the time on disk is only the default, which neither a flag nor a capture asks for.
    pub fn has_assumed_retention(&self) -> bool {
        self.retention_s.source == Source::Default
            && self.tiering.is_none()
            && self.topics.is_none()
    }

    /// Whether the retention limits the ingest. If neither is an input, the model finds the highest
    /// ingest first, and then the retention that fits.
    pub fn has_fixed_retention(&self) -> bool {
        self.has_ingest() || self.retention_s.source == Source::Flag || self.tiering.is_some()
    }

    /// How many times a leader uploads each byte to the tiered storage bucket: once, or never without tiered storage.
    pub fn upload_count(&self) -> Groups {
        Groups::whole(u64::from(self.tiering.is_some()))
    }

    /// How many times a leader downloads each byte from the tiered storage bucket: once per consumer group that reads from there.
    pub fn download_count(&self) -> Groups {
        let tiering = self.tiering.as_ref();
        tiering.map_or(Groups::NONE, |tiering| tiering.remote_reader_groups.value)
    }

    /// How many times a leader reads each byte from its disk, for lagging consumers and for tiered storage uploads. An upload needs no disk
    /// read if a segment fills within `cached_s`, because the segment is then still in memory.
    pub fn disk_read_count(&self) -> Groups {
        let cached_bytes =
            u128::from(self.average_log_bytes_per_s()) * u128::from(self.cached_s.value);
        let reads_uploads = self.tiering.is_some() && self.unsealed_bytes() > cached_bytes;
        self.cold_reader_groups.value - self.download_count()
            + Groups::whole(u64::from(reads_uploads))
    }

    /// What one replica of an average busy partition retains on disk.
    pub fn partition_bytes(&self) -> f64 {
        self.average_log_bytes_per_s() as f64
            * (1.0 - self.quiet_share())
            * self.local_retention_s() as f64
            / self.busy_partitions() as f64
    }

    /// Size of a batch after compression. Without `--batch-bytes`, a request is one batch.
    pub fn stored_batch_bytes(&self) -> u64 {
        match &self.batch_bytes {
            Some(size) => size
                .value
                .max(self.compressed(self.message_bytes.value as f64) + HEADER_BYTES),
            None => self.compressed(self.sized_request_bytes() as f64 * self.framing_factor.value),
        }
    }

    /// Computes `framing_factor`, the overhead of Kafka's record format, from the message size and the batch size.
    pub fn derived_framing_factor(&self) -> f64 {
        let batch = match &self.batch_bytes {
            Some(size) => BatchSize::Encoded(size.value),
            None => BatchSize::Payload(self.sized_request_bytes()),
        };
        record_batch::framing_factor(
            self.message_bytes.value,
            batch,
            self.compression_ratio.value,
        )
    }

    pub fn messages_per_s(&self) -> f64 {
        self.ingest_bytes_per_s.value as f64 / self.message_bytes.value as f64
    }

    /// Produce requests per second at the peak. Each message of a quiet partition is a request.
    pub fn peak_requests_per_s(&self) -> u64 {
        let peak = self.ingest_bytes_per_s.value as f64 * self.peak_factor.value;
        let quiet = peak * self.quiet_share();
        ((peak - quiet) / self.sized_request_bytes() as f64
            + quiet / self.message_bytes.value as f64)
            .ceil() as u64
    }

    /// The payload of a request, which holds at least one whole message.
    pub fn sized_request_bytes(&self) -> u64 {
        self.request_bytes.value.max(self.message_bytes.value)
    }

    /// The partition count of the busiest topic: in proportion to its share of the ingest, but at least as many as its consumers need.
    pub fn topic_partitions(&self) -> u64 {
        if let Some(mix) = self
            .topics
            .as_ref()
            .filter(|_| self.partitions.source == Source::Capture)
        {
            return mix.highest(|topic| topic.payload_bytes_per_s).partitions;
        }
        let all = self.busy_partitions();
        let share = u128::from(all) * u128::from(self.topic_ingest_bytes_per_s.value);
        let share = share.div_ceil(u128::from(self.ingest_bytes_per_s.value)) as u64;
        share.max(self.consumer_group_partitions()).min(all)
    }

    /// The partitions that the busiest topic needs, so that a group with one consumer per partition keeps up at the peak.
    pub fn consumer_group_partitions(&self) -> u64 {
        partitions_for(
            self.topic_ingest_bytes_per_s.value,
            self.peak_factor.value,
            self.consumer_bytes_per_s.value,
        )
    }

    /// Bytes a second that one partition of the busiest topic stores, on average.
    pub fn partition_bytes_per_s(&self) -> f64 {
        self.topic_ingest_bytes_per_s.value as f64 * self.framing_factor.value
            / self.compression_ratio.value
            / self.topic_partitions() as f64
    }

    /// Scales the load, including its topics and partitions, to another ingest rate.
    pub fn at_ingest(&self, ingest_bytes_per_s: u64) -> Self {
        let scaled = |value: u64| {
            let scaled = u128::from(value) * u128::from(ingest_bytes_per_s);
            let scaled = scaled.div_ceil(u128::from(self.ingest_bytes_per_s.value));
            u64::try_from(scaled).unwrap_or(u64::MAX).max(1)
        };
        let mut demand = self.clone();
        if self.topics.is_none() {
            demand.partitions.value = scaled(self.partitions.value);
        }
        if let Some(quiet) = &mut demand.quiet {
            quiet.count.value = scaled(quiet.count.value);
            demand.partitions.value = quiet
                .count
                .value
                .saturating_add(scaled(self.busy_partitions()));
        }
        demand.topic_ingest_bytes_per_s.value = scaled(self.topic_ingest_bytes_per_s.value);
        demand.ingest_bytes_per_s.value = ingest_bytes_per_s;
        demand
    }

    pub fn with_partitions(&self, partitions: u64) -> Self {
        let mut demand = self.clone();
        demand.partitions.value = partitions;
        demand
    }

    /// Sets the ingest rate if the user did not give one. Also derives the partition count from it, unless a flag has set that.
    pub fn set_ingest(&mut self, bytes_per_s: u64) {
        self.ingest_bytes_per_s.value = bytes_per_s.max(1);
        self.topic_ingest_bytes_per_s.value = self.ingest_bytes_per_s.value;
        if self.partitions.source == Source::Derived {
            self.partitions.value = self.consumer_group_partitions();
        }
    }

    fn compressed(&self, bytes_per_s: f64) -> u64 {
        ((bytes_per_s / self.compression_ratio.value).round() as u64).max(1)
    }
}

/// The partitions that a topic needs for a consumer group to keep up at the peak: one per consumer, because consumers cannot share a partition.
pub fn partitions_for(topic_bytes_per_s: u64, peak_factor: f64, consumer_bytes_per_s: u64) -> u64 {
    let peak_bytes_per_s = (topic_bytes_per_s as f64 * peak_factor).round() as u64;
    peak_bytes_per_s.div_ceil(consumer_bytes_per_s)
}
