//! A sweep's conclusion and its chart. Both show one metric at one step of each point.

use maud::Html;

use super::table::{SweepRow, SweepTable};
use crate::output::columns::{Column, Columns};
use crate::output::page::bars::{Bar, Group, Scale, bars};
use crate::output::page::series::Series;
use crate::results::compare::{Cell, Metric};
use crate::results::report::number;

const TEXT_BAR_CHARS_MAX: f64 = 20.0;

struct Chart<'a> {
    metric: Metric,
    bars: Vec<(&'a SweepRow, &'a Cell)>,
}

impl SweepTable {
    /// Takes the step at the highest rate of each point and cluster: `max`, a search, or the last.
    fn charted(&self) -> Chart<'_> {
        let mut rows: Vec<&SweepRow> = Vec::new();
        for row in self.rows.iter().filter(|row| !row.results.is_empty()) {
            let is_same =
                |other: &&mut &SweepRow| (&other.case, &other.cluster) == (&row.case, &row.cluster);
            match rows.iter_mut().find(is_same) {
                Some(earlier) if earlier.main_metric() == Metric::P99 => *earlier = row,
                Some(_) => {}
                None => rows.push(row),
            }
        }
        let all_show = |metric: &Metric| {
            let shows =
                |row: &&SweepRow| row.main_metric() == *metric && row.results.contains_key(metric);
            rows.iter().all(shows)
        };
        let metric = [Metric::P99, Metric::Fetch].into_iter().find(all_show);
        let metric = metric.unwrap_or(Metric::Throughput);
        let bars = rows
            .into_iter()
            .filter_map(|row| Some((row, row.results.get(&metric)?)));
        Chart {
            metric,
            bars: bars.collect(),
        }
    }

    /// Names the best and the worst point. A value that the cluster cannot sustain is neither.
    pub fn answer(&self) -> String {
        let chart = self.charted();
        if chart.bars.is_empty() {
            return "No point has a result.".to_owned();
        }
        let mut ranked = chart.bars.clone();
        ranked.retain(|(_, cell)| !cell.caveats.is_optimistic);
        ranked.sort_by(|one, other| one.1.median.total_cmp(&other.1.median));
        let mut ends = ["lowest", "highest"];
        if chart.metric.more_is_better() {
            ranked.reverse();
            ends.reverse();
        }
        let at = |(row, cell): (&SweepRow, &Cell)| {
            let (value, unit) = (number(cell.median), chart.metric.unit());
            format!("{value} {unit} ({})", row.label())
        };
        let ([best_end, worst_end], subject) = (ends, chart.subject());
        let mut text = match ranked[..] {
            [] => return "No point was sustainable.".to_owned(),
            [only] => format!("The {subject} is {}.", at(only)),
            [best, .., worst] => format!(
                "The {best_end} {subject} is {}, and the {worst_end} is {}.",
                at(best),
                at(worst)
            ),
        };
        let is_unsustainable = |(row, _): &&(&SweepRow, &Cell)| row.sustainable == Some(false);
        let (count, all) = (
            chart.bars.iter().filter(is_unsustainable).count(),
            chart.bars.len(),
        );
        if count > 0 {
            text += &format!(
                " Not sustainable: {count} of {all} results; only a rate that lasts counts."
            );
        }
        text
    }

    /// One group of bars for each value of the first flag.
    pub fn html_chart(&self) -> Html {
        let chart = self.charted();
        let key_of = |row: &SweepRow| {
            let second = self.names.iter().zip(&row.values).skip(1);
            let second = second.map(|(name, value)| format!("{name}={value}"));
            Vec::from_iter(row.cluster.iter().cloned().chain(second)).join(", ")
        };
        let mut keys: Vec<String> = Vec::new();
        for key in self.rows.iter().map(key_of) {
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        let all_series = if self.names.len() == 1 {
            Series::clusters(keys.iter().map(String::as_str))
        } else {
            let ordered =
                |(index, key): (usize, &String)| Series::ordered(key.clone(), index, keys.len());
            keys.iter().enumerate().map(ordered).collect()
        };
        let label_of = |row: &SweepRow| {
            let label = format!("{} {}={}", row.workload, self.names[0], row.values[0]);
            label.trim_start().to_owned()
        };
        let bar = |(row, cell): &(&SweepRow, &Cell)| {
            let series = all_series
                .iter()
                .find(|series| series.name == key_of(row))?;
            Some(Bar::new(
                series.clone(),
                cell.median,
                cell.shown(chart.metric),
            ))
        };
        let groups = chart
            .bars
            .chunk_by(|one, other| label_of(one.0) == label_of(other.0));
        let groups = groups.map(|group| Group {
            label: label_of(group[0].0),
            bars: group.iter().filter_map(bar).collect(),
        });
        bars(&chart.caption(), &Vec::from_iter(groups), Scale::Shared)
    }

    pub(super) fn text_chart(&self, columns: Columns) -> String {
        let chart = self.charted();
        let medians = chart.bars.iter().map(|(_, cell)| cell.median);
        let Some(longest) = medians.reduce(f64::max) else {
            return String::new();
        };
        let rows = chart.bars.iter().map(|(row, cell)| {
            let length = (cell.median / longest * TEXT_BAR_CHARS_MAX)
                .round()
                .max(1.0);
            vec![
                row.label(),
                "#".repeat(length as usize),
                cell.shown(chart.metric),
            ]
        });
        let table = columns.table(&[Column::Prose, Column::Name, Column::Prose], rows);
        format!("{}\n{table}", chart.caption())
    }
}

impl Chart<'_> {
    /// The metric, with the rate if that is the same for all bars.
    fn subject(&self) -> String {
        let name = match self.metric {
            Metric::P99 => "p99 latency",
            Metric::Fetch => "read rate",
            _ => "throughput",
        };
        let mut rates = Vec::from_iter(self.bars.iter().filter_map(|(row, _)| row.rate()));
        rates.dedup();
        match rates[..] {
            [rate] => format!("{name} at {rate}"),
            _ => name.to_owned(),
        }
    }

    fn caption(&self) -> String {
        format!("Each point's {}", self.subject())
    }
}
