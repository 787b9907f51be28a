//! Requests the sizes of a broker's replicas and the usage of its disks.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::{ApiKey, DescribeLogDirsRequest};

use super::cluster::Cluster;
use super::directories::{Directory, total_space};
use super::error::ClientError;
use super::metadata::{Broker, TopicMetadata, TopicPartition, topic_name};
use corelog_base::model::Offset;
use corelog_base::protocol::own_tags::{
    AUTHORIZER_MISMATCH, DAMAGED_RECORDS, REMOTE_BYTES, REPLICA_SHARDS, STORE_FAULT,
    UNAVAILABLE_REPLICAS, UNKNOWN_LOGS, WRONG_CLOCK,
};
use corelog_metadata::health::{
    AuthorizerMismatch, DamagedRecords, StoreFault, UnavailableReplica, UnknownLogs, WrongClock,
};
use corelog_metadata::shards::ShardReport;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogDirs {
    /// The size of each replica in bytes.
    pub replica_sizes: BTreeMap<TopicPartition, u64>,
    /// The broker's total and usable disk space. `None` if the broker does not report it.
    pub space: Option<DiskSpace>,
}

/// The size and free space of one log directory's file system, or their sums over the file systems of a broker's online log directories.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

/// The state of the local and remote tiers, as a replica of a topic with remote storage reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiers {
    pub local_bytes: u64,
    pub remote_bytes: u64,
    /// The size of the sealed segments that are not in the remote store yet.
    pub upload_lag_bytes: u64,
    pub local_start: Offset,
    /// How long the uploads to the remote store have been stalled, if they are. Only the partition's leader reports this.
    pub upload_stall: Option<Duration>,
}

pub type ReplicaTiers = BTreeMap<TopicPartition, Tiers>;

impl Tiers {
    fn decode(local_bytes: u64, value: &[u8]) -> Option<Self> {
        let [remote, lag, start, rest @ ..] = value.as_chunks::<8>().0 else {
            return None;
        };
        let stall_seconds = rest.first().map_or(0, |stall| u64::from_be_bytes(*stall));
        Some(Self {
            local_bytes,
            remote_bytes: u64::from_be_bytes(*remote),
            upload_lag_bytes: u64::from_be_bytes(*lag),
            local_start: Offset(i64::from_be_bytes(*start)),
            upload_stall: (stall_seconds > 0).then(|| Duration::from_secs(stall_seconds)),
        })
    }
}

impl Cluster {
    /// Like `describe_log_dirs`, for one topic or for all, with the tiers of the replicas that have remote storage.
    pub fn tiered_log_dirs(
        &mut self,
        broker: &Broker,
        topic: Option<&TopicMetadata>,
    ) -> Result<(LogDirs, ReplicaTiers), ClientError> {
        let topics = topic.map(|topic| {
            let indexes = topic.partitions.iter().map(|partition| partition.index);
            let asked = DescribableLogDirTopic::default().with_topic(topic_name(&topic.name));
            vec![asked.with_partitions(indexes.collect())]
        });
        let request = DescribeLogDirsRequest::default()
            .with_topics(topics)
            .with_unknown_tagged_field(REMOTE_BYTES, Default::default());
        self.log_dirs_with_tiers(broker, &request)
    }

    /// Whether the cluster needs a remote store: a topic is tiered, or objects remain to be deleted. Always false for brokers up to release 0.2.0.
    pub fn needs_store(&mut self) -> Result<bool, ClientError> {
        let response = self.ask(&self.contact(), |connection| {
            connection.call(&asking_for_store_fault())
        })?;
        Ok(response.unknown_tagged_fields.contains_key(&STORE_FAULT))
    }

    pub fn store_fault(&mut self, broker: &Broker) -> Result<Option<StoreFault>, ClientError> {
        let response = self.ask(&broker.address, |connection| {
            connection.call(&asking_for_store_fault())
        })?;
        let value = response.unknown_tagged_fields.get(&STORE_FAULT);
        Ok(value.and_then(|value| StoreFault::decode(&String::from_utf8_lossy(value))))
    }

    /// Returns the broker's replica sizes and disk space. The space excludes offline log directories. If all are offline, no bytes are usable.
    pub fn describe_log_dirs(&mut self, broker: &Broker) -> Result<LogDirs, ClientError> {
        self.log_dirs(broker, &DescribeLogDirsRequest::default().with_topics(None))
    }

    /// Like `describe_log_dirs`, without the replicas, which makes the response small.
    pub fn disk_space(&mut self, broker: &Broker) -> Result<Option<DiskSpace>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        Ok(self.log_dirs(broker, &request)?.space)
    }

    pub(crate) fn log_dirs(
        &mut self,
        broker: &Broker,
        request: &DescribeLogDirsRequest,
    ) -> Result<LogDirs, ClientError> {
        Ok(self.log_dirs_with_tiers(broker, request)?.0)
    }

    fn log_dirs_with_tiers(
        &mut self,
        broker: &Broker,
        request: &DescribeLogDirsRequest,
    ) -> Result<(LogDirs, ReplicaTiers), ClientError> {
        let results = self.log_dir_results(broker, request.clone())?;
        let mut tiers = ReplicaTiers::new();
        for topic in results.iter().flat_map(|result| &result.topics) {
            for replica in topic.partitions.iter().filter(|log| !log.is_future_key) {
                let size_bytes = replica.partition_size.max(0) as u64;
                let tagged = replica.unknown_tagged_fields.get(&REMOTE_BYTES);
                if let Some(found) = tagged.and_then(|value| Tiers::decode(size_bytes, value)) {
                    let name = TopicPartition::new(&topic.name, replica.partition_index);
                    tiers.insert(name, found);
                }
            }
        }
        let directories: Vec<_> = results.iter().map(Directory::from_wire).collect();
        let space = total_space(&directories);
        let replica_sizes = directories.into_iter().flat_map(|it| it.replica_sizes);
        let dirs = LogDirs {
            replica_sizes: replica_sizes.collect(),
            space,
        };
        Ok((dirs, tiers))
    }
}

/// Which shard owns each of the broker's replicas. `None` from Apache Kafka, and from Corelog up to 0.4.0.
pub fn replica_shards(
    cluster: &mut Cluster,
    broker: &Broker,
) -> Result<Option<ShardReport>, ClientError> {
    let request = DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(REPLICA_SHARDS, Default::default());
    let response = cluster.ask(&broker.address, |connection| connection.call(&request))?;
    let value = response.unknown_tagged_fields.get(&REPLICA_SHARDS);
    Ok(value.and_then(|value| ShardReport::decode(&String::from_utf8_lossy(value))))
}

/// What only a broker knows about its replicas.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReplicaFaults {
    /// Apache Kafka, and Corelog up to 0.3.0, report none.
    pub damaged: Vec<DamagedRecords>,
    /// Apache Kafka, and Corelog up to 0.4.0, report none.
    pub unavailable: Vec<UnavailableReplica>,
    pub unknown_logs: Option<UnknownLogs>,
    pub wrong_clock: Option<WrongClock>,
    pub authorizer_mismatch: Option<AuthorizerMismatch>,
}

pub fn replica_faults(
    cluster: &mut Cluster,
    broker: &Broker,
) -> Result<ReplicaFaults, ClientError> {
    // With the tag `STORE_FAULT`, the broker does not collect the sizes of its replicas.
    let request =
        asking_for_store_fault().with_unknown_tagged_field(DAMAGED_RECORDS, Default::default());
    cluster.ask(&broker.address, |connection| {
        let response = connection.call(&request)?;
        let about = format!("broker {}", broker.node);
        connection.refuse_error(ApiKey::DescribeLogDirs, &about, response.error_code, None)?;
        let text = |tag| {
            let value = response.unknown_tagged_fields.get(&tag);
            String::from_utf8_lossy(value.map_or(&[][..], |value| &value[..]))
        };
        let damaged = DamagedRecords::decode_all(broker.node, &text(DAMAGED_RECORDS));
        let unavailable = UnavailableReplica::decode_all(broker.node, &text(UNAVAILABLE_REPLICAS));
        let (damaged, unavailable) =
            damaged
                .zip(unavailable)
                .ok_or_else(|| ClientError::Protocol {
                    address: broker.address.clone(),
                    reason: "a malformed list of damaged records or unavailable replicas"
                        .to_owned(),
                })?;
        Ok(ReplicaFaults {
            damaged,
            unavailable,
            unknown_logs: UnknownLogs::decode(&text(UNKNOWN_LOGS)),
            wrong_clock: WrongClock::decode(&text(WRONG_CLOCK)),
            authorizer_mismatch: AuthorizerMismatch::decode(&text(AUTHORIZER_MISMATCH)),
        })
    })
}

fn asking_for_store_fault() -> DescribeLogDirsRequest {
    DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(STORE_FAULT, Default::default())
}
