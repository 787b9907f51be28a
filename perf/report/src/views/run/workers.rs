//! The workers' results, for the whole run and for each step.

use corelog_perf_engine::plural::counted;

use crate::document::Document;
use crate::model::run::{Report, StepReport};
use crate::notation::number;

/// Writes the list of workers.
pub fn write(out: &mut Document, report: &Report) {
    for worker in &report.provenance.workers {
        let mut line = format!(
            "worker {} ({}, {}, kernel {})",
            worker.address,
            worker.hostname,
            counted(worker.machine.cores, "core"),
            worker.machine.kernel
        );
        if let Some(clock) = &worker.clock {
            line += &format!(
                ": clock offset {:+.3} ms, uncertainty {} ms",
                clock.wall_clock_ahead_ms,
                number(clock.uncertainty_ms)
            );
        }
        out.line(line);
    }
}

/// Writes each worker's results for one step.
pub fn write_step(out: &mut Document, step: &StepReport) {
    for worker in &step.workers {
        let mut line = format!(
            "At {}, worker {}: acknowledged {} MB/s",
            step.rate,
            worker.address,
            number(worker.acked_mb_per_s)
        );
        if worker.consumed_mb_per_s > 0.0 {
            line += &format!(", consumed {} MB/s", number(worker.consumed_mb_per_s));
        }
        if let Some(cost) = worker.cpu_s_per_gb {
            line += &format!(", {} CPU-s/GB", number(cost));
        }
        if let Some(lag) = &worker.generator.lag {
            line += &format!(
                ", generator lag p50 {} ms, p99 {} ms",
                number(lag.p50_ms),
                number(lag.p99_ms)
            );
        }
        out.line(line);
    }
}
