//! Waiting for brokers to be idle again. They remove the files of a run's topic long after it, and the next run would pay for that.

use std::time::Duration;

use super::error::UnitCostsError;
use super::flags::UnitCostsArgs;
use super::stretch::{Shape, run_arguments};
use crate::commands::run;
use crate::input::interrupt::Interrupt;
use crate::setup::run_flags::RunArgs;

const LOOK: Duration = Duration::from_millis(400);
/// After so many the next run begins all the same.
const LOOKS_MAX: usize = 50;
/// Beyond the wake-ups of brokers that have had no load yet. These tell in a moment what CPU time, in steps of 10 ms, does not.
const MORE_WAKE_UPS_SHARE: f64 = 0.3;
const MORE_WAKE_UPS_PER_S: f64 = 100.0;

pub struct Quiet<'a> {
    arguments: RunArgs,
    bootstrap: &'a str,
    interrupt: &'a Interrupt,
    wake_ups_per_s_max: f64,
}

impl<'a> Quiet<'a> {
    /// Before the `first` run.
    pub fn learn(
        flags: &'a UnitCostsArgs,
        first: &Shape,
        interrupt: &'a Interrupt,
    ) -> Result<Self, UnitCostsError> {
        let mut quiet = Self {
            arguments: run_arguments(flags, first)?,
            bootstrap: &flags.bootstrap,
            interrupt,
            wake_ups_per_s_max: MORE_WAKE_UPS_PER_S,
        };
        quiet.wake_ups_per_s_max += (1.0 + MORE_WAKE_UPS_SHARE) * quiet.wake_ups_per_s()?;
        Ok(quiet)
    }

    pub fn wait(&self) -> Result<(), UnitCostsError> {
        for _ in 0..LOOKS_MAX {
            if self.wake_ups_per_s()? <= self.wake_ups_per_s_max {
                break;
            }
        }
        Ok(())
    }

    fn wake_ups_per_s(&self) -> Result<f64, UnitCostsError> {
        let (seconds, cpu) = run::idle(&self.arguments, self.bootstrap, LOOK, self.interrupt)?;
        if self.interrupt.is_asked() {
            return Err(UnitCostsError::Interrupted);
        }
        Ok(cpu.broker.and_then(|it| it.voluntary_switches).unwrap_or(0) as f64 / seconds)
    }
}
