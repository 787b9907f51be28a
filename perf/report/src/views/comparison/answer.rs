//! The one-sentence conclusion of a comparison, and the chart that shows it.

use super::letter;
use crate::analysis::compare::headline::{headline, not_sustained};
use crate::document::bars::{Bar, Group, Scale, bars};
use crate::document::charts::{Chart, Line, latency_against_throughput};
use crate::document::series::Series;
use crate::model::comparison::{Comparison, Row};
use crate::model::metric::Metric;
use crate::notation::number;

/// If any compared side (cluster or set of runs) has a longer name than this, such as a list of paths, all sides are called A, B and so on instead.
const NAME_CHARS_MAX: usize = 24;

impl Comparison {
    /// Returns one chart series per side.
    pub fn series(&self) -> Vec<Series> {
        let mut all = Series::clusters(self.sides.iter().map(|side| side.name.as_str()));
        let is_usable = |series: &Series| {
            let namesakes = all.iter().filter(|other| other.name == series.name);
            series.name.chars().count() <= NAME_CHARS_MAX && namesakes.count() == 1
        };
        if !all.iter().all(is_usable) {
            for (side, series) in all.iter_mut().enumerate() {
                series.name = letter(side).to_string();
            }
        }
        all
    }

    fn throughput_of(&self, row: &Row, side: usize) -> Option<f64> {
        let mut rows = self.rows.iter();
        let row =
            rows.find(|other| other.metric == Metric::Throughput && other.phase == row.phase)?;
        Some(row.cells[side].as_ref()?.median)
    }

    /// The row to headline for `metric`: among the load steps that the most sides measured, the one with the highest throughput.
    pub fn main_row(&self, metric: Metric) -> Option<&Row> {
        let measured = |row: &Row| row.cells.iter().flatten().count();
        let highest = |row: &Row| {
            let rates = (0..row.cells.len()).filter_map(|side| self.throughput_of(row, side));
            rates.fold(0.0, f64::max)
        };
        let rows = self.rows.iter().filter(|row| row.metric == metric);
        rows.max_by(|one, other| {
            measured(one)
                .cmp(&measured(other))
                .then(highest(one).total_cmp(&highest(other)))
        })
    }

    /// The headline rows for throughput, latency and CPU, each with the name that the conclusion sentence uses for it.
    fn main_rows(&self) -> Vec<(String, &Row)> {
        let rate = self
            .main_row(Metric::Throughput)
            .map(|row| ("throughput".to_owned(), row));
        let rate = rate.or_else(|| Some(("read rate".to_owned(), self.main_row(Metric::Fetch)?)));
        let latency = self.main_row(Metric::P99).map(|row| {
            let rate = row.phase.trim_start_matches("produce, ");
            (format!("p99 latency at {rate}"), row)
        });
        let cpu = self
            .main_row(Metric::BrokerCpu)
            .map(|row| ("broker CPU per GB".to_owned(), row));
        [rate, latency, cpu].into_iter().flatten().collect()
    }

    pub fn answer(&self) -> String {
        let (series, rows) = (self.series(), self.main_rows());
        if let [only] = &series[..] {
            let medians = rows.iter().filter_map(|(name, row)| {
                Some(format!(
                    "{name} {} {}",
                    number(row.cells[0].as_ref()?.median),
                    row.unit
                ))
            });
            let medians: Vec<String> = medians.collect();
            if medians.is_empty() {
                return format!("{} has no valid run.", only.name);
            }
            let caveat = not_sustained(&[("", self)], 0, "the cluster").unwrap_or_default();
            return format!("Medians: {}.{caveat}", medians.join(", "));
        }
        let sentence = |side: usize| {
            let (name, first) = (&series[side].name, &series[0].name);
            headline(&[("", self)], side, [first, name])
                .unwrap_or_else(|| format!("{name} and {first} have no result in common."))
        };
        let sentences: Vec<String> = (1..series.len()).map(sentence).collect();
        sentences.join(" ")
    }

    /// Draws the main chart: latency against throughput if a side measured two or more fixed rates, or else the headline medians as bars.
    pub fn chart(&self) -> Option<Chart> {
        self.latency_chart(Metric::P99).or_else(|| {
            let rows = self.main_rows().into_iter();
            let groups: Vec<Group> = rows.map(|(name, row)| self.group(name, row)).collect();
            bars("Medians", &groups, Scale::PerGroup)
        })
    }

    /// The bar group for one metric: a bar with the median of each compared side that measured it.
    pub fn group(&self, label: String, row: &Row) -> Group {
        let cells = self.series().into_iter().zip(&row.cells);
        let bars = cells.filter_map(|(series, cell)| {
            let cell = cell.as_ref()?;
            Some(Bar::new(series, cell.median, cell.shown(row.metric)))
        });
        Group {
            label,
            bars: bars.collect(),
        }
    }

    /// Draws the latency `metric` against throughput, with one line of medians per side. None unless a side has at least two points.
    pub fn latency_chart(&self, metric: Metric) -> Option<Chart> {
        let line = |(side, series): (usize, Series)| {
            let rows = self.rows.iter().filter(|row| row.metric == metric);
            let point = |row: &Row| {
                Some((
                    self.throughput_of(row, side)?,
                    row.cells[side].as_ref()?.median,
                ))
            };
            let mut line = Line::new(series, rows.filter_map(point));
            line.points.sort_by(|one, other| one.0.total_cmp(&other.0));
            line
        };
        let lines: Vec<Line> = self.series().into_iter().enumerate().map(line).collect();
        let has_curve = lines.iter().any(|line| line.points.len() > 1);
        has_curve.then(|| {
            latency_against_throughput(
                &format!("{metric} latency against throughput"),
                "MB/s",
                &lines,
            )
        })?
    }
}
