//! Rewrites the steps of a run's report that were not sustainable, so that sizing never plans with
//! a rate that does not last.

use std::path::Path;

use serde::Deserialize;
use serde_json::Value;

use super::error::MeasuredError;
use crate::output::plural::counted;
use crate::results::report::{ReasonKind, Sustainability};

/// The fields of a step that are proportional to its rate.
const RATES: [&str; 6] = [
    "/acked_mb_per_s",
    "/sent_mb_per_s",
    "/wire_mb_per_s",
    "/consumed_mb_per_s",
    "/produce_requests_per_s",
    "/transactions/commits_per_s",
];

/// Costs per acknowledged byte. They are too low if the followers had not done their share yet.
const COSTS: [&str; 2] = ["/cpu/broker_cpu_s_per_gb", "/write_amplification"];

/// Scales `step` down to its sustainable rate. Returns its verdict, if it has one.
pub fn scale_down(step: &mut Value) -> Option<Sustainability> {
    let verdict = Sustainability::deserialize(step.get("sustainability")?).ok()?;
    if verdict.sustainable {
        return Some(verdict);
    }
    let acked = step["acked_mb_per_s"].as_f64()?;
    let share = verdict.sustainable_mb_per_s.map(|lasting| lasting / acked);
    if let Some(share) = share.filter(|share| *share > 0.0 && *share < 1.0) {
        multiply(step, &RATES, share);
        if verdict.reason(ReasonKind::ReplicationBehind).is_some() {
            multiply(step, &COSTS, 1.0 / share);
        }
        step["more_load"] = Value::Array(Vec::new());
    }
    Some(verdict)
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

fn multiply(step: &mut Value, pointers: &[&str], factor: f64) {
    for pointer in pointers {
        if let Some(field) = step.pointer_mut(pointer)
            && let Some(value) = field.as_f64()
        {
            *field = (value * factor).into();
        }
    }
}
