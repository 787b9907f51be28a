//! The text report of `unit-costs`.

use std::fmt::Write;

use super::cost::{BYTES_DIFFERENCE_ALLOWED, Check};
use super::replica_cost::ReplicaCost;
use super::report::{ReadFrom, ReplicationCosts, UnitCostsReport};
use crate::input::quantity::Bytes;
use crate::output::columns::{Column, Columns};
use crate::output::plural::counted;
use crate::results::report::number;

/// A name, a value and the value's source.
pub type Row = (&'static str, String, String);

pub fn text(report: &UnitCostsReport, columns: Columns) -> String {
    let mut out = String::new();
    write_all(&mut out, report, columns).expect("writing to a string does not fail");
    columns.fit(&out)
}

/// The costs, each with the raw numbers that it came from.
pub fn cost_rows(report: &UnitCostsReport) -> Vec<Row> {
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
            absent.cost,
            "not measured".to_owned(),
            absent.reason.clone(),
        )
    }));
    rows
}

fn replication_rows(report: &UnitCostsReport) -> Vec<Row> {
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
pub fn replication_verdicts(replication: &ReplicationCosts) -> Vec<String> {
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
pub fn verdict(check: &Check) -> String {
    format!(
        "predicted {} cores, measured {}: {:+.1} %, {} the limit of {:.0} %",
        number(check.predicted_cores),
        number(check.measured_cores),
        check.difference * 100.0,
        within(check.holds),
        check.difference_allowed * 100.0
    )
}

fn write_all(out: &mut String, report: &UnitCostsReport, columns: Columns) -> std::fmt::Result {
    writeln!(out, "Unit costs of {}", report.provenance.broker.label())?;
    let costs = cost_rows(report)
        .into_iter()
        .map(|(name, value, source)| vec![format!("  {name}"), value, source]);
    let laid_out = [Column::Name, Column::Number, Column::Prose];
    writeln!(out, "{}", columns.table(&laid_out, costs))?;
    writeln!(out, "Runs")?;
    let head = ["", "MB/s", "req/s", "read MB/s", "fetches/s", "cores"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(report.measurements.iter().map(|measurement| {
        let values = [
            measurement.produced_mb_per_s,
            measurement.produce_requests_per_s,
            measurement.consumed_mb_per_s,
            measurement.fetches_per_s,
            measurement.broker_cores,
        ];
        let name = std::iter::once(measurement.name.clone());
        name.chain(values.map(number)).collect()
    }));
    let laid_out: Vec<Column> = std::iter::once(Column::Prose)
        .chain([Column::Number; 5])
        .collect();
    write!(out, "{}", columns.table(&laid_out, rows))?;
    writeln!(out, "\nCheck: {}", verdict(&report.check))?;
    for part in &report.check.parts {
        writeln!(out, "  {:<26} {:>8} cores", part.what, number(part.cores))?;
    }
    for line in report.replication.iter().flat_map(replication_verdicts) {
        writeln!(out, "{line}")?;
    }
    for remark in &report.remarks {
        writeln!(out, "{remark}")?;
    }
    if let Some(reason) = &report.reason {
        writeln!(out, "NOT VALID: {reason}.")?;
        writeln!(
            out,
            "  What to do: repeat the measurement on an idle machine, with a longer --duration and a freshly started broker."
        )?;
    }
    Ok(())
}
