//! Lays out a sweep's table, with the same cells for the terminal and for the page.

use maud::{Html, html};

use super::table::{COLUMNS, Outcome, SweepRow, SweepTable};
use crate::output::columns::{Column, Columns};
use crate::results::compare::Metric;
use crate::results::report::number;

const LAGGED_MARK: &str = "*";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Full,
    /// No ranges and no end-to-end latency, so that the ratios of `versus` fit a terminal.
    Narrow,
}

/// The rows of one step.
struct Section {
    heading: Option<String>,
    rows: Vec<Vec<String>>,
}

struct Layout {
    columns: Vec<(String, Column)>,
    sections: Vec<Section>,
}

impl SweepTable {
    pub fn title(&self) -> String {
        format!("Sweep of {}", self.names.join(" and "))
    }

    pub fn text(&self, columns: Columns) -> String {
        let layout = self.layout(if self.has_clusters() {
            Detail::Narrow
        } else {
            Detail::Full
        });
        let (head, kinds): (Vec<String>, Vec<Column>) = layout.columns.into_iter().unzip();
        let body = layout.sections.into_iter().flat_map(|section| {
            let heading = section.heading.map(|heading| vec![heading]);
            heading.into_iter().chain(section.rows)
        });
        let table = columns.table(&kinds, [head].into_iter().chain(body));
        let parts = [
            columns.fit(&self.answer()),
            table.to_string(),
            self.text_chart(columns),
            columns.fit(&self.notes().join("\n")),
        ];
        Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("\n")
    }

    pub fn html_table(&self) -> Html {
        let Layout { columns, sections } = self.layout(Detail::Full);
        let class =
            |kind: &Column| matches!(kind, Column::Number | Column::Range).then_some("number");
        html! {
            div class="wide" { table class="compared" {
                tr { @for (name, kind) in &columns { th class=[class(kind)] { (name) } } }
                @for section in &sections {
                    @if let Some(heading) = &section.heading {
                        tr { td class="step" colspan=(columns.len()) { (heading) } }
                    }
                    @for row in &section.rows {
                        tr { @for (cell, (_, kind)) in row.iter().zip(&columns) { td class=[class(kind)] { (cell) } } }
                    }
                }
            } }
            @for note in self.notes() { p class="soft" { (note) } }
        }
    }

    fn has(&self, metric: Metric) -> bool {
        self.rows
            .iter()
            .any(|row| row.results.contains_key(&metric))
    }

    fn has_clusters(&self) -> bool {
        self.rows.iter().any(|row| row.cluster.is_some())
    }

    fn layout(&self, detail: Detail) -> Layout {
        let mut metrics = COLUMNS.to_vec();
        metrics.retain(|(metric, _)| {
            self.has(*metric) && (detail == Detail::Full || *metric != Metric::EndToEndP99)
        });
        let has_clusters = self.has_clusters();
        let names = self.names.iter().map(String::as_str);
        let names = names.chain(has_clusters.then_some("cluster"));
        let columns = names
            .map(|name| (name, Column::Name))
            .chain(metrics.iter().map(|(_, heading)| (*heading, Column::Range)))
            .chain([(if has_clusters { "ratio" } else { "" }, Column::Prose)]);
        let cells = |row: &SweepRow| {
            let values = metrics
                .iter()
                .map(|(metric, _)| value(row, *metric, detail));
            let names = row.values.iter().chain(&row.cluster).cloned();
            names.chain(values).chain([remark(row)]).collect()
        };
        let is_same_step = |one: &SweepRow, other: &SweepRow| {
            (&one.workload, one.step) == (&other.workload, other.step)
        };
        let sections = self.rows.chunk_by(is_same_step).map(|rows| Section {
            heading: heading(rows),
            rows: rows.iter().map(cells).collect(),
        });
        Layout {
            columns: columns
                .map(|(name, kind)| (name.to_owned(), kind))
                .collect(),
            sections: sections.collect(),
        }
    }

    fn notes(&self) -> Vec<String> {
        let reasons = self.rows.iter().filter_map(|row| {
            let (rate, why) = row.rate().zip(row.why_not_sustainable.as_ref())?;
            Some(format!("{} at {rate}: {why}.", row.label()))
        });
        let cells = || self.rows.iter().flat_map(|row| row.results.values());
        let lagged =
            format!("{LAGGED_MARK} An upper bound: it includes the lag of the load generator.");
        let lacks_latency = |row: &SweepRow| {
            let is_paced = row.outcome == Outcome::Measured && row.main_metric() == Metric::P99;
            is_paced && !row.results.contains_key(&Metric::P99)
        };
        let advice = [
            (
                self.has_clusters(),
                "The ratio is B divided by A: of p99 at a fixed rate, and otherwise of MB/s.",
            ),
            (cells().any(|cell| cell.caveats.is_lagged), lagged.as_str()),
            (
                self.rows.iter().any(lacks_latency),
                "A latency is missing if the load generator lagged; --keep-lagged shows it as an upper bound.",
            ),
            (
                self.has(Metric::Throughput)
                    && self
                        .rows
                        .iter()
                        .filter_map(SweepRow::rate)
                        .all(|rate| rate == "max"),
                "Latency needs a fixed rate, as in --rate max,50%.",
            ),
            (
                cells().map(|cell| cell.values.len()).max() == Some(1),
                "Each point ran once, so a difference may be noise; --runs 3 shows the spread.",
            ),
        ];
        let advice = advice.into_iter().filter(|(applies, _)| *applies);
        reasons
            .chain(advice.map(|(_, text)| text.to_owned()))
            .collect()
    }
}

/// Names the workload, and the rate unless the points differ in it.
fn heading(rows: &[SweepRow]) -> Option<String> {
    let mut phases = Vec::from_iter(rows.iter().filter_map(|row| row.phase.as_deref()));
    phases.dedup();
    let phase = match phases[..] {
        [only] => only.replace("produce, ", "at "),
        _ => String::new(),
    };
    let heading = format!("{} {phase}", rows[0].workload).trim().to_owned();
    (!heading.is_empty()).then_some(heading)
}

/// A median. Only the step's main metric shows its range, so that the table fits a terminal.
fn value(row: &SweepRow, metric: Metric, detail: Detail) -> String {
    let Some(cell) = row.results.get(&metric) else {
        return "-".to_owned();
    };
    let mut text = number(cell.median);
    if cell.caveats.is_lagged {
        text += LAGGED_MARK;
    }
    if detail == Detail::Full && metric == row.main_metric() && cell.values.len() > 1 {
        text += &format!(" ({}-{})", number(cell.min), number(cell.max));
    }
    text
}

fn remark(row: &SweepRow) -> String {
    let state = match row.outcome {
        Outcome::Measured if row.sustainable == Some(false) => Some("NOT SUSTAINABLE"),
        Outcome::Measured => None,
        Outcome::NoResult => Some("no result"),
        Outcome::Failed => Some("FAILED"),
        Outcome::Interrupted => Some("interrupted"),
        Outcome::NotRun => Some("not run"),
    };
    let metric = row.main_metric();
    let difference = row.results.get(&metric).and_then(|cell| cell.against_first);
    let ratio = difference.map(|difference| {
        let (ratio, verdict) = (difference.shown_ratio(), difference.verdict.in_words());
        format!("{ratio} {verdict}")
    });
    Vec::from_iter(state.map(str::to_owned).into_iter().chain(ratio)).join("; ")
}
