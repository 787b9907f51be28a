//! Counts the packets between a leader and a follower with 15 shards, for requests that reach every shard.

use std::net::SocketAddr;
use std::time::Duration;

use corelog_base::model::TimestampMs;
use corelog_base::record::encode::BatchBuilder;
use corelog_io::simulation::{NetworkFaults, NodeId, packet_count};
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, ProduceRequest};

use crate::admin::topic_name;
use crate::broker::PORT;
use crate::cluster::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::counts::Counts;
use crate::scenario::Report;
use crate::shard_counts::ShardCounts;
use crate::wire::Client;

const TOPIC: &str = "keyed";
const SHARD_COUNT: usize = 15;
const PARTITION_COUNT: i32 = 30;
const REQUESTS_PER_PRODUCER: usize = 40;

/// The longest delay of a packet, as between availability zones.
const DELAY_MAX: Duration = Duration::from_millis(1);

/// A message and its acknowledgement for each shard.
const UNMERGED_COUNT: f64 = 2.0 * SHARD_COUNT as f64;

/// For a number of producers, the most packets per request, as a share of `UNMERGED_COUNT`. Heartbeats and short writes add about 15 %.
/// Eight producers need about 0.66, because their batches often share a message.
const SHARES_MAX: [(usize, f64); 2] = [(1, 1.25), (8, 0.8)];

pub fn run(seed: u64) -> Report {
    let mut stage = Stage::new(seed, false, None, 3);
    let played = play(&mut stage);
    stage.report(played, &Counts::default())
}

/// Returns `None` if the simulation has failed.
fn play(stage: &mut Stage) -> Option<()> {
    let [leader, follower] = [0, 1].map(|at| stage.first_broker + at);
    for at in [leader, follower] {
        let machine = &mut stage.machines[at];
        machine.shard_counts = ShardCounts::Fixed(SHARD_COUNT);
        machine.set("log.flush.interval.messages", &i64::MAX.to_string());
        for name in ["log.journal.bytes", "log.ack.buffer.bytes"] {
            machine.set(name, "1048576");
        }
    }
    let [leader, follower] = [leader, follower].map(|at| stage.machines[at].host);
    stage.world.set_network_faults(NetworkFaults {
        delay_max: DELAY_MAX,
        ..NetworkFaults::default()
    });
    stage.start_all();
    stage.expect("the cluster forms", RECOVERS_WITHIN_MS, |stage| {
        stage.is_healthy()
    })?;
    run_clients(stage, 1, move || create_topic(leader, follower))?;
    stage.run_for(1_000)?;
    // The first requests create files, which is slower than a round trip.
    run_clients(stage, 1, move || produce(leader))?;
    for (producer_count, share_max) in SHARES_MAX {
        let before = packet_count(&stage.world, leader, follower);
        run_clients(stage, producer_count, move || produce(leader))?;
        let count = packet_count(&stage.world, leader, follower) - before;
        let per_request = count as f64 / (producer_count * REQUESTS_PER_PRODUCER) as f64;
        if per_request > share_max * UNMERGED_COUNT {
            stage.world.fail(format!(
                "with {producer_count} producers, a request takes {per_request:.1} packets between two brokers"
            ));
            return None;
        }
    }
    Some(())
}

fn run_clients<F: Future<Output = ()> + 'static>(
    stage: &mut Stage,
    count: usize,
    work: impl Fn() -> F + Copy + 'static,
) -> Option<()> {
    let spawn = |_| stage.world.spawn_on(stage.client_host, "client", work);
    let running: Vec<_> = (0..count).map(spawn).collect();
    stage.expect("the clients finish", 60_000, |_| {
        running.iter().all(|client| client.is_finished())
    })
}

fn connect(broker: NodeId) -> Client {
    Client::new(SocketAddr::new(broker.address(), PORT), "packets")
}

async fn create_topic(leader: NodeId, follower: NodeId) {
    let replicas = [leader, follower].map(|host| BrokerId(host.0.into()));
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
    let created = &connect(leader).ask(7, &request).await.unwrap().topics[0];
    assert_eq!(created.error_code, 0, "{created:?}");
}

/// Each request has one record for each partition, and follows the response to the previous one.
async fn produce(leader: NodeId) {
    let batch = BatchBuilder::new()
        .record(TimestampMs(0), None, Some(b"value"))
        .build();
    let partitions = (0..PARTITION_COUNT).map(|index| {
        PartitionProduceData::default()
            .with_index(index)
            .with_records(Some(batch.clone().into()))
    });
    let topic = TopicProduceData::default()
        .with_name(topic_name(TOPIC))
        .with_partition_data(partitions.collect());
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(10_000)
        .with_topic_data(vec![topic]);
    let mut client = connect(leader);
    for _ in 0..REQUESTS_PER_PRODUCER {
        let response = client.ask(9, &request).await.unwrap();
        let results = &response.responses[0].partition_responses;
        assert!(
            results.iter().all(|result| result.error_code == 0),
            "{results:?}"
        );
    }
}
