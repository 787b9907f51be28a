//! The cluster metrics on `/metrics`, from this node's view of the cluster.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use corelog_controller::{ClusterView, ClusterWatch, HealingState};
use corelog_metadata::{BrokerFault, Member, QuorumRole};

/// A metric's name, its help text, and the function that reads its value.
type MetricDefinition<Read> = (&'static str, &'static str, Read);
type OfCluster = fn(&ClusterView) -> f64;
type OfNode = fn(&ClusterView, &Member) -> Option<u64>;

const OF_CLUSTER: &[MetricDefinition<OfCluster>] = &[
    (
        "corelog_controller_id",
        "Id of the active controller as seen by this node, or -1 if there is none",
        |it| it.leader.map_or(-1, |node| node.0).into(),
    ),
    (
        "corelog_controller_term",
        "Current Raft term on this node",
        |it| it.term as f64,
    ),
    (
        "corelog_image_version",
        "Index of the last metadata log entry that this node has applied",
        |it| it.image.version().0 as f64,
    ),
    (
        "corelog_image_age_seconds",
        "Time since this node's metadata was last known to be current",
        |it| it.image_age.as_secs_f64(),
    ),
    (
        "corelog_feature_level",
        "The finalized feature level of the cluster",
        |it| it.image.level().number().into(),
    ),
    (
        "corelog_brokers",
        "Brokers that are registered and not fenced",
        |it| {
            it.image
                .nodes()
                .brokers()
                .filter(|it| !it.is_fenced)
                .count() as f64
        },
    ),
    (
        "corelog_offline_partitions",
        "Partitions in the whole cluster that have no leader",
        |it| it.image.leaderless_count() as f64,
    ),
    (
        "corelog_heartbeat_gap_max_seconds",
        "Longest gap that this voter has seen between two heartbeats of a broker",
        |it| it.heartbeat_gap_max.as_secs_f64(),
    ),
];

const OF_NODES: &[MetricDefinition<OfNode>] = &[
    ("corelog_node_voter", "1 if the node is a voter", |_, it| {
        Some((it.role == QuorumRole::Voter).into())
    }),
    (
        "corelog_node_image_version",
        "Index of the last metadata log entry that the controller knows the node has",
        |view, it| Some(view.progress(it.node)?.matched),
    ),
    (
        "corelog_broker_epoch",
        "The epoch of the broker's registration",
        |view, it| Some(view.image.nodes().broker(it.node)?.epoch.0),
    ),
    (
        "corelog_broker_fenced",
        "1 if the broker is fenced",
        |view, it| Some(view.image.nodes().broker(it.node)?.is_fenced.into()),
    ),
    (
        "corelog_broker_faulty",
        "1 if the controller avoids the broker, because its disk hangs or is offline, or because it keeps crashing",
        |view, member| {
            let nodes = view.image.nodes();
            nodes
                .broker(member.node)
                .map(|_| nodes.fault(member.node).is_some().into())
        },
    ),
];

#[derive(Debug)]
pub(super) struct ClusterCollector(pub ClusterWatch);

impl ClusterCollector {
    fn encode_disk(&self, view: &ClusterView, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let health = self.0.disk_health();
        let (name, help) = (
            "corelog_disk_stall_seconds",
            "Time for which this node's disk has had work and made no progress",
        );
        let stall = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        ConstGauge::new(health.stall().as_secs_f64()).encode(stall)?;
        let help = "1 from when this node's disk has stalled for log.dirs.hang.timeout.ms until the node trusts it again";
        let mut family =
            encoder.encode_descriptor("corelog_disk_hung", help, None, MetricType::Gauge)?;
        let faults = health.faults();
        let hangs = faults
            .iter()
            .any(|entry| (entry.node, entry.fault) == (view.node, BrokerFault::DiskHangs));
        let directory = health.directory();
        ConstGauge::new(u64::from(hangs)).encode(family.encode_family(&[("directory", directory)])?)
    }
}

impl Collector for ClusterCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Connections, frames and messages refused by the peer listener";
        let mut family =
            encoder.encode_descriptor("corelog_peer_refusals", help, None, MetricType::Counter)?;
        for (reason, count) in self.0.refusals().by_reason() {
            ConstCounter::new(count).encode(family.encode_family(&[("reason", reason)])?)?;
        }
        let Some(view) = self.0.view() else {
            return Ok(());
        };
        for (name, help, read) in OF_CLUSTER {
            ConstGauge::new(read(&view)).encode(encoder.encode_descriptor(
                name,
                help,
                None,
                MetricType::Gauge,
            )?)?;
        }
        self.encode_disk(&view, &mut encoder)?;
        let help = "1 for the current state of self-healing, which is off on all nodes but the active controller";
        let mut family = encoder.encode_descriptor(
            "corelog_self_healing_state",
            help,
            None,
            MetricType::Gauge,
        )?;
        let current = self.0.healing().state().name();
        for state in HealingState::NAMES {
            ConstGauge::new(u64::from(state == current))
                .encode(family.encode_family(&[("state", state)])?)?;
        }
        for (name, help, read) in OF_NODES {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for member in view.image.nodes().members() {
                if let Some(value) = read(&view, member) {
                    ConstGauge::new(value)
                        .encode(family.encode_family(&[("node", member.node.0)])?)?;
                }
            }
        }
        Ok(())
    }
}
