//! The report of `unit-costs`.

use corelog_perf_engine::input::quantity::Bytes;
use corelog_perf_engine::plural::counted;

use crate::document::bars::{Prediction, predicted_against_measured};
use crate::document::charts::Chart;
use crate::document::columns::Column;
use crate::document::{Document, Table, View};
use crate::model::unit_costs::{
    BYTES_DIFFERENCE_ALLOWED, Check, Measurement, ReadFrom, ReplicaCost, ReplicationCosts,
    UnitCostsReport,
};
use crate::notation::{number, percent};

/// A name, a value and the value's source.
type Row<'a> = (&'a str, String, String);

impl View for UnitCostsReport {
    fn title(&self) -> String {
        format!("Unit costs of {}", self.provenance.broker.label())
    }

    fn lay_out(&self, out: &mut Document) {
        out.in_text(|out| out.heading(self.title()));
        out.on_page(|out| {
            let (machine, rates) = (&self.provenance.machine, self.workload.producer_rates.join(", "));
            out.answer(sentence(self));
            out.chart(|| checks(self));
            out.line(format!("A broker's CPU and memory cost per unit of work, measured in short runs at {rates}."));
            out.note(format!("{}, {}, kernel {}.", machine.cpu_model, counted(machine.cores, "core"), machine.kernel));
            out.heading("Costs");
        });
        out.facts(cost_rows(self));
        out.heading("Runs");
        out.in_text(|out| out.table(runs(self, &[])));
        out.on_page(|out| out.table(runs(self, &PAGE_COLUMNS)));
        out.blank();
        out.page_heading("Check");
        out.line(format!("Check: {}", verdict(&self.check)));
        out.facts(self.check.parts.iter().map(|part| {
            (
                &part.what,
                format!("{} cores", number(part.cores)),
                String::new(),
            )
        }));
        self.replication
            .iter()
            .flat_map(replication_verdicts)
            .for_each(|line| out.line(line));
        self.remarks.iter().for_each(|remark| out.remark(remark));
        if let Some(reason) = &self.reason {
            out.failure(format!("NOT VALID: {reason}."));
            out.failure("  What to do: repeat the measurement on an idle machine, with a longer --duration and a freshly started broker.");
        }
        out.on_page(|out| {
            let runs = self
                .measurements
                .iter()
                .map(|run| format!("# {}\n{}", run.name, run.argv.join(" ")));
            out.command_lines([self.provenance.argv.join(" ")].into_iter().chain(runs));
        });
    }
}

/// A column's heading, and its cell for a run.
type RunColumn = (&'static str, fn(&Measurement) -> String);

const RUN_COLUMNS: [RunColumn; 5] = [
    ("MB/s", |run| number(run.produced_mb_per_s)),
    ("req/s", |run| number(run.produce_requests_per_s)),
    ("read MB/s", |run| number(run.consumed_mb_per_s)),
    ("fetches/s", |run| number(run.fetches_per_s)),
    ("cores", |run| number(run.broker_cores)),
];
const PAGE_COLUMNS: [RunColumn; 2] = [
    ("RSS MB", |run| number(run.broker_rss_bytes as f64 / 1e6)),
    ("CPU of other processes", |run| percent(run.others)),
];

fn runs(report: &UnitCostsReport, more: &[RunColumn]) -> Table {
    let columns = || RUN_COLUMNS.iter().chain(more);
    let head = [""].into_iter().chain(columns().map(|(name, _)| *name));
    let mut table = Table::of_numbers(head).with_column(0, Column::Prose);
    for run in &report.measurements {
        table.row(&run.name, columns().map(|(_, cell)| cell(run)));
    }
    table
}

fn sentence(report: &UnitCostsReport) -> String {
    let large = &report.at_large_batches;
    format!(
        "With large batches, a broker spends {} CPU-s/GB to receive records and {} CPU-s/GB to serve them. A mixed load used {:.0} % of the predicted CPU.",
        number(large.lead_cpu_s_per_gb),
        number(large.fetch_cpu_s_per_gb),
        (1.0 + report.check.difference) * 100.0
    )
}

fn checks(report: &UnitCostsReport) -> Option<Chart> {
    let replicated = report.replication.iter();
    let replicated = replicated.map(|costs| ("with replication", &costs.check));
    let checks = [("mixed load", &report.check)]
        .into_iter()
        .chain(replicated);
    let predictions = checks.map(|(label, check)| Prediction {
        label: label.to_owned(),
        predicted: check.predicted_cores,
        measured: check.measured_cores,
    });
    let predictions: Vec<Prediction> = predictions.collect();
    let show = |cores| format!("{} cores", number(cores));
    predicted_against_measured("Broker CPU, predicted against measured", &predictions, show)
}

/// The costs, each with the raw numbers that it came from.
fn cost_rows(report: &UnitCostsReport) -> Vec<Row<'_>> {
    let costs = &report.costs;
    let per_gb = |cpu_s: f64| format!("{} CPU-s/GB", number(cpu_s));
    let per_request = |cpu_s: f64| format!("{} us", number(cpu_s * 1e6));
    let partitions = &report.partitions;
    let of_partitions = |what: &str| format!("{} {what}", counted(partitions.count, "partition"));
    let mut rows = Vec::new();
    for (per_byte, each, segments, fit, large) in [
        (
            "c_lead",
            "c_request",
            &costs.produce,
            &report.fits.produce,
            report.at_large_batches.lead_cpu_s_per_gb,
        ),
        (
            "c_fetch",
            "c_fetch_request",
            &costs.fetch,
            &report.fits.fetch,
            report.at_large_batches.fetch_cpu_s_per_gb,
        ),
    ] {
        rows.push((
            per_byte,
            per_gb(large),
            format!(
                "measured with requests of {}, including the per-request cost",
                Bytes(report.at_large_batches.batch_bytes)
            ),
        ));
        for segment in segments {
            let from = Bytes(segment.request_bytes_min);
            let note = format!(
                "plus {} per request, for requests of {from} or more",
                per_request(segment.request_cpu_s)
            );
            rows.push((per_byte, per_gb(segment.cpu_s_per_gb), note));
        }
        let [of_gb, of_request] = fit.unit_costs;
        let note = format!(
            "plus {}, in one linear fit over all sizes (error up to {:.0} %)",
            per_gb(of_gb),
            fit.residual_max * 100.0
        );
        rows.push((each, per_request(of_request), note));
    }
    for read in &report.reads {
        rows.push((
            match read.what {
                ReadFrom::Memory => "read from memory",
                ReadFrom::Start => "c_cold",
            },
            per_gb(read.broker_cpu_s_per_gb),
            format!(
                "at {} MB/s; disk reads were {:.0} % of the fetched bytes",
                number(read.mb_per_s),
                read.from_disk * 100.0
            ),
        ));
    }
    rows.extend([
        (
            if report.replication.is_some() {
                "all idle brokers"
            } else {
                "idle broker"
            },
            format!("{} cores", number(costs.idle_cores)),
            format!(
                "{} CPU-s in {} s",
                number(partitions.before.broker_cpu_s),
                number(partitions.before.seconds)
            ),
        ),
        (
            "idle partition, CPU",
            format!("{} us/s", number(costs.partition_cores * 1e6)),
            format!(
                "{}: {} CPU-s in {} s",
                of_partitions("idle"),
                number(partitions.idle.broker_cpu_s),
                number(partitions.idle.seconds)
            ),
        ),
        (
            "idle partition, memory",
            format!("{} KB", number(partitions.idle_memory_bytes as f64 / 1e3)),
            of_partitions("created"),
        ),
        (
            "active partition, memory",
            format!(
                "{} KB",
                number(partitions.written_memory_bytes as f64 / 1e3)
            ),
            of_partitions("written to"),
        ),
    ]);
    rows.extend(report.write_factors.iter().map(|row| {
        (
            "write factor",
            format!("{:.3} B/B", row.written_per_byte),
            format!(
                "with batches of {} on {}",
                Bytes(row.batch_bytes),
                counted(row.partitions, "partition")
            ),
        )
    }));
    rows.extend(replication_rows(report));
    rows.extend(report.tls.iter().map(|tls| {
        let note = format!(
            "per GB received or sent; {} cores with TLS and {} without",
            number(tls.tls_cores),
            number(tls.plaintext_cores)
        );
        ("c_tls", per_gb(tls.cpu_s_per_gb), note)
    }));
    rows.extend(report.absent.iter().map(|absent| {
        (
            absent.cost.as_str(),
            "not measured".to_owned(),
            absent.reason.clone(),
        )
    }));
    rows
}

fn replication_rows(report: &UnitCostsReport) -> Vec<Row<'_>> {
    let rows = |name, unit: &str, whose: &str, value_of: fn(&ReplicaCost) -> f64| {
        let row = |it| {
            (
                name,
                format!("{:.3} {unit}", value_of(it)),
                format!("{whose}, with batches of {}", Bytes(it.batch_bytes)),
            )
        };
        report
            .replication
            .iter()
            .flat_map(|it| &it.costs)
            .map(row)
            .collect::<Vec<_>>()
    };
    [
        rows("c_send", "CPU-s/GB", "leader CPU per follower", |it| {
            it.send_cpu_s_per_gb
        }),
        rows("c_follow", "CPU-s/GB", "CPU of each follower", |it| {
            it.follow_cpu_s_per_gb
        }),
        rows("written", "B/B", "by each replica", |it| {
            it.written_per_byte
        }),
        rows("between brokers", "B/B", "per follower", |it| {
            it.wire_per_byte
        }),
    ]
    .concat()
}

/// Describes the validation run with replication, in one sentence per value.
fn replication_verdicts(replication: &ReplicationCosts) -> Vec<String> {
    let bytes = replication.byte_checks.iter().map(|it| format!("Bytes {} per payload byte: predicted {:.3}, measured {:.3}: {:+.1} %, {} the limit of {:.0} %", it.what, it.predicted, it.measured, it.difference * 100.0, within(it.holds), BYTES_DIFFERENCE_ALLOWED * 100.0));
    let cpu = format!(
        "Check with replication on {} brokers: {}",
        replication.brokers,
        verdict(&replication.check)
    );
    std::iter::once(cpu).chain(bytes).collect()
}

fn within(holds: bool) -> &'static str {
    if holds { "within" } else { "NOT within" }
}

/// Describes the validation run's measured and predicted CPU use in one sentence.
fn verdict(check: &Check) -> String {
    format!(
        "predicted {} cores, measured {}: {:+.1} %, {} the limit of {:.0} %",
        number(check.predicted_cores),
        number(check.measured_cores),
        check.difference * 100.0,
        within(check.holds),
        check.difference_allowed * 100.0
    )
}
