//! Runs the commit load and builds its report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle, sleep};
use std::time::{Duration, Instant};

use corelog_report::model::commits::{
    CommitsDurability, CommitsLoad, CommitsReport, CommitsSecond,
};
use corelog_report::model::run::{Broker, Loop, syncs_before_ack};
use corelog_report::model::schema::{SCHEMA_VERSION, Schema};

use super::error::CommitsError;
use super::flags::CommitsArgs;
use crate::commands::run;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::cluster::{Cluster, Settings};
use crate::kafka::client::connection::SecurityScope;
use crate::kafka::client::coordinator::delete_groups;
use crate::kafka::client::error::ClientError;
use crate::load::committer::{
    CommitsAudit, Committer, CommitterPlan, CommitterResult, Phase, Watch,
};
use crate::output::progress::{Extent, Progress};
use crate::probe::clock::Clock;
use crate::probe::histogram::LatencyHistogram;
use crate::results::provenance::{
    broker_of, read_configs, this_machine, this_tool, unix_ms_now, without_secrets,
};
use crate::setup::run_flags::RunArgs;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The delay between the last connection and the first commit.
const START_DELAY: Duration = Duration::from_millis(50);

const SECOND: Duration = Duration::from_secs(1);

/// A temporary, empty topic and the groups that commit offsets for it. Both are deleted afterwards.
struct Target<'a> {
    cluster: &'a Cluster,
    topic: String,
    groups: Vec<String>,
}

impl Drop for Target<'_> {
    fn drop(&mut self) {
        if let Err(error) = delete_groups(self.cluster.bootstrap(), &self.groups) {
            eprintln!(
                "corelog-perf: cannot delete the groups on {}: {error}",
                self.topic
            );
        }
        if let Err(error) = self.cluster.delete_topic(&self.topic) {
            eprintln!("corelog-perf: cannot delete topic {}: {error}", self.topic);
        }
    }
}

pub fn measure(
    arguments: &CommitsArgs,
    interrupt: &Interrupt,
) -> Result<CommitsReport, CommitsError> {
    arguments.check()?;
    let _security = SecurityScope::enter(
        arguments
            .security
            .load_and_warn(|warning| eprintln!("{warning}"))?,
    );
    let started_unix_ms = unix_ms_now();
    let mut progress = Progress::new();
    progress.phase("connecting", None);
    let cluster = Cluster::connect(&arguments.bootstrap)?;
    let run: u32 = rand::random();
    let mut target = Target {
        groups: Vec::new(),
        topic: format!("corelog-perf-commits-{run:08x}"),
        cluster: &cluster,
    };
    cluster.create_topic(&target.topic, arguments.partitions, 1, &[])?;
    cluster.await_topic(&target.topic, arguments.partitions)?;
    progress.phase("finding coordinators", None);
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (group, address) in coordinators(&cluster, run, arguments.groups)? {
        target.groups.push(group.clone());
        groups.entry(address).or_default().push(group);
    }
    let coordinators = groups.len();
    let clock = Clock::start();
    let committers = connect(arguments, &target.topic, groups, clock)?;
    let watch = Arc::new(Watch::default());
    let threads: Vec<JoinHandle<_>> = committers
        .into_iter()
        .enumerate()
        .map(|(number, committer)| {
            let watch = Arc::clone(&watch);
            let named = thread::Builder::new().name(format!("committer-{number}"));
            let spawned = named.spawn(move || committer.run(&watch));
            spawned.expect("the system has room for a thread")
        })
        .collect();
    let begin = Instant::now();
    let length = arguments.warmup + arguments.duration;
    progress.phase("commits", Some(Extent::Time(length)));
    let seconds = count_seconds(Arc::clone(&watch), begin, length);
    pause(arguments.warmup, interrupt);
    watch.enter(Phase::Measured);
    let opened = Instant::now();
    let watched = run::idle(
        &run_arguments(arguments)?,
        cluster.bootstrap(),
        arguments.duration,
        interrupt,
    );
    let measured_s = opened.elapsed().as_secs_f64();
    watch.enter(Phase::Over);
    progress.phase("verifying offsets", None);
    let mut merged = Merged::default();
    let mut failure = None;
    for thread in threads {
        match thread.join().expect("no committer panics") {
            Ok(result) => merged.add(result),
            Err(error) => failure = Some(error),
        }
    }
    let timeline = seconds.join().expect("counting does not panic");
    progress.finish();
    if let Some(error) = failure {
        return Err(error.into());
    }
    let (watched_s, cpu) = watched?;
    let broker_cores = cpu.broker.as_ref().map(|used| used.cpu_s / watched_s);
    let commits_per_s = merged.commits as f64 / measured_s;
    Ok(CommitsReport {
        schema: Schema::Commits.name().to_owned(),
        schema_version: SCHEMA_VERSION,
        complete: !interrupt.is_asked(),
        started_unix_ms,
        argv: without_secrets(&arguments.argv),
        tool: this_tool(),
        machine: this_machine(),
        durability: durability(&cluster),
        broker: broker(&cluster)?,
        load: CommitsLoad {
            kind: match arguments.rate {
                Some(_) => Loop::Open,
                None => Loop::Closed,
            },
            rate: arguments.rate,
            groups: arguments.groups,
            coordinators,
            connections: arguments.connections,
            in_flight: arguments.in_flight,
            partitions: arguments.partitions,
        },
        seconds: measured_s,
        commits: merged.commits,
        commits_per_s,
        offsets_per_s: commits_per_s * f64::from(arguments.partitions),
        latency: merged.latency.summary(),
        errors: merged.errors,
        broker_cores,
        commits_per_broker_cpu_s: broker_cores
            .filter(|cores| *cores > 0.0)
            .map(|cores| commits_per_s / cores),
        broker_cpu: cpu.broker,
        client_cpu: cpu.client,
        machine_share: cpu.machine,
        timeline,
        audit: merged.audit,
    })
}

/// The merged results of all connections.
struct Merged {
    commits: u64,
    latency: LatencyHistogram,
    errors: BTreeMap<String, u64>,
    audit: CommitsAudit,
}

impl Default for Merged {
    fn default() -> Self {
        Self {
            commits: 0,
            latency: LatencyHistogram::new(),
            errors: BTreeMap::new(),
            audit: CommitsAudit::default(),
        }
    }
}

impl Merged {
    fn add(&mut self, result: CommitterResult) {
        self.commits += result.commits;
        self.latency.merge(&result.latency);
        for (error, count) in result.errors {
            *self.errors.entry(error).or_default() += count;
        }
        self.audit.merge(result.audit);
    }
}

/// Each group with the address of its coordinator.
fn coordinators(
    cluster: &Cluster,
    run: u32,
    groups: u32,
) -> Result<Vec<(String, String)>, ClientError> {
    let names: Vec<_> = (0..groups)
        .map(|group| format!("corelog-perf-{run:08x}-{group}"))
        .collect();
    let found = cluster.coordinators(&names)?;
    Ok(names
        .into_iter()
        .zip(found)
        .map(|(group, address)| (group, address.0))
        .collect())
}

fn connect(
    arguments: &CommitsArgs,
    topic: &str,
    groups: BTreeMap<String, Vec<String>>,
    clock: Clock,
) -> Result<Vec<Committer>, ClientError> {
    let connections = arguments.connections as usize;
    let parts: Vec<(String, Vec<String>)> = groups
        .into_iter()
        .flat_map(|(coordinator, groups)| {
            (0..connections).map(move |connection| {
                let mine = groups.iter().skip(connection).step_by(connections);
                (coordinator.clone(), mine.cloned().collect())
            })
        })
        // Drop the connections that have no group: with several coordinators, one may have fewer groups than `--connections`.
        .filter(|(_, groups): &(String, Vec<String>)| !groups.is_empty())
        .collect();
    let count = parts.len() as u64;
    let start_ns = clock.now_ns() + START_DELAY.as_nanos() as u64;
    let interval_ns = |rate: u32| count * 1_000_000_000 / u64::from(rate);
    let turn_ns = |place: u64| {
        arguments
            .rate
            .map_or(0, |rate| place * 1_000_000_000 / u64::from(rate))
    };
    let committer = |(place, (coordinator, groups)): (u64, (String, Vec<String>))| {
        let plan = CommitterPlan {
            coordinator,
            topic: topic.to_owned(),
            partitions: (0..arguments.partitions as usize).collect(),
            in_flight_max: (arguments.in_flight as usize).min(groups.len()),
            groups,
            interval_ns: arguments.rate.map(interval_ns),
            start_ns: start_ns + turn_ns(place),
        };
        Committer::connect(plan, clock)
    };
    (0..).zip(parts).map(committer).collect()
}

/// Samples the commit rate every second, for `length` or until the run is interrupted.
fn count_seconds(
    watch: Arc<Watch>,
    begin: Instant,
    length: Duration,
) -> JoinHandle<Vec<CommitsSecond>> {
    thread::spawn(move || {
        let mut seconds = Vec::new();
        let (mut last_s, mut last) = (0.0, 0);
        while begin.elapsed() + SECOND <= length {
            sleep(SECOND);
            if watch.is_over() {
                break;
            }
            let (at_s, acked) = (begin.elapsed().as_secs_f64(), watch.acked.load(Relaxed));
            seconds.push(CommitsSecond {
                at_s: last_s,
                commits_per_s: (acked - last) as f64 / (at_s - last_s),
            });
            (last_s, last) = (at_s, acked);
        }
        seconds
    })
}

fn pause(length: Duration, interrupt: &Interrupt) {
    let until = Instant::now() + length;
    while Instant::now() < until && !interrupt.is_asked() {
        sleep((until - Instant::now()).min(Duration::from_millis(50)));
    }
}

/// Builds `corelog-perf run` arguments with the same `--broker-pid` values, so that `run::idle` can measure the brokers' CPU use.
fn run_arguments(arguments: &CommitsArgs) -> Result<RunArgs, CommitsError> {
    let mut argv = vec!["corelog-perf".to_owned(), "run".to_owned()];
    for pid in &arguments.broker_pid {
        argv.extend(["--broker-pid".to_owned(), pid.to_string()]);
    }
    Ok(RunArgs::from_argv(argv)?)
}

fn broker(cluster: &Cluster) -> Result<Broker, ClientError> {
    let brokers = cluster.brokers()?;
    let mut broker = broker_of(cluster.bootstrap(), &brokers, &[]);
    read_configs(&mut broker, cluster, &brokers);
    broker.topic_settings = cluster.topic_settings(OFFSETS_TOPIC).ok();
    Ok(broker)
}

fn durability(cluster: &Cluster) -> CommitsDurability {
    let of_topic = cluster.topic_settings(OFFSETS_TOPIC).ok();
    let of_broker = cluster
        .brokers()
        .ok()
        .and_then(|brokers| cluster.broker_settings(brokers.first()?.0).ok());
    let setting =
        |settings: &Option<Settings>, name: &str| settings.as_ref()?.get(name).cloned().flatten();
    let topic = cluster.existing_topic(OFFSETS_TOPIC).ok();
    let replication_factor = setting(&of_broker, "offsets.topic.replication.factor");
    let has_one_replica = replication_factor.as_deref() == Some("1")
        || topic.as_ref().is_some_and(|topic| topic.brokers.is_empty());
    CommitsDurability {
        topic: OFFSETS_TOPIC.to_owned(),
        partitions: topic.map(|topic| topic.leaders.len()),
        replication_factor,
        min_insync_replicas: setting(&of_topic, "min.insync.replicas"),
        synced_before_answer: syncs_before_ack(|name| setting(&of_topic, name), has_one_replica),
        flush_messages: setting(&of_topic, "flush.messages"),
        flush_ms: setting(&of_topic, "flush.ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_timeline_ends_when_the_run_is_interrupted() {
        let watch = Arc::new(Watch::default());
        watch.enter(Phase::Over);
        let seconds = count_seconds(watch, Instant::now(), 3 * SECOND);
        assert!(seconds.join().unwrap().is_empty());
    }
}
