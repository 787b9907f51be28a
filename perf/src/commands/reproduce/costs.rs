//! The unit costs (CPU time per GB and per partition) that the prediction uses, from a report of `corelog-perf unit-costs`.

use std::path::{Path, PathBuf};

use clap::Parser;
use corelog_report::model::AnyReport;
use corelog_report::model::reproduce::{BATCH_BYTES, MESSAGE_BYTES, Plan, UnitCosts};
use corelog_report::model::schema::Schema;
use corelog_report::model::unit_costs::{ReplicaCost, Segment};
use corelog_report::store::collection::{Collection, UNIT_COSTS_CASE};
use corelog_report::store::stored::StoredReport;
use corelog_report::write::{write_json, write_text};

use super::error::{ReproduceError, StepError};
use super::flags::ReproduceArgs;
use crate::commands::unit_costs::{self, UnitCostsArgs};
use crate::input::interrupt::Interrupt;
use crate::input::text_file;
use crate::probe::broker_metrics::MetricsUrl;

const BATCH_HEADER_BYTES: u64 = 61;
const RECORD_FRAMING_BYTES: u64 = 10;
const BATCH_PAYLOAD_BYTES: u64 =
    (BATCH_BYTES - BATCH_HEADER_BYTES) / (MESSAGE_BYTES + RECORD_FRAMING_BYTES) * MESSAGE_BYTES;

/// Each run of `unit-costs` lasts this fraction of `--duration`, within the two limits below.
const RUN_SHARE: f64 = 0.04;
const RUN_S_MIN: f64 = 2.0;
const RUN_S_MAX: f64 = 10.0;

/// The lowest rate per producer at which the CPU costs are measured. At a lower rate, a short run with large batches would send too few of them.
const PRODUCER_BYTES_PER_S_MIN: u64 = 5_000_000;

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    flags: UnitCostsArgs,
}

/// Runs `unit-costs` and leaves its report at `path`.
pub fn measure(
    flags: &ReproduceArgs,
    plan: &Plan,
    path: &Path,
    interrupt: &Interrupt,
) -> Result<UnitCosts, StepError> {
    let run_ms = (1e3 * (RUN_SHARE * plan.seconds).clamp(RUN_S_MIN, RUN_S_MAX)) as u64;
    let fixed = format!(
        "unit-costs --duration={run_ms}ms --warmup={}ms --fill-duration=2s --idle-partitions=100 --partitions={}",
        run_ms / 4,
        plan.partition_count()
    );
    let mut words: Vec<_> = fixed.split(' ').map(str::to_owned).collect();
    words.push(format!("--bootstrap={}", flags.bootstrap));
    words.extend(flags.broker_metrics.iter().map(MetricsUrl::flag));
    words.extend(
        flags
            .workers
            .iter()
            .map(|worker| format!("--workers={worker}")),
    );
    let parsed = CommandLine::try_parse_from(&words)
        .map_err(|error| StepError::UnitCosts(error.to_string()))?;
    let arguments = UnitCostsArgs {
        argv: [
            vec!["corelog-perf".to_owned()],
            words,
            flags.security.words(),
        ]
        .concat(),
        preferred_bytes_per_s: Some(
            flags
                .rate
                .max(PRODUCER_BYTES_PER_S_MIN * flags.workers.len().max(1) as u64),
        ),
        is_quiet: true,
        security: flags.security.clone(),
        ..parsed.flags
    };
    let report = unit_costs::measure(&arguments, interrupt)
        .map_err(|error| StepError::UnitCosts(error.to_string()))?;
    write_json(&report, path)?;
    load(path).map_err(StepError::UnitCosts)
}

/// Copies an earlier report's unit costs into the new report's directory, so that `size --from` can use that directory too.
pub fn copy_to(costs: &UnitCosts, path: &Path) -> Result<(), StepError> {
    let text =
        text_file::read(&costs.path).map_err(|error| StepError::UnitCosts(error.to_string()))?;
    Ok(write_text(&text, path)?)
}

pub fn read(path: &Path) -> Result<UnitCosts, ReproduceError> {
    find(path)
        .and_then(|file| load(&file))
        .map_err(|reason| ReproduceError::UnitCosts {
            path: path.to_owned(),
            reason,
        })
}

/// Finds the unit costs file. `path` is that file, or a report that contains it.
fn find(path: &Path) -> Result<PathBuf, String> {
    let opened = Collection::open(path).map_err(|error| error.to_string())?;
    let case = opened
        .case(Some(UNIT_COSTS_CASE))
        .map_err(|error| error.to_string())?;
    let paths = case
        .contenders
        .iter()
        .flat_map(|contender| &contender.reports);
    let mut reports = paths.filter_map(|path| StoredReport::read(path).ok());
    let found = reports.find(|report| report.schema() == Schema::UnitCosts);
    let found = found.ok_or("not a JSON report of unit-costs or reproduce, and no other command measures the costs of replication")?;
    Ok(found.path)
}

fn load(path: &Path) -> Result<UnitCosts, String> {
    let stored = StoredReport::read(path).map_err(|error| error.to_string())?;
    let AnyReport::UnitCosts(report) = stored.report else {
        return Err("not a JSON report of unit-costs".to_owned());
    };
    let replication = report
        .replication
        .ok_or("the report has no replication costs")?;
    let missing = "the report has no costs for batches of 128 KiB";
    let cpu_s_per_gb = |segments: &[Segment]| {
        let segment = segments
            .iter()
            .find(|segment| segment.request_bytes_min <= BATCH_BYTES)?;
        Some(segment.cpu_s_per_gb + segment.request_cpu_s * 1e9 / BATCH_PAYLOAD_BYTES as f64)
    };
    let rates = report.measurements.iter().map(|run| run.produced_mb_per_s);
    Ok(UnitCosts {
        produce_cpu_s_per_gb: cpu_s_per_gb(&report.costs.produce).ok_or(missing)?,
        fetch_cpu_s_per_gb: cpu_s_per_gb(&report.costs.fetch).ok_or(missing)?,
        replica: ReplicaCost::at(&replication.costs, BATCH_BYTES).ok_or(missing)?,
        idle_cores: report.costs.idle_cores / replication.brokers.max(1) as f64,
        partition_cores: report.costs.partition_cores,
        max_bytes_per_s: 1e6 * rates.fold(0.0, f64::max),
        doubt: report.reason,
        path: path.to_owned(),
    })
}
