//! The report as text and as a page.

use maud::{Markup, html};

use super::report::{ReproduceReport, Window};
use super::sections::{MISSED, Section, sections, setting, show};
use super::verdict::{METRICS, Metric};
use crate::output::columns::{Column, Columns};
use crate::output::page::{self, charts};

const TITLE: &str = "The reference estimate, predicted and measured";

/// In pixels of a chart.
const LABEL_WIDTH: usize = 80;
const BAR_WIDTH_MAX: f64 = 300.0;
const BAR_HEIGHT: usize = 15;
const BROKER_HEIGHT: usize = 2 * BAR_HEIGHT + 8;

/// Said only if there are no failures.
fn success(report: &ReproduceReport) -> Option<String> {
    let cpu = if report.doubts.is_empty() {
        ", and so does its CPU use"
    } else {
        ""
    };
    let text = format!(
        "The cluster kept up and lost no records. Every broker's byte rates match the prediction{cpu}."
    );
    report.failures.is_empty().then_some(text)
}

fn verdicts(report: &ReproduceReport, columns: Columns) -> String {
    let success = success(report);
    let lines = success
        .iter()
        .chain(&report.failures)
        .chain(&report.not_run)
        .chain(&report.doubts);
    lines.map(|line| columns.fit(line)).collect()
}

pub fn text(report: &ReproduceReport, columns: Columns) -> String {
    let mut parts = vec![
        format!("{TITLE}\n"),
        verdicts(report, columns),
        columns.fit(&setting(report)),
    ];
    for Section {
        title, text, rows, ..
    } in sections(report)
    {
        let mut layout = vec![Column::Figure; rows[0].len()];
        layout[0] = Column::Name;
        parts.push(format!(
            "{title}\n{}{}",
            columns.fit(&text),
            columns.table(&layout, rows)
        ));
    }
    parts.join("\n")
}

/// Repeats the verdicts at the end, where a terminal still shows them.
pub fn terminal_text(report: &ReproduceReport, columns: Columns) -> String {
    format!("{}\n{}", text(report, columns), verdicts(report, columns))
}

pub fn page(report: &ReproduceReport) -> String {
    let body = html! {
        @if let Some(text) = success(report) { p { b { (text) } } }
        @for failure in &report.failures { p class="bad" { (failure) } }
        (page::remarks(&report.not_run))
        (page::remarks(&report.doubts))
        p class="soft" { (setting(report)) }
        @for section in sections(report) {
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
    };
    page::page(TITLE, &body)
}

/// Two horizontal bars for each broker, predicted above measured, on an axis that starts at zero.
fn chart(metric: &Metric, window: &Window) -> Markup {
    let values = metric.values(window);
    let longest = values
        .iter()
        .flatten()
        .copied()
        .fold(f64::MIN_POSITIVE, f64::max);
    let height = values.len() * BROKER_HEIGHT;
    let svg = html! {
        svg width="480" height=(height) viewBox=(format!("0 0 480 {height}")) font-size="13" {
            @for (row, (node, pair)) in window.predicted.keys().zip(&values).enumerate() {
                text y=(row * BROKER_HEIGHT + BAR_HEIGHT + 4) { "broker " (node) }
                @for (side, value) in pair.iter().enumerate() {
                    @let (top, colour) = (row * BROKER_HEIGHT + side * BAR_HEIGHT, charts::COLOURS[side]);
                    @let width = (BAR_WIDTH_MAX * value / longest) as usize;
                    rect x=(LABEL_WIDTH) y=(top) width=(width) height=(BAR_HEIGHT - 1) fill=(format!("rgb({}, {}, {})", colour.0, colour.1, colour.2)) {}
                    text x=(LABEL_WIDTH + width + 4) y=(top + BAR_HEIGHT - 3) { (show(metric, *value)) }
                }
            }
        }
    };
    charts::figure(metric.name, &svg.into_string(), &["predicted", "measured"])
}
