//! The HTML report of a series of runs: a summary of all cases (workloads), then each case with its runs, then ratios and command lines.

use maud::{Html, html};

use super::SeriesReport;
use super::case::override_note;
use super::report::CaseReport;
use crate::output::page::bars::{Group, Scale, bars};
use crate::output::page::{answer, command_lines, page};
use crate::output::plural::counted;
use crate::results::compare::{
    Cell, Metric, headline, metric_cell, other_charts, ratio_cell, ratio_tables, sides,
};
use crate::results::report::number;

const STEP_AT_MAX: &str = "produce, max";

/// The metrics that the overview table shows for each load step or read benchmark.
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
    let (heading, sentence, chart) = match (&report.sweep, &report.cases[..]) {
        (Some(table), _) => (table.title(), table.answer(), table.html_chart()),
        (None, [only]) => (
            only.name.clone(),
            only.comparison.answer(),
            only.comparison.chart(),
        ),
        (None, cases) => {
            let contenders = cases.iter().take(1).flat_map(|case| &case.contenders);
            let names: Vec<&str> = contenders.map(|side| side.name.as_str()).collect();
            let heading = format!("{}: {} cases", names.join(" and "), cases.len());
            (heading, answer_of_all(cases), throughput_chart(cases))
        }
    };
    let runs = report
        .cases
        .iter()
        .map(|case| format!("# {}\n{}", case.name, case.command_line()));
    let body = html! {
        (answer(&sentence))
        @if !report.complete { p class="bad" { "Partial: the series was interrupted." } }
        @for warning in report.warnings() { p class="bad" { (warning) } }
        @for case in &report.cases {
            @for failure in &case.failures { p class="bad" { (case.name) ": " (failure) } }
        }
        (chart)
        @for note in &report.notes { p { (note) } }
        p class="soft" {
            (counted(report.runs, "run")) " per case and cluster; " (counted(report.machine.cores, "core")) ", kernel "
            (report.machine.kernel) "."
        }
        @if let Some(table) = &report.sweep {
            h2 { "All points" }
            (table.html_table())
            @for (index, case) in report.cases.iter().enumerate() { (case_section(index, case, html! {})) }
        } @else {
            (all_cases(report))
        }
        (command_lines([report.argv.join(" ")].into_iter().chain(runs)))
    };
    page(&heading, &body)
}

fn all_cases(report: &SeriesReport) -> Html {
    let has_cases = report.cases.len() > 1;
    let charts = |case: &CaseReport| {
        html! {
            @if has_cases {
                p { b { (case.comparison.answer()) } }
                (case.comparison.chart())
            }
            (other_charts(&case.comparison))
        }
    };
    html! {
        @for (index, case) in report.cases.iter().enumerate() { (case_section(index, case, charts(case))) }
        @if has_cases { (overview(report)) }
        @for case in &report.cases {
            h2 { "All results of " (case.name) }
            (ratio_tables(&case.comparison))
        }
    }
}

fn answer_of_all(cases: &[CaseReport]) -> String {
    let named: Vec<_> = cases
        .iter()
        .map(|case| (case.name.as_str(), &case.comparison))
        .collect();
    let count = counted(cases.len(), "case");
    let contenders = cases.first().map_or(&[][..], |case| &case.contenders);
    if let [first, .., last] = contenders
        && let Some(text) = headline(&named, contenders.len() - 1, [&first.name, &last.name])
    {
        return text;
    }
    let rows = cases
        .iter()
        .filter_map(|case| case.comparison.main_row(Metric::Throughput));
    let rates = rows.flat_map(|row| row.cells.iter().flatten().map(|cell| cell.median));
    match (rates.clone().reduce(f64::min), rates.reduce(f64::max)) {
        (Some(lowest), Some(highest)) => {
            format!("{} to {} MB/s in {count}.", number(lowest), number(highest))
        }
        _ => "No throughput was measured.".to_owned(),
    }
}

/// Draws each case's throughput as bars. Cases are different loads, so a line through them would mean nothing.
/// A fixed rate shows no limit, so such cases are left out. If all have one, the chart shows CPU.
fn throughput_chart(cases: &[CaseReport]) -> Html {
    let highest = cases.iter().filter_map(|case| {
        let is_search = case
            .run
            .iter()
            .any(|word| word.trim_start_matches("--rate=").starts_with("search"));
        let mut rows = case.comparison.rows.iter();
        let row = rows.find(|row| {
            row.metric == Metric::Throughput && (is_search || row.phase == STEP_AT_MAX)
        })?;
        Some(case.comparison.group(case.name.clone(), row))
    });
    let groups: Vec<Group> = highest.collect();
    if !groups.is_empty() {
        return bars("Highest throughput of each case", &groups, Scale::Shared);
    }
    let chart_of = |(metric, caption)| {
        let group = |case: &CaseReport| {
            Some(
                case.comparison
                    .group(case.name.clone(), case.comparison.main_row(metric)?),
            )
        };
        let groups: Vec<Group> = cases.iter().filter_map(group).collect();
        (!groups.is_empty()).then(|| bars(caption, &groups, Scale::PerGroup))
    };
    let others = [
        (Metric::BrokerCpu, "Broker CPU at each case's rate"),
        (Metric::P99, "p99 latency at each case's rate"),
    ];
    others.into_iter().find_map(chart_of).unwrap_or_default()
}

/// Renders the table of each cluster's medians and their ratio. Cases and load steps are heading rows, so that the numbers fit on a phone.
fn overview(report: &SeriesReport) -> Html {
    let contenders = report
        .cases
        .first()
        .map_or(&[][..], |case| &case.contenders);
    let width = contenders.len() + 2;
    html! {
        h2 { "Ratios of all cases" }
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
                @for step in case.comparison.rows.chunk_by(|one, other| one.phase == other.phase) {
                    tr { td class="step" colspan=(width) { (step[0].phase) } }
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

/// Renders one case, with links to the reports of its runs. `scripts/pack-results` replaces these links when it archives the runs.
fn case_section(index: usize, case: &CaseReport, charts: Html) -> Html {
    html! {
        h2 id=(anchor(index)) { (case.name) }
        @if !case.what.is_empty() { p { (case.what) } }
        (charts)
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
        (sides(&case.comparison))
    }
}
