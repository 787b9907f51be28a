//! Measures the brokers' resource use outside a run's measured window: while they are idle, or across several runs.

use std::thread::sleep;
use std::time::{Duration, Instant};

use corelog_report::model::run::CpuReport;

use super::brokers::Brokers;
use super::meter::Meter;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::cluster::Cluster;
use crate::kafka::client::error::ClientError;
use crate::setup::run_flags::RunArgs;

/// The interval between checks for Ctrl-C.
const TICK: Duration = Duration::from_millis(100);

/// Waits for `length`, and measures the resource use of the brokers that a run with these arguments would find. Also returns the elapsed seconds.
pub fn idle(
    arguments: &RunArgs,
    bootstrap: &str,
    length: Duration,
    interrupt: &Interrupt,
) -> Result<(f64, CpuReport), ClientError> {
    metered(arguments, bootstrap, || {
        let began = Instant::now();
        while began.elapsed() < length && !interrupt.is_asked() {
            sleep(TICK.min(length.saturating_sub(began.elapsed())));
        }
        began.elapsed().as_secs_f64()
    })
}

/// Measures the brokers' resource use while `work` runs. It finds the brokers as a run with these arguments would.
pub fn metered<T>(
    arguments: &RunArgs,
    bootstrap: &str,
    work: impl FnOnce() -> T,
) -> Result<(T, CpuReport), ClientError> {
    let cluster = Cluster::connect(bootstrap)?;
    let brokers = Brokers::find(arguments, cluster.bootstrap(), &cluster.brokers()?);
    let before = Meter::read(&brokers);
    let result = work();
    Ok((result, Meter::read(&brokers).since(&before, 0)))
}
