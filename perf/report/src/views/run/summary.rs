//! The load of a run and its results: all that the text shows.

use corelog_perf_engine::plural::counted;

use super::{backlog, groups, search, settings, workers};
use crate::document::columns::Column;
use crate::document::{Document, Table};
use crate::model::run::{
    AuditOutcome, DiskOutcome, LimitKind, Loop, Report, StepReport, WorkloadReport,
};
use crate::notation::number;

/// The report warns if other programs used at least this fraction of the machine's cores.
const OTHERS_NOTED: f64 = 0.1;

pub fn write(out: &mut Document, report: &Report) {
    let load = &report.workload;
    out.page_heading("Load");
    match load.producers_per_topic {
        0 => write_what_is_read(out, load),
        _ => write_load(out, load),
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
    out.line(format!(
        "broker {}{} ({process}); {}",
        broker.bootstrap,
        broker
            .security_protocol
            .as_ref()
            .map_or(String::new(), |name| format!(" over {name}")),
        durability(report)
    ));
    if let Some(backend) = &broker.io_backend {
        out.line(format!("I/O backend: {backend}"));
    }
    settings::write(out, load);
    workers::write(out, report);
    out.line(format!(
        "measured by corelog-perf {}",
        report.provenance.tool.label()
    ));
    if !report.provenance.tool.is_optimised() {
        out.remark("NOTE: this is a debug build of corelog-perf, so the client's CPU cost is not meaningful");
    }
    if !report.complete {
        out.failure(format!(
            "PARTIAL: {}",
            report
                .failure
                .as_deref()
                .unwrap_or("the run was interrupted")
        ));
    }
    out.blank();
    out.page_heading("Results");
    write_headline(out, report);
    if let Some(search) = &report.search {
        search::write(out, search);
    }
    write_verdicts(out, report);
    write_limits(out, report);
    for step in &report.steps {
        write_remarks(out, step);
    }
    let broker_count = broker.brokers.len();
    let mut cpus = (report.steps.iter().map(|step| &step.cpu))
        .chain(report.reads.iter().map(|read| &read.cpu));
    if let Some(count) = cpus.find_map(|cpu| cpu.part_of(broker_count)) {
        out.remark(format!("Only {count} of {broker_count} brokers could be measured, so the cluster's CPU and disk writes are unknown. Name all with --broker-metrics."));
    }
    for read in &report.reads {
        if let Some(failure) = &read.failure {
            out.failure(format!("READ FAILED: {failure}"));
        }
    }
    for replay in report.reads.iter().filter_map(|read| read.replay.as_ref()) {
        out.line(format!(
            "Read from {}; rates count whole record batches; complete passes: {}.",
            replay.from, replay.passes
        ));
    }
    for (name, drift) in [
        ("disk", report.headline.disk_drift),
        ("loopback", report.headline.network_drift),
    ] {
        if let Some(drift) = drift {
            out.line(format!(
                "The {name} baseline changed by {:+.0} % during the run.",
                drift * 100.0
            ));
        }
    }
    if let Some(DiskOutcome::NotMeasured { reason }) = report
        .baseline_before
        .as_ref()
        .map(|baseline| &baseline.disk)
    {
        out.line(format!("No disk baseline: {reason}."));
    }
    if let Some(write) = &report.baseline_write {
        let disks = match write.disks.len() {
            0 => "disk".to_owned(),
            count => format!("{count} disks together"),
        };
        out.line(format!(
            "The {disks} sustained {} MB/s before the load.",
            number(write.mb_per_s)
        ));
    }
    out.page_heading("Audit");
    write_audit(out, report);
    for remark in report.audit.deletion_remarks() {
        out.line(remark);
    }
    groups::write_consumption(out, report);
    for note in &report.condition_notes {
        out.remark(format!("NOTE (--fail-on): {note}."));
    }
    for condition in &report.failed_conditions {
        out.failure(format!("FAILED (--fail-on): {condition}."));
    }
}

fn write_what_is_read(out: &mut Document, load: &WorkloadReport) {
    let (consumers, from) = (
        load.replay_consumers.unwrap_or(0),
        load.replay_from.as_deref(),
    );
    let from = from.unwrap_or_default();
    out.line(format!(
        "{}: {} with {}, read from {from} by {}, nothing produced",
        load.topic,
        counted(load.topics, "topic"),
        counted(load.partitions_per_topic, "partition"),
        counted(consumers, "consumer")
    ))
}

fn write_load(out: &mut Document, load: &WorkloadReport) {
    if !load.classes.is_empty() {
        out.line(format!(
            "{}: {}, {}-byte records on average",
            load.name,
            counted(load.topics, "topic"),
            load.message_size
        ));
        return load.classes.iter().for_each(|class| out.line(class));
    }
    out.line(format!("{}: {} with {}, {}-byte records, batches of at most {} bytes, linger {} ms, acks={}, {}, {} with {}", load.name, counted(load.topics, "topic"), counted(load.partitions_per_topic, "partition"), load.message_size, configured(load, "batch.size"), configured(load, "linger.ms"), load.durability.shown_acks(), counted(load.producers_per_topic, "producer"), counted(load.subscriptions_per_topic, "subscription"), counted(load.consumer_per_subscription, "consumer")))
}

fn configured<'a>(load: &'a WorkloadReport, setting: &str) -> &'a str {
    load.producer_config
        .get(setting)
        .map_or("?", String::as_str)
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

/// The main results by step or read, without repeated names.
fn write_headline(out: &mut Document, report: &Report) {
    let mut table = Table::new(&[Column::Name, Column::Number, Column::Number, Column::Prose]);
    let mut above: Option<(&str, String)> = None;
    for ratio in &report.headline.results {
        let (phase, metric) = ratio.phase_and_metric();
        let earlier = above
            .replace((phase, metric.clone()))
            .filter(|(earlier, _)| *earlier == phase);
        if earlier.is_none() {
            table.row(phase, []);
        }
        let value = format!("{} {}", number(ratio.value), ratio.shown_unit());
        let (name, value) = match earlier.and_then(|(_, earlier)| metric.strip_prefix(&earlier)) {
            // The same metric, beside another baseline.
            Some("") => Default::default(),
            Some(rest) if rest.starts_with(' ') => (format!("   {rest}"), value),
            _ => (format!("  {metric}"), value),
        };
        let against = ratio
            .against()
            .map(|(factor, against)| (format!("{} x", number(factor)), against));
        let (factor, against) = against.unwrap_or_default();
        table.row(name, [value, factor, against]);
    }
    out.table(table);
    out.blank();
}

fn write_verdicts(out: &mut Document, report: &Report) {
    for step in &report.steps {
        let line = format!("At {}, the load is {}.", step.rate, step.sustainability);
        if step.sustainability.sustainable {
            out.line(line);
        } else {
            out.bad(line);
        }
    }
    report
        .unseen()
        .into_iter()
        .for_each(|unseen| out.note(unseen));
}

/// Writes the bottleneck and resource utilization of each load step, except steps that simply reached their offered rate.
fn write_limits(out: &mut Document, report: &Report) {
    let trial = report.limiting_trial().into_iter();
    let trial = trial.map(|tried| (&tried.rate, tried.acked_mb_per_s, &tried.limit));
    let steps = report.steps.iter();
    let steps = steps.map(|step| (&step.rate, step.acked_mb_per_s, &step.limit));
    for (rate, mb_per_s, limit) in trial.chain(steps) {
        let Some(limit) = limit
            .as_ref()
            .filter(|limit| limit.kind != LimitKind::Offer)
        else {
            continue;
        };
        let (reached, conclusion) = (number(mb_per_s), limit.conclusion());
        out.line(format!(
            "At {rate}, the rate of {reached} MB/s was limited by {limit}. {conclusion}"
        ));
        out.line(format!("At {rate}, utilization: {}.", limit.usage_line()));
    }
}

fn write_remarks(out: &mut Document, step: &StepReport) {
    let rate = &step.rate;
    if step.load == Loop::Closed
        && let Some(latency) = &step.publish_latency
    {
        out.line(format!("At max, producers wait for the broker (closed loop), so do not compare this latency with others: p50 {} ms, p99 {} ms.",
            number(latency.p50_ms),
            number(latency.p99_ms)));
    }
    if let Some(latency) = &step.end_to_end_latency {
        let open = if step.load == Loop::Closed {
            " (closed loop)"
        } else {
            ""
        };
        out.line(format!("At {rate}, end-to-end latency{open}: p50 {} ms, p99 {} ms, p99.9 {} ms, max {} ms; consumed {} MB/s{}.",
            number(latency.p50_ms),
            number(latency.p99_ms),
            number(latency.p999_ms),
            number(latency.max_ms),
            number(step.consumed_mb_per_s),
            uncertain(step)));
        if let Some(share) = step
            .end_to_end_share
            .filter(|_| step.lacks_received_records())
        {
            out.line(format!("At {rate}, that latency is a lower bound: the consumers received only {:.0} % of the records.",
                share * 100.0));
        }
    }
    out.line(format!(
        "At {rate}, sent: {} MB/s of payload, {} MB/s on the wire.",
        number(step.sent_mb_per_s),
        number(step.wire_mb_per_s)
    ));
    groups::write_step(out, step);
    if let Some(transactions) = &step.transactions {
        out.line(format!(
            "At {rate}, transactions: {transactions}. The publish latency lasts until the commit."
        ));
    }
    workers::write_step(out, step);
    if let Some(reason) = step
        .generator
        .reason
        .as_ref()
        .filter(|_| !step.generator.valid)
    {
        out.failure(format!("NOT VALID at {rate}: {reason}."));
        if let Some(advice) = &step.generator.advice {
            out.line(format!("  What to do: {advice}."));
        }
    }
    if let Some(ramp) = &step.ramp {
        out.remark(format!("RAMP at {rate}: {ramp}."));
    }
    if step.unsent_records > 0 {
        out.line(format!("At {rate} the broker did not keep up: {} could not be sent, so the latencies are lower bounds.",
            counted(step.unsent_records, "record")));
    }
    let machine = &step.cpu.machine;
    if machine.others > OTHERS_NOTED || machine.steal > OTHERS_NOTED {
        out.line(format!("At {rate} other processes used {:.0} % of this machine's CPU and other virtual machines {:.0} %: compare the \
             ratios, not the absolute values.",
            machine.others * 100.0,
            machine.steal * 100.0));
    }
    if let Some(factor) = step.write_factor {
        out.line(format!(
            "At {rate} the device's write factor was {}.",
            number(factor)
        ));
    }
    if let Some(factor) = step.write_amplification {
        out.line(format!(
            "At {rate} the brokers wrote {} bytes to disk per acknowledged byte.",
            number(factor)
        ));
    }
    write_brokers(out, step);
    for outage in &step.outages {
        out.failure(format!("OUTAGE at {rate}: {outage}."));
    }
    if let (Some(replayed), Some(passes)) = (step.replay_mb_per_s, step.replay_passes) {
        out.line(format!(
            "At {rate}, concurrent replay: {} MB/s of record batches; complete passes: {passes}.",
            number(replayed)
        ));
    }
    backlog::write(out, step);
    for (error, count) in &step.replay_errors {
        out.failure(format!(
            "ERROR at {rate}: a replay failed {}: {error}",
            counted(count, "time")
        ));
    }
    for (error, records) in &step.errors {
        out.failure(format!(
            "ERROR at {rate}: {}: {error}",
            counted(records, "record")
        ));
    }
    for (error, count) in &step.consumer_errors {
        out.failure(format!(
            "ERROR at {rate}: a consumer failed {}: {error}",
            counted(count, "time")
        ));
    }
    if step.consumer_missed_records > 0 {
        out.line(format!("At {rate}: consumers fell behind the log start and missed {}. Their rate and latency, and a backlog's drain time, leave these out.",
            counted(step.consumer_missed_records, "record")));
    }
    for (reason, count) in &step.consumer_retries {
        out.line(format!(
            "At {rate}: consumers retried {}: {reason}",
            counted(count, "request")
        ));
    }
    for (reason, records) in &step.resent {
        out.line(format!(
            "At {rate}: producers retried {}: {reason}",
            counted(records, "record")
        ));
    }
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
fn write_brokers(out: &mut Document, step: &StepReport) {
    let brokers = &step.cpu.brokers;
    for broker in brokers {
        match (&broker.not_measured, &broker.used) {
            (Some(reason), _) => out.line(format!(
                "At {} the broker ({}) was not measured: {reason}.",
                step.rate, broker.source
            )),
            (None, Some(used)) if brokers.len() > 1 => out.line(format!(
                "At {} the broker ({}) used {} CPU-s.",
                step.rate,
                broker.source,
                number(used.cpu_s)
            )),
            (None, _) => {}
        }
    }
}

fn write_audit(out: &mut Document, report: &Report) {
    let audit = &report.audit;
    match (audit.outcome, &audit.findings) {
        (AuditOutcome::NotRun, _) if report.workload.producers_per_topic == 0 => {
            out.line("Audit: not run; nothing was produced.")
        }
        (AuditOutcome::NotRun, _) => out.line("Audit: not run; data loss was not checked."),
        (AuditOutcome::Incomplete, Some(findings)) if findings.records_of_lost_producers > 0 => {
            out.failure(format!("Audit: NOT COMPLETE ({}); {} of the {} records read back came from lost producers and could not be checked.",
                audit.failure.as_deref().unwrap_or("interrupted"),
                findings.records_of_lost_producers,
                findings.records_read))
        }
        (AuditOutcome::Incomplete, Some(_)) => out.failure(format!("Audit: NOT COMPLETE ({}).",
            audit.failure.as_deref().unwrap_or("interrupted"))),
        (AuditOutcome::Passed, Some(findings)) if audit.unverified_count() > 0 => out.line(format!("Audit: passed in part. {} acknowledged, {} read back: none of these duplicated, reordered or corrupted, and no loss found.",
            counted(findings.records_acked, "record"),
            findings.records_verified)),
        (AuditOutcome::Incomplete, None) => {
            out.failure(format!("Audit: NOT COMPLETE ({}); data loss was not checked.",
                audit.failure.as_deref().unwrap_or("interrupted")))
        }
        (AuditOutcome::Passed, Some(findings)) => out.line(format!("Audit: passed. {} acknowledged, {} read back: none lost, duplicated, reordered or corrupted.",
            counted(findings.records_acked, "record"),
            findings.records_read)),
        (AuditOutcome::Passed, None) => {
            out.line(format!("Audit: {} acknowledged, and the logs grew by at least as many (the records were not read back).",
                counted(audit.records_acked, "record")))
        }
        (AuditOutcome::Failed, None) => {
            if let Some(failure) = &audit.failure {
                return out.failure(format!("AUDIT FAILED: {failure}."));
            }
            out.failure(format!("AUDIT FAILED: {} acknowledged, but the logs grew by {}.",
                counted(audit.records_acked, "record"),
                audit.offsets_advanced.unwrap_or(0)))
        }
        (AuditOutcome::Failed, Some(findings)) => {
            out.failure("AUDIT FAILED:");
            for (anomaly, count) in &findings.anomalies {
                out.line(format!("  {anomaly:?}: {}", counted(count, "record")));
            }
            for finding in &findings.first_findings {
                let offset = finding
                    .offset
                    .map_or_else(String::new, |offset| format!(" offset {offset}"));
                out.line(format!("  topic {} partition {}{offset}: {:?}: {}",
                    finding.topic, finding.partition, finding.anomaly, finding.detail));
            }
                }
    }
}

#[cfg(test)]
mod tests {

    use corelog_perf_engine::load::audit::AuditFindings;

    use crate::document::View;
    use crate::document::columns::Columns;
    use crate::model::run::Verifier;
    use crate::sample;

    #[test]
    fn the_summary_tells_verified_from_deleted_records_and_names_an_extra_reader() {
        let (mut report, _) = sample::report();
        assert_eq!(report.audit.deletion_remarks(), [""; 0]);
        let mut findings = AuditFindings::default();
        (findings.records_acked, findings.records_verified) = (100, 70);
        findings.records_deleted_unverified = 30;
        report.audit.findings = Some(findings);
        report.audit.verified_during_load_by = Some(Verifier::ExtraReader);
        let summary = report.text(Columns::OF_A_FILE);
        let summary = summary.split_whitespace().collect::<Vec<_>>().join(" ");
        for part in ["70 read back", "deleted 30 acknowledged", "EXTRA READER"] {
            assert!(summary.contains(part), "{summary}");
        }
    }

    #[test]
    fn each_metric_is_named_once_above_all_its_baselines() {
        let (mut report, _) = sample::report();
        let names = [
            "max",
            "max",
            "max: CPU",
            "max: CPU beyond that",
            "low: p99",
            "low: p99.9",
        ];
        let ratio = |what: &str| crate::model::run::Ratio {
            what: what.to_owned(),
            ratio: Some(2.0),
            baseline: Some(1.0),
            ..Default::default()
        };
        report.headline.results = names.map(ratio).into();
        let text = crate::document::Document::text(Columns::WIDE, |out| {
            super::write_headline(out, &report)
        });
        let first_column = text
            .lines()
            .map(|line| line.get(..15).unwrap_or(line).trim_end());
        let expected = [
            "max",
            "  throughput",
            "",
            "  CPU",
            "    beyond that",
            "low",
            "  p99",
            "  p99.9",
            "",
        ];
        assert_eq!(Vec::from_iter(first_column), expected, "{text}");
    }

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        for (mut report, _) in [sample::report(), sample::search_report()] {
            report.steps[0].generator.valid = false;
            report.steps[0].generator.reason = Some("a word after another ".repeat(20));
            for line in report.text(Columns::OF_A_FILE).lines() {
                assert!(line.chars().count() <= 80, "{line}");
            }
        }
    }
}
