//! Derives CPU inputs from run reports: a broker's cgroup quota, its CPU use at saturation, and how that use falls with the load.

use std::path::PathBuf;

use corelog_sizing::cpu_curve::CpuCurve;
use corelog_sizing::demand::Demand;
use corelog_sizing::measured::Measured;
use corelog_sizing::notation;
use corelog_sizing::replication_cost::{Batches, CLUSTER_MEMBER_MILLICORES};
use corelog_sizing::source::{Source, Sourced};

use super::reported::median;
use super::run::MeasuredRun;
use crate::model::run::LimitKind;

/// The output gets a remark if the broker spent at least this share of its CPU time on pre-faulting memory after its start.
const START_UP_SHARE_MIN: f64 = 0.05;

/// If a run was limited by broker CPU but used less than this share of the broker's cores, one thread was the bottleneck. More cores would not
/// help, so sizing then caps each broker at the measured byte rate.
const ALL_CPU_MIN: f64 = 0.85;

/// Fractions are scaled by this factor, because `median` returns whole numbers.
const PRECISION: f64 = 1e9;

const ONE_RATE: &str = "The reports have one rate, so the CPU use at a lower load is assumed. Measure it with a run such as --rate max,10%.";

pub fn add_quota(measured: &mut Measured, runs: &[(PathBuf, MeasuredRun)]) {
    let what = "the CPU quota of the broker's cgroup";
    measured.cpu_quota_millicores = median(runs, what, 1e3, MeasuredRun::quota_cores);
}

/// Estimates the CPU costs of replication from the produce and fetch costs. It does so only if no report measured them, as with replication factor 1.
pub fn add_replication_costs(measured: &mut Measured, runs: &[(PathBuf, MeasuredRun)]) {
    if measured.follow_ns_per_gb.is_some() {
        return;
    }
    let is_corelog = !measured.is_other_product;
    let part = |cost: &Option<Sourced<u64>>, share_of: fn(Batches) -> f64| {
        let cost = cost.as_ref()?.value as f64;
        let share = |run: &MeasuredRun| run.batches().filter(|_| is_corelog).map_or(1.0, share_of);
        let part = median(runs, "", 1.0, |run| Some(cost * share(run)))?;
        Some(Sourced::new(part.value, Source::Derived))
    };
    measured.follow_ns_per_gb = part(&measured.lead_ns_per_gb, Batches::follow_share);
    measured.send_ns_per_gb = part(&measured.fetch_ns_per_gb, Batches::send_share);
}

/// The CPU that a saturated broker can spend on the planned load, in millicores. None unless the broker used nearly all its CPU in every run.
fn saturated_millicores(runs: &[(PathBuf, MeasuredRun)], demand: &Demand) -> Option<u64> {
    let is_limit = |run: &MeasuredRun| {
        let limit = run.limit.as_ref();
        let cores = run.busy_cores().zip(run.available_cores());
        limit.is_some_and(|limit| limit.kind == LimitKind::BrokerCpu)
            && cores.is_some_and(|(busy, available)| busy >= ALL_CPU_MIN * available)
    };
    if !runs.iter().all(|(_, run)| is_limit(run)) {
        return None;
    }
    let millicores = median(runs, "", 1e3, MeasuredRun::busy_cores)?.value;
    let is_alone =
        |run: &MeasuredRun| run.report.provenance.broker_count() == 1 && !run.is_replicated();
    if demand.replication_factor.value > 1 && runs.iter().all(|(_, run)| is_alone(run)) {
        return Some(millicores.saturating_sub(CLUSTER_MEMBER_MILLICORES).max(1));
    }
    Some(millicores)
}

/// Adds the CPU use at saturation and the curve of CPU use against load. Call it only if the CPU costs also come from `runs`.
pub fn add_use(measured: &mut Measured, runs: &[(PathBuf, MeasuredRun)], demand: &Demand) {
    measured.saturated_millicores = saturated_millicores(runs, demand);
    let start_up = runs.iter().filter_map(|(_, run)| run.start_up_share());
    let start_up = start_up.fold(0.0, f64::max);
    if start_up >= START_UP_SHARE_MIN {
        measured.remarks.push(format!(
            "The broker spent up to {} of its CPU on first touching memory. That ends when its cache is full, so the costs leave it out.",
            notation::share(start_up)
        ));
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
