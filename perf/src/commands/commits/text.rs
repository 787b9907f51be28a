//! The text report of `commits`.

use std::fmt::Write;

use super::report::{CommitsDurability, CommitsReport};
use crate::output::columns::Columns;
use crate::output::plural::counted;
use crate::results::report::{Loop, number};

/// A broker kept up if it acknowledged at least this fraction of the offered rate.
const KEPT_UP_SHARE: f64 = 0.99;

pub fn text(report: &CommitsReport, columns: Columns) -> String {
    let mut out = String::new();
    write_all(&mut out, report).expect("writing to a string does not fail");
    columns.fit(&out)
}

fn write_all(out: &mut String, report: &CommitsReport) -> std::fmt::Result {
    let load = &report.load;
    writeln!(
        out,
        "offset commits at {}: {} without members, {} with at most {} in flight each, {} partition{} per commit, {}",
        report.broker.label(),
        counted(load.groups, "group"),
        counted(load.connections as usize * load.coordinators, "connection"),
        load.in_flight,
        load.partitions,
        if load.partitions == 1 { "" } else { "s" },
        match load.rate {
            Some(rate) => format!("{rate} commits/s offered"),
            None => "closed loop".to_owned(),
        }
    )?;
    writeln!(out, "{}", meaning(&report.durability))?;
    if !report.tool.is_optimised() {
        writeln!(
            out,
            "NOTE: this is a debug build of corelog-perf, so the client's CPU cost is not meaningful"
        )?;
    }
    if !report.complete {
        writeln!(out, "PARTIAL: the run was interrupted")?;
    }
    writeln!(out)?;
    writeln!(
        out,
        "{} commits/s acknowledged ({} offsets/s) over {} s",
        number(report.commits_per_s),
        number(report.offsets_per_s),
        number(report.seconds)
    )?;
    if let Some(latency) = &report.latency {
        let kind = match load.kind {
            Loop::Open => "latency from the intended send time",
            Loop::Closed => "closed-loop latency",
        };
        writeln!(
            out,
            "{kind}: p50 {} ms, p99 {} ms, p99.9 {} ms, max {} ms",
            number(latency.p50_ms),
            number(latency.p99_ms),
            number(latency.p999_ms),
            number(latency.max_ms)
        )?;
    }
    if let Some(rate) = load
        .rate
        .filter(|rate| report.commits_per_s < KEPT_UP_SHARE * f64::from(*rate))
    {
        writeln!(
            out,
            "The broker did not keep up with {rate} commits/s; latencies are lower bounds."
        )?;
    }
    if let (Some(cores), Some(each)) = (report.broker_cores, report.commits_per_broker_cpu_s) {
        writeln!(
            out,
            "the broker used {} cores ({} commits per CPU-s); the client used {} CPU-s in total",
            number(cores),
            number(each),
            report
                .client_cpu
                .as_ref()
                .map_or_else(|| "?".to_owned(), |used| number(used.cpu_s))
        )?;
    }
    for (error, count) in &report.errors {
        writeln!(out, "ERROR: {} rejected: {error}", counted(count, "commit"))?;
    }
    let audit = &report.audit;
    match audit.wrong {
        0 => writeln!(
            out,
            "Audit: passed. Checked {} and {}: no acknowledged commit is missing.",
            counted(audit.groups, "group"),
            counted(audit.offsets, "offset")
        ),
        wrong => {
            writeln!(
                out,
                "AUDIT FAILED: {wrong} of {} offsets differ from the acknowledged commits:",
                audit.offsets
            )?;
            audit
                .first_wrong
                .iter()
                .try_for_each(|wrong| writeln!(out, "  {wrong}"))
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
