//! A series of runs: a summary of all cases, and then each case with its runs.

use std::path::PathBuf;

use corelog_perf_engine::plural::counted;

use crate::analysis::compare::headline::headline;
use crate::document::bars::{Group, Scale, bars};
use crate::document::charts::Chart;
use crate::document::{Document, View};
use crate::model::metric::Metric;
use crate::model::series::{CaseReport, SeriesReport, override_note};
use crate::model::sweep::SweepTable;
use crate::notation::number;

const STEP_AT_MAX: &str = "produce, max";

impl View for SeriesReport {
    fn title(&self) -> String {
        match (&self.sweep, &self.cases[..]) {
            (Some(table), _) => table.title(),
            (None, [only]) => only.name.clone(),
            (None, cases) => {
                let contenders = cases.iter().take(1).flat_map(|case| &case.contenders);
                let names = Vec::from_iter(contenders.map(|side| side.name.as_str()));
                format!("{}: {} cases", names.join(" and "), cases.len())
            }
        }
    }

    fn lay_out(&self, out: &mut Document) {
        out.on_page(|out| self.write_opening(out));
        if !self.complete {
            out.failure("Partial: the series was interrupted.");
        }
        self.notes.iter().for_each(|note| out.line(note));
        out.on_page(|out| {
            let (runs, cores) = (
                counted(self.runs, "run"),
                counted(self.machine.cores, "core"),
            );
            out.note(format!(
                "{runs} per case and cluster; {cores}, kernel {}.",
                self.machine.kernel
            ));
        });
        match &self.sweep {
            Some(table) => self.write_sweep(out, table),
            None => self
                .cases
                .iter()
                .for_each(|case| self.write_case(out, case)),
        }
        for warning in self.warnings() {
            out.blank();
            out.failure(warning);
        }
        out.on_page(|out| {
            let runs = self
                .cases
                .iter()
                .map(|case| format!("# {}\n{}", case.name, self.command_line(case)));
            out.command_lines([self.argv.join(" ")].into_iter().chain(runs));
        });
    }
}

impl SeriesReport {
    fn write_opening(&self, out: &mut Document) {
        match (&self.sweep, &self.cases[..]) {
            (Some(table), _) => table.write_opening(out),
            (None, [only]) => {
                out.answer(only.comparison.answer());
                out.chart(|| only.comparison.chart());
            }
            (None, cases) => {
                out.answer(answer_of_all(cases));
                out.chart(|| throughput_chart(cases));
            }
        }
    }

    fn write_sweep(&self, out: &mut Document, table: &SweepTable) {
        out.in_text(|out| {
            out.blank();
            table.write_opening(out);
        });
        table.write_results(out);
        for case in &self.cases {
            for failure in &case.failures {
                out.failure(format!("{}: FAILED {failure}", case.name));
            }
            let differing = case
                .comparison
                .differing
                .iter()
                .map(|what| format!("conditions differ: {what}"));
            for line in differing.chain(override_note(&case.overridden)) {
                out.note(format!("{}: {line}", case.name));
            }
        }
        out.on_page(|out| {
            for case in &self.cases {
                out.heading(&case.name);
                write_runs(out, case);
                case.comparison.write_sides(out);
            }
        });
    }

    fn write_case(&self, out: &mut Document, case: &CaseReport) {
        out.blank();
        out.heading(&case.name);
        out.line(&case.what);
        out.in_text(|out| out.code(self.command_line(case)));
        if self.cases.len() > 1 {
            out.on_page(|out| out.line(case.comparison.answer()));
            out.chart(|| case.comparison.chart());
        }
        override_note(&case.overridden)
            .into_iter()
            .for_each(|note| out.line(note));
        write_runs(out, case);
        for failure in &case.failures {
            out.in_text(|out| out.failure(format!("FAILED {failure}")));
            out.on_page(|out| out.failure(format!("{}: FAILED {failure}", case.name)));
        }
        case.comparison.write_results(out);
    }
}

/// Each cluster's warm-up, and links to its runs. `scripts/pack-results` replaces these links when
/// it archives the runs.
fn write_runs(out: &mut Document, case: &CaseReport) {
    for contender in &case.contenders {
        let address = contender
            .bootstrap
            .as_ref()
            .map_or_else(String::new, |address| format!(", {address}"));
        let link = |(index, run): (usize, &PathBuf)| {
            (
                format!("run {}", index + 1),
                run.join("report.html").display().to_string(),
            )
        };
        out.links(
            format!("{}{address}:", contender.name),
            contender.reports.iter().enumerate().map(link),
        );
        match &contender.warm_up {
            Some(warm_up) if warm_up.is_unsteady() => {
                out.bad(format!("{}: {warm_up}", contender.name))
            }
            Some(warm_up) => out.note(format!("{}: {warm_up}", contender.name)),
            None => {}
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
fn throughput_chart(cases: &[CaseReport]) -> Option<Chart> {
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
        bars(caption, &groups, Scale::PerGroup)
    };
    let others = [
        (Metric::BrokerCpu, "Broker CPU at each case's rate"),
        (Metric::P99, "p99 latency at each case's rate"),
    ];
    others.into_iter().find_map(chart_of)
}
