//! Reads the high watermarks and the ISRs of the load's topics while the load runs.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponse;
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::{Request, StrBytes};

use super::cluster::Topic;
use super::connection::Connection;

/// A reading that takes longer is dropped, and its connection is closed.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

const LATEST_TIMESTAMP: i64 = -1;

/// The replicas that are not in the ISR.
#[derive(Clone, Copy)]
pub struct MissingReplicas {
    /// On running brokers.
    pub out_of_sync: u64,
    pub stopped: u64,
}

impl MissingReplicas {
    /// How many were missing for another reason than the load: already before it, or because
    /// their broker has stopped since.
    pub fn absent_since(self, before: Self) -> u64 {
        before.out_of_sync + before.stopped.max(self.stopped)
    }

    /// How many have fallen behind. Those of a broker that has stopped or returned do not count.
    pub fn dropped_since(self, before: Self) -> u64 {
        let returned = before.stopped.saturating_sub(self.stopped);
        self.out_of_sync
            .saturating_sub(before.out_of_sync + returned)
    }
}

pub struct ReplicationReading {
    pub missing: MissingReplicas,
    /// By topic and partition. None if they were not asked for, or if a leader did not respond.
    pub high_watermarks: Option<Vec<Vec<i64>>>,
}

/// Keeps its connections, so that a reading costs one request to each leader and no handshake.
pub struct ReplicationProbe {
    names: Vec<TopicName>,
    partition_counts: Vec<usize>,
    /// The brokers to ask for metadata. One that fails moves to the end.
    addresses: Vec<String>,
    connections: BTreeMap<String, Connection>,
}

impl ReplicationProbe {
    pub fn new(topics: &[&Topic]) -> Self {
        let name = |topic: &&Topic| TopicName(StrBytes::from_string(topic.name.clone()));
        let brokers = topics.iter().take(1).flat_map(|topic| &topic.brokers);
        Self {
            names: topics.iter().map(name).collect(),
            partition_counts: topics.iter().map(|topic| topic.leaders.len()).collect(),
            addresses: brokers.map(|address| address.0.clone()).collect(),
            connections: BTreeMap::new(),
        }
    }

    /// None if the broker that was asked for metadata did not respond.
    pub fn read(&mut self, with_high_watermarks: bool) -> Option<ReplicationReading> {
        let asked =
            |name: &TopicName| MetadataRequestTopic::default().with_name(Some(name.clone()));
        let request = MetadataRequest::default()
            .with_topics(Some(self.names.iter().map(asked).collect()))
            .with_allow_auto_topic_creation(false);
        let Some(metadata) = self.call(self.addresses.first()?.clone(), &request, 4, 8) else {
            self.addresses.rotate_left(1);
            return None;
        };
        let is_running = |id: &BrokerId| metadata.brokers.iter().any(|node| node.node_id == *id);
        let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let missing = partitions.flat_map(|partition| {
            let replicas = partition.replica_nodes.iter();
            replicas.filter(|id| !partition.isr_nodes.contains(id))
        });
        let (out_of_sync, stopped): (Vec<&BrokerId>, Vec<_>) =
            missing.partition(|id| is_running(id));
        Some(ReplicationReading {
            missing: MissingReplicas {
                out_of_sync: out_of_sync.len() as u64,
                stopped: stopped.len() as u64,
            },
            high_watermarks: with_high_watermarks
                .then(|| self.high_watermarks(&metadata))
                .flatten(),
        })
    }

    fn high_watermarks(&mut self, metadata: &MetadataResponse) -> Option<Vec<Vec<i64>>> {
        let mut offsets = BTreeMap::new();
        for broker in &metadata.brokers {
            let request = request_to(broker.node_id, metadata);
            if request.topics.is_empty() {
                continue;
            }
            let address = format!("{}:{}", &*broker.host, broker.port);
            for topic in self.call(address, &request, 1, 5)?.topics {
                let found = topic.partitions.iter().filter(|part| part.error_code == 0);
                let found = found.map(|part| (part.partition_index as usize, part.offset));
                let of_topic: &mut BTreeMap<_, _> = offsets.entry(topic.name).or_default();
                of_topic.extend(found);
            }
        }
        let of_topic = |(name, count): (&TopicName, &usize)| {
            let found = offsets.get(name)?;
            (0..*count)
                .map(|index| found.get(&index).copied())
                .collect()
        };
        let topics = self.names.iter().zip(&self.partition_counts);
        topics.map(of_topic).collect()
    }

    fn call<R: Request>(
        &mut self,
        address: String,
        request: &R,
        version_min: i16,
        version_max: i16,
    ) -> Option<R::Response> {
        let mut entry = match self.connections.entry(address) {
            Entry::Occupied(entry) => entry,
            Entry::Vacant(entry) => {
                let mut connection = Connection::open(entry.key()).ok()?;
                connection.set_response_timeout(RESPONSE_TIMEOUT).ok()?;
                entry.insert_entry(connection)
            }
        };
        let response = entry.get_mut().call(request, version_min, version_max);
        if response.is_err() {
            entry.remove();
        }
        response.ok()
    }
}

fn request_to(leader: BrokerId, metadata: &MetadataResponse) -> ListOffsetsRequest {
    let topics = metadata.topics.iter().filter_map(|topic| {
        let led = topic.partitions.iter();
        let led = led.filter(|partition| partition.leader_id == leader);
        let partitions = led.map(|partition| {
            ListOffsetsPartition::default()
                .with_partition_index(partition.partition_index)
                .with_current_leader_epoch(-1)
                .with_timestamp(LATEST_TIMESTAMP)
        });
        let asked = ListOffsetsTopic::default()
            .with_name(topic.name.clone()?)
            .with_partitions(partitions.collect());
        (!asked.partitions.is_empty()).then_some(asked)
    });
    ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(topics.collect())
}
