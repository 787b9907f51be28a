//! Compares what was measured with what was offered and predicted.

use crate::model::reproduce::{
    BrokerLoad, FullLoadRun, Plan, ReproduceReport, TopicLoad, TopicPlan, Window, shortfall,
};
use crate::model::run::AuditOutcome;
use crate::notation::number;

const BYTES_DIFFERENCE_MAX: f64 = 0.05;
const CPU_DIFFERENCE_MAX: f64 = 0.15;
/// The lowest accepted rate at which a restarted broker catches up, as a fraction of the predicted rate. There is no upper limit.
const CATCH_UP_SHARE_MIN: f64 = 0.7;
/// The highest accepted ack latency. It detects a stall that the cluster recovers from, which would not show in the mean rate.
const ACK_LATENCY_MS_MAX: f64 = 8000.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Count,
    BytesPerS,
    Cores,
}

/// One property of a broker's load that is predicted and measured.
pub struct Metric {
    pub name: &'static str,
    pub unit: Unit,
    pub read: fn(&BrokerLoad) -> f64,
    pub is_charted: bool,
}

const fn metric(
    name: &'static str,
    unit: Unit,
    is_charted: bool,
    read: fn(&BrokerLoad) -> f64,
) -> Metric {
    Metric {
        name,
        unit,
        read,
        is_charted,
    }
}

pub const METRICS: [Metric; 8] = [
    metric("leaders", Unit::Count, false, |load| load.leaders as f64),
    metric("followers", Unit::Count, false, |load| {
        load.followers as f64
    }),
    metric("produce traffic", Unit::BytesPerS, false, |load| {
        load.taken_in
    }),
    metric("disk writes", Unit::BytesPerS, true, |load| {
        load.disk_writes
    }),
    metric("network in", Unit::BytesPerS, false, |load| load.network_in),
    metric("network out", Unit::BytesPerS, true, |load| {
        load.network_out
    }),
    metric("storage growth", Unit::BytesPerS, false, |load| {
        load.storage
    }),
    metric("CPU, cores", Unit::Cores, true, |load| load.cpu),
];

impl Metric {
    /// The predicted and the measured value of each broker.
    pub fn values(&self, window: &Window) -> Vec<[f64; 2]> {
        let pairs = window.predicted.values().zip(window.measured.values());
        pairs
            .map(|(predicted, measured)| [predicted, measured].map(self.read))
            .collect()
    }

    /// The largest accepted relative difference from the prediction. For byte rates, it is raised if the measurement window holds so few batches
    /// that one batch more or less per producer and partition would exceed the usual tolerance.
    pub fn difference_max(&self, plan: &Plan, window: &Window) -> f64 {
        match self.unit {
            Unit::Count => 0.0,
            Unit::BytesPerS => BYTES_DIFFERENCE_MAX.max(plan.resolution(window.seconds)),
            Unit::Cores => CPU_DIFFERENCE_MAX,
        }
    }
}

/// The measured value's difference from the prediction, as a fraction of the prediction. If the prediction is 0, as for the produce traffic of
/// a broker that leads no partition, it returns the measured value, capped at 1.
pub fn difference([predicted, measured]: [f64; 2]) -> f64 {
    if predicted > 0.0 {
        measured / predicted - 1.0
    } else {
        measured.min(1.0)
    }
}

/// Checks the results, and adds what it finds to the report's `failures` and `doubts` (warnings).
pub fn judge(report: &mut ReproduceReport) {
    if let Some(reason) = &report.partial {
        report.failures.insert(
            0,
            format!("PARTIAL: {reason}. The results below are incomplete and prove nothing."),
        );
    }
    for topic in &report.plan.topics {
        if let Some(load) = report.loads.get(&topic.label) {
            report
                .failures
                .extend(load_failures(topic, load, report.partial.is_some()));
        }
    }
    for run in report.full_load.iter().flat_map(|load| &load.runs) {
        report
            .failures
            .extend(audit_failure(run.batches.label(), run.audit.outcome));
        report.doubts.extend(full_load_doubts(run));
    }
    if let Some(reason) = report.costs.as_ref().and_then(|costs| costs.doubt.as_ref()) {
        report.doubts.push(format!(
            "The unit costs failed their own check, so the sizing is uncertain: {reason}."
        ));
    }
    for (phase, window) in &report.windows {
        let (title, resolution) = (phase.title(), report.plan.resolution(window.seconds));
        if resolution > BYTES_DIFFERENCE_MAX {
            report.doubts.push(format!(
                "{title}: the window held few batches, so byte rates are checked only to within {:.0}%; raise the rate or the duration.",
                100.0 * resolution
            ));
        }
        for metric in &METRICS {
            let differences = metric.values(window).into_iter().map(difference);
            let worst = differences
                .max_by(|a, b| a.abs().total_cmp(&b.abs()))
                .unwrap_or(0.0);
            let limit = metric.difference_max(&report.plan, window);
            if worst.abs() > limit {
                let findings = if metric.unit == Unit::Cores {
                    &mut report.doubts
                } else {
                    &mut report.failures
                };
                findings.push(format!(
                    "{title}: {} is off the prediction by up to {:+.1}%; the limit is {:.0}%.",
                    metric.name,
                    100.0 * worst,
                    100.0 * limit
                ));
            }
        }
    }
    if let Some(catch_up) = report.rebuild
        && let Some(measured) = catch_up.measured
        && measured < CATCH_UP_SHARE_MIN * catch_up.predicted
    {
        report.doubts.push(format!(
            "The broker caught up at {} MB/s, less than {:.0}% of the predicted {} MB/s.",
            number(measured / 1e6),
            100.0 * CATCH_UP_SHARE_MIN,
            number(catch_up.predicted / 1e6)
        ));
    }
}

/// Whether every topic reached its offered rate, without lost or failed records, during the continuous load at `--rate`.
pub fn has_kept_up(report: &ReproduceReport) -> bool {
    report.plan.topics.iter().all(|topic| {
        let load = report.loads.get(&topic.label);
        load.is_some_and(|load| load_failures(topic, load, false).is_empty())
    })
}

fn audit_failure(topic: &str, outcome: AuditOutcome) -> Option<String> {
    let finding = match outcome {
        AuditOutcome::Passed => return None,
        AuditOutcome::Failed => "FOUND A LOSS",
        AuditOutcome::NotRun | AuditOutcome::Incomplete => "did not finish",
    };
    Some(format!("The audit of {topic} {finding}: see {topic}.json."))
}

/// The warnings about a full-load run, which gives each broker its share of 1 GB/s in a six-broker cluster. They are not failures, because a
/// machine that is merely too slow for that load can cause each one.
fn full_load_doubts(run: &FullLoadRun) -> Vec<String> {
    let audit = run.audit;
    let unverified = audit.records_acked.saturating_sub(audit.records_verified);
    let has_passed = audit.outcome == AuditOutcome::Passed;
    let doubts = [
        (run.failed_records > 0).then(|| format!("{} records failed", run.failed_records)),
        (has_passed && unverified > 0).then(|| {
            format!("retention deleted {unverified} records before the consumer could verify them")
        }),
        (has_passed && audit.records_deleted == 0).then(|| {
            "retention deleted nothing; the run was too short for its rate, or log.retention.check.interval.ms is too long".to_owned()
        }),
    ];
    let batches = run.batches.name();
    let sentence = |doubt| format!("Full load with {batches}: {doubt}.");
    doubts.into_iter().flatten().map(sentence).collect()
}

/// The failures of one topic's load. If the load ended early (`is_partial`), its rate is not checked, but lost or failed records still count.
fn load_failures(plan: &TopicPlan, load: &TopicLoad, is_partial: bool) -> Vec<String> {
    let topic = &plan.label;
    let mut failures = Vec::from_iter(audit_failure(topic, load.audit.outcome));
    if let Some(reason) = shortfall(&load.sustainability).filter(|_| !is_partial) {
        failures.push(format!(
            "The cluster DID NOT KEEP UP with {topic}: {reason}."
        ));
    }
    if let failed_count @ 1.. = load.failed_records() {
        failures.push(format!(
            "The cluster DID NOT KEEP UP with {topic}: {failed_count} records failed."
        ));
    }
    if let Some(latency) = load
        .publish_latency
        .filter(|latency| latency.max_ms > ACK_LATENCY_MS_MAX)
    {
        failures.push(format!(
            "The cluster DID NOT KEEP UP with {topic}: a record waited {:.0} ms for its ack.",
            latency.max_ms
        ));
    }
    failures
}
