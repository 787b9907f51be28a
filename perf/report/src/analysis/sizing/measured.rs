//! Derives sizing inputs from reports: a broker's disk write rate, and the CPU cost of producing and fetching.

use std::path::PathBuf;

use corelog_sizing::defaults::{FETCH_NS_PER_GB, LEAD_NS_PER_GB};
use corelog_sizing::demand::Demand;
use corelog_sizing::measured::Measured;
use corelog_sizing::notation;

use super::error::MeasuredError;
use super::provenance::Hardware;
use super::reported::{Reported, median, median_with_zeros};
use super::run::MeasuredRun;
use super::{measured_cpu, measured_fan_out};
use crate::model::run::{LimitKind, Provenance};
use crate::model::unit_costs::{Costs, ReplicaCost, Segment, UnitCostsReport, segment_of};

/// If less than this fraction of a cold read's bytes came from disk, the sizing remarks that the measured `c_cold` may be too low.
const COLD_FROM_DISK: f64 = 0.9;

const TLS_INCLUDED: &str =
    "The reports were measured over TLS, so the measured costs include it. Assumed costs do not.";

const LATENCIES_UNUSED: &str = "The load generator lagged in a run. That makes its latencies invalid, but not the throughput and \
     CPU that sizing uses.";

const MACHINE_SHARED: &str =
    "The measured brokers shared one machine. A broker with a machine of its own may carry more.";

/// Extracts the sizing inputs from `reports`. `demand` is needed because some costs depend on its request size and compression ratio.
pub fn read(reports: &Reported, demand: &Demand) -> Result<Measured, MeasuredError> {
    let mut measured = unit_costs(&reports.units, demand);
    if let Some(first) = reports.first_path() {
        add_throughput(&mut measured, &reports.runs, demand);
        add_machine(&mut measured, reports);
        measured_cpu::add_quota(&mut measured, &reports.runs);
        if measured.lead_ns_per_gb.is_none() {
            add_run_costs(&mut measured, &reports.runs, demand);
            measured_cpu::add_replication_costs(&mut measured, &reports.runs);
            measured_fan_out::separate(&mut measured, &reports.runs);
            measured_cpu::add_use(&mut measured, &reports.runs, demand);
        }
        let missing = missing(&measured);
        if measured.disk_bytes_per_s.is_none()
            && measured.lead_ns_per_gb.is_none()
            && measured.fetch_ns_per_gb.is_none()
        {
            return Err(MeasuredError::Nothing {
                path: first.clone(),
                missing: missing.join(" "),
            });
        }
        measured.remarks.extend(missing);
    }
    measured.first_warnings.clone_from(&reports.first_warnings);
    measured.warnings.extend_from_slice(&reports.warnings);
    if reports.has_lagged {
        measured.remarks.push(LATENCIES_UNUSED.to_owned());
    }
    Ok(measured)
}

fn add_throughput(measured: &mut Measured, runs: &[(PathBuf, MeasuredRun)], demand: &Demand) {
    let what = "the disk baseline, or a saturated broker's writes if they were higher";
    measured.disk_bytes_per_s = median(runs, what, 1e6, MeasuredRun::disk_mb_per_s);
    let what = "the devices under the broker's log directories";
    measured.disk_count = median(runs, what, 1.0, |run| {
        run.disk_count().map(|count| count as f64)
    });
    let is_disk_limit = |run: &MeasuredRun| {
        let limit = run.limit.as_ref();
        limit.is_none_or(|limit| limit.kind != LimitKind::BrokerCpu)
    };
    measured.is_limited_by_disk = runs.iter().all(|(_, run)| is_disk_limit(run));
    let what = "replay from disk beside writes at the disk's full rate";
    measured.disk_read_bytes_per_s = median(runs, what, 1e6, MeasuredRun::disk_read_mb_per_s);
    let target = runs.first().and_then(|(_, run)| run.target());
    let what = &target.map_or("what a saturated broker stored".to_owned(), |target| {
        format!("what a broker stored while {target} held")
    });
    measured.stored_bytes_per_s_max = median(runs, what, 1e6, |run| {
        run.limit_mb_per_s(demand.compression_ratio.value)
    });
    let without_target = runs.iter().filter(|(_, run)| run.target().is_none());
    let unsaturated = without_target.filter_map(|(path, run)| {
        let limit = run
            .limit
            .as_ref()
            .filter(|limit| !limit.saturates_broker())?;
        Some((run.stored_mb_per_s()?, limit, path))
    });
    let fastest = unsaturated.max_by(|one, other| one.0.total_cmp(&other.0));
    let rate = |mb_per_s: f64| notation::bytes_per_s(mb_per_s * 1e6);
    if measured.stored_bytes_per_s_max.is_none() {
        measured.warnings.extend(fastest.map(|(mb_per_s, limit, _)| {
            format!("The plan may go above the measured {} per broker, because the run was limited by {}.", rate(mb_per_s), limit.kind.name())
        }));
    } else if runs
        .iter()
        .any(|(_, run)| run.report.provenance.has_shared_machine())
    {
        measured.warnings.push(MACHINE_SHARED.to_owned());
    }
    measured.remarks.extend(fastest.map(|(_, limit, path)| {
        format!(
            "{} sets no limit for the broker. It was limited by {limit}. {}",
            path.display(),
            limit.conclusion()
        )
    }));
}

/// Derives the CPU costs from run reports. Used when no `unit-costs` report supplies them.
fn add_run_costs(measured: &mut Measured, runs: &[(PathBuf, MeasuredRun)], demand: &Demand) {
    let rate = median(runs, "", 1e6, |run| {
        run.stored_at_ratio_mb_per_s(demand.compression_ratio.value)
    });
    measured.cost_bytes_per_s = rate.map(|rate| rate.value);
    let size = median(runs, "", 1.0, |run| {
        run.request_bytes().or_else(|| {
            run.batches()
                .map(|batch| batch.stored_bytes / batch.compressed_share)
        })
    });
    measured.cost_request_bytes = size.map(|size| size.value);
    let rate = notation::bytes_per_s(measured.cost_bytes_per_s.unwrap_or(0) as f64);
    let what = format!("broker CPU for produce at {rate}");
    measured.lead_ns_per_gb = median(runs, &what, 1e9, MeasuredRun::lead_s_per_gb);
    let what = "broker CPU for fetches from memory";
    measured.fetch_ns_per_gb = median(runs, what, 1e9, MeasuredRun::fetch_s_per_gb);
    if measured.lead_ns_per_gb.is_some() {
        return;
    }
    // The runs measured only the brokers' total CPU cost. Split it into the separate costs in the proportions of their defaults.
    let what = format!("an assumed part of the brokers' whole CPU at {rate}");
    let part = |assumed_ns: u64| {
        median(runs, &what, 1e9, |run| {
            Some(run.cost_scale()? * assumed_ns as f64 / 1e9)
        })
    };
    measured.lead_ns_per_gb = part(LEAD_NS_PER_GB);
    measured.fetch_ns_per_gb = part(FETCH_NS_PER_GB).or(measured.fetch_ns_per_gb.take());
    if runs.iter().all(|(_, run)| run.is_replicated()) {
        measured.follow_ns_per_gb = part(LEAD_NS_PER_GB);
        measured.send_ns_per_gb = part(FETCH_NS_PER_GB);
    }
}

fn add_machine(measured: &mut Measured, reports: &Reported) {
    let of_runs = reports
        .runs
        .iter()
        .map(|(path, run)| (path.clone(), &run.report.provenance));
    let of_units = reports
        .units
        .iter()
        .map(|(path, units)| (path.clone(), &units.provenance));
    let all: Vec<(PathBuf, &Provenance)> = of_runs.chain(of_units).collect();
    let amount = |what: &str, of: fn(Hardware) -> Option<u64>| {
        median(&all, what, 1.0, |provenance| {
            Some(of(provenance.broker_machine()?)? as f64)
        })
    };
    measured.cores = amount("the broker's cores", |machine| Some(machine.cores));
    measured.memory_bytes = amount("the broker's memory", |machine| Some(machine.memory_bytes));
    measured.disk_bytes = amount("the broker's file system", |machine| machine.disk_bytes);
    let any = |holds: fn(&Provenance) -> bool| all.iter().any(|(_, of)| holds(of));
    measured.is_remote = any(|provenance| provenance.broker.is_remote);
    measured.is_other_product = any(Provenance::is_other_product)
        || reports.runs.iter().any(|(_, run)| run.is_other_product);
    measured.includes_tls = any(Provenance::uses_tls);
    if measured.includes_tls {
        measured.remarks.push(TLS_INCLUDED.to_owned());
    }
}

/// Returns one sentence for each main input that the reports lack.
fn missing(measured: &Measured) -> Vec<String> {
    let inputs = [
        (
            &measured.disk_bytes_per_s,
            "the disk's write rate (no O_DIRECT disk baseline)",
        ),
        (
            &measured.lead_ns_per_gb,
            "c_lead (the broker's CPU was not measured, or it includes a backlog or a replay)",
        ),
        (
            &measured.fetch_ns_per_gb,
            "c_fetch (no read of the newest records)",
        ),
    ];
    let lacking = inputs.iter().filter(|(input, _)| input.is_none());
    lacking
        .map(|(_, what)| format!("The reports do not contain {what}."))
        .collect()
}

/// Extracts the sizing inputs from `unit-costs` reports. They take precedence over run reports, which cannot separate the cost per byte from the
/// cost per request.
fn unit_costs(units: &[(PathBuf, UnitCostsReport)], demand: &Demand) -> Measured {
    let request_bytes = demand.sized_request_bytes();
    let of_segment = |what: &str, segments: fn(&Costs) -> &[Segment], of: fn(Segment) -> f64| {
        let what = format!(
            "broker CPU for {what}, {} per request",
            notation::bytes(request_bytes as f64)
        );
        median_with_zeros(units, &what, 1e9, |report| {
            segment_of(segments(&report.costs), request_bytes as f64).map(of)
        })
    };
    let produce: fn(&Costs) -> &[Segment] = |costs| &costs.produce;
    let fetch: fn(&Costs) -> &[Segment] = |costs| &costs.fetch;
    let from_disk = units
        .iter()
        .filter_map(|(_, report)| report.disk_share())
        .fold(f64::INFINITY, f64::min);
    let replica_median = |what: &str, unit, of: &dyn Fn(ReplicaCost) -> f64| {
        let what = format!(
            "{what}, {} per request",
            notation::bytes(request_bytes as f64)
        );
        median_with_zeros(units, &what, unit, |it| {
            it.replica_cost(request_bytes).map(of)
        })
    };
    let mut measured = Measured {
        send_ns_per_gb: replica_median("leader CPU per follower", 1e9, &|it| it.send_cpu_s_per_gb),
        follow_ns_per_gb: replica_median("follower CPU", 1e9, &|it| it.follow_cpu_s_per_gb),
        wire_bytes_per_mb: replica_median("network bytes per follower", 1e6, &|cost| {
            // Clamp the ratio to at least 1: a follower cannot receive fewer bytes than the record batches have.
            (cost.wire_per_byte / cost.framed_per_byte).max(1.0) * demand.framing_factor.value
        }),
        lead_ns_per_gb: of_segment("bytes produced", produce, |of| of.cpu_s_per_gb),
        fetch_ns_per_gb: of_segment("bytes fetched at the log end", fetch, |of| of.cpu_s_per_gb),
        request_ns: of_segment("a Produce request", produce, |of| of.request_cpu_s),
        fetch_request_ns: of_segment("a produced request fetched at the log end", fetch, |of| {
            of.request_cpu_s
        }),
        partition_ns_per_s: median_with_zeros(
            units,
            "broker CPU per idle partition",
            1e9,
            |report| Some(report.costs.partition_cores),
        ),
        cold_ns_per_gb: median(
            units,
            &format!(
                "broker CPU for fetches from the log start, {:.0} % from disk",
                from_disk * 100.0
            ),
            1e9,
            UnitCostsReport::cold_s_per_gb,
        ),
        tls_ns_per_gb: median(units, "broker CPU for TLS", 1e9, |report| {
            Some(report.tls.as_ref()?.cpu_s_per_gb)
        }),
        partition_memory_bytes: median(units, "memory per partition", 1.0, |report| {
            Some(report.partition_memory_bytes())
        }),
        cost_bytes_per_s: median(units, "", 1e6, UnitCostsReport::mb_per_s).map(|rate| rate.value),
        cost_request_bytes: median(units, "", 1.0, UnitCostsReport::request_bytes_min)
            .map(|size| size.value),
        ..Measured::default()
    };
    if from_disk < COLD_FROM_DISK {
        measured.remarks.push(format!(
            "c_cold may be too low: only {:.0} % of the fetched bytes came from disk.",
            from_disk * 100.0
        ));
    }
    measured
}
