//! A comparison: its sides with their caveats, and every metric with its ratio to the first side.

mod answer;

use crate::analysis::compare::sample::SPREAD_RUNS_MIN;
use crate::document::charts::Chart;
use crate::document::columns::Column;
use crate::document::ratios::{Ratio, RatioBar, ratios};
use crate::document::{Document, Table, View};
use crate::model::comparison::{Cell, Comparison, Verdict};
use crate::model::metric::Metric;
use crate::model::run::promise;
use crate::notation::number;

impl View for Comparison {
    fn title(&self) -> String {
        "Comparison".to_owned()
    }

    fn lay_out(&self, out: &mut Document) {
        out.on_page(|out| {
            out.answer(self.answer());
            if self.sides.iter().any(|side| side.runs < SPREAD_RUNS_MIN) {
                out.note(format!("With fewer than {SPREAD_RUNS_MIN} runs of each side, a difference may be noise."));
            }
            if !self.differing.is_empty() {
                out.remark("The conditions of the runs differ: see below.");
            }
            out.chart(|| self.chart());
            out.heading("Runs");
        });
        self.write_results(out);
    }
}

impl Comparison {
    /// All but the answer and its chart.
    pub fn write_results(&self, out: &mut Document) {
        self.write_sides(out);
        out.blank();
        let first = [Column::Name, Column::Name, Column::Range];
        let others = self
            .sides
            .iter()
            .skip(1)
            .flat_map(|_| [Column::Range, Column::Number, Column::Prose]);
        let table = Table::new(&Vec::from_iter(first.into_iter().chain(others)));
        let mut rows = rows(self);
        let is_worse = |cell: &str| cell.starts_with(Verdict::Worse.in_words());
        out.table(table.head(rows.remove(0)).rows(rows).marking(is_worse));
        for metric in [Metric::P50, Metric::P999] {
            out.chart(|| self.latency_chart(metric));
        }
        for side in 1..self.sides.len() {
            out.chart(|| self.ratio_chart(side));
        }
    }

    /// Each side with its steady-state checks, and the runs and conditions that put it in doubt.
    pub fn write_sides(&self, out: &mut Document) {
        for (number, side) in self.sides.iter().enumerate() {
            let runs = match side.runs {
                0 => "no valid run".to_owned(),
                1 => "one run".to_owned(),
                count => format!("median of {count} runs, with minimum and maximum"),
            };
            out.line(format!("{}: {} ({runs})", letter(number), side.name));
            if !side.io_backends.is_empty() {
                out.note(format!("  I/O backend: {}", side.io_backends.join(", ")));
            }
            if let Some(is_synced) = side.synced_before_ack {
                out.note(format!("  {}", promise(is_synced)));
            }
            for checks in &side.checks {
                let line = format!("  {}", checks.in_words());
                if checks.fell_behind() {
                    out.bad(line);
                } else {
                    out.note(line);
                }
            }
        }
        for left_out in self.sides.iter().flat_map(|side| &side.left_out) {
            out.bad(format!("excluded: {left_out}"));
        }
        for lagged in self.sides.iter().flat_map(|side| &side.lagged) {
            out.note(format!("upper bound: {lagged}"));
        }
        for differing in &self.differing {
            out.note(format!("conditions differ: {differing}"));
        }
    }

    /// One side's ratios to the first side. None if no metric is comparable.
    fn ratio_chart(&self, side: usize) -> Option<Chart> {
        let (mut bars, mut step) = (Vec::new(), None);
        for row in &self.rows {
            let Some(difference) = row.cells[side].as_ref().and_then(|cell| cell.against_first)
            else {
                continue;
            };
            if step.replace(&row.phase) != Some(&row.phase) {
                bars.push(RatioBar {
                    name: row.phase.clone(),
                    ratio: None,
                });
            }
            let is_conclusive = matches!(difference.verdict, Verdict::Better | Verdict::Worse);
            let ratio = Ratio {
                value: difference.ratio,
                shown: difference.shown_ratio(),
                is_better: is_conclusive.then_some(difference.verdict == Verdict::Better),
            };
            bars.push(RatioBar {
                name: row.metric.to_string(),
                ratio: Some(ratio),
            });
        }
        let caption = format!(
            "{} relative to A (green is better, red is worse, grey is inconclusive)",
            letter(side)
        );
        ratios(&caption, &bars)
    }
}

/// Each step or read gets a heading, then a row per metric: the first side's value, and each other side's value, ratio and verdict.
fn rows(comparison: &Comparison) -> Vec<Vec<String>> {
    let mut head = vec![String::new(), "unit".to_owned(), letter(0)];
    for side in 1..comparison.sides.len() {
        head.extend([letter(side), format!("{}/A", letter(side)), String::new()]);
    }
    let mut rows = vec![head];
    let mut last = None;
    for row in &comparison.rows {
        if last.replace(&row.phase) != Some(&row.phase) {
            rows.push(vec![row.phase.clone()]);
        }
        let mut line = vec![format!("  {}", row.metric), row.unit.clone()];
        for (side, cell) in row.cells.iter().enumerate() {
            line.push(value(cell));
            if side > 0 {
                line.extend(against_first(cell));
            }
        }
        rows.push(line);
    }
    rows
}

fn value(cell: &Option<Cell>) -> String {
    match cell {
        None => "-".to_owned(),
        Some(cell) if cell.values.len() == 1 => number(cell.median),
        Some(cell) => format!(
            "{} ({}-{})",
            number(cell.median),
            number(cell.min),
            number(cell.max)
        ),
    }
}

/// The two table cells that compare a value with the first side: the ratio and the verdict.
fn against_first(cell: &Option<Cell>) -> [String; 2] {
    match cell.as_ref().and_then(|cell| cell.against_first) {
        None => Default::default(),
        Some(difference) => [difference.shown_ratio(), difference.in_words()],
    }
}

/// Labels the sides A, B, C and so on, and with numbers after Z.
pub fn letter(side: usize) -> String {
    match u8::try_from(side).ok().filter(|side| *side < 26) {
        Some(side) => char::from(b'A' + side).to_string(),
        None => side.to_string(),
    }
}
