//! `/`: the cluster's overall health, its problems, its nodes, and a summary of this node.
//!
//! A user without Describe on the cluster gets only the health of that user's topics.

use std::time::Duration;

use maud::{Html, html};
use serde::Serialize;

use super::brokers::{self, NodeRow, Quorum};
use super::node_summary::{self, NodeSummary};
use super::{Context, Page, PageError};
use crate::console::history::Point;
use crate::console::html::parts::{self, Tone, fact, toned_fact};
use crate::console::html::table::Column::Text;
use crate::console::html::table::table;
use crate::console::html::units::length;
use crate::console::lock;
use crate::console::query::Query;
use crate::console::survey::{Coverage, Nodes, Surveyed};
use crate::viewer::Viewer;
use corelog_base::metrics::{Gauge, UnavailableCount, UnavailableReason};
use corelog_io::pod;
use corelog_metadata::health::{
    self, AffectedPartition, ClusterState, HealthReport, Problem, ProblemKind, StoreFault,
    StoreFaultKind, TopicState, Verdict,
};

/// The description of a problem lists at most this many topics, and this many partitions of each. A link leads to the rest.
const TOPICS_NAMED_MAX: usize = 8;
const PARTITIONS_NAMED_MAX: usize = 8;

#[derive(Serialize)]
pub struct Overview {
    #[serde(flatten)]
    health: HealthReport,
    /// Whether the verdict also rests on topics that the viewer may not describe.
    has_hidden_problems: bool,
    /// `null` until this node has joined its cluster, and without Describe on the cluster.
    quorum: Option<Quorum>,
    nodes: Vec<NodeRow>,
    /// `null` without Describe on the cluster.
    this_node: Option<NodeSummary>,
    history: Vec<Point>,
    survey: Option<Coverage>,
    /// The first topics of a user without Describe on the cluster.
    #[serde(skip)]
    own_topics: Vec<String>,
}

pub fn build_for_user(context: &Context) -> Result<Overview, PageError> {
    let mut cluster = context.cluster_state()?;
    cluster
        .topics
        .retain(|topic| context.viewer.sees_topic(&topic.name));
    let mut health = health::assess(&cluster, &[]);
    // The remedies are commands for an operator.
    for problem in &mut health.problems {
        problem.remedies.clear();
    }
    let first = cluster.topics.into_iter().take(TOPICS_NAMED_MAX);
    Ok(Overview {
        health,
        has_hidden_problems: false,
        quorum: None,
        nodes: Vec::new(),
        this_node: None,
        history: Vec::new(),
        survey: None,
        own_topics: first.map(|topic| topic.name).collect(),
    })
}

pub fn build(context: &Context, survey: Option<&Surveyed<Nodes>>) -> Result<Overview, PageError> {
    let (mut cluster, nodes) = match context.view.as_ref().zip(survey) {
        Some((view, survey)) => (
            context.cluster_state()?,
            brokers::rows(context, view, survey),
        ),
        None => (ClusterState::default(), Vec::new()),
    };
    let faults = context.console.node.cluster.disk_health().faults();
    let is_hidden = |topic: &mut TopicState| !context.viewer.sees_topic(&topic.name);
    let hidden = cluster.topics.extract_if(.., is_hidden).collect();
    let mut health = health::assess(&cluster, &faults);
    // Hidden topics count in no total, but an operator must not read "healthy" while they are down.
    cluster.topics = hidden;
    let of_hidden = health::assess(&cluster, &faults);
    health.verdict = health.verdict.max(of_hidden.verdict);
    if health.controller.is_none() && survey.is_some() {
        // Only a controller fences a dead broker, so the metadata cannot tell which are left.
        health.serving_broker_count = nodes.iter().filter(|row| row.is_known_to_serve()).count();
    }
    health.add_disks(&nodes.iter().filter_map(NodeRow::disk_state).collect());
    let node = context.console.node.config.node_id;
    let shards = node_summary::shards(context, None).iter();
    let stall_seconds = shards
        .clone()
        .map(|shard| shard.gauge(Gauge::RemoteUploadStallSeconds))
        .max();
    health.add_upload_stall(node, Duration::from_secs(stall_seconds.unwrap_or(0)));
    let damaged = shards
        .clone()
        .map(|shard| shard.gauge(Gauge::DamagedSegments));
    health.add_damaged_segments(node, damaged.sum());
    for &reason in UnavailableReason::ALL {
        let count = UnavailableCount::of(shards.clone().map(|shard| &**shard), reason);
        health.add_unavailable_count(node, reason, count);
    }
    let watch = &context.console.node.cluster;
    if let Some(mut logs) = watch.unknown_logs().report() {
        if !sees_log(&context.viewer, &logs.first_path) {
            "DIRECTORY".clone_into(&mut logs.first_path);
        }
        health.add_unknown_logs(node, &logs);
    }
    if let Some(clock) = watch.clock().fault() {
        health.add_wrong_clock(node, clock);
    }
    let config = &context.console.node.config;
    if let Some(view) = watch.view().filter(|_| config.cluster.roles.is_broker())
        && let Some(mismatch) =
            health::AuthorizerMismatch::find(&config.authorizer, view.image.acls())
    {
        health.add_authorizer_mismatch(node, mismatch);
    }
    health::allow_for_own_fault(node, &faults, &mut health.problems);
    let flags = context.connection_flags();
    health::add_connection_flags(&flags, &mut health.problems);
    for (gauge, kind) in [
        (Gauge::RemoteStoreUnusable, StoreFaultKind::Unusable),
        (Gauge::RemoteStoreConflict, StoreFaultKind::Conflict),
    ] {
        if shards.clone().any(|shard| shard.gauge(gauge) > 0) {
            let fault = StoreFault::unusable("corelog cluster health shows the reason");
            health.add_store_fault(node, &StoreFault { kind, ..fault }, &flags);
        }
    }
    if let Some(brokers) = pod::stateful_set() {
        health::advise_kubectl(&brokers.namespace, &brokers.name, &mut health.problems);
    }
    let history = lock(&context.console.history).points(None);
    Ok(Overview {
        health,
        has_hidden_problems: of_hidden
            .problems
            .iter()
            .any(|problem| !problem.partitions.is_empty()),
        quorum: context.view.as_deref().map(Quorum::of),
        nodes,
        this_node: Some(NodeSummary::of(context, None)),
        history,
        survey: survey.map(Surveyed::coverage),
        own_topics: Vec::new(),
    })
}

/// Whether `viewer` sees the topic of the log at `path`. The topic's name ends at one of the hyphens
/// in the directory's name.
fn sees_log(viewer: &Viewer, path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.match_indices('-')
        .all(|(end, _)| viewer.sees_topic(&name[..end]))
}

impl Page for Overview {
    fn title(&self) -> String {
        "Overview".to_owned()
    }

    fn coverage(&self) -> Option<&Coverage> {
        self.survey.as_ref()
    }

    fn reload_seconds(&self) -> Option<u32> {
        Some(10)
    }

    fn headline(&self) -> Html {
        html! {
            (verdict(self.health.verdict, self.this_node.is_some()))
            @if self.has_hidden_problems {
                p.notice.warn { "Topics that you may not describe have problems too." }
            }
            @if self.quorum.is_some() && self.health.controller.is_none() {
                p.notice.warn { "Without a controller, the states of the partitions are the last known ones. More of them may be offline." }
            }
            @if self.quorum.is_none() && self.this_node.is_some() {
                p.notice.warn { "This node has not joined its cluster yet, so the cluster itself may be healthy. Ask another node." }
            }
        }
    }

    fn body(&self, _: &Query) -> Html {
        let health = &self.health;
        let affected = |tone: Tone, label, kind| {
            let problem = health.problems.iter().find(|problem| problem.kind == kind);
            let count = problem.map_or(0, |problem| problem.partitions.len());
            toned_fact(tone.when(count > 0), label, length(count))
        };
        let (serving, all) = (health.serving_broker_count, health.broker_count);
        html! {
            dl.tiles {
                (toned_fact(Tone::Warn.when(serving < all), "brokers serving", format!("{serving} of {all}")))
                (fact("topics", length(health.topic_count)))
                (fact("partitions", length(health.partition_count)))
                (affected(Tone::Bad, "offline", ProblemKind::Offline))
                (affected(Tone::Bad, "below min ISR", ProblemKind::UnderMinIsr))
                (affected(Tone::Warn, "under-replicated", ProblemKind::UnderReplicated))
            }
            @for found in &health.problems { (problem(found)) }
            @if let Some(quorum) = &self.quorum {
                h2 { "Nodes" a href="/brokers" { "Details" } }
                (brokers::short_table(&self.nodes))
                (quorum.line())
            }
            @if let Some(this_node) = &self.this_node {
                h2 { "This node" a href="/node" { "Shards and latency" } }
                (this_node.tiles())
                div.charts { (node_summary::main_charts(&self.history)) }
            } @else {
                h2 { "Your topics" a href="/topics" { "All topics" } a href="/groups" { "Groups" } }
                (table(&[Text("Topic")], &self.own_topics, "No topics found.", |topic| html! { td { (parts::topic_link(topic)) } }))
            }
        }
    }
}

fn verdict(verdict: Verdict, is_of_cluster: bool) -> Html {
    let (tone, sign, meaning) = match verdict {
        Verdict::Healthy => (
            Tone::Good,
            "✓",
            "All brokers are serving, and all replicas are in sync.",
        ),
        Verdict::Degraded => (
            Tone::Warn,
            "!",
            "Every partition has a leader, but the cluster has less redundancy than is configured.",
        ),
        Verdict::Unavailable => (Tone::Bad, "✕", "Some requests fail."),
    };
    html! {
        section class={ "verdict " (tone.class()) } {
            span aria-hidden="true" { (sign) }
            div { h2 { (verdict) } p { (meaning) @if !is_of_cluster { " This covers only your topics." } } }
        }
    }
}

fn problem(problem: &Problem) -> Html {
    let (tone, state) = match problem.kind {
        ProblemKind::Offline => (Tone::Bad, "offline"),
        ProblemKind::UnderMinIsr | ProblemKind::UnverifiedLeader => (Tone::Bad, "under_min_isr"),
        ProblemKind::UnderReplicated => (Tone::Warn, "under_replicated"),
        ProblemKind::NoController | ProblemKind::DiskUnwritable => (Tone::Bad, ""),
        _ => (Tone::Warn, ""),
    };
    let topics: Vec<_> = problem
        .partitions
        .chunk_by(|one, next| one.topic == next.topic)
        .collect();
    html! {
        section class={ "problem " (tone.class()) } {
            h3 { (problem.summary) }
            @if !topics.is_empty() {
                p {
                    @for partitions in topics.iter().take(TOPICS_NAMED_MAX) { (of_topic(partitions)) }
                    @if topics.len() > TOPICS_NAMED_MAX { span { "and " (length(topics.len() - TOPICS_NAMED_MAX)) " more" } }
                    a href={ "/partitions?state=" (state) } { "List all →" }
                }
            }
            ul.remedies {
                @for remedy in &problem.remedies { li { span { (remedy.description) } code { (remedy.command) } } }
            }
        }
    }
}

/// Renders a topic link and the ids of its affected partitions. `partitions` must not be empty, and all must belong to one topic.
fn of_topic(partitions: &[AffectedPartition]) -> Html {
    let named = partitions.iter().take(PARTITIONS_NAMED_MAX);
    let named: Vec<_> = named.map(|affected| affected.partition).collect();
    html! {
        span {
            (parts::topic_link(&partitions[0].topic)) " "
            small {
                (parts::ids(&named))
                @if partitions.len() > named.len() { " and " (length(partitions.len() - named.len())) " more" }
            }
        }
    }
}
