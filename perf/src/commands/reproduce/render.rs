//! Renders the report as text and as an HTML page. Both open with the verdict and end with the command lines.

use maud::{Html, html};

use super::checks::{METRICS, Metric, Unit};
use super::full_load;
use super::plan::REFERENCE_BROKER_BYTES_PER_S;
use super::report::{BrokerLoads, Phase, ReproduceReport, Verdict, Window};
use super::section::{MISSED, Section};
use super::sections::{self, show};
use super::units::rate;
use crate::output::columns::{Column, Columns};
use crate::output::page;
use crate::output::page::bars::{Prediction, predicted_against_measured};

/// The message that the brokers' measured load matched the prediction. None unless that check ran and nothing failed.
fn success(report: &ReproduceReport) -> Option<String> {
    let cpu = if report.doubts.is_empty() {
        ", and so does its CPU use"
    } else {
        ""
    };
    let text = format!(
        "In the prediction check, the cluster kept up and lost no records. Every broker's byte rates match the prediction{cpu}."
    );
    (report.checks_prediction && report.failures.is_empty()).then_some(text)
}

fn lists(verdict: &Verdict) -> impl Iterator<Item = (&'static str, &Vec<String>)> {
    let lists = [
        ("Measured", &verdict.measured),
        ("Extrapolated", &verdict.extrapolated),
        ("Not measured", &verdict.not_measured),
    ];
    lists.into_iter().filter(|(_, items)| !items.is_empty())
}

fn all_sections(report: &ReproduceReport) -> impl Iterator<Item = Section<'_>> {
    let of_full_load = report.full_load.iter();
    let of_full_load = of_full_load.flat_map(full_load::sections::sections);
    let mut all: Vec<Section<'_>> = of_full_load.collect();
    all.extend(sections::sections(report));
    all.into_iter()
}

fn command_lines(report: &ReproduceReport) -> impl Iterator<Item = String> {
    let runs = report.full_load.iter().flat_map(|load| &load.runs);
    let lines = std::iter::once(&report.provenance.argv).chain(runs.map(|run| &run.argv));
    lines.map(|argv| argv.join(" "))
}

fn advice(verdict: &Verdict) -> Option<String> {
    let premise = format!("If a broker writes {}", rate(REFERENCE_BROKER_BYTES_PER_S));
    Some(verdict.brokers?.sentence(&premise))
}

fn answer(verdict: &Verdict, columns: Columns) -> String {
    let advice = advice(verdict).map_or_else(String::new, |advice| columns.fit(&advice));
    let summary = columns.fit(&verdict.summary);
    format!("{}\n{summary}{advice}", verdict.question)
}

fn findings(report: &ReproduceReport, columns: Columns) -> String {
    let success = success(report);
    let lines = success
        .iter()
        .chain(&report.failures)
        .chain(&report.not_run)
        .chain(&report.doubts);
    lines.map(|line| columns.fit(line)).collect()
}

pub fn text(report: &ReproduceReport, columns: Columns) -> String {
    let mut parts = vec![answer(&report.verdict, columns)];
    for (title, items) in lists(&report.verdict) {
        let items = items.iter().map(|item| columns.fit(&format!("- {item}")));
        parts.push(format!("{title}\n{}", items.collect::<String>()));
    }
    parts.push(findings(report, columns));
    for Section {
        title, text, rows, ..
    } in all_sections(report)
    {
        let mut layout = vec![Column::Number; rows[0].len()];
        layout[0] = Column::Name;
        parts.push(format!(
            "{title}\n{}{}",
            columns.fit(&text),
            columns.table(&layout, rows)
        ));
    }
    let lines = command_lines(report).map(|line| columns.fit(&line));
    parts.push(format!("Command lines\n{}", lines.collect::<String>()));
    parts.join("\n")
}

/// The text report, followed by a repeat of its verdict and findings, so that these stay visible in a terminal.
pub fn terminal_text(report: &ReproduceReport, columns: Columns) -> String {
    format!(
        "{}\n{}{}",
        text(report, columns),
        answer(&report.verdict, columns),
        findings(report, columns)
    )
}

pub fn page(report: &ReproduceReport) -> String {
    let body = html! {
        (page::answer(&report.verdict.summary))
        @for failure in &report.failures { p class="bad" { (failure) } }
        @if let Some(advice) = advice(&report.verdict) { p { (advice) } }
        (opening_chart(report))
        @for (title, items) in lists(&report.verdict) {
            h2 { (title) }
            ul { @for item in items { li { (item) } } }
        }
        @if let Some(text) = success(report) { p { (text) } }
        (page::remarks(&report.not_run))
        (page::remarks(&report.doubts))
        @for section in all_sections(report) {
            h2 { (section.title) }
            p { (section.text) }
            @if let Some(window) = section.window {
                div class="charts" { @for metric in METRICS.iter().filter(|metric| metric.is_charted) { (chart(metric, window)) } }
            }
            div class="wide" { table {
                tr { @for (column, cell) in section.rows[0].iter().enumerate() { th.number[column > 0] { (cell) } } }
                @for row in &section.rows[1..] {
                    tr { @for (column, cell) in row.iter().enumerate() { td.number[column > 0].bad[cell.ends_with(MISSED)] { (cell) } } }
                }
            } }
        }
        (page::command_lines(command_lines(report)))
    };
    page::page(report.verdict.question, &body)
}

/// A chart of the busiest broker's resource use in the full-load runs or, without those, in the prediction check.
fn opening_chart(report: &ReproduceReport) -> Html {
    if let Some(full_load) = &report.full_load {
        let rows = full_load.runs.iter().flat_map(|run| {
            let rates = [
                ("disk writes", run.broker.disk_writes),
                ("network in", run.broker.network_in),
                ("network out", run.broker.network_out),
            ];
            rates.map(|(name, measured)| Prediction {
                label: format!("{name}, {}", run.batches.name()),
                predicted: REFERENCE_BROKER_BYTES_PER_S,
                measured,
            })
        });
        let caption = "One broker: predicted for one of six at 1 GB/s, and measured";
        return predicted_against_measured(caption, &rows.collect::<Vec<_>>(), rate);
    }
    let Some(window) = report.windows.get(&Phase::AllRunning) else {
        return html! {};
    };
    let row = |metric: &Metric| {
        let highest = |loads: &BrokerLoads| loads.values().map(metric.read).fold(0.0, f64::max);
        Prediction {
            label: metric.name.to_owned(),
            predicted: highest(&window.predicted),
            measured: highest(&window.measured),
        }
    };
    let rates = METRICS
        .iter()
        .filter(|metric| metric.unit == Unit::BytesPerS);
    let caption = format!(
        "The busiest of {} brokers at {}",
        report.plan.brokers,
        rate(report.plan.bytes_per_s)
    );
    predicted_against_measured(&caption, &rates.map(row).collect::<Vec<_>>(), rate)
}

fn chart(metric: &Metric, window: &Window) -> Html {
    let brokers = window.predicted.keys().zip(metric.values(window));
    let rows = brokers.map(|(node, [predicted, measured])| Prediction {
        label: format!("broker {node}"),
        predicted,
        measured,
    });
    let rows: Vec<_> = rows.collect();
    predicted_against_measured(metric.name, &rows, |value| show(metric, value))
}
