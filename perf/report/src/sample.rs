//! A report with made-up results, for tests of the output formats.

use std::collections::BTreeMap;

use corelog_perf_engine::input::quantity::Rate;
use corelog_perf_engine::load::keys::KeyDistributor;
use corelog_perf_engine::load::timeline::Second;
use corelog_perf_engine::probe::histogram::LatencyHistogram;

use crate::model::run::{
    AuditOutcome, AuditReport, Broker, ClockReport, CpuReport, Durability, Headline, Loop, Machine,
    Provenance, RawHistogram, Report, SearchReport, StepReport, Sustainability, TryKind, TryReport,
    WorkerReport, WorkloadReport,
};
use crate::model::schema::{SCHEMA_VERSION, Schema};

/// A report with a step at the maximum rate (closed loop), then steps at 10 and 20 MB/s. It has no benchmarks of the machine.
pub fn report() -> (Report, Vec<RawHistogram>) {
    let mut latency = LatencyHistogram::new();
    for us in 1..=10_000 {
        latency.record_ns(us * 1_000);
    }
    let rates = [Rate::Max, Rate::Bytes(10_000_000), Rate::Bytes(20_000_000)];
    let steps: Vec<StepReport> = rates.iter().map(|rate| step(*rate, &latency)).collect();
    let histograms = (0..steps.len()).map(|index| RawHistogram {
        tag: RawHistogram::tag_of(index, "publish"),
        seconds: 10.0,
        histogram: latency.clone(),
    });
    let report = Report {
        schema: Schema::Run.name().to_owned(),
        schema_version: SCHEMA_VERSION,
        complete: true,
        provenance: Provenance {
            argv: vec!["corelog-perf".to_owned(), "run".to_owned()],
            broker: Broker {
                bootstrap: "127.0.0.1:9092".to_owned(),
                ..Broker::default()
            },
            ..Default::default()
        },
        workload: workload(&rates),
        headline: Headline::of(None, None, &steps, None, &[]),
        steps,
        audit: AuditReport {
            mode: "full".to_owned(),
            outcome: AuditOutcome::Passed,
            records_acked: 30_000,
            offsets_advanced: Some(30_000),
            ..Default::default()
        },
        ..Default::default()
    };
    (report.with_limits(), histograms.collect())
}

/// The same data as a search: the closed loop, a failed trial at 20 MB/s, and 10 MB/s, which passed and is the report's only step.
pub fn search_report() -> (Report, Vec<RawHistogram>) {
    let (mut report, mut histograms) = report();
    let tried = |kind, step: usize, held: Option<bool>| {
        let reason = (held == Some(false)).then(|| "p99 was 9.9 ms, not <= 5 ms".to_owned());
        TryReport::of(kind, &report.steps[step], held, reason)
    };
    let search = SearchReport {
        hold: "p99:5ms".parse().expect("a bound"),
        within_percent: 5.0,
        try_warmup_seconds: 1.0,
        try_duration_seconds: 5.0,
        found: Some(report.steps[1].rate.clone()),
        found_mb_per_s: Some(10.0),
        reason: None,
        not_held: Some(report.steps[2].rate.clone()),
        tries: vec![
            tried(TryKind::ClosedLoop, 0, None),
            tried(TryKind::Try, 2, Some(false)),
            tried(TryKind::Confirmation, 1, Some(true)),
        ],
    };
    report.steps = vec![report.steps.swap_remove(1)];
    histograms.truncate(1);
    report.headline = Headline::of(None, None, &report.steps, Some(&search), &[]);
    report.search = Some(search);
    (report.with_limits(), histograms)
}

/// A worker whose clock is 1.5 ms ahead.
pub fn worker(address: &str) -> WorkerReport {
    WorkerReport {
        address: address.to_owned(),
        hostname: "w".to_owned(),
        machine: Machine::default(),
        clock: Some(ClockReport {
            wall_clock_ahead_ms: 1.5,
            uncertainty_ms: 0.25,
            drift_ms: 0.0,
        }),
        cpu_s_per_gb: Some(1.0),
        lag: None,
    }
}

fn step(rate: Rate, latency: &LatencyHistogram) -> StepReport {
    let offered_mb_per_s = match rate {
        Rate::Bytes(bytes) => Some(bytes as f64 / 1e6),
        _ => None,
    };
    let acked_mb_per_s = offered_mb_per_s.unwrap_or(100.0);
    let second = |at_s| Second {
        at_s,
        seconds: 1.0,
        offered_mb_per_s,
        sent_mb_per_s: acked_mb_per_s,
        acked_mb_per_s,
        first_ack_s: Some(at_s),
        last_ack_s: Some(at_s + 1.0),
        requests_in_flight: 1,
        ..Default::default()
    };
    StepReport {
        rate: rate.to_string(),
        load: match offered_mb_per_s {
            Some(_) => Loop::Open,
            None => Loop::Closed,
        },
        seconds: 10.0,
        offered_mb_per_s,
        sent_mb_per_s: acked_mb_per_s,
        acked_mb_per_s,
        wire_mb_per_s: acked_mb_per_s,
        produce_requests_per_s: 1.0,
        sent_records_per_s: 1.0,
        acked_records_per_s: 1.0,
        sustainability: Sustainability::at(acked_mb_per_s),
        publish_latency: latency.summary(),

        cpu: CpuReport {
            payload_gb: 1.0,
            ..Default::default()
        },
        busiest_partition_share: 1.0,
        timeline: (0..10).map(|at| second(f64::from(at))).collect(),
        ..Default::default()
    }
}

fn workload(rates: &[Rate]) -> WorkloadReport {
    WorkloadReport {
        name: "1-topic-1-partition-1kb".to_owned(),
        topic: "t".to_owned(),
        topics: 1,
        partitions_per_topic: 1,
        replication_factor: 1,
        message_size: 1024,
        payload: "half random, half zero".to_owned(),
        key_distributor: KeyDistributor::NoKey,
        producers_per_topic: 1,
        consumer_assignment: "fixed".to_owned(),
        warmup_seconds: 1.0,
        test_duration_seconds: 10.0,
        producer_rates: rates.iter().map(ToString::to_string).collect(),
        producer_config: BTreeMap::from([("linger.ms".to_owned(), "5".to_owned())]),
        durability: Durability {
            acks: 1,
            replication_factor: 1,
            ..Default::default()
        },
        ..Default::default()
    }
}

/// Reads a run from JSON that has only the fields that a test needs.
pub fn from_json(json: &impl ToString) -> Report {
    let run =
        crate::migrate::Json::parse(&json.to_string()).and_then(crate::migrate::Json::into_run);
    run.expect("a run")
}
