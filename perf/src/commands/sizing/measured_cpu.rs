//! What reports of runs tell about a broker's CPU: its quota, its use at saturation, and how that use falls with the load.

use std::path::PathBuf;

use corelog_sizing::cpu_curve::CpuCurve;
use corelog_sizing::measured::Measured;
use corelog_sizing::source::{Source, Sourced};

use super::reported::median;
use super::run_report::RunReport;
use crate::results::report::LimitKind;

/// What a follower costs, and sending to it, as a share of a leader and a consumer. It was 0.6 to 1 in the runs of `scripts/bench-sizing`.
const REPLICATION_COST_PERCENT: u64 = 80;

/// The leader's cost in a compressed run includes decompression, which a follower does not repeat.
const COMPRESSED_FOLLOW_COST_PERCENT: u64 = 35;

/// A broker below this share of its CPU was limited by one thread, and a plan stays within the bytes that it stored.
const ALL_CPU_MIN: f64 = 0.85;

/// `median` returns whole numbers.
const PRECISION: f64 = 1e9;

const ONE_RATE: &str = "The reports have one rate, so the CPU use at a lower load is assumed. Measure it with a run such as --rate max,10%.";

pub fn add_quota(measured: &mut Measured, runs: &[(PathBuf, RunReport)]) {
    let what = "the CPU quota of the broker's cgroup";
    measured.cpu_quota_millicores = median(runs, what, 1e3, RunReport::quota_cores);
}

/// A run without replicas does not show what they cost. They cost less than clients, because replication has no requests to decode.
pub fn add_replication_costs(measured: &mut Measured, runs: &[(PathBuf, RunReport)]) {
    if measured.follow_ns_per_gb.is_some() {
        return;
    }
    let is_compressed = runs
        .iter()
        .all(|(_, run)| run.compression_ratio().is_some());
    let (follow_percent, send_percent) = if measured.is_other_product {
        (100, 100)
    } else if is_compressed {
        (COMPRESSED_FOLLOW_COST_PERCENT, REPLICATION_COST_PERCENT)
    } else {
        (REPLICATION_COST_PERCENT, REPLICATION_COST_PERCENT)
    };
    let part = |cost: &Option<Sourced<u64>>, percent: u64| {
        Some(Sourced::new(
            cost.as_ref()?.value * percent / 100,
            Source::Derived,
        ))
    };
    measured.follow_ns_per_gb = part(&measured.lead_ns_per_gb, follow_percent);
    measured.send_ns_per_gb = part(&measured.fetch_ns_per_gb, send_percent);
}

/// Only for costs that come from `runs`.
pub fn add_use(measured: &mut Measured, runs: &[(PathBuf, RunReport)]) {
    let is_limit = |run: &RunReport| {
        let limit = run.limit.as_ref();
        limit.is_some_and(|limit| limit.kind == LimitKind::BrokerCpu)
            && CpuCurve::through(&run.cpu_samples())
                .is_some_and(|curve| curve.measured_use >= ALL_CPU_MIN)
    };
    if runs.iter().all(|(_, run)| is_limit(run)) {
        let used = median(runs, "", 1e3, RunReport::used_cores);
        measured.saturated_millicores = used.map(|used| used.value);
    }
    let part = |of: fn(CpuCurve) -> f64| {
        let what = "broker CPU at several rates";
        median(runs, what, PRECISION, |run| {
            CpuCurve::through(&run.cpu_samples()).map(of)
        })
    };
    let (Some(measured_use), Some(light_load), Some(light_use), Some(exponent)) = (
        part(|curve| curve.measured_use),
        part(|curve| curve.light_load),
        part(|curve| curve.light_use),
        part(|curve| curve.exponent),
    ) else {
        return;
    };
    let share = |median: &Sourced<u64>| median.value as f64 / PRECISION;
    let curve = CpuCurve {
        measured_use: share(&measured_use),
        light_load: share(&light_load),
        light_use: share(&light_use),
        exponent: share(&exponent),
    };
    let source = if !curve.has_one_rate() {
        light_use.source
    } else if measured.is_other_product {
        return;
    } else {
        measured.remarks.push(ONE_RATE.to_owned());
        Source::Default
    };
    measured.cpu_curve = Some(Sourced::new(curve, source));
}
