//! Baselines: the machine's limits without a broker, measured right before and after the load. They cover the disk, loopback network and
//! memory, and the rate that the producers reach against the null broker, which discards all records.
//!
//! This module removes its files and sockets afterwards, and does not know what the results are compared with.

pub mod null_load;

pub use corelog_perf_engine::baseline::{disk, memory, network, sustained};

use std::path::PathBuf;
use std::time::Duration;

use corelog_report::model::run::{Baseline, DiskOutcome, NullLoadOutcome};

use self::disk::DiskError;
use self::null_load::NullLoad;
use crate::input::quantity::Bytes;

const SUSTAINED_TIMES_EACH: u32 = 10;

#[derive(Clone, Copy)]
pub struct BaselinePlan<'a> {
    /// One directory on each disk to measure. If empty, the disk baseline is skipped.
    pub directories: &'a [PathBuf],
    pub file_bytes: Bytes,
    /// How long each single measurement takes.
    pub each: Duration,
    /// The duration of the long sequential write to fresh disk space. Zero skips it; None means `SUSTAINED_TIMES_EACH` times `each`.
    pub sustained: Option<Duration>,
    /// The load to send to the null broker, which discards all records. None skips that baseline.
    pub load: Option<NullLoad<'a>>,
}

/// Runs all measurements without a broker. Before each, it calls `now_measuring` with its name, for the progress display. If the disk cannot
/// be measured, the result gives the reason.
pub fn measure(plan: &BaselinePlan, mut now_measuring: impl FnMut(&str)) -> Baseline {
    let disk = match plan.directories {
        [] => DiskOutcome::NotMeasured {
            reason:
                "the broker's log directory is not on this machine, and --baseline-dir is not set"
                    .to_owned(),
        },
        directories => {
            let sustained = plan
                .sustained
                .unwrap_or(plan.each.saturating_mul(SUSTAINED_TIMES_EACH));
            match disk::measure(
                directories,
                plan.file_bytes,
                plan.each,
                sustained,
                &mut now_measuring,
            ) {
                Ok(disk) => DiskOutcome::Measured(Box::new(disk)),
                Err(
                    error @ (DiskError::File { .. }
                    | DiskError::Io { .. }
                    | DiskError::Ring(_)
                    | DiskError::Transfer(_)
                    | DiskError::Short { .. }),
                ) => DiskOutcome::NotMeasured {
                    reason: error.to_string(),
                },
            }
        }
    };
    now_measuring("loopback network");
    let network = network::measure(plan.each).ok();
    now_measuring("memory and CRC");
    let memory = memory::measure(plan.each);
    let null_broker = plan.load.map(|load| {
        now_measuring("null broker");
        match null_load::measure(load, plan.each) {
            Ok(measured) => NullLoadOutcome::Measured(measured),
            Err(error) => NullLoadOutcome::NotMeasured {
                reason: error.to_string(),
            },
        }
    });
    Baseline {
        seconds_each: plan.each.as_secs_f64(),
        disk,
        network,
        memory,
        null_broker,
    }
}
