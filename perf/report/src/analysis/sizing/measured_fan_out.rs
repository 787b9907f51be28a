//! Separates the fan-out from a run's costs per byte, so that they hold for other cores and batches.

use std::path::PathBuf;

use corelog_sizing::defaults::{FETCH_REQUEST_NS, REQUEST_NS};
use corelog_sizing::fan_out::Work;
use corelog_sizing::measured::Measured;
use corelog_sizing::source::{Source, Sourced};

use super::reported::median;
use super::run::MeasuredRun;

/// Fractions are scaled by this factor, because `median` returns whole numbers.
const PRECISION: f64 = 1e9;

/// A run's CPU time, divided in the ratio of the default costs.
struct Split {
    /// The measured CPU time divided by the predicted one.
    factor: f64,
    fan_out_share: f64,
}

impl Split {
    fn of(run: &MeasuredRun) -> Option<Self> {
        let traffic = run.traffic()?;
        let ns_per_s = |is_periodic: bool| -> f64 {
            let works = Work::ALL.into_iter();
            works
                .filter(|work| work.is_periodic() == is_periodic)
                .map(|work| work.default_ns() * traffic.cluster_per_s(work))
                .sum()
        };
        // A second per GB is a nanosecond per byte.
        let of_bytes = run.default_s_per_gb()? * run.request_bytes()? * traffic.requests_per_s;
        let request_ns = REQUEST_NS as f64 + traffic.groups * FETCH_REQUEST_NS as f64;
        let of_fan_out = ns_per_s(false);
        let predicted =
            of_bytes + traffic.requests_per_s * request_ns + of_fan_out + ns_per_s(true);
        Some(Self {
            factor: run.cost_scale()? * of_bytes / predicted,
            fan_out_share: of_fan_out / predicted,
        })
    }
}

/// Call it once `measured` has the costs per byte of `runs`. The load of the runs keeps its CPU time.
pub fn separate(measured: &mut Measured, runs: &[(PathBuf, MeasuredRun)]) {
    if measured.lead_ns_per_gb.is_none() || measured.is_other_product {
        return;
    }
    if runs.iter().any(|(_, run)| Split::of(run).is_none()) {
        // The fan-out of the runs is unknown, so it stays in their costs.
        measured.fan_out_factor = Some(Sourced::new(0.0, Source::Derived));
        return;
    }
    let what = "the run's CPU time, divided by that of the default costs";
    let factor = median(runs, what, PRECISION, |run| Some(Split::of(run)?.factor));
    let share = median(runs, "", PRECISION, |run| {
        Some(Split::of(run)?.fan_out_share)
    });
    // Runs without fan-out say nothing about its cost.
    let (Some(factor), Some(share)) = (factor, share) else {
        return;
    };
    let costs = [
        &mut measured.lead_ns_per_gb,
        &mut measured.fetch_ns_per_gb,
        &mut measured.send_ns_per_gb,
        &mut measured.follow_ns_per_gb,
    ];
    for cost in costs.into_iter().flatten() {
        cost.value = (cost.value as f64 * (1.0 - share.value as f64 / PRECISION)).round() as u64;
    }
    let value = factor.value as f64 / PRECISION;
    measured.fan_out_factor = Some(Sourced::new(value, factor.source));
}
