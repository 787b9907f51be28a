//! Rewrites the steps of a run's report that were not sustainable, so that sizing never plans with
//! a rate that does not last.

use std::path::Path;

use corelog_perf_engine::plural::counted;

use super::error::MeasuredError;
use crate::model::run::{ReasonKind, StepReport, Sustainability};

/// Scales `step` down to its sustainable rate.
pub fn scale_down(step: &mut StepReport) {
    let verdict = &step.sustainability;
    let share = step.lasting_mb_per_s() / step.acked_mb_per_s;
    if verdict.sustainable || !(share > 0.0 && share < 1.0) {
        return;
    }
    // The costs per acknowledged byte are too low if the followers had not done their share yet.
    if verdict.reason(ReasonKind::ReplicationBehind).is_some() {
        let costs = [
            &mut step.cpu.broker_cpu_s_per_gb,
            &mut step.write_amplification,
        ];
        costs.into_iter().flatten().for_each(|cost| *cost /= share);
    }
    let rates = [
        &mut step.acked_mb_per_s,
        &mut step.sent_mb_per_s,
        &mut step.wire_mb_per_s,
        &mut step.consumed_mb_per_s,
        &mut step.produce_requests_per_s,
    ];
    let commits = step
        .transactions
        .iter_mut()
        .map(|transactions| &mut transactions.commits_per_s);
    rates
        .into_iter()
        .chain(commits)
        .for_each(|rate| *rate *= share);
    step.more_load.clear();
}

/// Fails if the load was too high and the run does not show by how much.
pub fn warnings(path: &Path, verdict: &Sustainability) -> Result<Vec<String>, MeasuredError> {
    let mut reasons = verdict.reasons.iter();
    if reasons.any(|reason| reason.kind != ReasonKind::Errors)
        && verdict.sustainable_mb_per_s.is_none_or(|rate| rate <= 0.0)
    {
        let (path, why) = (path.to_owned(), verdict.why());
        return Err(MeasuredError::NoLastingRate { path, why });
    }
    let (path, mut warnings) = (path.display(), Vec::new());
    if !verdict.sustainable {
        warnings.push(format!("The load of {path} was {verdict}."));
    }
    if verdict.missing_replicas > 0 {
        let replicas = counted(verdict.missing_replicas, "replica");
        warnings.push(format!(
            "The run {path} lacked {replicas}, so this plan is too small."
        ));
    }
    Ok(warnings)
}
