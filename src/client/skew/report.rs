//! The result of a measurement, as `corelog topic hot --json` and the console's JSON give it. Shares are from 0 to 1.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;

use serde::Serialize;

use super::sketch::CountedKey;

/// If at least this fraction of the offsets has no record, usually because of compaction, the output warns that the keys' shares may be too low.
const MISSING_SHARE_REPORTED: f64 = 0.01;

#[derive(Clone, Debug, Serialize)]
pub struct Skew {
    pub topic: String,
    pub period_ms: u64,
    /// The number of records in the measured period, over all partitions that have a leader.
    pub records: u64,
    /// Whether every leader of the topic has `hot.keys.visible=true`.
    pub keys_visible: bool,
    pub offline_partitions: Vec<i32>,
    /// The load of each partition. Like `shards` and `keys`, it is sorted with the busiest entry first.
    pub partitions: Vec<PartitionLoad>,
    pub shards: Vec<ShardLoad>,
    /// The top keys of the sampled partitions. A key that producers send to several partitions counts separately in each.
    pub keys: Vec<HotKey>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Load {
    pub records: u64,
    /// The fraction of the topic's records.
    pub share: f64,
    pub records_per_s: f64,
    /// Estimated from the average record size of the sample, or of the whole log if the partition was not sampled. `None`: the leader did
    /// not report the log's size.
    pub bytes_per_s: Option<f64>,
}

#[derive(Clone, Debug, Serialize)]
pub struct PartitionLoad {
    pub partition: i32,
    /// The node id of the partition's leader.
    pub broker: i32,
    /// The shard that owns the partition on its leader. `None` if the broker does not report `shard.count`.
    pub shard: Option<u16>,
    #[serde(flatten)]
    pub load: Load,
    /// The number of records that were read to count keys. 0 if the partition was not sampled.
    pub sampled_records: u64,
    pub keyless_share: Option<f64>,
    /// The fraction of offsets that have no data record, usually because of compaction or transaction markers. They count towards no key.
    pub missing_share: Option<f64>,
    pub keys: Vec<HotKey>,
}

/// The load on the topic's partitions that one shard leads.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ShardLoad {
    pub broker: i32,
    pub shard: Option<u16>,
    pub partitions: usize,
    #[serde(flatten)]
    pub load: Load,
}

#[derive(Clone, Debug, Serialize)]
pub struct HotKey {
    /// The key as text, or `None` unless `hot.keys.visible` is set. Bytes that are not UTF-8 appear as `\xNN`, and a shortened key ends with `...`.
    pub key: Option<String>,
    pub key_bytes: usize,
    pub partition: i32,
    pub partition_share: f64,
    pub topic_share: f64,
    pub records_per_s: f64,
}

impl Skew {
    pub fn compaction_warning(&self) -> Option<String> {
        let missing_share: f64 = (self.partitions.iter())
            .filter_map(|partition| Some(partition.missing_share? * partition.load.share))
            .sum();
        (missing_share >= MISSING_SHARE_REPORTED).then(|| {
            format!(
                "{:.1}% of the offsets have no record, usually because of compaction or transaction markers, so a key's true share can be much higher.",
                100.0 * missing_share
            )
        })
    }
}

impl ShardLoad {
    pub(super) fn sum(partitions: &[PartitionLoad]) -> Vec<Self> {
        let mut shards = BTreeMap::new();
        for partition in partitions {
            let PartitionLoad {
                broker,
                shard,
                load,
                ..
            } = *partition;
            let add = |sum: &mut Self| {
                sum.partitions += 1;
                sum.load.records += load.records;
                sum.load.share += load.share;
                sum.load.records_per_s += load.records_per_s;
                sum.load.bytes_per_s = sum
                    .load
                    .bytes_per_s
                    .zip(load.bytes_per_s)
                    .map(|(a, b)| a + b);
            };
            let first = Self {
                broker,
                shard,
                partitions: 1,
                load,
            };
            shards
                .entry((broker, shard))
                .and_modify(add)
                .or_insert(first);
        }
        let mut shards: Vec<Self> = shards.into_values().collect();
        shards.sort_by_key(|shard| Reverse(shard.load.records));
        shards
    }
}

pub(super) fn key_text(key: &CountedKey) -> String {
    let mut text = String::new();
    for chunk in key.prefix.utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            write!(text, "\\x{byte:02x}").expect("a string accepts every write");
        }
    }
    if key.prefix.len() < key.size_bytes {
        text.push_str("...");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binary_and_shortened_keys_are_marked() {
        let text = |prefix: &[u8], size_bytes| {
            key_text(&CountedKey {
                prefix: prefix.to_vec(),
                size_bytes,
                weight: 1.0,
            })
        };
        assert_eq!(text("größe".as_bytes(), 7), "größe");
        assert_eq!(text(b"id\xff\xfe", 4), "id\\xff\\xfe");
        assert_eq!(text(b"long", 500), "long...");
    }
}
