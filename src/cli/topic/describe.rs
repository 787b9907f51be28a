//! `corelog topic describe`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use indicatif::DecimalBytes;
use serde::{Serialize, Serializer};

use corelog_base::model::{NodeId, Offset, TopicId, counted};
use corelog_client::cluster::Cluster;
use corelog_client::configs::{ConfigSource, Resource};
use corelog_client::error::ClientError;
use corelog_client::log_dirs::{ReplicaTiers, Tiers};
use corelog_client::metadata::{PartitionMetadata, TopicMetadata, TopicPartition};
use corelog_client::offsets::OffsetAt;

use super::super::escape::printable;
use super::super::exit::{CliError, Outcome};
use super::super::table::{Align, Table};
use super::super::{print_described, print_notice};
use super::DescribeArguments;

/// A topic, as `corelog topic describe --json` prints it.
#[derive(Debug, Serialize)]
struct Described {
    name: String,
    /// JSON has the hyphenated UUID; text has Kafka's base64 form.
    #[serde(serialize_with = "hyphenated")]
    id: uuid::Uuid,
    internal: bool,
    replication: usize,
    /// The configs that do not have their built-in default.
    settings: BTreeMap<String, Option<String>>,
    partitions: Vec<DescribedPartition>,
}

#[derive(Debug, Serialize)]
struct DescribedPartition {
    partition: i32,
    /// `null` if the partition has no leader.
    leader: Option<i32>,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    /// The offsets are `null` if the partition has no leader.
    start_offset: Option<i64>,
    end_offset: Option<i64>,
    /// Absent unless the topic has remote storage and the leader has answered.
    #[serde(flatten)]
    tiers: Option<DescribedTiers>,
}

/// A tiered partition's local and remote sizes, as its leader reports them.
#[derive(Clone, Copy, Debug, Serialize)]
struct DescribedTiers {
    local_start_offset: i64,
    local_bytes: u64,
    remote_bytes: u64,
    /// The size of the sealed segments that are not in the remote store yet.
    upload_lag_bytes: u64,
}

impl From<&Tiers> for DescribedTiers {
    fn from(tiers: &Tiers) -> Self {
        Self {
            local_start_offset: tiers.local_start.0,
            local_bytes: tiers.local_bytes,
            remote_bytes: tiers.remote_bytes,
            upload_lag_bytes: tiers.upload_lag_bytes,
        }
    }
}

fn hyphenated<S: Serializer>(id: &uuid::Uuid, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

pub(super) fn run(arguments: &DescribeArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let described = arguments
        .topics
        .iter()
        .map(|name| describe(&mut cluster, name))
        .collect::<Result<Vec<_>, _>>()?;
    print_described(&described, arguments.json)?;
    Ok(Outcome::Done)
}

fn describe(cluster: &mut Cluster, name: &str) -> Result<Described, ClientError> {
    let topic = cluster.topic(name)?;
    let settings: BTreeMap<_, _> = cluster
        .describe_configs(&Resource::Topic(name.to_owned()))?
        .into_iter()
        .filter(|entry| entry.source != ConfigSource::Default)
        .map(|entry| (entry.name, entry.value))
        .collect();
    let led: Vec<TopicPartition> = topic
        .partitions
        .iter()
        .filter(|partition| partition.leader.is_some())
        .map(|partition| TopicPartition::new(name, partition.index))
        .collect();
    let starts = cluster.offsets(&led, OffsetAt::Earliest)?;
    let ends = cluster.offsets(&led, OffsetAt::Latest)?;
    let is_tiered = settings.get("remote.storage.enable").is_some_and(|value| {
        value
            .as_ref()
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    });
    let tiers = if is_tiered {
        leader_tiers(cluster, &topic)?
    } else {
        ReplicaTiers::new()
    };
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| {
            let at = TopicPartition::new(name, partition.index);
            let offset = |offsets: &BTreeMap<_, Option<Offset>>| {
                offsets.get(&at).copied().flatten().map(|offset| offset.0)
            };
            DescribedPartition {
                tiers: tiers.get(&at).map(DescribedTiers::from),
                ..DescribedPartition::of(partition, offset(&starts), offset(&ends))
            }
        })
        .collect();
    Ok(Described::of(&topic, settings, partitions))
}

/// Asks each leader for the local and remote sizes of its partitions. If a leader does not answer, or Describe on the cluster is denied, this
/// prints a notice on stderr and leaves those partitions out.
fn leader_tiers(cluster: &mut Cluster, topic: &TopicMetadata) -> Result<ReplicaTiers, ClientError> {
    let mut tiers = ReplicaTiers::new();
    for broker in cluster.brokers()? {
        let partitions = topic.partitions.iter();
        let led = partitions.filter(|partition| partition.leader == Some(broker.node));
        let led: BTreeSet<i32> = led.map(|partition| partition.index).collect();
        if led.is_empty() {
            continue;
        }
        match cluster.tiered_log_dirs(&broker, Some(topic)) {
            Ok((_, replicas)) => tiers.extend(
                replicas
                    .into_iter()
                    .filter(|(at, _)| led.contains(&at.partition)),
            ),
            Err(error) => print_notice(&format!(
                "the sizes leave out broker {}: {error}",
                broker.node
            )),
        }
    }
    Ok(tiers)
}

impl Described {
    fn of(
        topic: &TopicMetadata,
        settings: BTreeMap<String, Option<String>>,
        partitions: Vec<DescribedPartition>,
    ) -> Self {
        Self {
            name: topic.name.clone(),
            id: topic.id,
            internal: topic.is_internal,
            replication: topic.replication(),
            settings,
            partitions,
        }
    }
}

impl DescribedPartition {
    fn of(partition: &PartitionMetadata, start: Option<i64>, end: Option<i64>) -> Self {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        Self {
            partition: partition.index,
            leader: partition.leader.map(|node| node.0),
            replicas: ids(&partition.replicas),
            in_sync: ids(&partition.in_sync),
            start_offset: start,
            end_offset: end,
            tiers: None,
        }
    }
}

impl fmt::Display for Described {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{}: {}, replication factor {}, id {}{}",
            printable(&self.name),
            counted(self.partitions.len(), "partition"),
            self.replication,
            TopicId(self.id),
            if self.internal { ", internal" } else { "" }
        )?;
        for (name, value) in &self.settings {
            let value = value.as_deref().unwrap_or("(secret)");
            writeln!(f, "    {}={}", printable(name), printable(value))?;
        }
        let mut table = Table::new(&[
            ("PARTITION", Align::Right),
            ("LEADER", Align::Right),
            ("REPLICAS", Align::Left),
            ("ISR", Align::Left),
            ("START", Align::Right),
            ("END", Align::Right),
        ]);
        let number = |number: Option<i64>| number.map_or("-".to_owned(), |n| n.to_string());
        let nodes = |nodes: &[i32]| {
            let nodes: Vec<String> = nodes.iter().map(i32::to_string).collect();
            nodes.join(",")
        };
        for partition in &self.partitions {
            table.push([
                partition.partition.to_string(),
                number(partition.leader.map(i64::from)),
                nodes(&partition.replicas),
                nodes(&partition.in_sync),
                number(partition.start_offset),
                number(partition.end_offset),
            ]);
        }
        write!(f, "{table}")?;
        self.tiers_table()
            .map_or(Ok(()), |table| write!(f, "\n{table}"))
    }
}

impl Described {
    fn tiers_table(&self) -> Option<Table> {
        let mut table = None;
        let titles = ["PARTITION", "LOCAL START", "LOCAL", "REMOTE", "UPLOAD LAG"];
        let size = |bytes| DecimalBytes(bytes).to_string();
        for partition in &self.partitions {
            let Some(tiers) = partition.tiers else {
                continue;
            };
            let table =
                table.get_or_insert_with(|| Table::new(&titles.map(|title| (title, Align::Right))));
            table.push([
                partition.partition.to_string(),
                tiers.local_start_offset.to_string(),
                size(tiers.local_bytes),
                size(tiers.remote_bytes),
                size(tiers.upload_lag_bytes),
            ]);
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_shown_with_its_configs_and_a_line_for_each_partition() {
        let partition = |partition, leader, end_offset| DescribedPartition {
            partition,
            leader,
            replicas: vec![1, 2],
            in_sync: vec![1],
            start_offset: leader.map(|_| 0),
            end_offset,
            tiers: None,
        };
        let mut described = Described {
            name: "orders".to_owned(),
            id: uuid::Uuid::from_u128(0x6f1e_fbff_0000_4000_8000_0000_0000_0001),
            internal: false,
            replication: 2,
            settings: BTreeMap::from([("retention.ms".to_owned(), Some("1000".to_owned()))]),
            partitions: vec![
                partition(0, Some(1), Some(12_345)),
                partition(1, None, None),
            ],
        };
        let expected = "\
orders: 2 partitions, replication factor 2, id bx77_wAAQACAAAAAAAAAAQ
    retention.ms=1000
PARTITION  LEADER  REPLICAS  ISR  START    END
        0       1  1,2       1        0  12345
        1       -  1,2       1        -      -";
        assert_eq!(described.to_string(), expected);
        let json = serde_json::to_value(&described).unwrap();
        assert_eq!(json["id"], "6f1efbff-0000-4000-8000-000000000001");
        assert!(json["partitions"][0].get("remote_bytes").is_none());

        described.partitions[0].tiers = Some(DescribedTiers {
            local_start_offset: 12_000,
            local_bytes: 2_000_000,
            remote_bytes: 70_000_000,
            upload_lag_bytes: 0,
        });
        let tiers = "
PARTITION  LOCAL START    LOCAL    REMOTE  UPLOAD LAG
        0        12000  2.00 MB  70.00 MB         0 B";
        assert_eq!(described.to_string(), [expected, tiers].concat());
        let json = serde_json::to_value(&described).unwrap();
        assert_eq!(json["partitions"][0]["remote_bytes"], 70_000_000);
    }
}
