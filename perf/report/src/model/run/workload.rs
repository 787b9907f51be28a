//! The load of a run.

use std::collections::BTreeMap;
use std::fmt;

use corelog_perf_engine::load::keys::KeyDistributor;
use corelog_perf_engine::load::size_mix::SizeMix;
use corelog_perf_engine::plural::counted;
use serde::{Deserialize, Serialize};

/// The settings of the load. Fields use the OpenMessaging Benchmark's names where it has them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct WorkloadReport {
    pub name: String,
    pub topic: String,
    pub topics: u32,
    pub partitions_per_topic: u32,
    /// With classes, the other fields are means, or those of the busiest class.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<ClassReport>,
    pub replication_factor: u16,
    /// The record size in bytes. With a size distribution, this is the distribution's rounded mean.
    pub message_size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message_size_distribution: Option<SizeMix>,
    pub payload: String,
    pub key_distributor: KeyDistributor,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_count: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zipf_exponent: Option<f64>,
    pub producers_per_topic: u32,
    pub subscriptions_per_topic: u32,
    pub consumer_per_subscription: u32,
    /// How consumers got their partitions: `fixed` (manual assignment), or the assignor of their consumer group.
    pub consumer_assignment: String,
    /// `classic` or `consumer`; None without groups.
    pub group_protocol: Option<String>,
    pub warmup_seconds: f64,
    pub test_duration_seconds: f64,
    /// The requested rate of each load step, or a description of the rate search.
    pub producer_rates: Vec<String>,
    /// The consumer backlog to build, in 2^30 bytes of payload summed over all subscriptions, as the OpenMessaging Benchmark counts it.
    #[serde(
        rename = "consumerBacklogSizeGB",
        skip_serializing_if = "Option::is_none"
    )]
    pub consumer_backlog_size_gb: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_drain_ratio: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_consumers: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_from: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay_once: Option<bool>,
    /// The name of the OpenMessaging Benchmark driver (a file of client configs). Absent without a driver file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub driver: Option<String>,
    /// The properties from `--command-config` and `--command-property` that the run applied. `rerun` applies them again.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub command_properties: BTreeMap<String, String>,
    /// The warnings and notes about settings of the user's files that the run did not follow.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignored_settings: Vec<String>,
    pub producer_config: BTreeMap<String, String>,
    pub consumer_config: BTreeMap<String, String>,
    pub topic_config: BTreeMap<String, String>,
    pub durability: Durability,
}

/// The settings that decide how durable an acknowledged record is. Runs that differ in them are not comparable.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Durability {
    pub acks: i16,
    pub replication_factor: u16,
    pub min_insync_replicas: Option<String>,
    pub flush_messages: Option<String>,
    pub flush_ms: Option<String>,
    /// Whether an ack waits for an fdatasync. None if the broker's configs do not show it.
    pub synced_before_ack: Option<bool>,
}

impl Durability {
    pub fn shown_acks(&self) -> String {
        shown_config("acks", &self.acks.to_string()).to_owned()
    }
}

/// A config's value for text and HTML, which say `acks=all` where JSON has -1.
pub fn shown_config<'a>(name: &str, value: &'a str) -> &'a str {
    match (name, value) {
        ("acks", "-1") => "all",
        _ => value,
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClassReport {
    pub name: String,
    pub topics: u32,
    pub partitions_per_topic: u32,
    pub replication_factor: u16,
    /// The class's share of the produced bytes, at every rate.
    pub byte_share: f64,
    pub message_size: usize,
    pub payload: String,
    pub records_per_batch: Option<f64>,
    pub producers_per_topic: u32,
    pub subscriptions_per_topic: u32,
    pub consumer_per_subscription: u32,
    pub is_transactional: bool,
    pub producer_config: BTreeMap<String, String>,
    pub topic_config: BTreeMap<String, String>,
}

impl fmt::Display for ClassReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let partitions = counted(self.topics * self.partitions_per_topic, "partition");
        write!(
            f,
            "class {}: {partitions}, replication factor {}",
            self.name, self.replication_factor
        )?;
        if self.producers_per_topic == 0 {
            return f.write_str(", no traffic");
        }
        write!(
            f,
            ", {:.1} % of the bytes, {}-byte records",
            100.0 * self.byte_share,
            self.message_size
        )?;
        if let Some(records) = self.records_per_batch {
            write!(f, ", {records:.1} per batch")?;
        }
        let producer = if self.is_transactional {
            "transactional producer"
        } else {
            "producer"
        };
        write!(
            f,
            ", compression {}, acks={}, {}, {}",
            self.producer_config["compression.type"],
            self.producer_config["acks"].replace("-1", "all"),
            counted(self.topics * self.producers_per_topic, producer),
            counted(self.subscriptions_per_topic, "subscription")
        )
    }
}

/// Whether an ack waits for an fdatasync. `None` if the configs do not show it. `stands_alone` means
/// `acks=all` with one replica, which Corelog syncs and Kafka does not.
pub fn syncs_before_ack(
    config: impl Fn(&str) -> Option<String>,
    stands_alone: bool,
) -> Option<bool> {
    let is_on = |name| config(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let syncs_alone = stands_alone && is_on("flush.only.replica") && !is_on("write.caching");
    Some(config("flush.messages")? == "1" || syncs_alone)
}

/// Completes a sentence that begins with a side of a comparison.
pub fn promise(is_synced: bool) -> &'static str {
    if is_synced {
        "syncs before the ack, so a power loss takes nothing that it has acknowledged"
    } else {
        "does not sync before the ack, so a power loss on all replicas can take acknowledged writes"
    }
}

impl WorkloadReport {
    /// How often each record is consumed. None without consumers.
    pub fn subscriptions(&self) -> Option<f64> {
        let weighted =
            |class: &ClassReport| class.byte_share * f64::from(class.subscriptions_per_topic);
        let count = match (&self.classes[..], self.consumer_per_subscription) {
            ([], 0) => 0.0,
            ([], _) => f64::from(self.subscriptions_per_topic),
            (classes, _) => classes.iter().map(weighted).sum(),
        };
        (count > 0.0).then_some(count)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn only_corelog_syncs_acks_all_on_one_replica_by_default() {
        let syncs = |configs: &[(&str, &str)], stands_alone| {
            let config = |name: &str| {
                Some(
                    configs
                        .iter()
                        .find(|(known, _)| *known == name)?
                        .1
                        .to_owned(),
                )
            };
            syncs_before_ack(config, stands_alone)
        };
        let (kafka, corelog) = (
            ("flush.messages", "9223372036854775807"),
            ("flush.only.replica", "true"),
        );
        assert_eq!(syncs(&[kafka], true), Some(false));
        assert_eq!(syncs(&[kafka, corelog], true), Some(true));
        assert_eq!(syncs(&[kafka, corelog], false), Some(false));
        assert_eq!(
            syncs(&[kafka, corelog, ("write.caching", "true")], true),
            Some(false)
        );
        assert_eq!(syncs(&[("flush.messages", "1")], false), Some(true));
        assert_eq!(syncs(&[], true), None);
    }
}
