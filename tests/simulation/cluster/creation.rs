//! Failures during the creation of a replicated topic, and what Metadata answers around a failover.
//!
//! Each step starts from a healthy cluster with at least three brokers and three voters. It checks availability while a broker is still down, which
//! the scenario's final checks cannot do: they run after every broker has returned.

use std::time::Duration;

use corelog_base::model::NodeId;
use corelog_controller::ELECTION_EXPECTED_WITHIN;
use corelog_io::simulation::{DiskFaults, Running};
use corelog_metadata::Topic;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, MetadataRequest};
use rand::RngExt;

use super::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::admin::topic_name;
use crate::disk_set;
use crate::wire::Client;

/// Two brokers die while they create a topic whose third replica is down. The topic must get leaders without the third.
pub fn interrupt(stage: &mut Stage, [first, second, down]: [usize; 3]) -> Option<()> {
    stage.kill(down);
    stage.expect("a killed broker is fenced", 10_000, |stage| {
        let mut views = stage.views();
        views.all(|view| !view.image.nodes().serves(node(down)))
    })?;
    let name = format!("interrupted-{}", stage.world.now().as_millis());
    for at in [first, second] {
        let after = stage.rng.random_range(0..30);
        let host = stage.machines[at].host;
        stage.world.kill_in(host, "/interrupted-", after);
    }
    let _unanswered = create(stage, &name, 8, &[first, second, down]);
    stage.run_for(500)?;
    for at in [first, second] {
        if stage.rng.random_bool(0.3) {
            stage.lose_power(at);
        } else {
            stage.kill(at);
        }
    }
    stage.end_faults();
    stage.start(first);
    stage.start(second);
    let what = "an interrupted creation gets leaders without the replica that was never in sync";
    stage.expect(what, RECOVERS_WITHIN_MS, |stage| {
        let is_led = |topic: Topic| topic.partitions.iter().all(|state| state.leader.is_some());
        [first, second]
            .iter()
            .all(|&at| stage.machines[at].broker.serves())
            && topic_at(stage, first, &name).is_none_or(is_led)
    })
}

/// How long the large topic of [`fail_over_meanwhile`] may take to create. The stalls of all its file operations add up, and they outlast
/// the fault.
pub const SLOW_CREATION_MAX: Duration = Duration::from_secs(6);

/// A leader dies while the other replicas create a topic on slow disks. Their Metadata answers must follow the election at once.
pub fn fail_over_meanwhile(stage: &mut Stage, replicas: [usize; 3]) -> Option<()> {
    let [leader, asked, other] = replicas;
    let name = create_small(stage, replicas)?;
    for at in [asked, other] {
        let slow = DiskFaults {
            stalls: 1.0,
            stall: Duration::from_millis(15),
            ..DiskFaults::default()
        };
        stage.world.set_disk_faults(stage.machines[at].host, slow);
    }
    let large = format!("{name}-large");
    let _unanswered = create(stage, &large, 24, &[asked, other]);
    stage.expect("a topic is stored", RECOVERS_WITHIN_MS, |stage| {
        topic_at(stage, asked, &large).is_some()
    })?;
    stage.kill(leader);
    stage.expect("a killed leader is replaced", RECOVERS_WITHIN_MS, |stage| {
        let topic = topic_at(stage, asked, &name);
        topic.is_some_and(|topic| topic.partitions[0].leader != Some(node(leader)))
    })?;
    stage.run_for(50)?;
    if named_leader(stage, asked, &name)? == node(leader) {
        let violation = format!("node {asked} names a replaced leader while it creates a topic");
        stage.world.fail(violation);
    }
    stage.end_faults();
    Some(())
}

/// A client asks for metadata right after a leader's death. The answer must wait for the election, up to its bound.
pub fn ask_before_election(stage: &mut Stage, replicas: [usize; 3]) -> Option<()> {
    let [leader, asked, _] = replicas;
    let name = create_small(stage, replicas)?;
    stage.kill(leader);
    let killed_at = stage.world.now();
    stage.run_for(10)?;
    let named = named_leader(stage, asked, &name)?;
    // The broker's clock may drift by a tenth.
    let is_early = stage.world.now() - killed_at < ELECTION_EXPECTED_WITHIN * 8 / 10;
    if named == node(leader) && is_early {
        let violation = format!("node {asked} names a dead leader without awaiting the election");
        stage.world.fail(violation);
    }
    Some(())
}

/// Creates a topic of one partition and lets its followers connect.
fn create_small(stage: &mut Stage, replicas: [usize; 3]) -> Option<String> {
    let name = format!("failover-{}", stage.world.now().as_millis());
    let created = create(stage, &name, 1, &replicas);
    stage.expect(
        "a whole cluster creates a topic",
        RECOVERS_WITHIN_MS,
        |stage| {
            created.is_finished()
                && replicas
                    .iter()
                    .all(|&at| topic_at(stage, at, &name).is_some())
        },
    )?;
    stage.run_for(1_000)?;
    // Stalls outlast their fault, and a shard that they block receives no new topic.
    let is_on_disk = |stage: &mut Stage| replicas.iter().all(|&at| has_replica(stage, at, &name));
    if !is_on_disk(stage) {
        stage.expect("every replica is created", RECOVERS_WITHIN_MS, is_on_disk)?;
        stage.run_for(1_000)?;
    }
    Some(name)
}

fn has_replica(stage: &Stage, at: usize, topic: &str) -> bool {
    stage.world.with_files(stage.machines[at].host, |files| {
        !disk_set::copies(&files, &format!("{topic}-0")).is_empty()
    })
}

/// Sends the request to the first replica. The answer may be lost.
fn create(stage: &Stage, name: &str, partition_count: i32, replicas: &[usize]) -> Running<()> {
    let assignment = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.iter().map(|&at| BrokerId(node(at).0)).collect())
    };
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..partition_count).map(assignment).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let address = stage.machines[replicas[0]].broker.address();
    stage
        .world
        .spawn_on(stage.client_host, "client", move || async move {
            let _either = Client::new(address, "admin").ask(7, &request).await;
        })
}

/// The leader of the topic's first partition in a Metadata answer of the broker `at`.
fn named_leader(stage: &mut Stage, at: usize, name: &str) -> Option<NodeId> {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false);
    let address = stage.machines[at].broker.address();
    let answer = stage
        .world
        .spawn_on(stage.client_host, "client", move || async move {
            let response = Client::new(address, "metadata").ask(12, &request).await;
            let response = response.expect("a running broker answers");
            let partition = response.topics[0].partitions.first();
            partition.map(|partition| NodeId(partition.leader_id.0))
        });
    stage.expect("Metadata is answered", 1_000, |_| answer.is_finished())?;
    let leader = answer.join();
    if leader.is_none() {
        let violation = format!("node {at} names a replaced leader or none: {name} is unknown");
        stage.world.fail(violation);
    }
    leader
}

/// Returns the topic from the metadata image of node `at`.
fn topic_at(stage: &Stage, at: usize, name: &str) -> Option<Topic> {
    let view = stage.machines[at].broker.view()?;
    view.image.topic(name).map(|topic| Topic::clone(topic))
}

fn node(at: usize) -> NodeId {
    NodeId(at as i32)
}
