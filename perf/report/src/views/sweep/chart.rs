//! A sweep's chart, which shows one metric at one step of each point.

use crate::analysis::sweep::Ranking;
use crate::document::bars::{Bar, Group, Scale, bars};
use crate::document::charts::Chart;
use crate::document::columns::Column;
use crate::document::series::Series;
use crate::document::{Document, Table};
use crate::model::comparison::Cell;
use crate::model::sweep::{SweepRow, SweepTable};

const TEXT_BAR_CHARS_MAX: f64 = 20.0;

impl SweepTable {
    /// One group of bars for each value of the first flag.
    pub(super) fn page_chart(&self) -> Option<Chart> {
        let chart = self.ranking();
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
        bars(&caption(&chart), &Vec::from_iter(groups), Scale::Shared)
    }

    pub(super) fn write_text_chart(&self, out: &mut Document) {
        let ranking = self.ranking();
        let Some(longest) = ranking
            .bars
            .iter()
            .map(|(_, cell)| cell.median)
            .reduce(f64::max)
        else {
            return;
        };
        let rows = ranking.bars.iter().map(|(row, cell)| {
            let length = (cell.median / longest * TEXT_BAR_CHARS_MAX)
                .round()
                .max(1.0);
            vec![
                row.label(),
                "#".repeat(length as usize),
                cell.shown(ranking.metric),
            ]
        });
        out.heading(caption(&ranking));
        out.table(Table::new(&[Column::Prose, Column::Name, Column::Prose]).rows(rows));
    }
}

fn caption(ranking: &Ranking<'_>) -> String {
    format!("Each point's {}", ranking.subject())
}
