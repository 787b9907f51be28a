//! One run, from the first connection to the report. In order: baselines (benchmarks of the machine without a broker), topic creation, a load
//! step at each offered rate, read benchmarks, the data-loss audit, and the baselines again.
//!
//! This module owns the order of the phases and the topics that it creates, and knows nothing about the wire format. It runs on the main
//! thread, and the load has its own threads. If the run ends early for any reason, the results so far become the report.

mod backlog;
mod brokers;
mod classes;
mod device_writes;
mod disks;
mod error;
mod evidence;
mod existing_topics;
mod generator;
mod groups;
mod idle;
mod meter;
mod proof;
mod quota_watch;
mod reads;
mod remote_workers;
mod replay;
mod replication_watch;
mod saturation;
mod scanning;
mod search;
mod seconds;
mod step;
mod step_backlogs;
mod step_history;
mod supervise;
mod topics;

pub use self::evidence::QUOTA_WINDOW;
pub use self::existing_topics::refuse_foreign_records;
pub use self::idle::{idle, metered};
pub use self::topics::names as topic_names;

pub use self::error::RunError;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use corelog_report::model::run::{
    AuditOutcome, AuditReport, Baseline, Broker, Durability, Headline, Provenance, RawHistogram,
    ReadReport, Report, SearchReport, StepReport, WorkloadReport, syncs_before_ack,
};
use corelog_report::model::schema::{SCHEMA_VERSION, Schema};
use corelog_report::write::{check_free, default_directory, write_directory, write_json};

use self::brokers::Brokers;
use self::disks::Disks;
use self::evidence::Aftermath;
use self::proof::Loss;
use self::remote_workers::Workers;
use self::scanning::Scanning;
use self::step::StepPlan;
use self::topics::ProducedTopic;
use crate::baseline::null_load::NullLoad;
use crate::baseline::sustained::SustainedWrite;
use crate::baseline::{self, BaselinePlan};
use crate::input::interrupt::Interrupt;
use crate::input::quantity::Rate;
use crate::kafka::client::cluster::{Cluster, Settings, Topic};
use crate::kafka::client::connection::SecurityScope;
use crate::kafka::client::quotas::Quotas;
use crate::load::consumer::group::Consumption;
use crate::load::keys::KeyDistributor;
use crate::load::payload::PayloadPool;
use crate::load::record::RunId;
use crate::output::progress::Progress;
use crate::probe::clock::Clock;
use crate::results::provenance::{
    broker_of, read_configs, storage_of, this_machine, this_tool, unix_ms_now, without_secret,
};
use crate::setup::plan::{LoadPlan, PlanError};
use crate::setup::run_flags::{AuditArg, RunArgs};

/// The state that all phases of a run share.
struct Run<'a> {
    arguments: &'a RunArgs,
    plan: LoadPlan,
    id: RunId,
    clock: Clock,
    cluster: Cluster,
    /// The base name of the topics, without the number suffix.
    name: String,
    topics: Vec<Arc<Topic>>,
    /// One pool for each part of the plan.
    payloads: Vec<PayloadPool>,
    /// The steps and producers so far. Every step has new groups and producers.
    step_count: usize,
    producer_count: u32,
    remote_workers: Workers,
    /// The names of the consumer groups of all steps so far.
    groups: BTreeSet<String>,
    /// How many records the consumer groups in `groups` received, received twice or skipped.
    consumption: Option<Consumption>,
    /// Why records have failed in any step so far.
    produce_errors: BTreeSet<String>,
    /// The quotas at the start of the last step. None if the brokers do not show which apply.
    quotas: Option<Quotas>,
    /// Whether the brokers acknowledge records that only their page cache holds, without a bound.
    acks_from_page_cache: bool,
    aftermath: Aftermath,
    scanning: Scanning,
    brokers: Brokers,
    disks: Disks,
    progress: Progress,
    interrupt: Interrupt,
}

impl Run<'_> {
    /// The consumer count for the read phases. It is at least 1, even if the load has no consumers.
    fn readers(&self) -> u32 {
        self.plan.consumers.max(1)
    }
}

/// The results of the load phases, which may be incomplete.
#[derive(Default)]
struct Measured {
    steps: Vec<StepReport>,
    search: Option<SearchReport>,
    reads: Vec<ReadReport>,
    histograms: Vec<RawHistogram>,
    audit: Option<AuditReport>,
    failure: Option<String>,
}

/// A finished run.
pub struct Finished {
    pub report: Report,
    pub histograms: Vec<RawHistogram>,
    /// The report's directory. None if only the JSON file was requested.
    pub directory: Option<PathBuf>,
}

/// Performs the run and writes its report.
pub fn run_and_write(arguments: &RunArgs, interrupt: &Interrupt) -> Result<Finished, RunError> {
    if let Some(directory) = &arguments.out {
        check_free(directory)?;
    }
    let mut finished = run_unwritten(arguments, interrupt)?;
    let directory = match (&arguments.out, &arguments.json) {
        (Some(directory), _) => Some(directory.clone()),
        (None, Some(_)) => None,
        (None, None) => Some(default_directory(&finished.report.workload.name)),
    };
    if let Some(path) = &arguments.json {
        write_json(&finished.report, path)?;
    }
    if let Some(directory) = &directory {
        write_directory(&finished.report, &finished.histograms, directory)?;
    }
    finished.directory = directory;
    Ok(finished)
}

/// Performs the run without writing any file.
pub fn run_unwritten(arguments: &RunArgs, interrupt: &Interrupt) -> Result<Finished, RunError> {
    let plan = arguments.plan()?;
    let _security = SecurityScope::enter(plan.security.clone());
    brokers::check(arguments)?;
    if !plan.classes.is_empty() && arguments.bootstrap.is_none() {
        return Err(PlanError::ClassesNeedBootstrap.into());
    }
    let payloads = plan.open_all_payloads()?;
    run(arguments, plan, payloads, interrupt.clone())
}

/// Performs the run. Returns an error only if nothing could be measured. Later errors become part of the report.
fn run(
    arguments: &RunArgs,
    mut plan: LoadPlan,
    mut payloads: Vec<PayloadPool>,
    interrupt: Interrupt,
) -> Result<Finished, RunError> {
    let started_unix_ms = unix_ms_now();
    let clock = Clock::start();
    let mut progress = if arguments.embedding.is_quiet {
        Progress::quiet()
    } else {
        Progress::new()
    };
    for line in plan.notices() {
        progress.note(&line);
    }
    progress.phase("connecting", None);
    let remote_workers = Workers::open(&plan.workers, clock, arguments.embedding.worker_group)?;
    let cluster = Cluster::connect(&plan.bootstrap)?;
    let brokers = cluster.brokers()?;
    if arguments.replication.is_none() && plan.limit_replication(brokers.len() as u16) {
        progress.note(&format!("warning: the cluster is too small for the workload's replication factor, so the run uses {}", brokers.len()));
    }
    refuse_foreign_records(&cluster, arguments, &plan)?;
    for part in plan.parts() {
        if part.readings() > 0 || part.replay.is_some() || arguments.audit == AuditArg::Full {
            cluster.check_fetch_version(part.compression)?;
        }
    }
    let id = RunId(rand::random());
    let name = arguments
        .topic
        .clone()
        .unwrap_or_else(|| format!("{}{:08x}", plan.topic_prefix, id.0));
    let names = topics::names(&name, plan.topics);
    let existing = match arguments.topic {
        Some(_) => existing_topics::describe(&cluster, &names)?,
        None => Default::default(),
    };
    let requested = plan.clone();
    for line in existing_topics::adopt(&mut plan, arguments, &names, &existing) {
        progress.note(&line);
    }
    let measured_brokers = Brokers::find(arguments, cluster.bootstrap(), &brokers);
    let mut broker = broker_of(cluster.bootstrap(), &brokers, &measured_brokers.pids());
    broker.is_remote = measured_brokers.is_remote;
    broker.machines = measured_brokers.machines();
    read_configs(&mut broker, &cluster, &brokers);
    let disks = Disks::find(arguments, &broker);

    let baseline_before = take_baseline(
        arguments,
        &disks.baseline_directories,
        NullLoad {
            plan: &plan,
            payloads: &payloads,
        },
        &mut progress,
        "baseline before the load",
    );
    let baseline_write = measure_write(
        arguments.baseline_write,
        &disks.baseline_directories,
        &mut progress,
    );

    let (topics, created) = match plan.only_reads() {
        true => (topics::existing(&cluster, &names)?, Vec::new()),
        false => topics::create(&cluster, &names, &requested, &existing)?,
    };
    broker.topic_settings = cluster.topic_settings(&names[0]).ok();
    let limits = topics::batch_limits(&cluster, &plan, &names, &created);
    if let Some(line) = plan.limit_batches(&limits) {
        progress.note(&line);
        payloads = plan.open_all_payloads()?;
    }
    if let Some(line) = topics::size_warning(&plan.parts()[0], broker.topic_settings.as_ref()) {
        progress.note(&line);
    }
    let flush_messages = broker
        .topic_settings
        .as_ref()
        .and_then(|settings| settings.get("flush.messages")?.as_deref());

    let mut run = Run {
        scanning: Scanning::new(&cluster, &topics, &plan, arguments.audit),
        quotas: None,
        acks_from_page_cache: broker.io_backend.is_none() && flush_messages != Some("1"),
        aftermath: Aftermath::default(),
        arguments,
        plan,
        id,
        clock,
        cluster,
        name,
        topics,
        step_count: 0,
        producer_count: 0,
        payloads,
        remote_workers,
        groups: BTreeSet::new(),
        consumption: None,
        produce_errors: BTreeSet::new(),
        brokers: measured_brokers,
        disks,
        progress,
        interrupt,
    };
    let measured = run.measure();
    if !arguments.keep_topic {
        run.delete_groups();
        if arguments.topic.is_none() {
            run.delete_topics(&created);
        }
    }
    let complete = measured.failure.is_none() && !run.interrupt.is_asked();
    let baseline_after = if complete {
        take_baseline(
            arguments,
            &run.disks.baseline_directories,
            NullLoad {
                plan: &run.plan,
                payloads: &run.payloads,
            },
            &mut run.progress,
            "baseline after the load",
        )
    } else {
        None
    };
    run.progress.finish();

    let mut storages =
        (run.disks.baseline_directories.iter()).filter_map(|directory| storage_of(directory));
    let report = Report {
        schema: Schema::Run.name().to_owned(),
        schema_version: SCHEMA_VERSION,
        complete,
        failure: measured.failure,
        workload: workload_report(&run, &broker),
        provenance: Provenance {
            started_unix_ms,
            argv: arguments
                .argv
                .iter()
                .map(|word| without_secret(word))
                .collect(),
            tool: this_tool(),
            machine: this_machine(),
            workers: run.remote_workers.reports(run.clock),
            storage: storages.next(),
            other_storage: storages.collect(),
            broker,
        },
        headline: Headline::of(
            baseline_before.as_ref(),
            baseline_after.as_ref(),
            &measured.steps,
            measured.search.as_ref(),
            &measured.reads,
        ),
        baseline_before,
        baseline_after,
        baseline_write,
        limit: None,
        failed_conditions: Vec::new(),
        condition_notes: Vec::new(),
        steps: measured.steps,
        search: measured.search,
        reads: measured.reads,
        audit: measured
            .audit
            .unwrap_or_else(|| proof::not_run(arguments.audit)),
    };
    Ok(Finished {
        report: report.with_limits().with_conditions(&arguments.fail_on),
        histograms: measured.histograms,
        directory: None,
    })
}

impl Run<'_> {
    /// Runs all phases that put load on the broker. An error stops the phases, but the report is still written.
    fn measure(&mut self) -> Measured {
        let mut measured = Measured::default();
        if let Err(error) = self.measure_into(&mut measured) {
            measured.failure = Some(error.to_string());
        }
        measured
    }

    fn measure_into(&mut self, measured: &mut Measured) -> Result<(), RunError> {
        if let (true, Some(replay)) = (self.plan.only_reads(), self.plan.replay) {
            let read = self.replay_alone(replay);
            measured.failure = read.failure.clone();
            measured.reads.push(read);
            return Ok(());
        }
        let starts = self.end_offsets()?;
        let mut ledgers = vec![Vec::new(); self.topics.len()];
        let mut loss = None;
        let mut max_bytes_per_s = 0.0;
        for (number, rate) in self.plan.offer.rates().to_vec().into_iter().enumerate() {
            if self.interrupt.is_asked() {
                return Ok(());
            }
            let rate = match rate {
                Rate::PercentOfMax(percent) => {
                    Rate::Bytes((max_bytes_per_s * percent / 100.0).max(1.0) as u64)
                }
                rate => rate,
            };
            let plan = StepPlan {
                rate,
                producer_multiple: 1,
                warmup: self.plan.warmup,
                duration: self.plan.duration,
            };
            let mut outcome = self.step(plan)?;
            if rate == Rate::Max && self.arguments.saturate {
                self.offer_more_load(plan, &mut outcome)?;
            }
            if rate == Rate::Max {
                max_bytes_per_s = outcome.report.lasting_mb_per_s() * 1e6;
            }
            let given_up = outcome
                .report
                .backlog
                .as_ref()
                .and_then(|it| it.given_up_gb);
            measured.steps.push(outcome.report);
            for (of_topic, more) in ledgers.iter_mut().zip(outcome.ledgers) {
                of_topic.extend(more);
            }
            let tag_of = |name: &str| RawHistogram::tag_of(number, name);
            measured
                .histograms
                .extend(outcome.histograms.tagged(tag_of));
            if let Some(lost) = outcome.lost {
                loss = Some(Loss::of(lost, outcome.lost_producers));
                break;
            }
            if let Some(unread_gb) = given_up {
                measured.failure = Some(format!(
                    "abandoned the backlog at {rate} with {unread_gb:.2} GB unread: it would have taken more than a day"
                ));
                break;
            }
        }
        if let Some(search) = self.plan.offer.search() {
            loss = self.search(search, measured, &mut ledgers)?;
        }
        // Fail a run that had produce errors and no acknowledged record. It has measured nothing, although its audit would find no loss.
        let mut streams = ledgers.iter().flatten().flat_map(|ledger| &ledger.streams);
        if !self.produce_errors.is_empty() && streams.all(|stream| stream.acked_count() == 0) {
            let errors = Vec::from_iter(self.produce_errors.clone()).join(", ");
            measured.failure = Some(format!("no record was acknowledged: {errors}"));
        }
        let ends = match self.await_end_offsets() {
            Ok(ends) => ends,
            Err(error) => {
                let reason = format!("cannot fetch the log end offsets: {error}");
                measured.audit = Some(proof::unprovable(self.arguments.audit, reason));
                return Err(loss.map_or(error.into(), |loss: Loss| loss.worker.into()));
            }
        };
        let mut produced_topics: Vec<_> = self
            .topics
            .iter()
            .zip(starts.into_iter().zip(ends))
            .zip(ledgers)
            .map(|((topic, (starts, ends)), ledgers)| ProducedTopic {
                topic: Arc::clone(topic),
                starts,
                ends,
                ledgers,
            })
            .collect();
        self.await_followers(&mut produced_topics);
        if !self.arguments.read_duration.is_zero() && loss.is_none() {
            measured.reads = self.reads(&produced_topics);
        }
        let audit = self.prove(&produced_topics, loss.as_ref());
        if audit.outcome == AuditOutcome::Incomplete {
            measured.failure = audit.failure.clone();
        }
        measured.audit = Some(audit);
        match loss {
            Some(loss) => Err(loss.worker.into()),
            None => Ok(()),
        }
    }
}

fn take_baseline(
    arguments: &RunArgs,
    directories: &[PathBuf],
    load: NullLoad<'_>,
    progress: &mut Progress,
    name: &str,
) -> Option<Baseline> {
    if arguments.baseline_seconds == Duration::ZERO {
        return None;
    }
    progress.phase(name, None);
    let plan = BaselinePlan {
        directories,
        file_bytes: arguments.baseline_bytes,
        each: arguments.baseline_seconds,
        sustained: arguments.baseline_sustained,
        load: Some(load),
    };
    Some(baseline::measure(&plan, |what| progress.doing(what)))
}

fn measure_write(
    duration: Duration,
    directories: &[PathBuf],
    progress: &mut Progress,
) -> Option<SustainedWrite> {
    if duration.is_zero() {
        return None;
    }
    if directories.is_empty() {
        progress.note("warning: --baseline-write needs a local broker or --baseline-dir");
        return None;
    }
    progress.phase("sustained write before the load", None);
    SustainedWrite::measure(directories, duration)
        .inspect_err(|error| progress.note(&format!("warning: --baseline-write failed: {error}")))
        .ok()
}

fn workload_report(run: &Run, broker: &Broker) -> WorkloadReport {
    let plan = &run.plan;
    let setting = |name: &str| {
        let of = |settings: &Option<Settings>| settings.as_ref()?.get(name).cloned().flatten();
        of(&broker.topic_settings).or_else(|| of(&broker.settings))
    };
    let flush_messages = setting("flush.messages");
    WorkloadReport {
        name: plan.workload.clone(),
        topic: run.name.clone(),
        topics: plan.topics,
        partitions_per_topic: plan.partitions,
        classes: classes::reports(plan),
        replication_factor: plan.replication,
        message_size: plan.message_bytes,
        message_size_distribution: plan.size_mix.clone(),
        payload: plan.payload.to_string(),
        key_distributor: plan.keys.distributor,
        key_count: (plan.keys.distributor != KeyDistributor::NoKey).then_some(plan.keys.count),
        zipf_exponent: (plan.keys.distributor == KeyDistributor::Zipf)
            .then_some(plan.keys.zipf_exponent),
        producers_per_topic: plan.producers,
        subscriptions_per_topic: plan.subscriptions,
        consumer_per_subscription: plan.consumers,
        consumer_assignment: plan
            .groups
            .map_or("fixed", |group| group.assignor.name())
            .to_owned(),
        group_protocol: plan.groups.map(|group| group.protocol.name().to_owned()),
        warmup_seconds: plan.warmup.as_secs_f64(),
        test_duration_seconds: plan.duration.as_secs_f64(),
        producer_rates: plan.offer.names(),
        consumer_backlog_size_gb: plan
            .backlog
            .map(|backlog| backlog.bytes as f64 / f64::from(1 << 30)),
        backlog_drain_ratio: plan.backlog.map(|backlog| backlog.drain_ratio),
        replay_consumers: plan.replay.map(|replay| replay.consumers),
        replay_from: plan.replay.map(|replay| replay.from.to_string()),
        replay_once: plan.replay.map(|replay| replay.once),
        driver: plan.driver.clone(),
        command_properties: plan.command_properties.clone(),
        ignored_settings: plan.ignored_lines(),
        producer_config: plan.producer_config(),
        consumer_config: plan.consumer_config(),
        topic_config: plan.topic_settings.iter().cloned().collect(),
        durability: Durability {
            acks: plan.acks.on_wire(),
            replication_factor: plan.replication,
            min_insync_replicas: setting("min.insync.replicas"),
            synced_before_ack: syncs_before_ack(
                setting,
                plan.replication == 1 && plan.acks.on_wire() == -1,
            ),
            flush_messages,
            flush_ms: setting("flush.ms"),
        },
    }
}
