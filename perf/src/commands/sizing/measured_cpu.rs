//! What reports of runs tell about a broker's CPU: its quota, its use at saturation, and how that use falls with the load.

use std::path::PathBuf;

use corelog_sizing::cpu_curve::{ASSUMED_EXPONENT, CpuCurve, fitted_exponent};
use corelog_sizing::measured::Measured;
use corelog_sizing::source::{Source, Sourced};

use super::reported::median;
use super::run_report::RunReport;
use crate::results::report::LimitKind;

/// `median` returns whole numbers.
const PRECISION: f64 = 1e6;

const ONE_RATE: &str = "The reports have one rate, so the CPU use at a lower load is assumed. Measure it with a run such as --rate max,10%.";

pub fn add_quota(measured: &mut Measured, runs: &[(PathBuf, RunReport)]) {
    let what = "the CPU quota of the broker's cgroup";
    measured.cpu_quota_millicores = median(runs, what, 1e3, RunReport::quota_cores);
}

/// A run without replicas does not show what they cost. A follower writes as a leader does, and a leader sends to it as to a consumer.
pub fn add_replication_costs(measured: &mut Measured) {
    let derived =
        |cost: &Option<Sourced<u64>>| Some(Sourced::new(cost.as_ref()?.value, Source::Derived));
    if measured.follow_ns_per_gb.is_none() {
        measured.follow_ns_per_gb = derived(&measured.lead_ns_per_gb);
        measured.send_ns_per_gb = derived(&measured.fetch_ns_per_gb);
    }
}

/// Only for costs that come from `runs`. Needs the machine's cores.
pub fn add_use(measured: &mut Measured, runs: &[(PathBuf, RunReport)]) {
    let is_limit = |run: &RunReport| {
        let limit = run.limit.as_ref();
        limit.is_some_and(|limit| limit.kind == LimitKind::BrokerCpu)
    };
    if runs.iter().all(|(_, run)| is_limit(run)) {
        let used = median(runs, "", 1e3, RunReport::used_cores);
        measured.saturated_millicores = used.map(|used| used.value);
    }
    let used_share = |run: &RunReport| {
        let cores = run.provenance.broker_machine()?.cores as f64;
        let available = run.quota_cores().map_or(cores, |quota| quota.min(cores));
        Some((run.used_cores()? / available).min(1.0))
    };
    let Some(measured_use) = median(runs, "", PRECISION, used_share) else {
        return;
    };
    let fitted = median(runs, "broker CPU at several rates", PRECISION, |run| {
        fitted_exponent(&run.cores_by_rate())
    });
    let (exponent, source) = match fitted {
        Some(fitted) => (fitted.value as f64 / PRECISION, fitted.source),
        None if measured.is_other_product => return,
        None => {
            measured.remarks.push(ONE_RATE.to_owned());
            (ASSUMED_EXPONENT, Source::Default)
        }
    };
    let curve = CpuCurve {
        measured_use: measured_use.value as f64 / PRECISION,
        exponent,
    };
    measured.cpu_curve = Some(Sourced::new(curve, source));
}
