//! The report of `reproduce`. It opens with the verdict and ends with the command lines.

mod full_load;
mod section;
mod sections;

use self::section::{MISSED, Section};
use self::sections::show;
use crate::analysis::reproduce::checks::{METRICS, Metric, Unit};
use crate::analysis::reproduce::units::rate;
use crate::document::bars::{Prediction, predicted_against_measured};
use crate::document::charts::Chart;
use crate::document::columns::Columns;
use crate::document::{Document, Table, View};
use crate::model::reproduce::{
    BrokerLoads, Phase, REFERENCE_BROKER_BYTES_PER_S, ReproduceReport, Verdict, Window,
};

/// The message that the brokers' measured load matched the prediction. None unless that check ran and nothing failed.
fn success(report: &ReproduceReport) -> Option<String> {
    let cpu = if report.doubts.is_empty() {
        ", and so does its CPU use"
    } else {
        ""
    };
    let text = format!(
        "In the prediction check, the cluster kept up and lost no records. Every broker's byte rates match the prediction{cpu}."
    );
    (report.checks_prediction && report.failures.is_empty()).then_some(text)
}

fn lists(verdict: &Verdict) -> impl Iterator<Item = (&'static str, &Vec<String>)> {
    let lists = [
        ("Measured", &verdict.measured),
        ("Extrapolated", &verdict.extrapolated),
        ("Not measured", &verdict.not_measured),
    ];
    lists.into_iter().filter(|(_, items)| !items.is_empty())
}

fn all_sections(report: &ReproduceReport) -> impl Iterator<Item = Section<'_>> {
    let of_full_load = report.full_load.iter();
    let of_full_load = of_full_load.flat_map(full_load::sections);
    let mut all: Vec<Section<'_>> = of_full_load.collect();
    all.extend(sections::sections(report));
    all.into_iter()
}

fn command_lines(report: &ReproduceReport) -> impl Iterator<Item = String> {
    let runs = report.full_load.iter().flat_map(|load| &load.runs);
    let lines = std::iter::once(&report.provenance.argv).chain(runs.map(|run| &run.argv));
    lines.map(|argv| argv.join(" "))
}

fn advice(verdict: &Verdict) -> Option<String> {
    let premise = format!("If a broker writes {}", rate(REFERENCE_BROKER_BYTES_PER_S));
    Some(verdict.brokers?.sentence(&premise))
}

impl View for ReproduceReport {
    fn title(&self) -> String {
        self.verdict.question.clone()
    }

    fn lay_out(&self, out: &mut Document) {
        write_answer(out, &self.verdict);
        out.chart(|| opening_chart(self));
        for (title, items) in lists(&self.verdict) {
            out.heading(title);
            items.iter().for_each(|item| out.line(format!("- {item}")));
        }
        out.blank();
        write_findings(out, self);
        for Section {
            title,
            text,
            mut rows,
            window,
        } in all_sections(self)
        {
            out.heading(title);
            out.line(text);
            for metric in METRICS.iter().filter(|metric| metric.is_charted) {
                out.chart(|| chart(metric, window?));
            }
            out.table(
                Table::of_numbers(rows.remove(0))
                    .rows(rows)
                    .marking(|cell| cell.ends_with(MISSED)),
            );
        }
        out.command_lines(command_lines(self));
    }
}

impl ReproduceReport {
    /// The text, followed by its verdict and findings again, so that these stay visible.
    pub fn terminal_text(&self, columns: Columns) -> String {
        Document::text(columns, |out| {
            self.lay_out(out);
            out.blank();
            write_answer(out, &self.verdict);
            write_findings(out, self);
        })
    }
}

fn write_answer(out: &mut Document, verdict: &Verdict) {
    out.in_text(|out| out.line(&verdict.question));
    out.answer(&verdict.summary);
    advice(verdict)
        .into_iter()
        .for_each(|advice| out.line(advice));
}

fn write_findings(out: &mut Document, report: &ReproduceReport) {
    success(report).into_iter().for_each(|line| out.line(line));
    report.failures.iter().for_each(|line| out.failure(line));
    report
        .not_run
        .iter()
        .chain(&report.doubts)
        .for_each(|line| out.remark(line));
}

/// A chart of the busiest broker's resource use in the full-load runs or, without those, in the prediction check.
fn opening_chart(report: &ReproduceReport) -> Option<Chart> {
    if let Some(full_load) = &report.full_load {
        let rows = full_load.runs.iter().flat_map(|run| {
            let rates = [
                ("disk writes", run.broker.disk_writes),
                ("network in", run.broker.network_in),
                ("network out", run.broker.network_out),
            ];
            rates.map(|(name, measured)| Prediction {
                label: format!("{name}, {}", run.batches.name()),
                predicted: REFERENCE_BROKER_BYTES_PER_S,
                measured,
            })
        });
        let caption = "One broker: predicted for one of six at 1 GB/s, and measured";
        return predicted_against_measured(caption, &rows.collect::<Vec<_>>(), rate);
    }
    let window = report.windows.get(&Phase::AllRunning)?;
    let row = |metric: &Metric| {
        let highest = |loads: &BrokerLoads| loads.values().map(metric.read).fold(0.0, f64::max);
        Prediction {
            label: metric.name.to_owned(),
            predicted: highest(&window.predicted),
            measured: highest(&window.measured),
        }
    };
    let rates = METRICS
        .iter()
        .filter(|metric| metric.unit == Unit::BytesPerS);
    let caption = format!(
        "The busiest of {} brokers at {}",
        report.plan.brokers,
        rate(report.plan.bytes_per_s)
    );
    predicted_against_measured(&caption, &rates.map(row).collect::<Vec<_>>(), rate)
}

fn chart(metric: &Metric, window: &Window) -> Option<Chart> {
    let brokers = window.predicted.keys().zip(metric.values(window));
    let rows = brokers.map(|(node, [predicted, measured])| Prediction {
        label: format!("broker {node}"),
        predicted,
        measured,
    });
    let rows: Vec<_> = rows.collect();
    predicted_against_measured(metric.name, &rows, |value| show(metric, value))
}
