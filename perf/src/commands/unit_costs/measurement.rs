//! One short run of a known load.

use std::time::Duration;

use corelog_report::model::run::{AuditOutcome, Report};
use corelog_report::model::unit_costs::{DISK_WRITES_MESSAGE_BYTES, Measurement};

use super::error::UnitCostsError;
use super::flags::UnitCostsArgs;
use crate::commands::run::run_unwritten;
use crate::input::interrupt::Interrupt;
use crate::probe::broker_metrics::MetricsUrl;
use crate::setup::run_flags::RunArgs;

/// The producers' `linger.ms`: long enough that every batch fills, so that requests have the intended size.
const LINGER_MS: u64 = 10_000;

/// A fixed-rate run that reaches less than this fraction of its rate has overloaded the broker.
const RATE_MET: f64 = 0.97;

/// One stall of the disk can make a short run miss its rate. After this many misses the command fails with `RateMissed`.
const RATE_ATTEMPTS_MAX: usize = 5;

/// The purpose of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measures {
    /// Measures CPU cost. Each request carries one batch, and the run must reach its rate.
    Cpu,
    /// Measures disk writes. A request may carry batches for several partitions. The whole run counts, at any rate, so it has no warm-up.
    DiskWrites,
}

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Shape {
    pub name: String,
    /// The produce rate. None means as fast as possible.
    pub rate_bytes_per_s: Option<u64>,
    pub duration: Duration,
    pub batch_bytes: u64,
    pub has_consumer: bool,
    pub partitions: u32,
    /// An existing topic to use. If None, the run creates a temporary topic.
    pub topic: Option<String>,
    pub reads_back: bool,
    pub replication_factor: u16,
    pub measures: Measures,
}

/// Builds the arguments of a run against this cluster that writes no report files.
pub fn run_arguments(flags: &UnitCostsArgs, shape: &Shape) -> Result<RunArgs, UnitCostsError> {
    let mut argv: Vec<String> = ["corelog-perf", "run", "1-topic-1-partition-1kb"]
        .map(str::to_owned)
        .into();
    let rate = shape
        .rate_bytes_per_s
        .map_or_else(|| "max".to_owned(), |rate| format!("{rate}B/s"));
    let mut flag = |name: &str, value: String| argv.extend([format!("--{name}"), value]);
    flag("bootstrap", flags.bootstrap.clone());
    if let Some(pid) = flags.broker_pid {
        flag("broker-pid", pid.to_string());
    }
    // Runs that measure disk writes use one producer: `disk_writes` relies on it to send one large batch to each partition, round-robin.
    let client_count = match shape.measures {
        Measures::Cpu => flags.workers.len().clamp(1, shape.partitions as usize),
        Measures::DiskWrites => 1,
    };
    for worker in flags.workers.iter().take(client_count) {
        flag("workers", worker.clone());
    }
    if client_count > 1 {
        flag("producers", client_count.to_string());
    }
    flag("rate", rate);
    flag("duration", format!("{}ms", shape.duration.as_millis()));
    flag("batch-bytes", shape.batch_bytes.to_string());
    match shape.measures {
        Measures::Cpu => {
            flag("warmup", format!("{}ms", flags.warmup.as_millis()));
            flag("request-bytes", shape.batch_bytes.to_string());
        }
        Measures::DiskWrites => {
            flag("warmup", "0s".to_owned());
            flag("message-size", DISK_WRITES_MESSAGE_BYTES.to_string());
        }
    }
    flag("linger-ms", LINGER_MS.to_string());
    flag("partitions", shape.partitions.to_string());
    flag(
        "consumers",
        (usize::from(shape.has_consumer) * client_count).to_string(),
    );
    flag("audit", "watermark".to_owned());
    flag("baseline-seconds", "0s".to_owned());
    if shape.replication_factor > 1 {
        flag("replication-factor", shape.replication_factor.to_string());
        flag("acks", "all".to_owned());
    }
    if !shape.reads_back {
        flag("read-duration", "0s".to_owned());
    }
    if let Some(topic) = &shape.topic {
        flag("topic", topic.clone());
    }
    argv.extend(flags.broker_metrics.iter().map(MetricsUrl::flag));
    argv.extend(flags.security.words());
    let refused = |reason: String| UnitCostsError::CommandLine {
        name: shape.name.clone(),
        reason,
    };
    let mut run = RunArgs::from_argv(argv).map_err(|error| refused(error.to_string()))?;
    // Overwrite the parsed security flags: parsing applies $CORELOG_COMMAND_CONFIG, which with --tls-bootstrap must not affect the plaintext runs.
    run.security.clone_from(&flags.security);
    run.embedding.is_quiet = flags.is_quiet;
    run.embedding.ignores_processes = !flags.broker_metrics.is_empty();
    run.plan().map_err(|error| refused(error.to_string()))?;
    Ok(run)
}

/// Runs the load and extracts the broker's results. A run that misses its rate is repeated.
pub fn run(
    flags: &UnitCostsArgs,
    shape: &Shape,
    interrupt: &Interrupt,
) -> Result<(Measurement, Report), UnitCostsError> {
    for _ in 1..RATE_ATTEMPTS_MAX {
        match run_once(flags, shape, interrupt) {
            Err(UnitCostsError::RateMissed { .. }) => {
                eprintln!("{}: missed its rate, repeating the run", shape.name);
            }
            done => return done,
        }
    }
    run_once(flags, shape, interrupt)
}

fn run_once(
    flags: &UnitCostsArgs,
    shape: &Shape,
    interrupt: &Interrupt,
) -> Result<(Measurement, Report), UnitCostsError> {
    let name = shape.name.clone();
    eprintln!("{name}");
    let arguments = run_arguments(flags, shape)?;
    let finished = run_unwritten(&arguments, interrupt).map_err(|source| UnitCostsError::Run {
        name: name.clone(),
        source,
    })?;
    let measurement = measurement(shape, &finished.report)?;
    Ok((measurement, finished.report))
}

fn measurement(shape: &Shape, report: &Report) -> Result<Measurement, UnitCostsError> {
    let not_valid = |reason: String| UnitCostsError::NotValid {
        name: shape.name.clone(),
        reason,
    };
    if !report.complete {
        return Err(match &report.failure {
            Some(failure) => not_valid(failure.clone()),
            None => UnitCostsError::Interrupted,
        });
    }
    if report.audit.outcome != AuditOutcome::Passed {
        return Err(not_valid("the audit did not pass".to_owned()));
    }
    let step = report
        .steps
        .first()
        .ok_or_else(|| not_valid("no load was measured".to_owned()))?;
    // Tolerance for the rate check: only whole batches are counted, so the measured window may miss one batch per producer.
    let batch_mb = shape.batch_bytes as f64 / 1e6;
    let unseen_mb_per_s = f64::from(report.workload.producers_per_topic) * batch_mb / step.seconds;
    if let Some(offered) = step.offered_mb_per_s
        && shape.measures == Measures::Cpu
        && (step.acked_mb_per_s == 0.0
            || step.acked_mb_per_s + unseen_mb_per_s < RATE_MET * offered)
    {
        return Err(UnitCostsError::RateMissed {
            name: shape.name.clone(),
            took_mb_per_s: step.acked_mb_per_s,
            offered_mb_per_s: offered,
        });
    }
    let used = step.cpu.broker.as_ref().ok_or(UnitCostsError::NoCpu)?;
    Ok(Measurement {
        name: shape.name.clone(),
        argv: report.provenance.argv.clone(),
        seconds: step.seconds,
        partitions: shape.partitions,
        produced_mb_per_s: step.acked_mb_per_s,
        produce_requests_per_s: step.produce_requests_per_s,
        consumed_mb_per_s: step.consumed_mb_per_s,
        fetches_per_s: step.fetches_per_s,
        broker_cpu_s: used.cpu_s,
        broker_cores: used.cpu_s / step.seconds,
        broker_rss_bytes: used.rss_bytes.ok_or(UnitCostsError::NoCpu)?,
        others: step.cpu.machine.others,
    })
}

#[cfg(test)]
mod tests {

    use clap::Parser;
    use corelog_report::sample;

    use super::*;
    use crate::cli::{Cli, Command};

    fn flags(more: &[&str]) -> UnitCostsArgs {
        let argv = ["corelog-perf", "unit-costs"].iter().chain(more);
        match Cli::try_parse_from(argv).unwrap().command {
            Command::UnitCosts(flags) => flags,
            _ => panic!("another command"),
        }
    }

    fn shape() -> Shape {
        Shape {
            name: "load".to_owned(),
            rate_bytes_per_s: Some(10_000_000),
            duration: Duration::from_secs(1),
            batch_bytes: 32_768,
            has_consumer: true,
            partitions: 4,
            topic: None,
            reads_back: false,
            replication_factor: 1,
            measures: Measures::Cpu,
        }
    }

    #[test]
    fn a_shape_is_a_run_whose_requests_have_its_size() {
        let flags = flags(&["--bootstrap", "a:1", "--broker-pid", "7"]);
        let plan = run_arguments(&flags, &shape()).unwrap().plan().unwrap();
        assert_eq!((plan.bootstrap.as_str(), plan.partitions), ("a:1", 4));
        assert_eq!(
            (plan.batch_bytes_max, plan.request_bytes_max, plan.consumers),
            (32_768, 32_768, 1)
        );
        assert!(plan.linger.as_millis() > 1_000);
    }

    #[test]
    fn a_remote_run_reads_only_metrics_pages_and_gives_each_worker_a_producer_and_a_consumer() {
        let flags = flags(&[
            "--broker-metrics=http://a:1,http://b:1",
            "--workers=c:1,d:1",
        ]);
        let run = run_arguments(&flags, &shape()).unwrap();
        assert!(run.embedding.ignores_processes && run.broker_metrics == flags.broker_metrics);
        let plan = run.plan().unwrap();
        assert_eq!(
            (plan.workers.len(), plan.producers, plan.consumers),
            (2, 2, 2)
        );
    }

    #[test]
    fn a_run_for_disk_writes_has_no_warm_up_and_fits_a_record_into_1_kib() {
        let shape = Shape {
            batch_bytes: 1_024,
            measures: Measures::DiskWrites,
            ..shape()
        };
        let plan = run_arguments(&flags(&[]), &shape).unwrap().plan().unwrap();
        assert!(plan.warmup.is_zero());
        assert!(plan.message_bytes + 100 < plan.batch_bytes_max);
        assert!(plan.request_bytes_max > 100 * plan.batch_bytes_max);
    }

    #[test]
    fn an_invalid_address_is_a_usage_error_before_anything_runs() {
        let refused = run_arguments(&flags(&["--bootstrap", "nowhere:"]), &shape());
        assert!(refused.err().unwrap().is_usage());
    }

    #[test]
    fn a_run_that_misses_its_rate_is_of_no_use() {
        let (mut report, _) = sample::report();
        report.steps.remove(0);
        let reason = |report: &Report| measurement(&shape(), report).unwrap_err().to_string();
        assert!(reason(&report).contains("cannot measure the broker's CPU and memory"));
        report.steps[0].acked_mb_per_s = 5.0;
        assert!(reason(&report).contains("5.0 of 10.0 MB/s"));
        report.audit.outcome = AuditOutcome::Failed;
        assert!(reason(&report).contains("audit"));
        report.complete = false;
        assert_eq!(reason(&report), "interrupted");
    }
}
