//! A rolling upgrade among the other faults. Some nodes start as release e9d3564, which announces no levels. They are upgraded and rolled
//! back one at a time, while a client keeps trying to use what the new level adds.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use corelog_io::simulation::Running;
use corelog_metadata::{ClusterLevel, MetadataImage, layout_version_of};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, TopicName,
    UpdateFeaturesRequest,
};
use rand::RngExt;

use super::machine::Machine;
use super::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::wire::Client;

/// A config that release e9d3564 does not support.
const GATED_CONFIG: &str = "segment.jitter.ms";

pub struct Upgrade {
    /// Every upgraded node has a pin, and the operator has not asked for the new level yet.
    is_pinned: Rc<Cell<bool>>,
    operator: Option<Running<()>>,
    user: Running<()>,
}

impl Upgrade {
    /// Two of five seeds have an upgrade. No machine runs yet.
    pub fn prepare(seed: u64, stage: &mut Stage) -> Option<Self> {
        if !matches!(seed % 5, 1 | 4) {
            return None;
        }
        let is_pinned = Rc::new(Cell::new(stage.rng.random_bool(0.3)));
        for machine in &mut stage.machines {
            machine.is_old_release = stage.rng.random_bool(0.6);
            if is_pinned.get() {
                machine.set("cluster.level.pin", "1");
            }
        }
        let pinned = is_pinned.clone();
        stage.on_step = Some(Box::new(move |_, machines| {
            check_rise(machines, pinned.get())
        }));
        let brokers = broker_addresses(stage);
        let replicas = [0, 1].map(|at| BrokerId(stage.first_broker as i32 + at));
        let user = stage.world.spawn_on(stage.client_host, "user", move || {
            use_new_level(brokers, replicas)
        });
        Some(Self {
            is_pinned,
            operator: None,
            user,
        })
    }

    /// Perhaps upgrades one node, or has the operator ask for the new level, possibly too early.
    pub fn advance(&mut self, stage: &mut Stage) {
        let at = stage.rng.random_range(0..stage.machines.len());
        if stage.machines[at].is_old_release && stage.rng.random_bool(0.5) {
            change_release(stage, at, false);
        } else if stage.rng.random_bool(0.1) {
            self.request_level(stage);
        }
    }

    /// Rolls one node back, if another node still runs the old release. The cluster must be healthy before and after.
    pub fn roll_back(stage: &mut Stage) {
        let at = stage.rng.random_range(0..stage.machines.len());
        if stage.machines.iter().any(|machine| machine.is_old_release) {
            change_release(stage, at, true);
        }
    }

    /// Upgrades the remaining nodes of a cluster without faults, and expects the new level to be in use soon.
    pub fn finish(mut self, stage: &mut Stage) -> Option<()> {
        for at in 0..stage.machines.len() {
            if stage.machines[at].is_old_release {
                change_release(stage, at, false);
            }
        }
        self.request_level(stage);
        stage.expect("the new level is in use", RECOVERS_WITHIN_MS, |stage| {
            stage.start_all();
            self.user.is_finished() && self.operator.as_ref().is_none_or(Running::is_finished)
        })
    }

    fn request_level(&mut self, stage: &Stage) {
        if self.is_pinned.replace(false) {
            let brokers = broker_addresses(stage);
            self.operator = Some(
                stage
                    .world
                    .spawn_on(stage.client_host, "operator", || raise_level(brokers)),
            );
        }
    }
}

fn change_release(stage: &mut Stage, at: usize, is_old: bool) {
    stage.world.trace_line(format_args!(
        "node {at} changes its release; to the old one: {is_old}"
    ));
    stage.kill(at);
    stage.machines[at].is_old_release = is_old;
    stage.start(at);
}

fn broker_addresses(stage: &Stage) -> Vec<SocketAddr> {
    let brokers = stage.machines[stage.first_broker..].iter();
    brokers.map(|machine| machine.broker.address()).collect()
}

async fn any_broker_after_pause(brokers: &[SocketAddr]) -> Client {
    sleep(Duration::from_millis(up_to(1_000))).await;
    Client::new(brokers[up_to(brokers.len() as u64 - 1) as usize], "upgrade")
}

/// Completes when a broker has accepted the request.
async fn raise_level(brokers: Vec<SocketAddr>) {
    let update = FeatureUpdateKey::default()
        .with_feature(ClusterLevel::FEATURE_NAME.into())
        .with_max_version_level(ClusterLevel::NEWEST.number() as i16);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    loop {
        let response = any_broker_after_pause(&brokers)
            .await
            .ask(2, &request)
            .await;
        if response.is_ok_and(|response| response.error_code == 0) {
            return;
        }
    }
}

/// Completes when the cluster has accepted both a config and a reassignment, which release e9d3564 lacks.
async fn use_new_level(brokers: Vec<SocketAddr>, [first, second]: [BrokerId; 2]) {
    let (mut has_config, mut has_reassigned) = (false, false);
    for number in 0.. {
        let mut client = any_broker_after_pause(&brokers).await;
        let name = TopicName(format!("upgrade-{number}").into());
        if !has_reassigned {
            has_reassigned = add_replica(&mut client, [first, second]).await;
        }
        if !has_config {
            let config = CreatableTopicConfig::default()
                .with_name(GATED_CONFIG.into())
                .with_value(Some("1".into()));
            has_config = create(
                &mut client,
                on_broker(name, first).with_configs(vec![config]),
            )
            .await;
        }
        if has_config && has_reassigned {
            return;
        }
    }
}

async fn add_replica(client: &mut Client, replicas: [BrokerId; 2]) -> bool {
    let name = TopicName("reassigned".into());
    create(client, on_broker(name.clone(), replicas[0])).await;
    let partition = ReassignablePartition::default().with_replicas(Some(replicas.into()));
    let topic = ReassignableTopic::default()
        .with_name(name)
        .with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    client.ask(0, &request).await.is_ok_and(|response| {
        response.error_code == 0 && response.responses[0].partitions[0].error_code == 0
    })
}

fn on_broker(name: TopicName, broker: BrokerId) -> CreatableTopic {
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![broker]);
    CreatableTopic::default()
        .with_name(name)
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![assignment])
}

async fn create(client: &mut Client, topic: CreatableTopic) -> bool {
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response = client.ask(7, &request).await;
    response.is_ok_and(|response| response.topics[0].error_code == 0)
}

/// A cluster above the oldest level has no member of the old release, and no pin that the operator has not overridden.
fn check_rise(machines: &[Machine], is_pinned: bool) -> Result<(), String> {
    let mut views = machines.iter().filter_map(|machine| machine.broker.view());
    let Some(view) = views.find(|view| view.image.level() > ClusterLevel::OLDEST) else {
        return Ok(());
    };
    if is_pinned {
        return Err("the level rose too early: it is pinned".into());
    }
    let mut members = view.image.nodes().members();
    match members.find(|member| machines[member.node.0 as usize].is_old_release) {
        Some(old) => Err(format!(
            "the level rose too early: node {} runs the old release",
            old.node
        )),
        None => Ok(()),
    }
}

/// The level never decreases, and an image holds nothing of a higher level than its own.
pub fn check_level(before: &MetadataImage, after: &MetadataImage) -> Result<(), String> {
    let level = after.level();
    if level < before.level() {
        return Err(format!("the level went back to {level}"));
    }
    if level == ClusterLevel::NEWEST {
        return Ok(());
    }
    let layout = layout_version_of(&after.to_records());
    if layout > level.layout_version() {
        return Err(format!(
            "written before its level: a record of layout {layout} at level {level}"
        ));
    }
    if level >= ClusterLevel::Reassignment {
        return Ok(());
    }
    match after
        .topics()
        .find(|topic| topic.overrides.get(GATED_CONFIG).is_some())
    {
        Some(topic) => Err(format!(
            "written before its level: {GATED_CONFIG} of {} at level {level}",
            topic.name
        )),
        None => Ok(()),
    }
}
