//! Chooses the measured write factor (bytes written to disk per payload byte) for a load. Without one, the model derives it from the write path.

use corelog_perf_engine::input::quantity::Bytes;
use corelog_perf_engine::plural::counted;
use corelog_sizing::demand::{Demand, WritePath};
use corelog_sizing::measured::Measured;
use corelog_sizing::notation::bytes;
use corelog_sizing::record_batch::{BatchSize, framing_factor};
use corelog_sizing::source::{Source, Sourced};

use super::reported::{Reported, median};
use super::run::MeasuredRun;
use crate::model::unit_costs::{DISK_WRITES_MESSAGE_BYTES, UnitCostsReport, WriteFactor};

/// Ignore the write factor of runs below this rate per broker. At such a low rate it is distorted by checkpoints, and by the kernel's write-back of
/// the ack buffer (a page-cache file that holds unwritten log bytes).
const STORED_MB_PER_S_MIN: f64 = 5.0;

/// Sets the write factor from `reports`. A measured factor includes its own run's record framing, so it is rescaled to the framing of `demand`.
pub fn add_write_factor(measured: &mut Measured, reports: &Reported, demand: &Demand) {
    let planned = demand.write_path.value;
    let of_runs = reports.runs.iter().map(|(_, run)| run.write_path());
    let of_units = reports
        .units
        .iter()
        .map(|(_, units)| units.provenance.write_path());
    if let Some(other) = of_runs
        .chain(of_units)
        .flatten()
        .find(|path| *path != planned)
    {
        let how = match other {
            WritePath::AckBuffer => "with an ack buffer",
            WritePath::Journal => "without an ack buffer",
            WritePath::Flush => "with a sync before each ack",
        };
        measured.remarks.push(format!(
            "The reports were measured {how} (--write-path {}), so the plan does not use their write factor.",
            other.name()
        ));
        return;
    }
    let batch_bytes = demand.stored_batch_bytes();
    let of_table = of_table(measured, reports, demand, batch_bytes);
    let of_run = |what: &str, factor: &dyn Fn(&MeasuredRun) -> Option<f64>| {
        median(&reports.runs, what, 1e6, |run| {
            run.stored_mb_per_s()
                .filter(|rate| *rate >= STORED_MB_PER_S_MIN)?;
            let framing = run
                .framing_factor()
                .map_or(1.0, |own| demand.framing_factor.value / own);
            Some(factor(run)? * framing)
        })
    };
    let of_cluster = || {
        let size = demand.sized_request_bytes();
        let what = format!(
            "bytes written per replica, {} per request",
            bytes(size as f64)
        );
        median(&reports.units, &what, 1e6, |units| {
            let cost = units.replica_cost(size)?;
            Some(cost.written_per_byte / cost.framed_per_byte * demand.framing_factor.value)
        })
    };
    let what = "disk writes per replica in a run";
    if reports.units.is_empty() {
        let gathered = median(&reports.runs, "", 1.0, MeasuredRun::gathered_bytes);
        measured.gathered_bytes = gathered.map(|gathered| gathered.value);
    }
    measured.written_bytes_per_mb = of_table.or_else(|| match &demand.batch_bytes {
        Some(size) if matches!(size.source, Source::Flag | Source::Capture) => {
            of_run(what, &|run| run.write_factor(size.value))
        }
        _ => of_cluster().or_else(|| match demand.request_bytes.source {
            // On these write paths, small batches are written twice: to the journal (write-ahead log) and to the segment. A run with larger
            // batches than planned would understate that, so use `write_factor`, which rejects such a run.
            Source::Flag if planned != WritePath::AckBuffer => {
                of_run(what, &|run| run.write_factor(batch_bytes))
            }
            _ => of_run(what, &MeasuredRun::written_per_byte),
        }),
    });
}

/// Looks up the write factor for `batch_bytes` in the tables of the `unit-costs` reports, and returns the median.
fn of_table(
    measured: &mut Measured,
    reports: &Reported,
    demand: &Demand,
    batch_bytes: u64,
) -> Option<Sourced<u64>> {
    let row = |report: &UnitCostsReport| WriteFactor::at(&report.write_factors, batch_bytes);
    let first = reports.units.iter().find_map(|(_, report)| row(report))?;
    let mut rows = reports
        .units
        .iter()
        .flat_map(|(_, report)| &report.write_factors);
    if rows.all(|row| row.batch_bytes > batch_bytes) {
        measured.warnings.push(format!(
            "The write factor may be too low: the batches are below the smallest measured batch size, {}.",
            Bytes(first.batch_bytes)
        ));
    }
    let what = format!(
        "disk writes with batches of {} on {}",
        Bytes(first.batch_bytes),
        counted(first.partitions, "partition")
    );
    median(&reports.units, &what, 1e6, |report| {
        let row = row(report)?;
        let own = framing_factor(
            DISK_WRITES_MESSAGE_BYTES,
            BatchSize::Encoded(row.batch_bytes),
            1.0,
        );
        Some(row.written_per_byte / own * demand.framing_factor.value)
    })
}
