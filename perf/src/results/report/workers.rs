//! The workers' results, for the whole run and for each step.

use std::fmt::Write;

use serde::Serialize;

use super::{GeneratorReport, Report, StepReport, number};
use crate::output::plural::counted;
use crate::probe::cpu::{CpuUse, MachineShare};
use crate::probe::histogram::LatencySummary;
use crate::results::report::provenance::Machine;

/// One worker, over all steps.
#[derive(Clone, Debug, Serialize)]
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
#[derive(Clone, Copy, Debug, Serialize)]
pub struct ClockReport {
    /// How far the worker's wall clock was ahead. The send times in its records are corrected for this offset.
    pub wall_clock_ahead_ms: f64,
    /// The largest possible error of that offset during the step.
    pub uncertainty_ms: f64,
    /// How far the offset changed during the step.
    pub drift_ms: f64,
}

/// One worker's results in one step.
#[derive(Clone, Debug, Serialize)]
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

/// Writes the list of workers.
pub fn write(out: &mut String, report: &Report) -> std::fmt::Result {
    for worker in &report.provenance.workers {
        write!(
            out,
            "worker {} ({}, {}, kernel {})",
            worker.address,
            worker.hostname,
            counted(worker.machine.cores, "core"),
            worker.machine.kernel
        )?;
        if let Some(clock) = &worker.clock {
            write!(
                out,
                ": clock offset {:+.3} ms, uncertainty {} ms",
                clock.wall_clock_ahead_ms,
                number(clock.uncertainty_ms)
            )?;
        }
        writeln!(out)?;
    }
    Ok(())
}

/// Writes each worker's results for one step.
pub fn write_step(out: &mut String, step: &StepReport) -> std::fmt::Result {
    for worker in &step.workers {
        write!(
            out,
            "At {}, worker {}: acknowledged {} MB/s",
            step.rate,
            worker.address,
            number(worker.acked_mb_per_s)
        )?;
        if worker.consumed_mb_per_s > 0.0 {
            write!(out, ", consumed {} MB/s", number(worker.consumed_mb_per_s))?;
        }
        if let Some(cost) = worker.cpu_s_per_gb {
            write!(out, ", {} CPU-s/GB", number(cost))?;
        }
        if let Some(lag) = &worker.generator.lag {
            write!(
                out,
                ", generator lag p50 {} ms, p99 {} ms",
                number(lag.p50_ms),
                number(lag.p99_ms)
            )?;
        }
        writeln!(out)?;
    }
    Ok(())
}
