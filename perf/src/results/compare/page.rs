//! Renders the comparison as an HTML page or as part of a page.

use maud::{Html, html};

use super::chart::ratios;
use super::comparison::{Cell, Comparison, Row};
use super::metric::Metric;
use super::sample::SPREAD_RUNS_MIN;
use super::table::letter;
use super::verdict::Verdict;
use crate::output::page;
use crate::results::report::{number, promise};

pub fn page(comparison: &Comparison) -> String {
    let body = html! {
        (page::answer(&comparison.answer()))
        @for (series, side) in comparison.series().iter().zip(&comparison.sides) {
            @if series.name != side.name { p class="soft" { (series.name) " is " (side.name) "." } }
        }
        @if comparison.sides.iter().any(|side| side.runs < SPREAD_RUNS_MIN) {
            p class="soft" { "With fewer than " (SPREAD_RUNS_MIN) " runs of each side, a difference may be noise." }
        }
        @if !comparison.differing.is_empty() { p class="remark" { "The conditions of the runs differ: see below." } }
        (comparison.chart())
        h2 { "Runs" }
        (sides(comparison))
        (other_charts(comparison))
        h2 { "Ratios" }
        (ratio_tables(comparison))
    };
    page::page("Comparison", &body)
}

/// Draws the p50 and p99.9 latency curves. `Comparison::chart` draws the p99 curve.
pub fn other_charts(comparison: &Comparison) -> Html {
    let charts = [Metric::P50, Metric::P999].map(|metric| comparison.latency_chart(metric));
    html! { div class="charts" { @for chart in charts.into_iter().flatten() { (chart) } } }
}

/// Describes each side of the comparison, with the caveats: steady-state checks, excluded runs and test conditions that differ.
pub fn sides(comparison: &Comparison) -> Html {
    html! {
        @for (number, side) in comparison.sides.iter().enumerate() {
            p { b { (letter(number)) ": " (side.name) } ", "
                @match side.runs { 0 => "no valid run",
                    1 => "one run", runs => { (runs) " runs: median (minimum and maximum)" } }
            }
            @if !side.io_backends.is_empty() { p class="soft" { "I/O backend: " (side.io_backends.join(", ")) } }
            @if let Some(is_synced) = side.synced_before_ack { p class="soft" { "It " (promise(is_synced)) "." } }
            @for checks in &side.checks {
                p class=(if checks.fell_behind() { "bad" } else { "soft" }) { (checks.in_words()) }
            }
            @for lagged in &side.lagged { p class="soft" { "Upper bound: " (lagged) } }
            @for left_out in &side.left_out { p class="bad" { "Excluded: " (left_out) } }
        }
        @for differing in &comparison.differing { p class="soft" { "Conditions differ: " (differing) } }
    }
}

/// Every metric with its ratio to the first side, as a table and as bars.
pub fn ratio_tables(comparison: &Comparison) -> Html {
    html! {
        div class="wide" { table class="compared" {
            tr {
                th { "metric" }
                @for side in 0..comparison.sides.len() {
                    th class="number" { (letter(side)) }
                    @if side > 0 { th { (letter(side)) "/A" } }
                }
            }
            @for step in comparison.rows.chunk_by(|one, other| one.phase == other.phase) {
                tr { td class="step" colspan=(2 * comparison.sides.len()) { (step[0].phase) } }
                @for row in step { (table_row(row)) }
            }
        } }
        @for side in 1..comparison.sides.len() {
            @if let Some(svg) = ratios(comparison, side) {
                figure {
                    h3 { (letter(side)) " relative to A (green is better, red is worse, grey is inconclusive)" }
                    (Html::from_already_escaped(svg))
                }
            }
        }
    }
}

fn table_row(row: &Row) -> Html {
    html! {
        tr {
            (metric_cell(row))
            @for (side, cell) in row.cells.iter().enumerate() {
                td class="number" { @if let Some(cell) = cell { (value(cell)) } @else { "-" } }
                @if side > 0 { (ratio_cell(cell.as_ref())) }
            }
        }
    }
}

pub fn metric_cell(row: &Row) -> Html {
    html! { td { (row.metric) " " small { (row.unit) } } }
}

/// The ratio to the first side, and the verdict.
pub fn ratio_cell(cell: Option<&Cell>) -> Html {
    html! {
        td {
            @if let Some(difference) = cell.and_then(|cell| cell.against_first) {
                b { (difference.shown_ratio()) } " "
                small class=[(difference.verdict == Verdict::Worse).then_some("bad")] { (difference.in_words()) }
            }
        }
    }
}

fn value(cell: &Cell) -> Html {
    html! {
        (number(cell.median))
        @if cell.values.len() > 1 { " " small { "(" (number(cell.min)) "\u{2013}" (number(cell.max)) ")" } }
    }
}
