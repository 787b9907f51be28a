//! The one-screen summary that `corelog-perf local` prints at the end. Its length does not depend on the number of rates in the run.

use std::path::Path;

use corelog_report::document::columns::{Column, Columns};
use corelog_report::model::run::{AuditOutcome, Limit, Loop, Report, StepReport};
use corelog_report::notation::number;

use crate::commands::sizing::REFERENCE_FLAGS;
use crate::output::plural::counted;
use crate::probe::histogram::LatencySummary;

/// Formats the summary of a complete run that did not fail its audit. `brokers` is the sizing's result, as text.
pub fn text(report: &Report, brokers: &str, directory: &Path, columns: Columns) -> String {
    let load = &report.workload;
    let heading = format!(
        "{}: replication factor {}, acks={}",
        load.name,
        load.replication_factor,
        load.durability.shown_acks()
    );
    let fastest = fastest(report.steps.iter());
    let rows = [
        ("Throughput", fastest.map(throughput)),
        ("Verdict", fastest.map(verdict)),
        ("Limited by", report.limit.as_ref().map(Limit::to_string)),
        ("Latency", latency(&report.steps)),
        ("Broker CPU", fastest.and_then(cpu)),
        ("Audit", Some(audit(report))),
        ("Warning", warning(report)),
        (
            "Brokers",
            Some(match &report.provenance.broker.io_backend {
                Some(backend) => format!("{}; {backend}", brokers.trim_end_matches('.')),
                None => brokers.to_owned(),
            }),
        ),
    ];
    let rows = rows
        .into_iter()
        .filter_map(|(name, value)| Some(vec![name.to_owned(), value?]));
    format!(
        "{}\n{}\nReport: {}\nEstimate: {}\nSizing: corelog-perf size --from {} {REFERENCE_FLAGS}\n",
        columns.fit(&heading),
        columns.table(&[Column::Name, Column::Prose], rows),
        directory.join("report.html").display(),
        directory.join("sizing.html").display(),
        directory.display(),
    )
}

fn fastest<'a>(steps: impl Iterator<Item = &'a StepReport>) -> Option<&'a StepReport> {
    steps.max_by(|one, other| one.lasting_mb_per_s().total_cmp(&other.lasting_mb_per_s()))
}

fn throughput(step: &StepReport) -> String {
    let offered = match step.offered_mb_per_s {
        Some(offered) => format!("of {} MB/s offered", number(offered)),
        None => "at the maximum rate".to_owned(),
    };
    format!(
        "{} MB/s ({:.0} records/s) {offered}",
        number(step.acked_mb_per_s),
        step.acked_records_per_s
    )
}

/// The full report has the reasons after the first, which would not fit on the screen.
fn verdict(step: &StepReport) -> String {
    let mut verdict = step.sustainability.clone();
    verdict.reasons.truncate(1);
    verdict.to_string()
}

/// Describes the latency at the highest fixed rate that both the load generator and the broker kept up with. If the run had no such load
/// step, the text says why the latency is unreliable.
fn latency(steps: &[StepReport]) -> Option<String> {
    let measured = || steps.iter().filter(|step| step.publish_latency.is_some());
    let at_fixed_rate = || measured().filter(|step| step.load == Loop::Open);
    let step = fastest(
        at_fixed_rate().filter(|step| step.generator.valid && step.sustainability.sustainable),
    )
    .or_else(|| fastest(at_fixed_rate()))
    .or_else(|| fastest(measured()))?;
    let caveat = if step.load == Loop::Closed {
        "\nincludes queueing at the maximum rate; use a fixed --rate"
    } else if !step.sustainability.sustainable {
        "\nlower bounds, because the rate is not sustainable"
    } else if !step.generator.valid {
        "\nNOT VALID: the load generator lagged; only latency is affected"
    } else {
        ""
    };
    let quantiles = |latency: &LatencySummary| {
        format!(
            "p50 {} ms, p99 {} ms",
            number(latency.p50_ms),
            number(latency.p99_ms)
        )
    };
    let end_to_end = step
        .end_to_end_latency
        .as_ref()
        .map_or_else(String::new, |latency| {
            format!("\n{} end to end", quantiles(latency))
        });
    Some(format!(
        "{} to the ack, at {} MB/s{end_to_end}{caveat}",
        quantiles(step.publish_latency.as_ref()?),
        number(step.acked_mb_per_s)
    ))
}

fn cpu(step: &StepReport) -> Option<String> {
    let cpu_s_per_gb = step.cpu.broker_cpu_s_per_gb?;
    Some(format!(
        "{} CPU-s/GB, or {} cores at {} MB/s",
        number(cpu_s_per_gb),
        number(cpu_s_per_gb * step.acked_mb_per_s / 1e3),
        number(step.acked_mb_per_s)
    ))
}

fn audit(report: &Report) -> String {
    let records = counted(report.audit.records_acked, "acknowledged record");
    match (report.audit.outcome, &report.audit.findings) {
        (AuditOutcome::Passed, Some(_)) if report.audit.unverified_count() > 0 => format!(
            "no loss found, but {} of {records} were deleted unverified",
            report.audit.unverified_count()
        ),
        (AuditOutcome::Passed, Some(_)) => format!("nothing lost: read back {records}"),
        (AuditOutcome::Passed, None) => {
            format!("the logs grew by {records}, which were not read back")
        }
        (AuditOutcome::Failed, _) => "FAILED; see the report".to_owned(),
        (AuditOutcome::NotRun | AuditOutcome::Incomplete, _) => {
            "data loss was not checked".to_owned()
        }
    }
}

fn warning(report: &Report) -> Option<String> {
    let any = |holds: fn(&StepReport) -> bool| report.steps.iter().any(holds);
    let has_errors = any(|step| {
        !(step.errors.is_empty()
            && step.consumer_errors.is_empty()
            && step.replay_errors.is_empty())
    }) || report.reads.iter().any(|read| read.failure.is_some());
    let warnings = [
        (has_errors, "requests failed"),
        (any(|step| !step.outages.is_empty()), "acks stalled"),
        (
            any(|step| !step.sustainability.sustainable),
            "a rate was too high",
        ),
        (
            !report.provenance.tool.is_optimised(),
            "this is a debug build",
        ),
    ];
    let warnings: Vec<&str> = warnings
        .into_iter()
        .filter_map(|(applies, warning)| applies.then_some(warning))
        .collect();
    (!warnings.is_empty()).then(|| warnings.join("; "))
}

#[cfg(test)]
mod tests {

    use corelog_report::sample;

    use super::*;

    fn summary(report: &Report) -> String {
        text(
            report,
            "line\n".repeat(6).trim(),
            Path::new("results/a"),
            Columns::OF_A_FILE,
        )
    }

    #[test]
    fn the_summary_fits_on_one_screen_with_any_number_of_rates() {
        let mut report = sample::report().0;
        let mut step = report.steps.swap_remove(1);
        step.errors.insert("NOT_ENOUGH_REPLICAS".to_owned(), 1);
        step.sustainability.sustainable = false;
        step.end_to_end_latency = step.publish_latency;
        step.cpu.broker_cpu_s_per_gb = Some(1.0);
        report.steps = vec![step; 50];
        let text = summary(&report);
        let screen_lines: usize = text
            .lines()
            .map(|line| line.len().div_ceil(80).max(1))
            .sum();
        assert!(screen_lines <= 24, "{text}");
        for part in [
            "Throughput",
            "end to end",
            "CPU-s/GB",
            "requests failed",
            "Brokers",
            "results/a/report.html",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn latency_comes_from_a_valid_fixed_rate_if_there_is_one() {
        let mut report = sample::report().0;
        report.steps[2].generator.valid = false;
        let text = summary(&report);
        assert!(
            text.contains("to the ack, at 10.0 MB/s") && !text.contains("NOT VALID"),
            "{text}"
        );
        report.steps[1].generator.valid = false;
        assert!(summary(&report).contains("NOT VALID"));
    }

    #[test]
    fn the_throughput_comes_with_its_verdict_and_the_rate_that_lasts() {
        let mut report = sample::report().0;
        let verdict = &mut report.steps[0].sustainability;
        (verdict.sustainable, verdict.sustainable_mb_per_s) = (false, Some(30.0));
        let text = summary(&report);
        assert!(
            text.contains("not sustainable") && text.contains("30.0 MB/s can last"),
            "{text}"
        );
    }

    #[test]
    fn only_a_full_audit_says_that_nothing_was_lost() {
        let mut report = sample::report().0;
        assert!(!summary(&report).contains("nothing lost"));
        report.audit.findings = Some(Default::default());
        assert!(summary(&report).contains("nothing lost"));
    }

    #[test]
    fn the_backend_does_not_follow_a_full_stop() {
        let mut report = sample::report().0;
        report.provenance.broker.io_backend = Some("epoll".to_owned());
        let text = text(&report, "A sentence.", Path::new("a"), Columns::OF_A_FILE);
        assert!(text.contains("A sentence; epoll"), "{text}");
    }
}
