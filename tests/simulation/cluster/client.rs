//! Clients that change topics through any broker, produce to them, and remember what was acknowledged.
//!
//! Each client has its own topics, so it can predict every response from any broker. A client stops using a topic once a response about it is lost.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use corelog_base::model::TimestampMs;
use corelog_base::record::RecordBatchHeader;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use corelog_io::simulation::World;
use corelog_metadata::{Member, MetadataImage, QuorumRole};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AddRaftVoterRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    FetchRequest, IncrementalAlterConfigsRequest, InitProducerIdRequest, MetadataRequest,
    MetadataResponse, ProduceRequest, RemoveRaftVoterRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::health_audit::LogReader;
use crate::counts::Counts;
use crate::wire::{Client, Lost};

const SETTING: &str = "max.message.bytes";

/// Where a batch's CRC begins: the broker stamps nothing from here on.
const UNSTAMPED_FROM: usize = 17;

#[derive(Default)]
pub struct ClusterClients {
    brokers: Vec<SocketAddr>,
    /// The possible states of each topic: two if a response was lost. `None` means deleted.
    topics: RefCell<BTreeMap<String, Vec<Option<Confirmed>>>>,
    producer_ids: RefCell<BTreeSet<i64>>,
    /// The broker of each lost disk. Such a disk held the only replica of some records.
    lost_disks: RefCell<Vec<(SocketAddr, Replacement)>>,
    is_over: Cell<bool>,
    pub counts: RefCell<Counts>,
}

/// What a broker gets in place of its disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Replacement {
    /// An empty disk, so the broker reports its only replicas as offline.
    Reported,
    /// An older disk, whose logs the broker cannot tell from the current ones.
    Unnoticed,
}

/// A topic as the brokers have acknowledged it.
#[derive(Clone, Debug, Default)]
struct Confirmed {
    id: Uuid,
    partition_count: i32,
    replication_factor: i16,
    setting: Option<String>,
    batches: Vec<Produced>,
}

#[derive(Clone, Debug)]
struct Produced {
    broker: SocketAddr,
    partition: i32,
    offset: i64,
    batch: Bytes,
    /// The number of lost disks when the batch was sent.
    lost_disk_count: usize,
}

impl ClusterClients {
    pub fn new(brokers: Vec<SocketAddr>) -> Rc<Self> {
        Rc::new(Self {
            brokers,
            ..Self::default()
        })
    }

    pub fn note_lost_disk(&self, broker: SocketAddr, replacement: Replacement) {
        self.lost_disks.borrow_mut().push((broker, replacement));
    }

    pub fn end(&self) {
        self.is_over.set(true);
    }

    /// Runs one client until `end` is called. Panics on a wrong response.
    pub async fn run(self: Rc<Self>, number: usize) {
        let (pause_ms_max, mut serial) = ([60, 300, 600][up_to(2) as usize], 0);
        while !self.is_over.get() {
            sleep(Duration::from_millis(up_to(pause_ms_max))).await;
            let mut client = self.any_broker();
            if self.take_producer_id(&mut client).await.is_err() {
                continue;
            }
            let name = format!("c{number}-{serial}");
            let before = self
                .topics
                .borrow_mut()
                .remove(&name)
                .and_then(|mut it| it.remove(0));
            let mut after = before.clone();
            match self.change(&mut client, &name, &mut after).await {
                Ok(()) => {
                    self.counts.borrow_mut().admin += 1;
                    self.topics.borrow_mut().insert(name, vec![after]);
                    serial += u64::from(up_to(15) == 0);
                }
                Err(_) => {
                    if before.is_some() {
                        self.topics.borrow_mut().insert(name, vec![before, after]);
                    }
                    serial += 1;
                }
            }
        }
    }

    /// Retries a topic creation until this broker acknowledges it.
    pub async fn insist(self: Rc<Self>, broker: SocketAddr) {
        while self.brokers.contains(&broker)
            && create(
                &mut Client::new(broker, "probe"),
                &format!("p{}", up_to(1 << 50)),
            )
            .await
            .is_err()
        {
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Asks the cluster to promote an observer to a voter, or to demote a voter.
    pub async fn toggle_voter(self: Rc<Self>, member: Member) {
        let (mut client, id, directory) = (
            self.any_broker(),
            member.node.0,
            Uuid::from_u128(member.directory.0),
        );
        let code = if member.role == QuorumRole::Voter {
            let request = RemoveRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_voter_id(id)
                .with_voter_directory_id(directory);
            client.ask(0, &request).await.map(|it| it.error_code)
        } else {
            let request = AddRaftVoterRequest::default()
                .with_cluster_id(None)
                .with_voter_id(id)
                .with_voter_directory_id(directory);
            client.ask(0, &request).await.map(|it| it.error_code)
        };
        self.counts.borrow_mut().voter_changes += u64::from(code == Ok(0));
    }

    async fn metadata_of_each_broker(&self) -> Vec<MetadataResponse> {
        let (mut said, request) = (Vec::new(), MetadataRequest::default().with_topics(None));
        for broker in &self.brokers {
            let mut client = Client::new(*broker, "inspection");
            said.push(client.ask(12, &request).await.unwrap());
        }
        said
    }

    /// Checks an idle cluster: every acknowledged change and record is present, and all brokers agree and accept a change.
    pub async fn inspect(self: Rc<Self>, image: MetadataImage) {
        let mut said = self.metadata_of_each_broker().await;
        // A replica that had failed to open may open between two of the requests. So only a disagreement that repeats counts.
        while said.iter().any(|it| *it != said[0]) {
            let before = std::mem::replace(&mut said, self.metadata_of_each_broker().await);
            if said == before {
                break;
            }
        }
        assert!(
            said.iter()
                .all(|it| *it == said[0] && it.brokers.len() == self.brokers.len()),
            "brokers disagree: {said:?}"
        );
        for (name, possible) in self.topics.take() {
            let found = image
                .topic(&name)
                .map(|it| (it.id.0, it.partition_count(), it.overrides.get(SETTING)));
            let acked = possible.iter().find(|it| {
                it.as_ref()
                    .map(|it| (it.id, it.partition_count, it.setting.as_deref()))
                    == found
            });
            let acked = acked.unwrap_or_else(|| {
                panic!("a confirmed change is lost: {name} is {found:?}, not of {possible:?}")
            });
            for Produced {
                broker,
                partition,
                offset,
                batch,
                lost_disk_count,
            } in acked.clone().unwrap_or_default().batches
            {
                if self.lost_disks.borrow()[lost_disk_count..]
                    .iter()
                    .any(|(lost, _)| *lost == broker)
                {
                    continue;
                }
                let partition = FetchPartition::default()
                    .with_partition(partition)
                    .with_fetch_offset(offset)
                    .with_partition_max_bytes(1000);
                let request = FetchRequest::default().with_topics(vec![
                    FetchTopic::default()
                        .with_topic(topic_name(&name))
                        .with_partitions(vec![partition]),
                ]);
                let response = Client::new(broker, "inspection")
                    .ask(12, &request)
                    .await
                    .unwrap();
                let records = response.responses[0].partitions[0]
                    .records
                    .clone()
                    .unwrap_or_default();
                assert!(
                    records.get(UNSTAMPED_FROM..batch.len()) == batch.get(UNSTAMPED_FROM..),
                    "a confirmed record is lost: {request:?} {response:?}"
                );
                self.counts.borrow_mut().read += 1;
            }
        }
        for (number, broker) in self.brokers.iter().enumerate() {
            create(
                &mut Client::new(*broker, "inspection"),
                &format!("last-{number}"),
            )
            .await
            .expect("a broker takes no change");
        }
    }

    /// Checks that the only replica of each acknowledged batch has it, unless that broker has lost its disk since.
    pub fn check_disks(&self, world: &World, image: &MetadataImage) -> Result<(), String> {
        let (mut reader, lost_disks) = (LogReader::new(world), self.lost_disks.borrow());
        for (name, possible) in self.topics.borrow().iter() {
            let Some(topic) = image.topic(name) else {
                continue;
            };
            let states = possible.iter().flatten();
            let acked = states.filter(|state| state.id == topic.id.0).take(1);
            for produced in acked.flat_map(|state| &state.batches) {
                let partition = topic.partitions_from(0).nth(produced.partition as usize);
                let is_excused = lost_disks[produced.lost_disk_count..]
                    .contains(&(produced.broker, Replacement::Unnoticed));
                let Some((id, state)) = partition.filter(|_| !is_excused) else {
                    continue;
                };
                let sent = RecordBatchHeader::parse(&produced.batch).expect("it was built");
                let is_sent = |header: &RecordBatchHeader| {
                    (header.base_offset.0, header.crc) == (produced.offset, sent.crc)
                };
                if !reader
                    .read(state.replicas[0], topic, id)
                    .batches
                    .iter()
                    .any(is_sent)
                {
                    return Err(format!("{name} lacks {}, {state:?}", produced.offset));
                }
            }
        }
        Ok(())
    }

    fn any_broker(&self) -> Client {
        Client::new(
            self.brokers[up_to(self.brokers.len() as u64 - 1) as usize],
            "admin",
        )
    }

    async fn take_producer_id(&self, client: &mut Client) -> Result<(), Lost> {
        let response = client
            .ask(
                2,
                &InitProducerIdRequest::default().with_transactional_id(None),
            )
            .await?;
        judge(response.error_code)?;
        assert!(
            self.producer_ids
                .borrow_mut()
                .insert(response.producer_id.0),
            "a confirmed change is lost: a producer id is given twice"
        );
        Ok(())
    }

    /// Sends one change, and sets `state` to the topic's state if that change is applied.
    async fn change(
        &self,
        client: &mut Client,
        name: &str,
        state: &mut Option<Confirmed>,
    ) -> Result<(), Lost> {
        let Some(topic) = state else {
            return create(client, name).await.map(|it| *state = Some(it));
        };
        match up_to(6) {
            0 => {
                let request =
                    DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]);
                *state = None;
                judge(client.ask(5, &request).await?.responses[0].error_code)?;
            }
            1 => {
                topic.partition_count += 1;
                let grown = CreatePartitionsTopic::default()
                    .with_name(topic_name(name))
                    .with_count(topic.partition_count)
                    .with_assignments(None);
                judge(
                    client
                        .ask(
                            3,
                            &CreatePartitionsRequest::default().with_topics(vec![grown]),
                        )
                        .await?
                        .results[0]
                        .error_code,
                )?;
            }
            2..5 => {
                topic.setting = Some((10_000 + up_to(1_000_000)).to_string());
                let setting = AlterableConfig::default()
                    .with_name(SETTING.into())
                    .with_value(topic.setting.clone().map(StrBytes::from));
                let resource = AlterConfigsResource::default()
                    .with_resource_type(2)
                    .with_resource_name(topic_name(name).0)
                    .with_configs(vec![setting]);
                judge(
                    client
                        .ask(
                            1,
                            &IncrementalAlterConfigsRequest::default()
                                .with_resources(vec![resource]),
                        )
                        .await?
                        .responses[0]
                        .error_code,
                )?;
            }
            _ => self.produce(topic).await,
        }
        Ok(())
    }

    /// Sends a batch to every broker. Only the partition's leader may accept it.
    async fn produce(&self, topic: &mut Confirmed) {
        let lost_disk_count = self.lost_disks.borrow().len();
        let (partition, batch) = (up_to(topic.partition_count as u64 - 1) as i32, some_batch());
        let data = PartitionProduceData::default()
            .with_index(partition)
            .with_records(Some(batch.clone()));
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(5_000)
            .with_topic_data(vec![
                TopicProduceData::default()
                    .with_topic_id(topic.id)
                    .with_partition_data(vec![data]),
            ]);
        for broker in &self.brokers {
            let Ok(response) = Client::new(*broker, "producer").ask(13, &request).await else {
                continue;
            };
            let answer = &response.responses[0].partition_responses[0];
            // The `copies` scenario checks replicated records.
            if answer.error_code == 0 && topic.replication_factor == 1 {
                assert!(
                    topic
                        .batches
                        .iter()
                        .all(|it| it.partition != partition || it.broker == *broker),
                    "two brokers lead a partition"
                );
                topic.batches.push(Produced {
                    broker: *broker,
                    partition,
                    offset: answer.base_offset,
                    batch: batch.clone(),
                    lost_disk_count,
                });
                self.counts.borrow_mut().acked += 1;
            }
        }
    }
}

async fn create(client: &mut Client, name: &str) -> Result<Confirmed, Lost> {
    let partition_count = 1 + up_to(2) as i32;
    let replication_factor = 1 + i16::from(up_to(5) == 0);
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partition_count)
        .with_replication_factor(replication_factor);
    let response = client
        .ask(7, &CreateTopicsRequest::default().with_topics(vec![topic]))
        .await?;
    judge(response.topics[0].error_code)?;
    Ok(Confirmed {
        id: response.topics[0].topic_id,
        partition_count,
        replication_factor,
        ..Confirmed::default()
    })
}

/// Faults can explain some errors. Any other error means that the topic differs from its acknowledged state.
fn judge(code: i16) -> Result<(), Lost> {
    use ResponseError::{
        CoordinatorLoadInProgress, InvalidReplicationFactor, KafkaStorageError, NotController,
        RequestTimedOut,
    };
    match ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(
            CoordinatorLoadInProgress
            | InvalidReplicationFactor
            | KafkaStorageError
            | NotController
            | RequestTimedOut,
        ) => Err(Lost::Closed),
        Some(other) => panic!("a confirmed change is lost, or made twice: {other:?}"),
    }
}

fn some_batch() -> Bytes {
    BatchBuilder::new()
        .record(TimestampMs(1), None, Some(&up_to(1 << 40).to_be_bytes()))
        .build()
        .into()
}

fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
}
