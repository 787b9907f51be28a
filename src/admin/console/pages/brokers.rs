//! `/brokers`: the nodes of the cluster.

use std::collections::BTreeMap;

use maud::{Html, html};
use serde::Serialize;

use super::log_dirs::{self, LogDirRow, State};
use super::{Context, Page, PageError};
use crate::cluster_state::controller;
use crate::console::html::parts::{self, Tone, badge};
use crate::console::html::table::Column::{Number, Text};
use crate::console::html::table::{pager, search, table};
use crate::console::html::units::{self, UNKNOWN, known, length};
use crate::console::query::{Paged, Query};
use crate::console::survey::{Coverage, Nodes, Surveyed};
use corelog_base::model::{NodeId, counted};
use corelog_controller::ClusterView;
use corelog_metadata::Member;
use corelog_metadata::health::{DiskState, NEARLY_FULL_RATIO};

#[derive(Serialize)]
pub struct Brokers {
    quorum: Quorum,
    nodes: Paged<NodeRow>,
    survey: Coverage,
}

/// The controller quorum, as this node sees it.
#[derive(Serialize)]
pub(super) struct Quorum {
    cluster_id: String,
    controller: Option<i32>,
    term: u64,
    image_version: u64,
    image_age_seconds: f64,
}

#[derive(Serialize)]
pub(super) struct NodeRow {
    node: i32,
    is_this_node: bool,
    /// `controller`, or the node's role in the quorum.
    quorum: &'static str,
    image_version: Option<u64>,
    peer_address: String,
    /// The base URL of that node's console, without a path. `null` if the address is unknown.
    console_url: Option<String>,
    /// `null` for a node that is only a controller.
    broker: Option<BrokerRow>,
}

#[derive(Serialize)]
struct BrokerRow {
    /// `serving` or `fenced`.
    state: &'static str,
    /// The broker is not fenced, but did not answer the console's requests.
    is_silent: bool,
    #[serde(skip)]
    has_answered: bool,
    /// `disk_hangs`, `disk_offline`, `crash_loop` or `null`.
    fault: Option<&'static str>,
    listeners: Vec<String>,
    epoch: u64,
    last_shutdown: &'static str,
    rack: Option<String>,
    shard_count: u16,
    leader_count: usize,
    replica_count: usize,
    /// The fullest log directory.
    disk: Option<Disk>,
    /// The broker's log directories. Empty if the broker has not answered.
    log_dirs: Vec<LogDirRow>,
}

#[derive(Clone, Copy, Serialize)]
struct Disk {
    /// As `df` counts it: the blocks that the file system reserves are neither used nor free.
    used_ratio: f64,
    free_bytes: u64,
    is_writable: bool,
}

pub fn build(context: &Context, survey: &Surveyed<Nodes>) -> Result<Brokers, PageError> {
    let (view, matches) = (context.view()?, context.query.search());
    let mut nodes = rows(context, view, survey);
    nodes.retain(|row| {
        let mut names = row
            .broker
            .iter()
            .flat_map(|broker| broker.listeners.iter().chain(&broker.rack));
        matches(&row.node.to_string())
            || matches(&row.peer_address)
            || names.any(|name| matches(name))
    });
    Ok(Brokers {
        quorum: Quorum::of(view),
        nodes: context.query.page_of(nodes),
        survey: survey.coverage(),
    })
}

pub(super) fn rows(
    context: &Context,
    view: &ClusterView,
    survey: &Surveyed<Nodes>,
) -> Vec<NodeRow> {
    let (nodes, answers) = (view.image.nodes(), survey.data());
    let silent = survey.coverage().silent_brokers;
    let (mut leaders, mut replicas) = (BTreeMap::new(), BTreeMap::new());
    for partition in view
        .image
        .topics()
        .filter(|topic| context.viewer.sees_topic(topic.name.as_str()))
        .flat_map(|topic| topic.partitions.iter())
    {
        if let Some(leader) = partition
            .leader
            .filter(|leader| nodes.keeps_single_replicas(*leader))
        {
            *leaders.entry(leader).or_insert(0) += 1;
        }
        for replica in &partition.replicas {
            *replicas.entry(*replica).or_insert(0) += 1;
        }
    }
    let faults = context.console.node.cluster.disk_health().faults();
    let row = |member: &Member| {
        let (node, is_this_node) = (member.node, member.node == view.node);
        let answer = answers
            .and_then(|answers| answers.get(&node))
            .filter(|_| nodes.serves(node));
        // For this node, use the local measurement instead of the broker's answer, so that it matches the summary of this node.
        let own = is_this_node.then(|| log_dirs::own_rows(context));
        let mut log_dirs: Vec<_> = own.into_iter().flatten().map(|own| own.row).collect();
        if let Some(answer) = answer.filter(|_| log_dirs.is_empty()) {
            log_dirs.extend(answer.directories.iter().map(LogDirRow::reported));
        }
        NodeRow {
            node: node.0,
            is_this_node,
            quorum: if controller(view) == Some(node) {
                "controller"
            } else {
                member.role.name()
            },
            image_version: view.progress(node).map(|progress| progress.matched),
            peer_address: member.address.to_string(),
            console_url: answer.and_then(|answer| answer.console_url.clone()),
            broker: nodes.broker(node).map(|broker| BrokerRow {
                state: if broker.is_fenced {
                    "fenced"
                } else {
                    "serving"
                },
                is_silent: !broker.is_fenced && silent.iter().any(|silent| silent.broker == node.0),
                has_answered: answer.is_some(),
                fault: faults
                    .iter()
                    .find(|entry| entry.node == node && !entry.is_of_log_dir)
                    .map(|entry| entry.fault.name()),
                listeners: broker
                    .listeners
                    .iter()
                    .map(|(_, address)| address.to_string())
                    .collect(),
                epoch: broker.epoch.0,
                last_shutdown: broker.ending.name(),
                rack: broker.rack.clone(),
                shard_count: broker.shard_count,
                leader_count: leaders.get(&node).copied().unwrap_or(0),
                replica_count: replicas.get(&node).copied().unwrap_or(0),
                disk: Disk::of(&log_dirs),
                log_dirs,
            }),
        }
    };
    nodes.members().map(row).collect()
}

impl Disk {
    /// The usage of the fullest of `log_dirs`, which counts as 100 % if all are offline. `None` before the first measurement.
    fn of(log_dirs: &[LogDirRow]) -> Option<Self> {
        let measured = log_dirs
            .iter()
            .filter_map(|row| row.used_ratio.zip(row.free_bytes));
        let fullest = measured.max_by(|a, b| a.0.total_cmp(&b.0));
        let is_offline = |row: &LogDirRow| row.state == State::Offline;
        let is_all_offline = !log_dirs.is_empty() && log_dirs.iter().all(is_offline);
        let (used_ratio, free_bytes) = fullest.or(is_all_offline.then_some((1.0, 0)))?;
        Some(Self {
            used_ratio,
            free_bytes,
            is_writable: !is_all_offline && log_dirs.iter().all(|row| row.state != State::Full),
        })
    }
}

impl BrokerRow {
    fn offline_count(&self) -> usize {
        let all = self.log_dirs.iter();
        all.filter(|row| row.state == State::Offline).count()
    }
}

impl Quorum {
    pub(super) fn of(view: &ClusterView) -> Self {
        Self {
            cluster_id: view.image.cluster_id().to_string(),
            controller: controller(view).map(|node| node.0),
            term: view.term,
            image_version: view.image.version().0,
            image_age_seconds: view.image_age.as_secs_f64(),
        }
    }

    pub(super) fn line(&self) -> Html {
        html! {
            p.hint {
                "Cluster " (self.cluster_id) " · "
                @if let Some(node) = self.controller { "controller " (node) } @else { strong { "no controller" } }
                " · term " (self.term) " · image version " (self.image_version) ", " (units::duration(self.image_age_seconds)) " old"
            }
        }
    }
}

impl NodeRow {
    pub(super) fn is_known_to_serve(&self) -> bool {
        let broker = self.broker.as_ref();
        broker.is_some_and(|broker| {
            broker.has_answered || self.is_this_node && broker.state == "serving"
        })
    }

    pub(super) fn disk_state(&self) -> Option<(NodeId, DiskState)> {
        let Disk {
            used_ratio,
            is_writable,
            ..
        } = self.broker.as_ref()?.disk?;
        let state = if is_writable {
            DiskState::Writable { used_ratio }
        } else {
            DiskState::Unwritable
        };
        Some((NodeId(self.node), state))
    }

    /// Renders the first cells of a node's row: its name, its state and its role in the controller quorum.
    fn first_cells(&self) -> Html {
        html! {
            td {
                @if self.is_this_node {
                    a href="/node" { "Node " (self.node) } " " small { "this node" }
                } @else if let Some(url) = &self.console_url {
                    a href={ (url) "/node" } { "Node " (self.node) }
                } @else {
                    "Node " (self.node)
                }
            }
            td {
                @match &self.broker {
                    Some(BrokerRow { fault: Some(fault), .. }) => (badge(Tone::Bad, &fault.replace('_', " "))),
                    Some(broker) if broker.state == "fenced" => (badge(Tone::Bad, broker.state)),
                    Some(broker) if broker.is_silent => (badge(Tone::Warn, "not answering")),
                    Some(broker) if broker.offline_count() > 0 => {
                        (badge(Tone::Bad, &format!("{} offline", counted(broker.offline_count(), "disk"))))
                    }
                    Some(broker) => (badge(Tone::Good, broker.state)),
                    None => (badge(Tone::Plain, "no broker")),
                }
            }
            td { (self.quorum) }
        }
    }
}

pub(super) fn short_table(nodes: &[NodeRow]) -> Html {
    let columns = [
        Text("Node"),
        Text("State"),
        Text("Quorum"),
        Text("Address"),
        Text("Rack"),
        Number("Leaders"),
        Number("Replicas"),
        Text("Disk free"),
        Number("Free space"),
    ];
    table(&columns, nodes, "No node matches.", |row| {
        html! {
            (row.first_cells())
            @if let Some(broker) = &row.broker {
                td { (parts::name(&broker.listeners.join(", "))) }
                td { (broker.rack.as_deref().unwrap_or_default()) }
                td.n { (length(broker.leader_count)) }
                td.n { a href={ "/partitions?broker=" (row.node) } { (length(broker.replica_count)) } }
                td {
                    @match broker.disk {
                        Some(disk) if !disk.is_writable => (badge(Tone::Bad, "cannot write")),
                        Some(disk) => (parts::share(Tone::Warn.when(disk.used_ratio >= NEARLY_FULL_RATIO), 1.0 - disk.used_ratio)),
                        None => (UNKNOWN),
                    }
                }
                td.n { (known(broker.disk, |disk| units::size(disk.free_bytes))) }
            } @else {
                td colspan="6" {}
            }
        }
    })
}

impl Page for Brokers {
    fn title(&self) -> String {
        "Brokers".to_owned()
    }

    fn coverage(&self) -> Option<&Coverage> {
        Some(&self.survey)
    }

    fn body(&self, query: &Query) -> Html {
        let columns = [
            Text("Node"),
            Text("State"),
            Text("Quorum"),
            Text("Peer address"),
            Number("Image version"),
            Number("Broker epoch"),
            Number("Shards"),
            Text("Last shutdown"),
        ];
        let brokers =
            (self.nodes.rows.iter()).filter_map(|row| Some((row.node, row.broker.as_ref()?)));
        let several = brokers.filter(|(_, broker)| broker.log_dirs.len() > 1);
        let directories =
            several.flat_map(|(node, broker)| broker.log_dirs.iter().map(move |row| (node, row)));
        let directories: Vec<_> = directories.collect();
        html! {
            div.tools { (search(query, "Node, address or rack")) }
            (short_table(&self.nodes.rows))
            (pager(query, &self.nodes))
            p.hint { "Each node's own console has its shards, latency and charts. A node is linked if its admin listener can be reached." }
            @if !directories.is_empty() {
                h2 { "Log directories" small { "the table above shows each broker's fullest" } }
                (log_dirs::cluster_table(&directories))
            }
            h2 { "Membership" }
            (table(&columns, &self.nodes.rows, "No node matches.", |row| html! {
                (row.first_cells())
                td { (row.peer_address) }
                td.n { (known(row.image_version, units::count)) }
                @if let Some(broker) = &row.broker {
                    td.n { (broker.epoch) } td.n { (broker.shard_count) } td { (broker.last_shutdown) }
                } @else {
                    td colspan="3" {}
                }
            }))
            (self.quorum.line())
        }
    }
}
