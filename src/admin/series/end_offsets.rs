//! Finds the high watermarks that lag is measured against: from the shards for partitions led here, and with ListOffsets for the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{self, BrokerId, ListOffsetsRequest};
use kafka_protocol::protocol::StrBytes;
use rustc_hash::FxHashMap;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::own_client;
use corelog_base::config::BrokerConfig;
use corelog_base::metrics::ShardSample;
use corelog_base::model::{NodeId, Offset, PartitionIndex, TopicPartition};
use corelog_client::connection::{ClientOptions, Connection};
use corelog_metadata::MetadataImage;

/// The most ListOffsets lookups in flight, each with one thread and one socket. Further lookups wait for a slot until their deadline.
const LOOKUPS_MAX: usize = 8;

/// The timestamp with which ListOffsets asks for the high watermark.
const LATEST: i64 = -1;

const CLIENT: ClientOptions = ClientOptions {
    client_id: "corelog-metrics",
    connect_timeout: Duration::from_secs(1),
    greeting_timeout: Duration::from_secs(1),
    response_timeout: Duration::from_secs(1),
};

pub(super) type EndOffsets = FxHashMap<TopicPartition, Offset>;

pub(super) fn local(samples: &[Arc<ShardSample>]) -> EndOffsets {
    let replicas = samples.iter().flat_map(|sample| &sample.replicas);
    replicas
        .filter_map(|replica| Some((replica.partition, replica.leader?.high_watermark?)))
        .collect()
}

/// Asks other brokers for the high watermarks of the partitions that they lead, with at most one lookup in flight per broker.
pub(super) struct Leaders {
    config: Arc<BrokerConfig>,
    slots: Arc<Semaphore>,
    /// The latest lookup for each broker. Its `Weak` stays alive while the lookup runs, which may be beyond the deadline of the scrape.
    in_flight: BTreeMap<NodeId, Weak<Lookup>>,
}

struct Lookup {
    address: String,
    config: Arc<BrokerConfig>,
    image: Arc<MetadataImage>,
    /// The partitions to ask for, sorted.
    partitions: Vec<TopicPartition>,
}

impl Leaders {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        Self {
            config: Arc::new(config.clone()),
            slots: Arc::new(Semaphore::new(LOOKUPS_MAX)),
            in_flight: BTreeMap::new(),
        }
    }

    /// Returns the end offsets that the leaders report before the deadline. It never connects to `me`.
    pub(super) async fn ask(
        &mut self,
        image: &Arc<MetadataImage>,
        me: NodeId,
        wanted: BTreeSet<TopicPartition>,
        deadline: Instant,
    ) -> EndOffsets {
        self.in_flight.retain(|_, lookup| lookup.strong_count() > 0);
        let mut by_leader = BTreeMap::<NodeId, Vec<TopicPartition>>::new();
        for id in wanted {
            if let Some(leader) = image.partition(id).and_then(|state| state.leader)
                && leader != me
                && !self.in_flight.contains_key(&leader)
            {
                by_leader.entry(leader).or_default().push(id);
            }
        }
        let mut tasks = Vec::new();
        for (leader, partitions) in by_leader {
            let Some(address) = self.address_of(image, leader) else {
                continue;
            };
            let lookup = Arc::new(Lookup {
                address,
                config: self.config.clone(),
                image: image.clone(),
                partitions,
            });
            self.in_flight.insert(leader, Arc::downgrade(&lookup));
            let found = timeout_at(deadline, lookup.run_on_thread(self.slots.clone()));
            tasks.push(tokio::spawn(found));
        }
        let mut ends = EndOffsets::default();
        for task in tasks {
            if let Ok(Ok(Some(found))) = task.await {
                ends.extend(found);
            }
        }
        ends
    }

    fn address_of(&self, image: &MetadataImage, broker: NodeId) -> Option<String> {
        let listeners = &image.nodes().broker(broker)?.listeners;
        let named = listeners
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(&self.config.inter_broker_listener));
        named.map(|(_, address)| address.to_string())
    }
}

impl Lookup {
    /// Runs the lookup on a detached thread. Tokio's blocking pool would make a shutdown wait for a hung broker or DNS server.
    async fn run_on_thread(self: Arc<Self>, slots: Arc<Semaphore>) -> Option<EndOffsets> {
        let slot = slots.acquire_owned().await.ok()?;
        let (sender, receiver) = oneshot::channel();
        let work = move || {
            let found = self.run().inspect_err(|error| {
                tracing::debug!(%error, "cannot get end offsets for consumer group lag");
            });
            drop((self, slot));
            // Ignore a failed send: it means that the deadline has passed and the receiver is gone.
            drop(sender.send(found.ok()));
        };
        let builder = thread::Builder::new().name("admin-lag".to_owned());
        builder.spawn(work).ok()?;
        receiver.await.ok()?
    }

    /// Sends the ListOffsets request and blocks for the response. Leaves out the partitions for which the leader returns an error.
    fn run(&self) -> Result<EndOffsets, String> {
        let security = own_client::security(&self.config)?;
        let response = Connection::open_secured(&self.address, &CLIENT, &security)
            .and_then(|mut connection| connection.call(&self.request()))
            .map_err(|error| error.to_string())?;
        let mut ends = EndOffsets::default();
        for listed in &response.topics {
            let Some(topic) = self.image.topic(&listed.name) else {
                continue;
            };
            for result in &listed.partitions {
                if result.error_code == 0 && result.offset >= 0 {
                    let id = TopicPartition {
                        topic: topic.id,
                        partition: PartitionIndex(result.partition_index),
                    };
                    ends.insert(id, Offset(result.offset));
                }
            }
        }
        Ok(ends)
    }

    fn request(&self) -> ListOffsetsRequest {
        let partition = |id: &TopicPartition| {
            ListOffsetsPartition::default()
                .with_partition_index(id.partition.0)
                .with_current_leader_epoch(-1)
                .with_timestamp(LATEST)
        };
        let topic = |ids: &[TopicPartition]| {
            let name = self.image.topic_by_id(ids[0].topic)?.name.to_string();
            let topic = ListOffsetsTopic::default()
                .with_name(messages::TopicName(StrBytes::from_string(name)))
                .with_partitions(ids.iter().map(partition).collect());
            Some(topic)
        };
        let by_topic = self.partitions.chunk_by(|a, b| a.topic == b.topic);
        ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(by_topic.filter_map(topic).collect())
    }
}
