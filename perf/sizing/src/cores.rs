//! How many cores a load needs.

use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::constraint::Constraint;
use crate::cpu::CPU_UNITS_PER_CORE;
use crate::fan_out::{FanOut, Traffic, Work};
use crate::plan::{Planner, Target};
use crate::resource::Resource;
use crate::spread::Spread;

/// The search stops above the highest value of `--cores`.
const CORES_MAX: u64 = 100_000;

#[derive(Clone, Debug, Serialize)]
pub struct Cores {
    /// The fewest cores with which the fullest of the chosen brokers stays within the utilization
    /// limit, also after a failure.
    pub needed_per_broker: u64,
    /// The CPU demand of all brokers. It and the next fields are for the brokers' given cores.
    pub cluster_cores: f64,
    pub shards_per_broker: u64,
    pub request: FanOut,
    /// The parts of `cluster_cores` that the fan-out causes.
    pub parts: Vec<Part>,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Part {
    pub cost: &'static str,
    pub ns: f64,
    pub per_s: f64,
    pub cores: f64,
}

impl Cores {
    pub(crate) fn of(planner: &Planner<'_>, spread: &Spread, target: Target) -> Self {
        let demand = planner.demand.with_partitions(spread.shape.partitions);
        let traffic = Traffic::planned(&demand, planner.broker, spread.held_after(target.failure));
        let part = |work: Work| {
            let (ns, per_s) = (work.ns(planner.broker), traffic.cluster_per_s(work));
            Part {
                cost: work.name(),
                ns,
                per_s,
                cores: ns * per_s / 1e9,
            }
        };
        let cluster_needs = cpu_constraint(planner, spread, target).cluster_needs;
        Self {
            needed_per_broker: needed(planner, spread, target),
            cluster_cores: cluster_needs as f64 / CPU_UNITS_PER_CORE as f64,
            shards_per_broker: traffic.shards_per_broker,
            request: traffic.fan_out(),
            parts: Work::ALL.map(part).into(),
        }
    }
}

fn cpu_constraint(planner: &Planner<'_>, spread: &Spread, target: Target) -> Constraint {
    let mut constraints = planner.constraints(spread, target).into_iter();
    let cpu = constraints.find(|constraint| constraint.resource == Resource::Cpu);
    cpu.expect("a broker has cores")
}

/// More cores never lower the demand, so each step can skip to the cores that the last demand needs.
fn needed(planner: &Planner<'_>, spread: &Spread, target: Target) -> u64 {
    let mut broker = BrokerCapacity {
        cpu_quota_millicores: None,
        ..planner.broker.clone()
    };
    broker.cores.value = 1;
    loop {
        let cores = broker.cores.value;
        let cpu = cpu_constraint(&Planner::new(planner.demand, &broker), spread, target);
        if target.is_met(&[cpu], spread) {
            return cores;
        }
        let enough = (cores as f64 * target.excess(&cpu, spread)) as u64;
        if enough > CORES_MAX {
            return enough;
        }
        broker.cores.value = enough.max(cores + 1);
    }
}
