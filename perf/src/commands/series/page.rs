//! The series as a page: what came of all cases first, then each with its runs.

use maud::{Markup, html};

use super::SeriesReport;
use super::case::override_note;
use super::report::CaseReport;
use crate::output::page::charts::{Axes, Line, lines};
use crate::output::page::page;
use crate::output::plural::counted;
use crate::results::compare::{Cell, Metric, metric_cell, ratio_cell, section};
use crate::results::report::number;

/// Fewer points make no curve.
const CURVE_POINTS_MIN: usize = 3;

/// What the overview shows of each stretch.
const OVERVIEW: [Metric; 8] = [
    Metric::Throughput,
    Metric::Consumed,
    Metric::Fetch,
    Metric::BrokerCpu,
    Metric::P50,
    Metric::P99,
    Metric::P999,
    Metric::DiskWrite,
];

pub fn html(report: &SeriesReport) -> String {
    let heading = match &report.cases[..] {
        [only] => only.name.clone(),
        cases => {
            let contenders = cases.iter().take(1).flat_map(|case| &case.contenders);
            let names: Vec<&str> = contenders.map(|it| it.name.as_str()).collect();
            format!("{}: {} cases", names.join(" and "), cases.len())
        }
    };
    let body = html! {
        @if !report.complete { p class="bad" { "Partial: the series was interrupted." } }
        @for warning in report.warnings() { p class="bad" { (warning) } }
        @for note in &report.notes { p { (note) } }
        @for case in &report.cases {
            @for failure in &case.failures { p class="bad" { (case.name) ": " (failure) } }
        }
        p class="soft" {
            (counted(report.runs, "run")) " per case and cluster; " (counted(report.machine.cores, "core")) ", kernel "
            (report.machine.kernel) ". "
            code { (report.argv.join(" ")) }
        }
        @if report.cases.len() > 1 { (overview(report)) }
        @for (index, case) in report.cases.iter().enumerate() { (case_section(index, case)) }
    };
    page(&heading, &body)
}

/// Each cluster's median and their ratio. Cases and steps are heading rows, so that the numbers fit on a phone.
fn overview(report: &SeriesReport) -> Markup {
    let contenders = report
        .cases
        .first()
        .map_or(&[][..], |case| &case.contenders);
    let width = contenders.len() + 2;
    html! {
        h2 { "Overview" }
        @if let [first, .., last] = contenders {
            p class="soft" { "Medians. The ratio is " (last.name) " divided by " (first.name) "." }
        }
        div class="wide" { table class="compared" {
            @for (number, case) in report.cases.iter().enumerate() {
                tr class="case" {
                    th { a href={ "#" (anchor(number)) } { (case.name) } }
                    @for contender in &case.contenders { th class="number" { (contender.name) } }
                    th { "ratio" }
                }
                @for step in case.comparison.rows.chunk_by(|one, other| one.stretch == other.stretch) {
                    tr { td class="step" colspan=(width) { (step[0].stretch) } }
                    @for row in step.iter().filter(|row| OVERVIEW.contains(&row.metric)) {
                        tr {
                            (metric_cell(row))
                            @for cell in &row.cells { td class="number" { (median(cell)) } }
                            (ratio_cell(row.cells.last().and_then(Option::as_ref)))
                        }
                    }
                }
            }
        } }
    }
}

fn anchor(case_index: usize) -> String {
    format!("case-{}", case_index + 1)
}

fn median(cell: &Option<Cell>) -> String {
    cell.as_ref()
        .map_or_else(|| "-".to_owned(), |cell| number(cell.median))
}

/// `scripts/pack-results` replaces the links to the runs when it archives them.
fn case_section(index: usize, case: &CaseReport) -> Markup {
    html! {
        h2 id=(anchor(index)) { (case.name) }
        @if !case.what.is_empty() { p { (case.what) } }
        p { code { "corelog-perf run " (case.run.join(" ")) } }
        @if let Some(note) = override_note(&case.overridden) { p { (note) } }
        @for contender in &case.contenders {
            p class="soft" {
                (contender.name)
                @if let Some(bootstrap) = &contender.bootstrap { ", " (bootstrap) }
                ":"
                @for (number, run) in contender.reports.iter().enumerate() {
                    " " a href=(run.join("report.html").display()) { "run " (number + 1) }
                }
            }
            @if let Some(warm_up) = &contender.warm_up {
                p class=(if warm_up.is_unsteady() { "bad" } else { "soft" }) { (contender.name) ": " (warm_up) }
            }
        }
        div class="charts" {
            (latency_against_load(case, Metric::P50))
            (latency_against_load(case, Metric::P99))
            (latency_against_load(case, Metric::P999))
        }
        (section(&case.comparison))
    }
}

/// One line for each cluster, of the medians.
fn latency_against_load(case: &CaseReport, metric: Metric) -> Markup {
    let rows = &case.comparison.rows;
    let curve = |side: usize| {
        let mut points: Vec<(f64, f64)> = rows
            .iter()
            .filter(|row| row.metric == metric)
            .filter_map(|row| {
                let load = rows
                    .iter()
                    .find(|it| it.metric == Metric::Throughput && it.stretch == row.stretch)?;
                let load = load.cells[side].as_ref()?.median;
                Some((load, row.cells[side].as_ref()?.median))
            })
            .collect();
        points.sort_by(|one, other| one.0.total_cmp(&other.0));
        points
    };
    let curves: Vec<Line> = case
        .contenders
        .iter()
        .enumerate()
        .map(|(side, contender)| Line {
            name: contender.name.clone(),
            points: curve(side),
        })
        .collect();
    if curves
        .iter()
        .all(|line| line.points.len() < CURVE_POINTS_MIN)
    {
        return html! {};
    }
    let axes = Axes {
        x: "acknowledged MB/s",
        y: "ms",
        shaded: &[],
    };
    lines(&format!("{metric} latency by throughput"), axes, &curves)
}
