//! Asks a cluster for the offsets, sizes and batches that show a topic's skew.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use jiff::Timestamp;

use crate::cluster::Cluster;
use crate::configs::Resource;
use crate::error::ClientError;
use crate::log_dirs::{ReplicaTiers, replica_shards};
use crate::metadata::{Broker, TopicMetadata, TopicPartition};
use crate::offsets::OffsetAt;
use corelog_base::config::SHARD_COUNT;
use corelog_base::model::{self, NodeId, Offset, PartitionIndex, TimestampMs, TopicId, placement};
use corelog_metadata::shards::ShardReport;

use super::report::{HotKey, Load, PartitionLoad, ShardLoad, Skew, key_text};
use super::sample::{Budget, KeySample};

pub const KEYS_VISIBLE_CONFIG: &str = "hot.keys.visible";

/// Only this many of the hottest partitions are sampled for keys.
const SAMPLED_PARTITIONS_MAX: usize = 16;

/// Which records are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Period {
    /// From the first record whose timestamp is at most this old.
    Last(Duration),
    /// The records that arrive within this time, regardless of their timestamps.
    Next(Duration),
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub period: Period,
    /// Sample only this partition's keys.
    pub partition: Option<i32>,
    /// The number of keys to report for each partition, and for the topic.
    pub key_count: usize,
    /// The limits on the bytes and the time for sampling keys. Both are divided among the sampled partitions in proportion to their record counts.
    pub sample_bytes: u64,
    pub sample_time: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            period: Period::Last(Duration::from_secs(60)),
            partition: None,
            key_count: 5,
            sample_bytes: 64 * 1024 * 1024,
            sample_time: Duration::from_secs(10),
        }
    }
}

/// The configs and replica sizes that one leader broker reports.
struct Leader {
    shard_count: Option<u16>,
    /// `None` from releases up to 0.4.0, which compute a partition's shard from `shard_count`.
    shards: Option<ShardReport>,
    shows_keys: bool,
    replica_sizes: BTreeMap<TopicPartition, u64>,
    tiers: ReplicaTiers,
}

impl Leader {
    fn ask(cluster: &mut Cluster, broker: &Broker) -> Result<Self, ClientError> {
        let configs = cluster.describe_configs(&Resource::Broker(broker.node))?;
        let value = |name: &str| {
            configs
                .iter()
                .find(|entry| entry.name == name)?
                .value
                .as_deref()
        };
        let shard_count = value(SHARD_COUNT).and_then(|count| count.parse().ok());
        let (dirs, tiers) = cluster.tiered_log_dirs(broker, None)?;
        Ok(Self {
            shard_count: shard_count.filter(|&count| count > 0),
            shards: replica_shards(cluster, broker)?,
            shows_keys: value(KEYS_VISIBLE_CONFIG)
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true")),
            replica_sizes: dirs.replica_sizes,
            tiers,
        })
    }
}

/// The offsets of one partition.
struct Extent {
    log_start: Offset,
    /// The offsets of the records in the measured period. The range ends at the high watermark.
    in_period: Range<Offset>,
}

pub fn measure(cluster: &mut Cluster, topic: &str, options: &Options) -> Result<Skew, ClientError> {
    let (starts, period) = await_period(cluster, topic, options.period)?;
    // Leaders may have changed during the period.
    let topic = cluster.topic(topic)?;
    let (mut led, mut offline_partitions) = (BTreeMap::new(), Vec::new());
    let brokers = cluster.brokers()?;
    for partition in &topic.partitions {
        let name = TopicPartition::new(&topic.name, partition.index);
        let leader = brokers
            .iter()
            .find(|broker| Some(broker.node) == partition.leader);
        match leader.filter(|_| starts.contains_key(&name)) {
            Some(broker) => drop(led.insert(name, broker.node)),
            None => offline_partitions.push(partition.index),
        }
    }
    let names: Vec<TopicPartition> = led.keys().cloned().collect();
    let extents = extents(cluster, &names, &starts)?;
    let mut leaders = BTreeMap::new();
    for broker in brokers
        .iter()
        .filter(|broker| led.values().any(|&node| node == broker.node))
    {
        leaders.insert(broker.node, Leader::ask(cluster, broker)?);
    }

    let records = extents
        .values()
        .map(|extent| length(&extent.in_period))
        .sum();
    let partitions = loads(&topic, &led, &leaders, &extents, records, period);
    let mut skew = Skew {
        topic: topic.name,
        period_ms: period.as_millis() as u64,
        records,
        keys_visible: leaders.values().all(|leader| leader.shows_keys),
        offline_partitions,
        shards: Vec::new(),
        partitions,
        keys: Vec::new(),
    };
    add_keys(cluster, &mut skew, &extents, options)?;
    skew.shards = ShardLoad::sum(&skew.partitions);
    Ok(skew)
}

/// The first offset of the period in each partition that has a leader. `None`: no record is recent enough.
type Starts = BTreeMap<TopicPartition, Option<Offset>>;

/// Finds where the measured period starts in each partition, and for `Period::Next` sleeps until it is over. Also returns its actual length.
fn await_period(
    cluster: &mut Cluster,
    topic: &str,
    period: Period,
) -> Result<(Starts, Duration), ClientError> {
    let partitions: Vec<TopicPartition> = (cluster.topic(topic)?.partitions.iter())
        .filter(|partition| partition.leader.is_some())
        .map(|partition| TopicPartition::new(topic, partition.index))
        .collect();
    match period {
        Period::Last(period) => {
            let period_ms = i64::try_from(period.as_millis()).unwrap_or(i64::MAX);
            let since = TimestampMs(Timestamp::now().as_millisecond().saturating_sub(period_ms));
            Ok((cluster.offsets(&partitions, OffsetAt::Time(since))?, period))
        }
        Period::Next(period) => {
            let starts = cluster.offsets(&partitions, OffsetAt::Latest)?;
            let started = Instant::now();
            std::thread::sleep(period);
            // Reconnect, because a broker may have stopped or closed the idle connection during the sleep.
            cluster.reconnect()?;
            Ok((starts, started.elapsed()))
        }
    }
}

fn extents(
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    starts: &Starts,
) -> Result<BTreeMap<TopicPartition, Extent>, ClientError> {
    let ends = cluster.offsets(partitions, OffsetAt::Latest)?;
    let log_starts = cluster.offsets(partitions, OffsetAt::Earliest)?;
    let extent = |partition: &TopicPartition| {
        let end = ends[partition].unwrap_or(Offset::ZERO);
        let extent = Extent {
            log_start: log_starts[partition].unwrap_or(end).min(end),
            in_period: starts[partition].unwrap_or(end).min(end)..end,
        };
        (partition.clone(), extent)
    };
    Ok(partitions.iter().map(extent).collect())
}

fn length(offsets: &Range<Offset>) -> u64 {
    (offsets.end.0 - offsets.start.0) as u64
}

/// Computes each partition's load, sorted by descending record count. The fields about keys stay empty until `add_keys`.
fn loads(
    topic: &TopicMetadata,
    led: &BTreeMap<TopicPartition, NodeId>,
    leaders: &BTreeMap<NodeId, Leader>,
    extents: &BTreeMap<TopicPartition, Extent>,
    topic_records: u64,
    period: Duration,
) -> Vec<PartitionLoad> {
    let load = |(name, node): (&TopicPartition, &NodeId)| {
        let (leader, extent) = (&leaders[node], &extents[name]);
        let records = length(&extent.in_period);
        let records_per_s = records as f64 / period.as_secs_f64();
        // The replica size covers only the local log, so for the average record size, count the records from the local log start offset.
        let (tiers, end) = (leader.tiers.get(name), extent.in_period.end);
        let local_start = tiers.map_or(extent.log_start, |tiers| tiers.local_start.min(end));
        let log_records = length(&(local_start..end)).max(1);
        let size_bytes = leader.replica_sizes.get(name);
        let id = model::TopicPartition {
            topic: TopicId(topic.id),
            partition: PartitionIndex(name.partition),
        };
        let shard = match &leader.shards {
            Some(report) => report.shard_of(&name.topic, name.partition),
            None => (leader.shard_count).map(|count| placement::owner_of(id, count)),
        };
        PartitionLoad {
            partition: name.partition,
            broker: node.0,
            shard: shard.map(|shard| shard.0),
            load: Load {
                records,
                share: records as f64 / topic_records.max(1) as f64,
                records_per_s,
                bytes_per_s: size_bytes
                    .map(|&bytes| records_per_s * bytes as f64 / log_records as f64),
            },
            sampled_records: 0,
            keyless_share: None,
            missing_share: None,
            keys: Vec::new(),
        }
    };
    let mut loads: Vec<PartitionLoad> = led.iter().map(load).collect();
    loads.sort_by_key(|partition| Reverse(partition.load.records));
    loads
}

fn add_keys(
    cluster: &mut Cluster,
    skew: &mut Skew,
    extents: &BTreeMap<TopicPartition, Extent>,
    options: &Options,
) -> Result<(), ClientError> {
    let is_wanted = |partition: &&mut PartitionLoad| {
        partition.load.records > 0
            && options
                .partition
                .is_none_or(|only| only == partition.partition)
    };
    let sampled = skew.partitions.iter_mut().filter(is_wanted);
    let sampled: Vec<_> = sampled.take(SAMPLED_PARTITIONS_MAX).collect();
    let records: u64 = sampled.iter().map(|partition| partition.load.records).sum();
    let mut deadline = Instant::now();
    for partition in sampled {
        let part = partition.load.records as f64 / records as f64;
        deadline += options.sample_time.mul_f64(part);
        let bytes = (options.sample_bytes as f64 * part) as u64;
        let name = TopicPartition::new(&skew.topic, partition.partition);
        let offsets = &extents[&name].in_period;
        let sample = KeySample::read(cluster, &name, offsets, Budget { bytes, deadline })?;
        partition.sampled_records = sample.record_count;
        partition.keyless_share = sample.keyless_share();
        partition.missing_share = sample.missing_share();
        // Prefer the sample's record size to the estimate from the log's size, which includes older records and deleted ones whose segment still
        // exists.
        if let Some(bytes) = sample.bytes_per_record() {
            partition.load.bytes_per_s = Some(bytes * partition.load.records_per_s);
        }
        let keys = sample
            .into_top(options.key_count)
            .map(|(key, share)| HotKey {
                key: skew.keys_visible.then(|| key_text(&key)),
                key_bytes: key.size_bytes,
                partition: partition.partition,
                partition_share: share,
                topic_share: share * partition.load.share,
                records_per_s: share * partition.load.records_per_s,
            });
        partition.keys = keys.collect();
        skew.keys.extend_from_slice(&partition.keys);
    }
    skew.keys
        .sort_by(|a, b| b.topic_share.total_cmp(&a.topic_share));
    skew.keys.truncate(options.key_count);
    Ok(())
}
