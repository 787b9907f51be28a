//! The text report of a run, written for a first-time reader.

use std::fmt::Write;

use super::headline::HeadlineRow;
use super::{AuditOutcome, LimitKind, Loop, Report, StepReport, WorkloadReport};
use super::{backlog, groups, search, settings, workers};
use crate::baseline::DiskOutcome;
use crate::output::columns::{Column, Columns};
use crate::output::plural::counted;

/// The report warns if other programs used at least this fraction of the machine's cores.
const OTHERS_NOTED: f64 = 0.1;

/// The report warns if the end-to-end latency covers less than this share of the records.
pub(super) const RECEIVED_SHARE_MIN: f64 = 0.99;

pub fn text(report: &Report, columns: Columns) -> String {
    let mut out = String::new();
    write_all(&mut out, report, columns).expect("writing to a string does not fail");
    columns.fit(&out)
}

fn write_all(out: &mut String, report: &Report, columns: Columns) -> std::fmt::Result {
    let load = &report.workload;
    match load.producers_per_topic {
        0 => write_what_is_read(out, load)?,
        _ => write_load(out, load)?,
    }
    let broker = &report.provenance.broker;
    let pids: Vec<String> = broker
        .processes
        .iter()
        .map(|process| process.pid.0.to_string())
        .collect();
    let process = match &pids[..] {
        [] => "not on this machine".to_owned(),
        [pid] => format!("process {pid}"),
        pids => format!("processes {}", pids.join(", ")),
    };
    writeln!(
        out,
        "broker {}{} ({process}); {}",
        broker.bootstrap,
        broker
            .security_protocol
            .map_or(String::new(), |name| format!(" over {name}")),
        durability(report)
    )?;
    if let Some(backend) = &broker.io_backend {
        writeln!(out, "I/O backend: {backend}")?;
    }
    settings::write(out, load)?;
    workers::write(out, report)?;
    writeln!(
        out,
        "measured by corelog-perf {}",
        env!("CORELOG_BUILD_VERSION")
    )?;
    if !report.provenance.tool.is_optimised() {
        writeln!(
            out,
            "NOTE: this is a debug build of corelog-perf, so the client's CPU cost is not meaningful"
        )?;
    }
    if !report.complete {
        writeln!(
            out,
            "PARTIAL: {}",
            report
                .failure
                .as_deref()
                .unwrap_or("the run was interrupted")
        )?;
    }
    writeln!(out)?;
    write_headline(out, report, columns)?;
    if let Some(search) = &report.search {
        search::write(out, search, columns)?;
    }
    write_verdicts(out, report)?;
    write_limits(out, report)?;
    for step in &report.steps {
        write_remarks(out, step, columns)?;
    }
    for read in &report.reads {
        if let Some(failure) = &read.failure {
            writeln!(out, "READ FAILED: {failure}")?;
        }
    }
    for replay in report.reads.iter().filter_map(|read| read.replay.as_ref()) {
        writeln!(
            out,
            "Read from {}; rates count whole record batches; complete passes: {}.",
            replay.from, replay.passes
        )?;
    }
    for (name, drift) in [
        ("disk", report.headline.disk_drift),
        ("loopback", report.headline.network_drift),
    ] {
        if let Some(drift) = drift {
            writeln!(
                out,
                "The {name} baseline changed by {:+.0} % during the run.",
                drift * 100.0
            )?;
        }
    }
    if let Some(DiskOutcome::NotMeasured { reason }) = report
        .baseline_before
        .as_ref()
        .map(|baseline| &baseline.disk)
    {
        writeln!(out, "No disk baseline: {reason}.")?;
    }
    if let Some(write) = &report.baseline_write {
        let disks = match write.disks.len() {
            0 => "disk".to_owned(),
            count => format!("{count} disks together"),
        };
        writeln!(
            out,
            "The {disks} sustained {} MB/s before the load.",
            number(write.mb_per_s)
        )?;
    }
    write_audit(out, report)?;
    for remark in report.audit.deletion_remarks() {
        writeln!(out, "{remark}")?;
    }
    groups::write_consumption(out, report)?;
    let mut failed = report.failed_conditions.iter();
    failed.try_for_each(|condition| writeln!(out, "FAILED (--fail-on): {condition}."))
}

fn write_what_is_read(out: &mut String, load: &WorkloadReport) -> std::fmt::Result {
    let (consumers, from) = (load.replay_consumers.unwrap_or(0), load.replay_from);
    let from = from.map_or_else(String::new, |from| from.to_string());
    writeln!(
        out,
        "{}: {} topic{} with {} partition{}, read from {from} by {consumers} consumer{}, nothing produced",
        load.topic,
        load.topics,
        plural(load.topics),
        load.partitions_per_topic,
        plural(load.partitions_per_topic),
        plural(consumers)
    )
}

fn write_load(out: &mut String, load: &WorkloadReport) -> std::fmt::Result {
    if !load.classes.is_empty() {
        writeln!(
            out,
            "{}: {} topic{}, {}-byte records on average",
            load.name,
            load.topics,
            plural(load.topics),
            load.message_size
        )?;
        return load
            .classes
            .iter()
            .try_for_each(|class| writeln!(out, "{class}"));
    }
    writeln!(
        out,
        "{}: {} topic{} with {} partition{}, {}-byte records, batches of at most {} bytes, linger {} ms, acks={}, {} \
         producer{}, {} subscription{} with {} consumer{}",
        load.name,
        load.topics,
        plural(load.topics),
        load.partitions_per_topic,
        plural(load.partitions_per_topic),
        load.message_size,
        configured(load, "batch.size"),
        configured(load, "linger.ms"),
        load.durability.shown_acks(),
        load.producers_per_topic,
        plural(load.producers_per_topic),
        load.subscriptions_per_topic,
        plural(load.subscriptions_per_topic),
        load.consumer_per_subscription,
        plural(load.consumer_per_subscription),
    )
}

fn configured<'a>(load: &'a WorkloadReport, setting: &str) -> &'a str {
    load.producer_config
        .get(setting)
        .map_or("?", String::as_str)
}

pub(super) fn plural(count: u32) -> &'static str {
    if count == 1 { "" } else { "s" }
}

fn durability(report: &Report) -> String {
    let durability = &report.workload.durability;
    let synced = match durability.synced_before_ack {
        Some(true) => "an acknowledged record is on stable storage (fdatasync before the ack)",
        Some(false) => "an acknowledged record may not be synced yet (no fdatasync before the ack)",
        None => "the broker does not report whether it syncs before the ack",
    };
    format!(
        "replication factor {}, {synced}",
        durability.replication_factor
    )
}

fn write_headline(out: &mut String, report: &Report, columns: Columns) -> std::fmt::Result {
    let mut rows = Vec::new();
    for HeadlineRow {
        phase,
        metric,
        ratio,
    } in report.headline.rows()
    {
        if let Some(phase) = phase {
            rows.push(vec![phase.to_owned()]);
        }
        let value = match &metric {
            Some(_) => format!("{} {}", number(ratio.value), ratio.shown_unit()),
            None => String::new(),
        };
        let (factor, against) = match ratio.against() {
            Some((factor, against)) => (format!("{} x", number(factor)), against),
            None => Default::default(),
        };
        let metric = metric.map_or_else(String::new, |metric| format!("  {metric}"));
        rows.push(vec![metric, value, factor, against]);
    }
    let laid_out = [Column::Name, Column::Number, Column::Number, Column::Prose];
    writeln!(out, "{}", columns.table(&laid_out, rows))
}

fn write_verdicts(out: &mut String, report: &Report) -> std::fmt::Result {
    for step in &report.steps {
        writeln!(
            out,
            "At {}, the load is {}.",
            step.rate, step.sustainability
        )?;
    }
    report
        .unseen()
        .map_or(Ok(()), |unseen| writeln!(out, "{unseen}"))
}

/// Writes the bottleneck and resource utilization of each load step, except steps that simply reached their offered rate.
fn write_limits(out: &mut String, report: &Report) -> std::fmt::Result {
    let trial = report.limiting_trial().into_iter();
    let trial = trial.map(|tried| (tried.rate, tried.acked_mb_per_s, &tried.limit));
    let steps = report.steps.iter();
    let steps = steps.map(|step| (step.rate, step.acked_mb_per_s, &step.limit));
    for (rate, mb_per_s, limit) in trial.chain(steps) {
        let Some(limit) = limit
            .as_ref()
            .filter(|limit| limit.kind != LimitKind::Offer)
        else {
            continue;
        };
        let (reached, conclusion) = (number(mb_per_s), limit.conclusion());
        writeln!(
            out,
            "At {rate}, the rate of {reached} MB/s was limited by {limit}. {conclusion}"
        )?;
        writeln!(out, "At {rate}, utilization: {}.", limit.usage_line())?;
    }
    Ok(())
}

/// Formats a value with about three significant digits, which is the precision of these measurements.
pub fn number(value: f64) -> String {
    match value {
        v if v >= 100.0 => format!("{v:.0}"),
        v if v >= 10.0 => format!("{v:.1}"),
        v if v >= 1.0 => format!("{v:.2}"),
        v => format!("{v:.3}"),
    }
}

fn write_remarks(out: &mut String, step: &StepReport, columns: Columns) -> std::fmt::Result {
    let rate = step.rate;
    if step.load == Loop::Closed
        && let Some(latency) = &step.publish_latency
    {
        writeln!(
            out,
            "At max, producers wait for the broker (closed loop), so do not compare this latency with others: p50 {} ms, p99 {} ms.",
            number(latency.p50_ms),
            number(latency.p99_ms)
        )?;
    }
    if let Some(latency) = &step.end_to_end_latency {
        let open = if step.load == Loop::Closed {
            " (closed loop)"
        } else {
            ""
        };
        writeln!(
            out,
            "At {rate}, end-to-end latency{open}: p50 {} ms, p99 {} ms, p99.9 {} ms, max {} ms; consumed {} MB/s{}.",
            number(latency.p50_ms),
            number(latency.p99_ms),
            number(latency.p999_ms),
            number(latency.max_ms),
            number(step.consumed_mb_per_s),
            uncertain(step)
        )?;
        if let Some(share) = step
            .end_to_end_share
            .filter(|share| *share < RECEIVED_SHARE_MIN)
        {
            writeln!(
                out,
                "At {rate}, that latency is a lower bound: the consumers received only {:.0} % of the records.",
                share * 100.0
            )?;
        }
    }
    writeln!(
        out,
        "At {rate}, sent: {} MB/s of payload, {} MB/s on the wire.",
        number(step.sent_mb_per_s),
        number(step.wire_mb_per_s)
    )?;
    groups::write_step(out, step)?;
    super::transactions::write_step(out, step)?;
    workers::write_step(out, step)?;
    if let Some(reason) = step
        .generator
        .reason
        .as_ref()
        .filter(|_| !step.generator.valid)
    {
        writeln!(out, "NOT VALID at {rate}: {reason}.")?;
        if let Some(advice) = &step.generator.advice {
            writeln!(out, "  What to do: {advice}.")?;
        }
    }
    if let Some(ramp) = &step.ramp {
        writeln!(out, "RAMP at {rate}: {ramp}.")?;
    }
    if step.unsent_records > 0 {
        writeln!(
            out,
            "At {rate} the broker did not keep up: {} could not be sent, so the latencies are lower bounds.",
            counted(step.unsent_records, "record")
        )?;
    }
    let machine = &step.cpu.machine;
    if machine.others > OTHERS_NOTED || machine.steal > OTHERS_NOTED {
        writeln!(
            out,
            "At {rate} other processes used {:.0} % of this machine's CPU and other virtual machines {:.0} %: compare the \
             ratios, not the absolute values.",
            machine.others * 100.0,
            machine.steal * 100.0
        )?;
    }
    if let Some(factor) = step.write_factor {
        writeln!(
            out,
            "At {rate} the device's write factor was {}.",
            number(factor)
        )?;
    }
    if let Some(factor) = step.write_amplification {
        writeln!(
            out,
            "At {rate} the brokers wrote {} bytes to disk per acknowledged byte.",
            number(factor)
        )?;
    }
    write_brokers(out, step)?;
    for outage in &step.outages {
        writeln!(out, "OUTAGE at {rate}: {outage}.")?;
    }
    if let (Some(replayed), Some(passes)) = (step.replay_mb_per_s, step.replay_passes) {
        writeln!(
            out,
            "At {rate}, concurrent replay: {} MB/s of record batches; complete passes: {passes}.",
            number(replayed)
        )?;
    }
    backlog::write(out, step, columns)?;
    for (error, count) in &step.replay_errors {
        writeln!(
            out,
            "ERROR at {rate}: a replay failed {}: {error}",
            counted(count, "time")
        )?;
    }
    for (error, records) in &step.errors {
        writeln!(
            out,
            "ERROR at {rate}: {}: {error}",
            counted(records, "record")
        )?;
    }
    for (error, count) in &step.consumer_errors {
        writeln!(
            out,
            "ERROR at {rate}: a consumer failed {}: {error}",
            counted(count, "time")
        )?;
    }
    if step.consumer_missed_records > 0 {
        writeln!(
            out,
            "At {rate}: consumers fell behind the log start and missed {}. Their rate and latency, and a backlog's drain time, leave these out.",
            counted(step.consumer_missed_records, "record")
        )?;
    }
    for (reason, count) in &step.consumer_retries {
        writeln!(
            out,
            "At {rate}: consumers retried {}: {reason}",
            counted(count, "request")
        )?;
    }
    for (reason, records) in &step.resent {
        writeln!(
            out,
            "At {rate}: producers retried {}: {reason}",
            counted(records, "record")
        )?;
    }
    Ok(())
}

/// Describes the uncertainty of the end-to-end latency if producers and consumers used different clocks.
fn uncertain(step: &StepReport) -> String {
    step.end_to_end_uncertainty_ms
        .map_or_else(String::new, |uncertainty_ms| {
            let uncertainty = number(uncertainty_ms);
            format!("; the workers' clocks add an uncertainty of {uncertainty} ms")
        })
}

/// Writes each broker's CPU use if there are several brokers, and the reason for any broker that was not measured.
fn write_brokers(out: &mut String, step: &StepReport) -> std::fmt::Result {
    let brokers = &step.cpu.brokers;
    for broker in brokers {
        match (&broker.not_measured, &broker.used) {
            (Some(reason), _) => writeln!(
                out,
                "At {} the broker ({}) was not measured: {reason}.",
                step.rate, broker.source
            )?,
            (None, Some(used)) if brokers.len() > 1 => writeln!(
                out,
                "At {} the broker ({}) used {} CPU-s.",
                step.rate,
                broker.source,
                number(used.cpu_s)
            )?,
            (None, _) => {}
        }
    }
    Ok(())
}

fn write_audit(out: &mut String, report: &Report) -> std::fmt::Result {
    let audit = &report.audit;
    match (audit.outcome, &audit.findings) {
        (AuditOutcome::NotRun, _) if report.workload.producers_per_topic == 0 => {
            writeln!(out, "Audit: not run; nothing was produced.")
        }
        (AuditOutcome::NotRun, _) => writeln!(out, "Audit: not run; data loss was not checked."),
        (AuditOutcome::Incomplete, Some(findings)) if findings.records_of_lost_producers > 0 => {
            writeln!(
                out,
                "Audit: NOT COMPLETE ({}); {} of the {} records read back came from lost producers and could not be checked.",
                audit.failure.as_deref().unwrap_or("interrupted"),
                findings.records_of_lost_producers,
                findings.records_read
            )
        }
        (AuditOutcome::Incomplete, Some(_)) => writeln!(
            out,
            "Audit: NOT COMPLETE ({}).",
            audit.failure.as_deref().unwrap_or("interrupted")
        ),
        (AuditOutcome::Passed, Some(findings)) if audit.unverified_count() > 0 => writeln!(
            out,
            "Audit: passed in part. {} acknowledged, {} read back: none of these duplicated, reordered or corrupted, and no loss found.",
            counted(findings.records_acked, "record"),
            findings.records_verified
        ),
        (AuditOutcome::Incomplete, None) => {
            writeln!(
                out,
                "Audit: NOT COMPLETE ({}); data loss was not checked.",
                audit.failure.as_deref().unwrap_or("interrupted")
            )
        }
        (AuditOutcome::Passed, Some(findings)) => writeln!(
            out,
            "Audit: passed. {} acknowledged, {} read back: none lost, duplicated, reordered or corrupted.",
            counted(findings.records_acked, "record"),
            findings.records_read
        ),
        (AuditOutcome::Passed, None) => {
            writeln!(
                out,
                "Audit: {} acknowledged, and the logs grew by at least as many (the records were not read back).",
                counted(audit.records_acked, "record")
            )
        }
        (AuditOutcome::Failed, None) => {
            if let Some(failure) = &audit.failure {
                return writeln!(out, "AUDIT FAILED: {failure}.");
            }
            writeln!(
                out,
                "AUDIT FAILED: {} acknowledged, but the logs grew by {}.",
                counted(audit.records_acked, "record"),
                audit.offsets_advanced.unwrap_or(0)
            )
        }
        (AuditOutcome::Failed, Some(findings)) => {
            writeln!(out, "AUDIT FAILED:")?;
            for (anomaly, count) in &findings.anomalies {
                writeln!(out, "  {anomaly:?}: {}", counted(count, "record"))?;
            }
            for finding in &findings.first_findings {
                let offset = finding
                    .offset
                    .map_or_else(String::new, |offset| format!(" offset {offset}"));
                writeln!(
                    out,
                    "  topic {} partition {}{offset}: {:?}: {}",
                    finding.topic, finding.partition, finding.anomaly, finding.detail
                )?;
            }
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::report::sample;

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        for (mut report, _) in [sample::report(), sample::search_report()] {
            report.steps[0].generator.valid = false;
            report.steps[0].generator.reason = Some("a word after another ".repeat(20));
            for line in text(&report, Columns::OF_A_FILE).lines() {
                assert!(line.chars().count() <= 80, "{line}");
            }
        }
    }
}
