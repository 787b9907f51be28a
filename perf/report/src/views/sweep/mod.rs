//! A sweep's table, its chart and its notes.

mod chart;

use crate::document::columns::Column;
use crate::document::{Document, Table};
use crate::model::metric::Metric;
use crate::model::sweep::{COLUMNS, Outcome, SweepRow, SweepTable};
use crate::notation::number;

const LAGGED_MARK: &str = "*";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Full,
    /// No ranges and no end-to-end latency, so that the ratios of `versus` fit a terminal.
    Narrow,
}

impl SweepTable {
    pub fn title(&self) -> String {
        format!("Sweep of {}", self.names.join(" and "))
    }

    /// The answer and its chart, with which a page opens.
    pub fn write_opening(&self, out: &mut Document) {
        out.answer(self.answer());
        out.chart(|| self.page_chart());
    }

    pub fn write_results(&self, out: &mut Document) {
        out.page_heading("All points");
        out.blank();
        out.on_page(|out| out.table(self.table(Detail::Full)));
        out.in_text(|out| {
            out.table(self.table(if self.has_clusters() {
                Detail::Narrow
            } else {
                Detail::Full
            }));
            self.write_text_chart(out);
        });
        let notes = self.notes();
        if !notes.is_empty() {
            out.blank();
            out.note(notes.join("\n"));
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

    fn table(&self, detail: Detail) -> Table {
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
        let rows = self.rows.chunk_by(is_same_step).flat_map(|rows| {
            heading(rows)
                .map(|heading| vec![heading])
                .into_iter()
                .chain(rows.iter().map(cells))
        });
        let (head, kinds): (Vec<&str>, Vec<Column>) = columns.unzip();
        Table::new(&kinds).head(head).rows(rows)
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
