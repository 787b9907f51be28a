//! The workers' results, for the whole run and for each step.

use corelog_perf_engine::probe::cpu::{CpuUse, MachineShare};
use corelog_perf_engine::probe::histogram::LatencySummary;
use serde::{Deserialize, Serialize};

use super::{GeneratorReport, Machine};

/// One worker, over all steps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkerReport {
    pub address: String,
    pub hostname: String,
    #[serde(flatten)]
    pub machine: Machine,
    /// None if no load was started.
    pub clock: Option<ClockReport>,
    /// The worker's CPU time per GB of its acknowledged payload.
    pub cpu_s_per_gb: Option<f64>,
    pub lag: Option<LatencySummary>,
}

/// The offset of a worker's clock from that of the `corelog-perf run` process, measured before and after the last load step.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClockReport {
    /// How far the worker's wall clock was ahead. The send times in its records are corrected for this offset.
    pub wall_clock_ahead_ms: f64,
    /// The largest possible error of that offset during the step.
    pub uncertainty_ms: f64,
    /// How far the offset changed during the step.
    pub drift_ms: f64,
}

/// One worker's results in one step.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct WorkerStepReport {
    pub address: String,
    pub sent_mb_per_s: f64,
    pub acked_mb_per_s: f64,
    pub consumed_mb_per_s: f64,
    pub generator: GeneratorReport,
    pub cpu_s_per_gb: Option<f64>,
    /// The resource use of the worker's process.
    pub cpu: Option<CpuUse>,
    /// The CPU use of the worker's machine. A broker on that machine counts as `others`.
    pub machine: MachineShare,
}
