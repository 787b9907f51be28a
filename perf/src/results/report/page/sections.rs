//! The sections of the page, from the main results to the details needed to repeat the run.

use std::ops::Range;

use maud::{Html, html};

use crate::kafka::client::cluster::Settings;
use crate::load::timeline::Second;
use crate::output::columns::Columns;
use crate::output::page::charts::{self, Axes, Line};
use crate::output::page::command_lines;
use crate::output::page::series::{Known, Series};
use crate::output::plural::counted;
use crate::results::report::groups;
use crate::results::report::headline::HeadlineRow;
use crate::results::report::{
    AuditOutcome, BaselineLines, Loop, RawHistogram, Report, StepReport, number, shown_config, text,
};

/// The percentile curve has this many points, evenly spaced on a logarithmic axis (0.9, 0.99, ...) up to the quantile 0.999999.
const CURVE_POINTS: u32 = 60;
const CURVE_NINES_MAX: f64 = 6.0;

/// A sample of this length counts as a whole second, because the sampling thread may wake slightly early.
const WHOLE_SECOND_MIN: f64 = 0.95;

/// Renders warnings that put the result in doubt, such as an interrupted run or a load generator that lagged.
pub fn warnings(report: &Report) -> Html {
    let late: Vec<&StepReport> = report
        .steps
        .iter()
        .filter(|step| !step.generator.valid)
        .collect();
    let audit = &report.audit;
    html! {
        @if !report.complete {
            p class="bad" {
                "Partial: " (report.failure.as_deref().unwrap_or("the run was interrupted")) "."
            }
        }
        @for condition in &report.failed_conditions { p class="bad" { "Failed (--fail-on): " (condition) "." } }
        @if let Some(last) = late.last() {
            @let rates: Vec<String> = late.iter().map(|step| step.rate.to_string()).collect();
            p class="bad" {
                "Not valid at " (rates.join(", ")) ": "
                @if late.len() > 1 { "at " (last.rate) ", " }
                (last.generator.reason.as_deref().unwrap_or("the load generator's lag distorts the latencies")) "."
            }
        }
        @for step in &report.steps {
            @for outage in &step.outages {
                p class="bad" { "At " (step.rate) ", " (outage) "." }
            }
        }
        @match audit.outcome {
            AuditOutcome::Incomplete if audit.findings.is_some() => p class="bad" {
                "The audit is not complete: " (audit.failure.as_deref().unwrap_or("interrupted")) "."
            },
            AuditOutcome::Incomplete => p class="bad" { "The audit did not finish: data loss was not checked." },
            AuditOutcome::Failed => p class="bad" { "The audit failed: see the text report at the end of this page." },
            AuditOutcome::Passed | AuditOutcome::NotRun => {},
        }
    }
}

/// Renders the outcome of the data-loss audit, one sentence for each load step, and a description of what was measured.
pub fn summary(report: &Report) -> Html {
    let audit = &report.audit;
    html! {
        @match audit.outcome {
            AuditOutcome::Passed if audit.unverified_count() > 0 => p {
                "Audit passed in part: " (audit.records_acked - audit.unverified_count()) " of " (audit.records_acked)
                " acknowledged records were read back, and no loss was found."
            },
            AuditOutcome::Passed if audit.findings.is_some() => p {
                "Audit passed: " (audit.records_acked)
                " records acknowledged and read back; none lost, duplicated, reordered or corrupted."
            },
            AuditOutcome::Passed => p {
                (audit.records_acked) " records acknowledged, and the logs grew by at least as many; the records were not read back."
            },
            AuditOutcome::NotRun if report.workload.producers_per_topic == 0 => p class="soft" { "Nothing was produced; there is nothing to audit." },
            AuditOutcome::NotRun => p class="soft" { "No audit: data loss was not checked." },
            AuditOutcome::Incomplete | AuditOutcome::Failed => {},
        }
        @for remark in audit.deletion_remarks() { p { (remark) } }
        @if let Some(consumption) = &audit.consumption {
            p class=[(consumption.skipped > 0).then_some("bad")] { (groups::sentence(consumption)) "." }
        }
        @for step in &report.steps {
            p {
                b { (step.rate) ": " (number(step.acked_mb_per_s)) " MB/s acknowledged" }
                @if let (Loop::Open, Some(latency)) = (step.load, &step.publish_latency) {
                    ", p50 " (number(latency.p50_ms)) " ms, p99 " (number(latency.p99_ms)) " ms, p99.9 "
                    (number(latency.p999_ms)) " ms"
                }
                @if let Some(rate) = step.replay_mb_per_s { ", " (number(rate)) " MB/s of concurrent replay" }
                @if let Some(limit) = &step.limit { "; limited by " (limit.kind.name()) } ". "
                span class=[(!step.sustainability.sustainable).then_some("bad")] { "The load is " (step.sustainability) "." }
            }
            @if let Some(ramp) = &step.ramp { p class="remark" { "At " (step.rate) ", " (ramp) "." } }
        }
        @if let Some(unseen) = report.unseen() { p class="soft" { (unseen) } }
        @if let Some(advice) = report.steps.iter().rev().find_map(|step| step.generator.advice.as_ref()) {
            p class="remark" { "What to do about the load generator's lag: " (advice) "." }
        }
        p class="soft" {
            "Broker " (report.provenance.broker.bootstrap)
            @if let Some(name) = report.provenance.broker.security_protocol { " over " (name) }
            ", "
            (counted(report.workload.partitions_per_topic, "partition")) ", " (report.workload.message_size) "-byte records, acks="
            (report.workload.durability.shown_acks()) ", "
            @match report.workload.durability.synced_before_ack {
                Some(true) => "synced (fdatasync) before the ack",
                Some(false) => "not synced before the ack",
                None => "unknown whether synced before the ack",
            }
            "; " (counted(report.provenance.machine.cores, "core")) ", kernel " (report.provenance.machine.kernel) "."
        }
    }
}

/// The table of the headline results, each compared with what the machine achieves without a broker.
pub fn headline_table(report: &Report) -> Html {
    html! {
        h2 { "Ratios to the baselines" }
        div class="wide" { table class="figures" {
            tr { th { "metric" } th class="number" { "value" } th class="number" { "ratio" } th class="against" { "baseline" } }
            @for HeadlineRow { phase, metric, ratio } in report.headline.rows() {
                @if let Some(phase) = phase { tr { th class="stretch" colspan="4" { (phase) } } }
                @let against = ratio.against();
                tr {
                    td class="inner" { @if let Some(metric) = &metric { (metric.trim_start()) } }
                    td class="number" { @if metric.is_some() { (number(ratio.value)) " " (ratio.shown_unit()) } }
                    td class="number" { @if let Some((factor, _)) = &against { (number(*factor)) } }
                    td class="soft" { @if let Some((_, against)) = against { (against) } }
                }
            }
        } }
        @for (name, drift) in [("disk", report.headline.disk_drift), ("loopback", report.headline.network_drift)] {
            @if let Some(drift) = drift {
                p class="soft" { "The " (name) " baseline changed by " (format!("{:+.0}", drift * 100.0)) " % during the run." }
            }
        }
    }
}

pub fn throughput(report: &Report) -> Html {
    let throughput = report.steps.iter().map(|step| {
        let consumed =
            |second: &Second| (second.consumed_mb_per_s > 0.0).then_some(second.consumed_mb_per_s);
        let lines = [
            over_time(step, Known::Offered, |second| second.offered_mb_per_s),
            over_time(step, Known::Acknowledged, |second| {
                Some(second.acked_mb_per_s)
            }),
            over_time(step, Known::Consumed, consumed),
            over_time(step, Known::Replayed, |second| second.replay_mb_per_s),
        ];
        second_by_second(&format!("Throughput at {}", step.rate), "MB/s", step, lines)
    });
    // Omit closed loops, whose latency hides queueing delay.
    let open = report.steps.iter().filter(|step| step.load == Loop::Open);
    let latency = open.map(|step| {
        let lines = [
            over_time(step, Known::ProduceP50, |second| second.p50_ms),
            over_time(step, Known::ProduceP99, |second| second.p99_ms),
            over_time(step, Known::ProduceMax, |second| second.max_ms),
        ];
        second_by_second(&format!("Latency at {}", step.rate), "ms", step, lines)
    });
    let charts = throughput.chain(latency);
    html! {
        @if !report.steps.is_empty() { h2 { "Timeline" } }
        div class="charts" { @for chart in charts { (chart) } }
        @if report.steps.iter().any(|step| !step.outages.is_empty()) {
            p class="soft" { "Shaded periods had errors or no acks." }
            (outages(report))
        }
        @if !report.reads.is_empty() {
            div class="wide" { table {
                tr { th { "read" } th class="number" { "MB/s" } th class="number" { "records" } th class="number" { "broker CPU-s/GB" } }
                @for read in &report.reads {
                    tr {
                        td { (read.kind.name()) @if !read.reached_end { " (did not reach the log end)" } }
                        td class="number" { (number(read.mb_per_s)) }
                        td class="number" { (read.records) }
                        td class="number" { @if let Some(cost) = read.cpu.broker_cpu_s_per_gb { (number(cost)) } }
                    }
                }
            } }
        }
    }
}

/// The chart of a run that only reads.
pub fn replay(report: &Report) -> Option<Html> {
    let replay = report.reads.iter().find_map(|read| read.replay.as_ref())?;
    let seconds = whole_seconds(&replay.timeline, |second| second.seconds).iter();
    let read = Line::new(
        Known::Replayed,
        seconds.map(|second| (second.at_s, second.mb_per_s)),
    );
    let axes = Axes {
        x: "seconds since the start, including warm-up",
        y: "MB/s",
        shaded: &[],
    };
    Some(charts::lines(
        &format!("Reading from {}", replay.from),
        axes,
        &[read],
    ))
}

/// Drops a partial last second, which would look like a drop in throughput.
fn whole_seconds<S>(timeline: &[S], length_s: impl Fn(&S) -> f64) -> &[S] {
    match timeline {
        [before @ .., last] if !before.is_empty() && length_s(last) < WHOLE_SECOND_MIN => before,
        all => all,
    }
}

fn over_time(step: &StepReport, series: Known, of: impl Fn(&Second) -> Option<f64>) -> Line {
    let seconds = whole_seconds(&step.timeline, |second| second.seconds).iter();
    Line::new(
        series,
        seconds.filter_map(|second| Some((second.at_s, of(second)?))),
    )
}

fn second_by_second(
    caption: &str,
    unit: &str,
    step: &StepReport,
    lines: impl IntoIterator<Item = Line>,
) -> Html {
    let axes = Axes {
        x: "seconds since the start, including warm-up",
        y: unit,
        shaded: &shaded(step),
    };
    let lines: Vec<Line> = lines
        .into_iter()
        .filter(|line| !line.points.is_empty())
        .collect();
    charts::lines(caption, axes, &lines)
}

fn shaded(step: &StepReport) -> Vec<Range<f64>> {
    let outages = step.outages.iter();
    outages
        .map(|outage| outage.start_s..outage.end_s())
        .collect()
}

/// The table of outages: periods with errors or without acks.
fn outages(report: &Report) -> Html {
    html! {
        div class="wide" { table {
            tr { th { "rate" } th class="number" { "start, s" } th class="number" { "duration, s" } th { "outage" } }
            @for step in &report.steps {
                @for outage in &step.outages {
                    tr {
                        td { (step.rate) }
                        td class="number" { (format!("{:.1}", outage.start_s)) }
                        td class="number" { (format!("{:.1}", outage.seconds)) }
                        td class="long" { (outage) }
                    }
                }
            }
        } }
    }
}

/// Renders the latency percentiles of the fixed-rate (open-loop) steps. Closed-loop steps are left out, because they hide queueing delay.
pub fn latency(report: &Report, histograms: &[RawHistogram]) -> Html {
    let open: Vec<(usize, &StepReport)> = report
        .steps
        .iter()
        .enumerate()
        .filter(|(_, step)| step.load == Loop::Open)
        .collect();
    if report.steps.is_empty() {
        return html! {};
    }
    if open.is_empty() {
        return html! {
            h2 { "Latency" }
            p class="soft" { "This run had no fixed rate. Closed-loop latency omits queueing time, so it is not shown." }
        };
    }
    let line = |index: usize, kind: &str, name: String| {
        let tag = RawHistogram::tag_of(index, kind);
        let raw = histograms.iter().find(|raw| raw.tag == tag)?;
        Some((name, curve(raw)))
    };
    // Each backlog stage gets its own curve, because one curve for the whole step would mix them.
    let curves: Vec<(String, Vec<(f64, f64)>)> = open
        .iter()
        .flat_map(|(index, step)| match &step.backlog {
            None => vec![line(*index, "publish", step.rate.to_string())],
            Some(backlog) => {
                let stages = backlog.stages.iter().map(|it| it.stage.name());
                stages
                    .map(|stage| {
                        let name = format!("{}, {stage}", step.rate);
                        line(*index, &format!("publish-{stage}"), name)
                    })
                    .collect()
            }
        })
        .flatten()
        .collect();
    let count = curves.len();
    let curves = curves.into_iter().enumerate();
    let curves: Vec<Line> = curves
        .map(|(index, (name, points))| Line::new(Series::ordered(name, index, count), points))
        .collect();
    html! {
        h2 { "Latency" }
        p class="soft" { "Measured from a record's intended send time to its ack, including any wait in the load generator." }
        div class="charts" {
            (charts::percentiles("Latency by percentile", &curves))
        }
    }
}

fn curve(raw: &RawHistogram) -> Vec<(f64, f64)> {
    // Stop at the highest quantile that the sample count can resolve. Higher quantiles would only repeat the maximum.
    let nines_max = (raw.histogram.inner().len().max(1) as f64)
        .log10()
        .min(CURVE_NINES_MAX);
    (0..=CURVE_POINTS)
        .map(|point| {
            let nines = nines_max * f64::from(point) / f64::from(CURVE_POINTS);
            let quantile = 1.0 - 10f64.powf(-nines);
            (quantile, raw.histogram.quantile_ms(quantile))
        })
        .collect()
}

pub fn baselines(report: &Report) -> Html {
    html! {
        @if report.baseline_before.is_some() { h2 { "Baselines of this machine" } }
        @for (when, baseline) in [("Before", &report.baseline_before), ("After", &report.baseline_after)] {
            @if let Some(baseline) = baseline {
                h3 { (when) " the load" }
                pre { (BaselineLines::of(baseline)) }
            }
        }
    }
}

/// The settings needed to repeat the run, and the text report.
pub fn settings(report: &Report) -> Html {
    let provenance = &report.provenance;
    let machine = &provenance.machine;
    let tool = &provenance.tool;
    let load = &report.workload;
    html! {
        h2 { "Settings" }
        div class="wide" { table {
            (row("corelog-perf", &format!("{} {}, {} build, opt-level {}, {} {}", tool.version, tool.commit, tool.profile, tool.opt_level, tool.target, tool.rustflags)))
            (row("machine", &format!("{}, {} cores, {:.1} GiB, kernel {}, congestion control {}", machine.cpu_model, machine.cores, machine.memory_bytes as f64 / f64::from(1 << 30), machine.kernel, machine.congestion_control)))
            @for storage in provenance.storage.iter().chain(&provenance.other_storage) {
                (row("storage", &format!("{} on {} ({}), device {}, scheduler {}", storage.file_system, storage.mount_point, storage.mount_options, storage.device, storage.scheduler)))
            }
            @for broker in &provenance.broker.machines {
                (row(&format!("machine of broker {}", broker.node_id), &format!("{}, {:.1} GiB, disk of {:.0} GB", counted(broker.cores, "core"), broker.memory_bytes as f64 / f64::from(1 << 30), broker.disk_bytes as f64 / 1e9)))
            }
            @if let Some(backend) = &provenance.broker.io_backend { (row("I/O backend", backend)) }
            @if let Some(process) = &provenance.broker.process {
                (row("cores of the broker process", &process.cores))
            }
            @for (name, value) in &load.producer_config { (row(name, shown_config(name, value))) }
            @for (name, value) in &load.topic_config { (row(&format!("topic: {name}"), value)) }
        } }
        @for (title, settings) in [("Broker configs", &provenance.broker.settings), ("Topic configs", &provenance.broker.topic_settings)] {
            @if let Some(settings) = settings { (details(title, settings)) }
        }
        details { summary { "The report as text" } pre { (text(report, Columns::OF_A_FILE)) } }
    }
}

pub fn commands(report: &Report) -> Html {
    let brokers = report.provenance.broker.process.iter();
    let lines = [&report.provenance.argv]
        .into_iter()
        .chain(brokers.map(|process| &process.argv));
    command_lines(lines.map(|argv| argv.join(" ")))
}

fn details(title: &str, settings: &Settings) -> Html {
    html! {
        details {
            summary { (title) }
            div class="wide" { table {
                @for (name, value) in settings { (row(name, value.as_deref().unwrap_or("not reported"))) }
            } }
        }
    }
}

fn row(name: &str, value: &str) -> Html {
    html! { tr { td class="soft" { (name) } td class="long" { (value) } } }
}
