//! `corelog cluster health`.

use std::fmt::Write;
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use clap::Args;
use serde::Serialize;

use super::cluster_arguments::ClusterArguments;
use super::escape::printable;
use super::exit::{CliError, Outcome};
use super::{print, print_notice, to_json};
use corelog_base::model::{NodeId, counted};
use corelog_client::cluster::{Cluster, Topics};
use corelog_client::connection::ClientOptions;
use corelog_client::log_dirs::{ReplicaFaults, replica_faults};
use corelog_client::metadata::Broker;
use corelog_client::security::Security;
use corelog_client::wait::Wait;
use corelog_io::pod;
use corelog_metadata::health::{
    self, AffectedPartition, ClusterState, DamagedRecords, HealthReport, NodeFault, Problem,
    ProblemKind, StalledUploads, StopReport, StoreFaultKind, UnavailableReplica, Verdict,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// While `--wait` waits, it reports a changed state at most this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// How long a broker may take to accept a connection, and then to list its damaged records.
const DAMAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The most brokers that are asked for damaged records at a time, each on its own thread.
const BROKERS_AT_ONCE_MAX: usize = 64;

/// The most partitions that the text output names for each problem. The JSON output lists all of them.
const PARTITIONS_SHOWN_MAX: usize = 8;

pub(super) const HEALTH_HELP: &str = "\
Verdicts:
  healthy      all brokers and voters are up, and all replicas are in sync
  degraded     all requests can succeed, but a node is down, a disk or the remote store fails, or a partition is under-replicated
  unavailable  a partition has no leader, is read-only or is below min.insync.replicas, a leader cannot serve requests,
               damage cannot be repaired, or there is no active controller

In JSON, each entry of problems has a kind, a summary, nodes, partitions and remedies. A partition is listed only under its worst problem, and a \
replica that a move is adding does not count as missing. The kinds are:
  degraded     under_replicated, follower_unavailable, brokers_down, voters_down, disk_unwritable, store_unusable, store_conflict,
               unknown_logs
  unavailable  offline, unverified_leader, under_min_isr, leader_unavailable, no_controller, damaged_records

A problem also has replicas if brokers say why theirs cannot serve requests, each with a broker, topic, partition, detail and reason: \
log_dir_offline, log_missing, recovering, not_open, disk_full, damaged, damaged_records, unverified_leader or not_serving.

The kind damaged_records also has ranges, each with a broker, topic, partition, first_offset, end_offset (exclusive) and state: repairing, \
awaits_replica or lost. The state repairing is only a warning. unchecked_brokers lists the brokers that did not report on their replicas.

The kind uploads_stalled is a warning, which changes neither the verdict nor the exit code. It lists the tiered partitions whose next upload has \
been failing for 10 seconds or due for 5 minutes, even if they have another problem. The warning store_read_only names a broker with \
remote.storage.read.only, wrong_clock one that does not trust its clock, and authorizer_mismatch one whose authorizer configs differ from \
the cluster's.

With --can-stop, the kind says what a stop would cause:
  at_min_isr            a partition would be below min.insync.replicas
  last_in_sync_replica  a replicated partition would go offline
  single_replica        a partition with replication factor 1 would go offline
  quorum_loss           no majority of the voters would be up, as always with one or two voters
  no_controller         unknown, because the answering node has no current metadata

The exit code is 0 if the cluster is healthy (with --can-stop: if the node can be stopped), 3 if not, and 1 if no broker answers.";

#[derive(Args, Debug)]
pub(super) struct HealthArguments {
    /// Wait until the check passes, even through an outage. --timeout limits the whole wait [default: no limit]
    #[arg(long, short)]
    wait: bool,
    /// Check instead whether this node can be stopped without making a partition or the controller quorum unavailable.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    can_stop: Option<i32>,
    /// Accept these effects of the stop (comma-separated): single_replica, last_in_sync_replica, at_min_isr, quorum_loss.
    #[arg(long, value_name = "KIND", requires = "can_stop", value_delimiter = ',', value_parser = ProblemKind::parse_allowed)]
    allow: Vec<ProblemKind>,
    /// Leave out store_unusable and store_conflict, for a rolling restart that repairs the access to the remote store.
    #[arg(long)]
    ignore_store: bool,
    /// Print JSON, with all affected partitions.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Report {
    Health(HealthReport),
    Stop(StopReport),
}

pub(super) fn run(arguments: &HealthArguments) -> Result<Outcome, CliError> {
    let mut report = if arguments.wait {
        wait(arguments)?
    } else {
        let mut cluster = arguments.cluster.connect()?;
        let state = cluster.cluster_state()?;
        let mut report = check(&state, &cluster.node_faults()?, arguments)?;
        report.add_broker_faults(&mut cluster, &state, arguments);
        report.add_stalled_uploads(&mut cluster, &state);
        report
    };
    if let Some(brokers) = pod::stateful_set() {
        health::advise_kubectl(&brokers.namespace, &brokers.name, report.problems_mut());
    }
    print(&if arguments.json {
        to_json(&report)
    } else {
        report.text()
    })?;
    Ok(if report.passes() {
        Outcome::Done
    } else {
        Outcome::FoundFault
    })
}

fn check(
    cluster: &ClusterState,
    faults: &[NodeFault],
    arguments: &HealthArguments,
) -> Result<Report, CliError> {
    let flags = arguments.cluster.flags();
    let Some(node) = arguments.can_stop.map(NodeId) else {
        let mut report = health::assess(cluster, faults);
        health::add_connection_flags(&flags, &mut report.problems);
        return Ok(Report::Health(report));
    };
    // Reject an unknown node id. A mistyped id has no replicas and no vote, so the check would always report that it is safe to stop.
    if !cluster.brokers.contains_key(&node) && !cluster.voters.contains_key(&node) {
        return Err(CliError::Input(format!(
            "node {node} is neither a broker nor a voter of this cluster"
        )));
    }
    let mut report = health::can_stop(cluster, faults, node, &arguments.allow);
    health::add_connection_flags(&flags, &mut report.problems);
    Ok(Report::Stop(report))
}

/// Implements `--wait`: repeats the health check, and returns the first report that passes, or the last result when `--timeout` expires.
fn wait(arguments: &HealthArguments) -> Result<Report, CliError> {
    let (started, limit) = (Instant::now(), arguments.cluster.timeout_or(Duration::MAX));
    let mut target = arguments.cluster.for_polling();
    let mut connection: Option<Cluster> = None;
    let (mut reported, mut report_at) = (String::new(), started);
    loop {
        let state = connection
            .take()
            .map_or_else(|| target.connect(), Ok)
            .and_then(|mut cluster| {
                Ok((cluster.cluster_state()?, cluster.node_faults()?, cluster))
            });
        let is_late = started.elapsed() >= limit;
        let result = match state {
            Ok((state, faults, mut cluster)) => {
                let mut report = check(&state, &faults, arguments)?;
                if report.passes() || is_late {
                    report.add_broker_faults(&mut cluster, &state, arguments);
                }
                if report.passes() || is_late {
                    report.add_stalled_uploads(&mut cluster, &state);
                }
                connection = state.controller.map(|_| cluster);
                Ok(report)
            }
            Err(error) if error.is_final() => return Err(error.into()),
            Err(error) => Err(error),
        };
        if connection.is_none() {
            // This broker may be down or isolated, so ask the next one.
            target.prefer_next_broker();
        }
        if result.as_ref().is_ok_and(Report::passes) {
            return Ok(result?);
        }
        if is_late {
            print_notice(&format!("gave up waiting after {} s", limit.as_secs_f64()));
            return Ok(result?);
        }
        let reason = match &result {
            Ok(report) => {
                let problems = report.problems().iter();
                let summaries: Vec<_> = problems.map(|problem| &*problem.summary).collect();
                summaries.join("; ")
            }
            Err(error) => error.to_string(),
        };
        if reason != reported && Instant::now() >= report_at {
            print_notice(&format!("waiting: {reason}"));
            (reported, report_at) = (reason, Instant::now() + REPORT_INTERVAL);
        }
        sleep(POLL_INTERVAL);
    }
}

/// Asks the brokers in parallel, so that their timeouts do not add up. Has an entry for each
/// broker, which is `None` if the broker refused or did not answer.
fn ask_for_damage(
    brokers: &[Broker],
    options: ClientOptions,
    security: &Security,
) -> Vec<Option<ReplicaFaults>> {
    let ask = |broker: &Broker| {
        let wait = Wait::new(options.response_timeout.min(DAMAGE_TIMEOUT), |_| {});
        let address = std::slice::from_ref(&broker.address);
        let mut cluster =
            Cluster::connect_secured(address, options, security.clone(), wait).ok()?;
        replica_faults(&mut cluster, broker).ok()
    };
    let mut answers = Vec::new();
    for some in brokers.chunks(BROKERS_AT_ONCE_MAX) {
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for broker in some {
                let started = thread::Builder::new().spawn_scoped(scope, move || ask(broker));
                threads.push(started.map_err(|_| broker));
            }
            for asking in threads {
                answers.push(match asking {
                    Ok(thread) => thread.join().expect("the client does not panic"),
                    // The system has refused the thread.
                    Err(broker) => ask(broker),
                });
            }
        });
    }
    answers
}

/// Adds the damaged records and unavailable replicas of all serving brokers, and names the brokers
/// that do not tell.
fn add_damage(
    report: &mut HealthReport,
    cluster: &mut Cluster,
    state: &ClusterState,
    arguments: &HealthArguments,
) {
    let (brokers, security) = match (cluster.brokers(), arguments.cluster.security()) {
        (Ok(brokers), Ok(security)) => (brokers, security),
        (Err(error), _) | (_, Err(error)) => {
            return print_notice(&format!("cannot check for damaged records: {error}"));
        }
    };
    let answers = ask_for_damage(&brokers, *cluster.options(), &security);
    let mut all = ReplicaFaults::default();
    for (broker, answer) in brokers.iter().zip(answers) {
        match answer {
            Some(found) => {
                all.damaged.extend(found.damaged);
                all.unavailable.extend(found.unavailable);
                if let Some(logs) = &found.unknown_logs {
                    report.add_unknown_logs(broker.node, logs);
                }
                if let Some(clock) = found.wrong_clock {
                    report.add_wrong_clock(broker.node, clock);
                }
                if let Some(mismatch) = found.authorizer_mismatch {
                    report.add_authorizer_mismatch(broker.node, mismatch);
                }
            }
            None => report.unchecked_brokers.push(broker.node.0),
        }
    }
    let flags = arguments.cluster.flags();
    report.add_damaged_records(state, all.damaged, &flags);
    report.add_unavailable_replicas(state, all.unavailable, &flags);
}

/// Adds the brokers that cannot use the remote store (tiered storage) to the report. A broker that does not answer only gets a notice on
/// stderr, because the cluster metadata already says whether it is down.
fn add_store_faults(report: &mut HealthReport, cluster: &mut Cluster, arguments: &HealthArguments) {
    if arguments.ignore_store {
        return;
    }
    let brokers = match cluster.needs_store() {
        Ok(false) => return,
        needed => needed.and_then(|_| cluster.metadata(Topics::None)),
    };
    let brokers = match brokers {
        Ok(metadata) => metadata.brokers,
        Err(error) => return print_notice(&format!("cannot check the remote store: {error}")),
    };
    let (mut faults, mut is_store_in_use) = (Vec::new(), false);
    for broker in brokers {
        match cluster.store_fault(&broker) {
            Ok(None) => is_store_in_use = true,
            Ok(Some(fault)) => faults.push((broker.node, fault)),
            Err(error) => print_notice(&format!(
                "cannot check the remote store of broker {}: {error}",
                broker.node
            )),
        }
    }
    for (node, mut fault) in faults {
        // If another broker can use the remote store, do not suggest a takeover of the store: this broker probably has the wrong store, and its
        // takeover would lock the other brokers out of the right one.
        if is_store_in_use && fault.kind == StoreFaultKind::Unusable {
            fault.takeover_token = None;
        }
        report.add_store_fault(node, &fault, &arguments.cluster.flags());
    }
}

impl Report {
    /// Adds the faults that are not in the metadata, for which each broker must be asked.
    fn add_broker_faults(
        &mut self,
        cluster: &mut Cluster,
        state: &ClusterState,
        arguments: &HealthArguments,
    ) {
        let Self::Health(report) = self else {
            return;
        };
        if state.controller.is_some() {
            add_damage(report, cluster, state, arguments);
            add_store_faults(report, cluster, arguments);
        } else if let (Ok(brokers), Ok(security)) =
            (cluster.brokers(), arguments.cluster.security())
        {
            // Only a controller fences a dead broker, so the metadata cannot tell which are left.
            let answers = ask_for_damage(&brokers, *cluster.options(), &security);
            let answered_count = answers.iter().flatten().count();
            report.serving_broker_count = report.serving_broker_count.min(answered_count);
        }
    }

    /// Adds the partitions whose uploads to the remote store have stalled to the report. They do not affect the health verdict, so a failed
    /// request only gets a notice on stderr.
    fn add_stalled_uploads(&mut self, cluster: &mut Cluster, state: &ClusterState) {
        let (Self::Health(report), Some(_)) = (self, state.controller) else {
            return;
        };
        let brokers = cluster.uploading_brokers(state).unwrap_or_else(|error| {
            print_notice(&format!("cannot check for stalled uploads: {error}"));
            Vec::new()
        });
        let mut stalled = StalledUploads::new();
        for broker in brokers {
            let node = broker.node;
            match cluster.tiered_log_dirs(&broker, None) {
                Ok((_, replicas)) => {
                    stalled.extend(replicas.into_iter().filter_map(|(id, tiers)| {
                        Some(((id.topic, id.partition), (node, tiers.upload_stall?)))
                    }))
                }
                Err(error) => print_notice(&format!(
                    "cannot check the uploads of broker {node}: {error}"
                )),
            }
        }
        report.add_stalled_uploads(state, &stalled);
    }

    fn passes(&self) -> bool {
        match self {
            Self::Health(report) => report.verdict == Verdict::Healthy,
            Self::Stop(report) => report.can_stop,
        }
    }

    fn problems(&self) -> &[Problem] {
        match self {
            Self::Health(report) => &report.problems,
            Self::Stop(report) => &report.problems,
        }
    }

    fn problems_mut(&mut self) -> &mut [Problem] {
        match self {
            Self::Health(report) => &mut report.problems,
            Self::Stop(report) => &mut report.problems,
        }
    }

    fn text(&self) -> String {
        let headline = match self {
            Self::Health(report) => format!(
                "{}: {} of {} serving, {}, {}, {}",
                report.verdict,
                report.serving_broker_count,
                counted(report.broker_count, "broker"),
                report
                    .controller
                    .map_or("no controller".to_owned(), |id| format!("controller {id}")),
                counted(report.topic_count, "topic"),
                counted(report.partition_count, "partition"),
            ),
            Self::Stop(report) if report.can_stop => format!("node {} can be stopped", report.node),
            Self::Stop(report) => format!("node {} cannot be stopped safely", report.node),
        };
        let problems = self.problems().iter().map(problem_text);
        let mut paragraphs: Vec<_> = [headline].into_iter().chain(problems).collect();
        if let Self::Health(report) = self
            && !report.unchecked_brokers.is_empty()
        {
            let ids = Vec::from_iter(report.unchecked_brokers.iter().map(i32::to_string));
            paragraphs.push(format!(
                "{} could not be checked for damaged records: {}",
                counted(ids.len(), "broker"),
                ids.join(", ")
            ));
        }
        paragraphs.join("\n\n")
    }
}

fn problem_text(problem: &Problem) -> String {
    let mut text = problem.summary.clone();
    let is_explained = |affected: &&AffectedPartition| {
        let mut replicas = problem.replicas.iter().take(PARTITIONS_SHOWN_MAX);
        replicas.any(|replica| {
            (&replica.topic, replica.partition) == (&affected.topic, affected.partition)
        })
    };
    if problem.ranges.is_empty() {
        let others = problem
            .partitions
            .iter()
            .filter(|affected| !is_explained(affected));
        let names =
            others.map(|affected| format!("{}-{}", printable(&affected.topic), affected.partition));
        text += &list_text(
            &Vec::from_iter(problem.replicas.iter().map(replica_text)),
            "\n  ",
        );
        text += &list_text(&Vec::from_iter(names), ", ");
    } else {
        text += &list_text(
            &Vec::from_iter(problem.ranges.iter().map(range_text)),
            "\n  ",
        );
    }
    // Writing to a `String` cannot fail.
    for (index, remedy) in problem.remedies.iter().enumerate() {
        let label = if index == 0 { "fix" } else { "or" };
        let command = printable(&remedy.command);
        let _ = write!(text, "\n  {label}: {}\n      {command}", remedy.description);
    }
    text
}

/// Starts a new line with the first `items`, if there are any.
fn list_text(items: &[String], separator: &str) -> String {
    let shown = &items[..items.len().min(PARTITIONS_SHOWN_MAX)];
    match (shown.join(separator), items.len() - shown.len()) {
        (text, 0) if text.is_empty() => text,
        (text, 0) => format!("\n  {text}"),
        (text, more) => format!("\n  {text} and {more} more (--json lists all)"),
    }
}

fn replica_text(replica: &UnavailableReplica) -> String {
    format!(
        "{}-{} on broker {}: {} ({})",
        printable(&replica.topic),
        replica.partition,
        replica.broker,
        printable(&replica.detail),
        replica.reason.name()
    )
}

fn range_text(range: &DamagedRecords) -> String {
    format!(
        "{}-{} on broker {}: offsets {} to {} ({})",
        printable(&range.topic),
        range.partition,
        range.broker,
        range.first_offset,
        range.end_offset.saturating_sub(1),
        range.state.name()
    )
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_text_names_the_damage_and_the_unchecked_brokers() {
        let state = ClusterState::default();
        let mut report = health::assess(&state, &[]);
        let ranges = DamagedRecords::decode_all(NodeId(2), "t 0 5 9 lost").unwrap();
        report.add_damaged_records(&state, ranges, &health::ConnectionFlags::default());
        report.unchecked_brokers.push(3);
        let text = Report::Health(report).text();
        assert!(text.contains("\n  t-0 on broker 2: offsets 5 to 8 (lost)\n"));
        assert!(text.ends_with("1 broker could not be checked for damaged records: 3"));
    }

    #[test]
    fn a_silent_broker_does_not_block_the_check_for_damage() {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let broker = Broker {
            node: NodeId(1),
            address: silent.local_addr().unwrap().to_string(),
        };
        let options = ClientOptions {
            client_id: "test",
            connect_timeout: Duration::from_secs(3_600),
            greeting_timeout: Duration::from_secs(3_600),
            response_timeout: Duration::from_millis(50),
        };
        assert_eq!(
            ask_for_damage(&[broker], options, &Security::default()),
            [None]
        );
    }
}
