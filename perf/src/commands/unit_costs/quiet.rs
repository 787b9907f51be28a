//! Waits until the brokers are idle again. They delete a topic's files long after its run, which would add to the next run's cost.

use std::time::Duration;

use super::error::UnitCostsError;
use super::flags::UnitCostsArgs;
use super::measurement::{Shape, run_arguments};
use crate::commands::run;
use crate::input::interrupt::Interrupt;
use crate::setup::run_flags::RunArgs;

const LOOK: Duration = Duration::from_millis(400);
/// After this many checks, the next run starts even if the brokers are still busy.
const LOOKS_MAX: usize = 50;
/// The allowed rise in thread wake-ups over the idle level. Wake-ups reveal activity faster than CPU time, which advances in steps of 10 ms.
const MORE_WAKE_UPS_PER_S: f64 = 100.0;
/// The resolution of CPU time. Metrics endpoints report no wake-ups, so CPU time is compared instead, allowing one step per broker plus one.
const CPU_STEP_S: f64 = 0.01;
const MORE_SHARE: f64 = 0.3;

pub struct Quiet<'a> {
    arguments: RunArgs,
    bootstrap: &'a str,
    interrupt: &'a Interrupt,
    activity_max: f64,
}

/// How busy the brokers are, in thread wake-ups per second, or in cores if the wake-ups are unknown.
struct Activity {
    level: f64,
    noise: f64,
}

impl<'a> Quiet<'a> {
    /// Measures the brokers' idle level. Call it before the `first` run.
    pub fn learn(
        flags: &'a UnitCostsArgs,
        first: &Shape,
        interrupt: &'a Interrupt,
    ) -> Result<Self, UnitCostsError> {
        let mut quiet = Self {
            arguments: run_arguments(flags, first)?,
            bootstrap: &flags.bootstrap,
            interrupt,
            activity_max: 0.0,
        };
        quiet.arguments.embedding.ignores_processes = false;
        let idle = quiet.activity()?;
        quiet.activity_max = (1.0 + MORE_SHARE) * idle.level + idle.noise;
        Ok(quiet)
    }

    pub fn wait(&self) -> Result<(), UnitCostsError> {
        for _ in 0..LOOKS_MAX {
            if self.activity()?.level <= self.activity_max {
                break;
            }
        }
        Ok(())
    }

    fn activity(&self) -> Result<Activity, UnitCostsError> {
        let (seconds, cpu) = run::idle(&self.arguments, self.bootstrap, LOOK, self.interrupt)?;
        if self.interrupt.is_asked() {
            return Err(UnitCostsError::Interrupted);
        }
        let used = cpu.broker.unwrap_or_default();
        Ok(match used.voluntary_switches {
            Some(count) => Activity {
                level: count as f64 / seconds,
                noise: MORE_WAKE_UPS_PER_S,
            },
            None => Activity {
                level: used.cpu_s / seconds,
                noise: CPU_STEP_S * (cpu.brokers.len() + 1) as f64 / seconds,
            },
        })
    }
}
