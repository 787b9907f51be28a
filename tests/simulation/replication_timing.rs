//! Rules of replication that concern time, checked in virtual time on a cluster without faults: throttles keep their rates and spare
//! in-sync replicas, and a consumer on a follower sees a commit at once.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use corelog_base::config::ThrottleSide::{Follower, Leader};
use corelog_base::model::{NodeId, TimestampMs};
use corelog_base::record::encode::BatchBuilder;
use corelog_io::clock::Clock;
use corelog_io::executor::sleep;
use corelog_io::simulation::NodeId as Host;
use futures_lite::future::zip;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, FetchRequest, IncrementalAlterConfigsRequest,
    ListOffsetsRequest, ProduceRequest,
};
use uuid::Uuid;

use crate::admin::{text, topic_name};
use crate::broker::PORT;
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::counts::Counts;
use crate::fetch_session::FetchSession;
use crate::ledger::Place;
use crate::scenario::Report;
use crate::shard_counts::ShardCounts;
use crate::wire::Client;

pub mod distance;
mod held_fetches;

const TOPIC: &str = "throttled";
const PARTITION_COUNT: i32 = 4;

/// Each batch has one record, so offsets count batches.
const VALUE_BYTES: usize = 8_000;

/// The number of batches that the lagging follower must catch up on, over all partitions.
const BACKLOG_BATCH_COUNT: usize = 1_000;

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;

/// Well below the 250 ms between two heartbeats of a replication connection.
const PROMPT: Duration = Duration::from_millis(50);

/// The clients of a topic whose partitions all have the same leader and the same two followers.
#[derive(Clone)]
struct Clients {
    clock: Clock,
    leader: i32,
    in_sync: i32,
    lagging: i32,
    topic_id: Rc<Cell<Uuid>>,
}

pub fn run(seed: u64) -> Report {
    let mut stage = Stage::new(seed, false, None, 3);
    // A produce request holds fetches only if it reaches several shards.
    let leader = &mut stage.machines[stage.first_broker];
    leader.shard_counts = ShardCounts::Fixed(2 + seed as usize % 3);
    let played = play(&mut stage);
    stage.report(played, &Counts::default())
}

/// Returns `None` if the simulation has failed.
fn play(stage: &mut Stage) -> Option<()> {
    let clients = form_cluster(stage)?;
    let lagging = clients.lagging;
    stage.kill(lagging as usize);
    await_isr(stage, lagging, false, RECOVERS_WITHIN_MS)?;
    finish(stage, &clients, Clients::throttle_and_fill)?;
    stage.start_all();
    stage.expect("the follower returns", RECOVERS_WITHIN_MS, |stage| {
        stage.is_healthy()
    })?;
    finish(stage, &clients, Clients::check_rates)?;
    await_isr(stage, lagging, true, 3_000)?;
    finish(stage, &clients, Clients::check_follower_reads)?;
    finish(stage, &clients, held_fetches::check_completed_together)?;
    let cut = [clients.leader, lagging].map(|broker| Host(broker as u16));
    stage.set_links(|from, to| !(cut.contains(&from) && cut.contains(&to)));
    finish(stage, &clients, held_fetches::check_stalled_partition)
}

fn form_cluster(stage: &mut Stage) -> Option<Clients> {
    let first = stage.first_broker as i32;
    let clients = Clients {
        clock: stage.world.clock(stage.client_host),
        leader: first,
        in_sync: first + 1,
        lagging: first + 2,
        topic_id: Rc::default(),
    };
    stage.start_all();
    stage.expect("the cluster forms", RECOVERS_WITHIN_MS, |stage| {
        stage.is_healthy()
    })?;
    finish(stage, &clients, Clients::create_topic)?;
    stage.run_for(500)?;
    Some(clients)
}

fn await_isr(stage: &mut Stage, follower: i32, is_in_sync: bool, within_ms: u64) -> Option<()> {
    stage.expect("the ISR changes", within_ms, |stage| {
        stage.views().all(|view| {
            let mut partitions = view.image.topics().flat_map(|topic| &topic.partitions);
            partitions.all(|state| state.isr.contains(&NodeId(follower)) == is_in_sync)
        })
    })
}

fn finish<F: Future<Output = ()> + 'static>(
    stage: &mut Stage,
    clients: &Clients,
    work: impl FnOnce(Clients) -> F + 'static,
) -> Option<()> {
    let clients = clients.clone();
    let running = stage
        .world
        .spawn_on(stage.client_host, "client", || work(clients));
    stage.expect("the client finishes", 60_000, |_| running.is_finished())
}

fn connect(broker: i32) -> Client {
    Client::new(
        SocketAddr::new(Host(broker as u16).address(), PORT),
        "timing",
    )
}

fn batch() -> Vec<u8> {
    BatchBuilder::new()
        .record(TimestampMs(0), None, Some(&[7; VALUE_BYTES]))
        .build()
}

/// One batch for each of these partitions of each topic, with acks=all.
fn produce_request(topics: &[&str], partitions: std::ops::Range<i32>) -> ProduceRequest {
    let topics = topics.iter().map(|topic| {
        let partitions = partitions.clone().map(|index| {
            PartitionProduceData::default()
                .with_index(index)
                .with_records(Some(batch().into()))
        });
        TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(partitions.collect())
    });
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(2_000)
        .with_topic_data(topics.collect())
}

impl Clients {
    async fn create_topic(self) {
        let replicas = [self.leader, self.in_sync, self.lagging].map(BrokerId);
        let assignments = (0..PARTITION_COUNT).map(|index| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(replicas.into())
        });
        let topic = CreatableTopic::default()
            .with_name(topic_name(TOPIC))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(assignments.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        let created = &connect(self.leader).ask(7, &request).await.unwrap().topics[0];
        assert_eq!(created.error_code, 0, "{created:?}");
        self.topic_id.set(created.topic_id);
    }

    /// All replicas are listed and both rates are 1 byte per second, so the producer finishes only if in-sync replicas are exempt.
    async fn throttle_and_fill(self) {
        for side in [Leader, Follower] {
            self.alter(TOPIC_RESOURCE, TOPIC, side.replicas_config(), Some("*"))
                .await;
            self.alter(BROKER_RESOURCE, "", side.rate_config(), Some("1"))
                .await;
        }
        let mut client = connect(self.leader);
        for _ in 0..BACKLOG_BATCH_COUNT / PARTITION_COUNT as usize {
            self.produce(&mut client, 0..PARTITION_COUNT).await;
        }
    }

    async fn check_rates(self) {
        let (leader, lagging) = (self.leader.to_string(), self.lagging.to_string());
        let set_rate = async |broker: &str, config, rate: u32| {
            self.alter(BROKER_RESOURCE, broker, config, Some(&rate.to_string()))
                .await;
        };
        set_rate(&lagging, Follower.rate_config(), 1 << 30).await;
        for rate in [200_000, 500_000] {
            set_rate(&leader, Leader.rate_config(), rate).await;
            self.expect_rate(rate).await;
        }
        set_rate(&lagging, Follower.rate_config(), 300_000).await;
        self.alter(TOPIC_RESOURCE, TOPIC, Leader.replicas_config(), None)
            .await;
        self.expect_rate(300_000).await;

        // The default of 1 byte per second applies again. Producers must not notice, and removing the replica list must release the follower.
        self.alter(BROKER_RESOURCE, &lagging, Follower.rate_config(), None)
            .await;
        self.expect_rate(0).await;
        self.produce(&mut connect(self.leader), 0..PARTITION_COUNT)
            .await;
        self.alter(TOPIC_RESOURCE, TOPIC, Follower.replicas_config(), None)
            .await;
    }

    async fn expect_rate(&self, bytes_per_second: u32) {
        sleep(Duration::from_millis(1_000)).await;
        let (before, began) = (self.lagging_batch_count().await, self.clock.monotonic());
        sleep(Duration::from_secs(4)).await;
        let batch_count = self.lagging_batch_count().await - before;
        let seconds = self.clock.monotonic().since(began).as_secs_f64();
        let (measured, set) = (
            batch_count as f64 * batch().len() as f64 / seconds,
            f64::from(bytes_per_second),
        );
        assert!(
            (measured - set).abs() <= 0.1 * set,
            "a follower catches up at {measured:.0} bytes per second under a throttle of {set}"
        );
    }

    async fn lagging_batch_count(&self) -> i64 {
        let partitions = (0..PARTITION_COUNT).map(|index| {
            ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_current_leader_epoch(-1)
                .with_timestamp(-1)
        });
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(partitions.collect());
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-2))
            .with_topics(vec![topic]);
        let response = connect(self.lagging).ask(7, &request).await.unwrap();
        let ends = &response.topics[0].partitions;
        assert!(ends.iter().all(|end| end.error_code == 0), "{ends:?}");
        ends.iter().map(|end| end.offset).sum()
    }

    /// The partition is idle after each record, so no later batch can carry its high watermark.
    async fn check_follower_reads(self) {
        let (mut producer, mut consumer) = (connect(self.leader), connect(self.in_sync));
        let mut session = FetchSession::default();
        let place = Place {
            topic: self.topic_id.get(),
            partition: 0,
        };
        let mut end = self.produce(&mut producer, 0..1).await + 1;
        for round in 0..6 {
            sleep(Duration::from_millis(300)).await;
            let mut fetch = async |max_wait_ms| {
                let limits = FetchRequest::default()
                    .with_min_bytes(1)
                    .with_max_wait_ms(max_wait_ms);
                let asked = FetchPartition::default()
                    .with_fetch_offset(end)
                    .with_partition_max_bytes(1 << 20);
                let answers = session.fetch(&mut consumer, 16, &limits, [(place, asked)].into());
                (
                    answers.await.unwrap().remove(&place).unwrap(),
                    self.clock.monotonic(),
                )
            };
            // After an empty response, the session only watches the partition.
            if round % 2 == 1 {
                fetch(10).await;
            }
            let commit = async {
                sleep(Duration::from_millis(300 + 40 * round)).await;
                self.produce(&mut producer, 0..1).await;
                self.clock.monotonic()
            };
            let ((answer, read_at), committed_at) = zip(fetch(5_000), commit).await;
            end += 1;
            assert_eq!((answer.error_code, answer.high_watermark), (0, end));
            let delay = read_at.since(committed_at);
            assert!(
                delay <= PROMPT,
                "a follower serves a record {delay:?} after its commit"
            );
        }
    }

    /// Appends one batch to each partition with acks=all, and returns the offset of the first.
    async fn produce(&self, client: &mut Client, partitions: std::ops::Range<i32>) -> i64 {
        let request = produce_request(&[TOPIC], partitions);
        let response = client.ask(9, &request).await.unwrap();
        let results = &response.responses[0].partition_responses;
        assert!(
            results.iter().all(|result| result.error_code == 0),
            "{results:?}"
        );
        results[0].base_offset
    }

    /// Sets a config, or deletes it if `value` is `None`.
    async fn alter(
        &self,
        resource_type: i8,
        resource: &str,
        name: &'static str,
        value: Option<&str>,
    ) {
        let config = AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(value.is_none().into())
            .with_value(value.map(|value| value.to_owned().into()));
        let altered = AlterConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(resource.to_owned().into())
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![altered]);
        let broker = resource.parse().unwrap_or(self.leader);
        let result = &connect(broker).ask(1, &request).await.unwrap().responses[0];
        assert_eq!(result.error_code, 0, "{result:?}");
    }
}
