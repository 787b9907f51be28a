//! Measures the CPU cost of TLS per GB: the same load through a plaintext and a TLS listener, in alternating runs.

use corelog_client::security::SecurityArguments;
use corelog_report::model::unit_costs::{Measurement, TlsCost};

use super::error::UnitCostsError;
use super::flags::UnitCostsArgs;
use super::measurement::{self, Shape};
use super::quiet::Quiet;
use crate::input::interrupt::Interrupt;
use crate::kafka::client::cluster::Cluster;
use crate::kafka::client::connection::SecurityScope;

/// The number of runs on each listener.
const RUN_COUNT: usize = 2;

/// Splits `flags` into those for the plaintext `--bootstrap` and those for `--tls-bootstrap`. Checks that the TLS listener accepts connections.
pub fn split(
    flags: &UnitCostsArgs,
) -> Result<(UnitCostsArgs, Option<UnitCostsArgs>), UnitCostsError> {
    let Some(address) = &flags.tls_bootstrap else {
        return Ok((flags.clone(), None));
    };
    let (mut plaintext, mut tls) = (flags.clone(), flags.clone());
    plaintext.security = SecurityArguments::default();
    tls.bootstrap.clone_from(address);
    tls.security.tls = true;
    let _security = SecurityScope::enter(
        tls.security
            .load_and_warn(|warning| eprintln!("{warning}"))?,
    );
    Cluster::connect(address)?;
    Ok((plaintext, Some(tls)))
}

/// Measures the CPU cost of TLS. `listeners` has the flags for the plaintext listener, then those for the TLS listener.
pub fn measure(
    listeners: [&UnitCostsArgs; 2],
    shape: &Shape,
    quiet: &Quiet<'_>,
    interrupt: &Interrupt,
) -> Result<(TlsCost, Vec<Measurement>), UnitCostsError> {
    let mut runs = [Vec::new(), Vec::new()];
    for _ in 0..RUN_COUNT {
        for ((flags, how), runs) in listeners.iter().zip(["without", "with"]).zip(&mut runs) {
            let shape = Shape {
                name: format!("{}, {how} TLS", shape.name),
                ..shape.clone()
            };
            quiet.wait()?;
            runs.push(measurement::run(flags, &shape, interrupt)?.0);
        }
    }
    Ok((cost_of(&runs[0], &runs[1]), runs.concat()))
}

fn cost_of(plaintext: &[Measurement], tls: &[Measurement]) -> TlsCost {
    let mean = |runs: &[Measurement], of: fn(&Measurement) -> f64| {
        runs.iter().map(of).sum::<f64>() / runs.len() as f64
    };
    let plaintext_cores = mean(plaintext, |run| run.broker_cores);
    let tls_cores = mean(tls, |run| run.broker_cores);
    let gb_per_s = mean(tls, |run| run.produced_mb_per_s + run.consumed_mb_per_s) / 1e3;
    TlsCost {
        cpu_s_per_gb: (tls_cores - plaintext_cores) / gb_per_s,
        plaintext_cores,
        tls_cores,
    }
}
