//! The report of `commits`.

use corelog_perf_engine::plural::counted;

use crate::document::{Document, View};
use crate::model::commits::{CommitsDurability, CommitsReport};
use crate::model::run::Loop;
use crate::notation::number;

/// A broker kept up if it acknowledged at least this fraction of the offered rate.
const KEPT_UP_SHARE: f64 = 0.99;

impl View for CommitsReport {
    fn title(&self) -> String {
        format!("Offset commits at {}", self.broker.label())
    }

    fn lay_out(&self, out: &mut Document) {
        write_all(out, self);
    }
}

fn write_all(out: &mut Document, report: &CommitsReport) {
    let load = &report.load;
    out.line(format!("offset commits at {}: {} without members, {} with at most {} in flight each, {} partition{} per commit, {}",
        report.broker.label(),
        counted(load.groups, "group"),
        counted(load.connections as usize * load.coordinators, "connection"),
        load.in_flight,
        load.partitions,
        if load.partitions == 1 { "" } else { "s" },
        match load.rate {
            Some(rate) => format!("{rate} commits/s offered"),
            None => "closed loop".to_owned(),
        }));
    out.line(meaning(&report.durability));
    if !report.tool.is_optimised() {
        out.remark("NOTE: this is a debug build of corelog-perf, so the client's CPU cost is not meaningful");
    }
    if !report.complete {
        out.failure("PARTIAL: the run was interrupted");
    }
    out.blank();
    out.line(format!(
        "{} commits/s acknowledged ({} offsets/s) over {} s",
        number(report.commits_per_s),
        number(report.offsets_per_s),
        number(report.seconds)
    ));
    if let Some(latency) = &report.latency {
        let kind = match load.kind {
            Loop::Open => "latency from the intended send time",
            Loop::Closed => "closed-loop latency",
        };
        out.line(format!(
            "{kind}: p50 {} ms, p99 {} ms, p99.9 {} ms, max {} ms",
            number(latency.p50_ms),
            number(latency.p99_ms),
            number(latency.p999_ms),
            number(latency.max_ms)
        ));
    }
    if let Some(rate) = load
        .rate
        .filter(|rate| report.commits_per_s < KEPT_UP_SHARE * f64::from(*rate))
    {
        out.line(format!(
            "The broker did not keep up with {rate} commits/s; latencies are lower bounds."
        ));
    }
    if let (Some(cores), Some(each)) = (report.broker_cores, report.commits_per_broker_cpu_s) {
        out.line(format!(
            "the broker used {} cores ({} commits per CPU-s); the client used {} CPU-s in total",
            number(cores),
            number(each),
            report
                .client_cpu
                .as_ref()
                .map_or_else(|| "?".to_owned(), |used| number(used.cpu_s))
        ));
    }
    for (error, count) in &report.errors {
        out.failure(format!(
            "ERROR: {} rejected: {error}",
            counted(count, "commit")
        ));
    }
    let audit = &report.audit;
    match audit.wrong {
        0 => out.line(format!(
            "Audit: passed. Checked {} and {}: no acknowledged commit is missing.",
            counted(audit.groups, "group"),
            counted(audit.offsets, "offset")
        )),
        wrong => {
            out.failure(format!(
                "AUDIT FAILED: {wrong} of {} offsets differ from the acknowledged commits:",
                audit.offsets
            ));
            audit
                .first_wrong
                .iter()
                .for_each(|wrong| out.line(format!("  {wrong}")))
        }
    }
}

fn meaning(durability: &CommitsDurability) -> String {
    let synced = match durability.synced_before_answer {
        Some(true) => "an acknowledged commit is on stable storage (fdatasync before the response)",
        Some(false) => {
            "an acknowledged commit may not be synced yet (no fdatasync before the response)"
        }
        None => "the broker does not report whether it syncs before the response",
    };
    let or_unknown = |value: &Option<String>| value.clone().unwrap_or_else(|| "?".to_owned());
    format!(
        "{} with {}, replication factor {}, flush.messages={}, flush.ms={}: {synced}",
        durability.topic,
        counted(
            durability
                .partitions
                .map_or_else(|| "?".to_owned(), |it| it.to_string()),
            "partition"
        ),
        or_unknown(&durability.replication_factor),
        or_unknown(&durability.flush_messages),
        or_unknown(&durability.flush_ms)
    )
}
