//! The load of the reference estimate (the sizing example of 1 GB/s on six brokers), scaled to a given rate and number of brokers.

use serde::{Deserialize, Serialize};

pub const REFERENCE_BYTES_PER_S: f64 = 1e9;
pub const REFERENCE_BROKERS: f64 = 6.0;
/// The rate at which each broker writes to disk, receives, and sends (to followers and one consumer) when six brokers take 1 GB/s.
pub const REFERENCE_BROKER_BYTES_PER_S: f64 = 500e6;
pub const REPLICATION_FACTOR: u16 = 3;
pub const MESSAGE_BYTES: u64 = 1000;
pub const BATCH_BYTES: u64 = 128 << 10;

/// The partitions that each broker leads. With replication factor 3, each broker then has twelve replicas.
pub const LEADERS_PER_BROKER: u32 = 4;
const CLICKS_PARTITIONS: u32 = 10;

/// The highest rate per producer. A producer is one thread, so a topic with a higher rate gets several producers.
pub const PRODUCER_BYTES_PER_S_MAX: f64 = 100e6;

/// Disk space per payload byte of a replica, with framing, indexes and a margin.
pub const DISK_BYTES_PER_BYTE: f64 = 1.1;

/// The produce rate at which each of `brokers` brokers has the same load as one broker in the reference estimate.
pub fn full_bytes_per_s(brokers: usize) -> f64 {
    REFERENCE_BYTES_PER_S * brokers as f64 / REFERENCE_BROKERS
}

/// The load of the prediction check, which compares each broker's predicted and measured resource use while brokers are killed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Plan {
    pub bytes_per_s: f64,
    pub brokers: usize,
    pub seconds: f64,
    pub topics: [TopicPlan; 3],
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicPlan {
    /// The name without `--topic-prefix`, which is the key in the report.
    pub label: String,
    pub name: String,
    pub partitions: u32,
    pub bytes_per_s: f64,
    /// The topic's total number of producers. Each worker runs the same number of them.
    pub producers: u32,
}

impl Plan {
    /// Plans three topics. As in the reference estimate (`size --reference`), the topic `clicks` has ten partitions and half of the traffic.
    pub fn new(
        bytes_per_s: f64,
        brokers: usize,
        seconds: f64,
        prefix: &str,
        worker_count: usize,
    ) -> Self {
        assert!(brokers >= REPLICATION_FACTOR.into());
        let topic = |label: &str, partitions, share: f64| {
            let needed = (bytes_per_s * share / PRODUCER_BYTES_PER_S_MAX).ceil() as u32;
            TopicPlan {
                label: label.to_owned(),
                name: format!("{prefix}{label}"),
                partitions,
                bytes_per_s: bytes_per_s * share,
                producers: needed.next_multiple_of(worker_count.max(1) as u32),
            }
        };
        let others = (LEADERS_PER_BROKER * brokers as u32 - CLICKS_PARTITIONS) / 2;
        Self {
            bytes_per_s,
            brokers,
            seconds,
            topics: [
                topic("clicks", CLICKS_PARTITIONS, 0.5),
                topic("orders", others, 0.25),
                topic("logs", others, 0.25),
            ],
        }
    }

    pub fn partition_count(&self) -> u32 {
        self.topics.iter().map(|topic| topic.partitions).sum()
    }

    /// The factor from this run's produce rate up to the reference rate of 1 GB/s.
    pub fn scale(&self) -> f64 {
        REFERENCE_BYTES_PER_S / self.bytes_per_s
    }

    /// The rate at which the load fills the disks, summed over all replicas.
    pub fn disk_bytes_per_s(&self) -> f64 {
        DISK_BYTES_PER_BYTE * f64::from(REPLICATION_FACTOR) * self.bytes_per_s
    }

    pub fn disk_bytes(&self) -> f64 {
        self.disk_bytes_per_s() * self.seconds
    }

    /// The measurement resolution: the relative error of a partition's rate if `window_s` seconds count one batch more or less from each producer.
    pub fn resolution(&self, window_s: f64) -> f64 {
        let of_topic = |topic: &TopicPlan| {
            let round_bytes = BATCH_BYTES * u64::from(topic.producers * topic.partitions);
            round_bytes as f64 / (topic.bytes_per_s * window_s)
        };
        self.topics.iter().map(of_topic).fold(0.0, f64::max)
    }
}
