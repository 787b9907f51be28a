//! An upgrade among the other faults, while a client keeps trying to use what the new level adds.
//!
//! In a rolling upgrade, some nodes start as the previous release, and are upgraded and rolled back
//! one at a time. In an upgrade by a full stop, all nodes start as an early release, and are killed
//! together. The scenario then starts them at random times, and its faults hit the migration.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use corelog_io::executor::sleep;
use corelog_io::random::up_to;
use corelog_io::simulation::Running;
use corelog_metadata::{ClusterLevel, MetadataImage, NodeRecord, layout_version_of};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, TopicName, UpdateFeaturesRequest};
use rand::RngExt;

use super::machine::Machine;
use super::stage::{RECOVERS_WITHIN_MS, Stage};
use crate::broker::Release;
use crate::wire::Client;

/// A config that the previous release does not support.
const GATED_CONFIG: &str = "flush.only.replica";

pub struct Upgrade {
    /// The release that the cluster is upgraded from.
    from: Release,
    /// Every upgraded node has a pin, and the operator has not asked for the new level yet.
    is_pinned: Rc<Cell<bool>>,
    operator: Option<Running<()>>,
    user: Running<()>,
}

impl Upgrade {
    /// Two of five seeds have an upgrade. No machine runs yet.
    pub fn prepare(seed: u64, stage: &mut Stage) -> Option<Self> {
        let from = match seed % 5 {
            1 => Release::Previous,
            4 => Release::Early,
            _ => return None,
        };
        let is_pinned = Rc::new(Cell::new(stage.rng.random_bool(0.3)));
        for machine in &mut stage.machines {
            if from == Release::Early || stage.rng.random_bool(0.6) {
                machine.release = from;
            }
            if is_pinned.get() {
                machine.set("cluster.level.pin", "9");
            }
        }
        let pinned = is_pinned.clone();
        stage.on_step = Some(Box::new(move |_, machines| {
            check_migrated(machines)?;
            check_rise(machines, pinned.get())
        }));
        let brokers = broker_addresses(stage);
        let replica = BrokerId(stage.first_broker as i32);
        let user = stage.world.spawn_on(stage.client_host, "user", move || {
            use_new_level(brokers, replica)
        });
        Some(Self {
            from,
            is_pinned,
            operator: None,
            user,
        })
    }

    /// Perhaps upgrades one node or all of them, or has the operator ask for the new level, possibly too early.
    pub fn advance(&mut self, stage: &mut Stage) {
        let at = stage.rng.random_range(0..stage.machines.len());
        let release = stage.machines[at].release;
        let has_data = stage.views().any(|view| view.image.topics().count() > 0);
        if release == Release::Previous && stage.rng.random_bool(0.5) {
            change_release(stage, at, Release::Current);
        } else if release == Release::Early && has_data && stage.rng.random_bool(0.15) {
            stop_and_upgrade_all(stage);
        } else if stage.rng.random_bool(0.1) {
            self.request_level(stage);
        }
    }

    /// Rolls one node back, or upgrades one node although that needs a full stop. Does nothing once
    /// all nodes are upgraded. The cluster must be healthy before and after.
    pub fn change_healthy_cluster(&self, stage: &mut Stage) -> Option<()> {
        let at = stage.rng.random_range(0..stage.machines.len());
        if (stage.machines.iter()).any(|machine| machine.release == self.from) {
            if self.from == Release::Early {
                expect_refusal(stage, at)?;
            }
            change_release(stage, at, self.from);
        }
        Some(())
    }

    /// Upgrades the remaining nodes of a cluster without faults, and expects the new level to be in use soon.
    pub fn finish(mut self, stage: &mut Stage) -> Option<()> {
        for at in 0..stage.machines.len() {
            match stage.machines[at].release {
                Release::Early => stop_and_upgrade_all(stage),
                Release::Previous => change_release(stage, at, Release::Current),
                Release::Current => {}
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

fn change_release(stage: &mut Stage, at: usize, release: Release) {
    (stage.world).trace_line(format_args!("node {at} changes its release to {release:?}"));
    stage.kill(at);
    stage.machines[at].release = release;
    stage.start(at);
}

/// Starts no node. The kills may leave Raft entries that only some nodes have.
fn stop_and_upgrade_all(stage: &mut Stage) {
    (stage.world).trace_line(format_args!("all nodes stop for the upgrade"));
    for at in 0..stage.machines.len() {
        stage.kill(at);
        stage.machines[at].release = Release::Current;
    }
}

/// A node that is upgraded beside running nodes of the early release exits with its metadata unchanged.
fn expect_refusal(stage: &mut Stage, at: usize) -> Option<()> {
    change_release(stage, at, Release::Current);
    stage.machines[at].allowed_exit_errors = &["Stop all nodes"];
    let mut first = None;
    stage.expect("the upgraded node exits", RECOVERS_WITHIN_MS, |stage| {
        let machine = &stage.machines[at];
        if let Some(view) = machine.broker.view() {
            let stored = (view.term, view.vote, view.image.version());
            if *first.get_or_insert(stored) != stored {
                let violation = format!("node {at} writes metadata beside the early release");
                stage.world.fail(violation);
            }
        }
        !stage.world.is_alive(machine.host)
    })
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

/// Completes when the cluster has accepted a config that the previous release lacks.
async fn use_new_level(brokers: Vec<SocketAddr>, replica: BrokerId) {
    for number in 0.. {
        let mut client = any_broker_after_pause(&brokers).await;
        let name = TopicName(format!("upgrade-{number}").into());
        let config = CreatableTopicConfig::default()
            .with_name(GATED_CONFIG.into())
            .with_value(Some("true".into()));
        if create(
            &mut client,
            on_broker(name, replica).with_configs(vec![config]),
        )
        .await
        {
            return;
        }
    }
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

/// No node of the current release serves with metadata below its oldest level.
fn check_migrated(machines: &[Machine]) -> Result<(), String> {
    let serving = (machines.iter())
        .filter(|machine| machine.release == Release::Current && machine.broker.serves());
    let mut views = serving.filter_map(|machine| machine.broker.view());
    match views.find(|view| view.image.level() < ClusterLevel::OLDEST) {
        Some(view) => Err(format!("node {} serves before the migration", view.node)),
        None => Ok(()),
    }
}

/// The entry that migrates the metadata changes only the level.
fn check_migration(before: &MetadataImage, after: &MetadataImage) -> Result<(), String> {
    let is_migration = before.level() < ClusterLevel::OLDEST
        && after.level() > before.level()
        && after.version().0 == before.version().0 + 1;
    if !is_migration {
        return Ok(());
    }
    let raise = NodeRecord::FeatureLevelFinalized(ClusterLevel::OLDEST.number());
    let raised = before.apply(&[raise.into()]).expect("the level is known");
    if raised.at_version(after.version()) != *after {
        return Err("the migration changes more than the level".into());
    }
    Ok(())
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
    match members.find(|member| machines[member.node.0 as usize].release != Release::Current) {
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
    check_migration(before, after)?;
    if level == ClusterLevel::NEWEST {
        return Ok(());
    }
    let layout = layout_version_of(&after.to_records());
    if layout > level.layout_version() {
        return Err(format!(
            "written before its level: a record of layout {layout} at level {level}"
        ));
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
