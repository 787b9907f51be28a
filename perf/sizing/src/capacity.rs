//! What a given cluster can carry: the highest ingest and the longest retention.

use std::rc::Rc;

use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::constraint::Constraint;
use crate::demand::{Demand, INGEST_BYTES_PER_S_MAX, TIME_S_MAX};
use crate::plan::{Planner, Target, highest};
use crate::resource::Resource;
use crate::spread::{Failure, Spread};

/// A higher partition count is preferred, because it spreads more reliably, even if it lowers the highest ingest rate by up to this fraction.
const INGEST_TOLERANCE: f64 = 0.001;

#[derive(Clone, Debug, Serialize)]
pub struct Capacity {
    pub brokers: u64,
    /// The retention that was assumed when computing the highest ingest rate. None if disk space was not treated as a limit.
    pub retention_s: Option<u64>,
    /// What the cluster carries within the utilization limit, even after the loss of a broker or a rack.
    pub planned: Carried,
    /// What the cluster carries at 100 % utilization, with all brokers up.
    pub at_full: Carried,
}

/// The highest ingest rate and longest retention of a cluster. Rates are averages before compression, like `--ingest`.
#[derive(Clone, Debug, Serialize)]
pub struct Carried {
    pub ingest_bytes_per_s_max: u64,
    pub limited_by: Resource,
    /// The highest ingest rate if disk space were unlimited.
    pub throughput_bytes_per_s_max: u64,
    /// The longest retention at the `--ingest` rate, or at the highest ingest rate if that flag is not set. With tiered storage, it is the
    /// local retention. None without a disk size or a rebuild deadline.
    pub retention_s_max: Option<u64>,
}

impl Capacity {
    pub fn of(demand: &Demand, broker: &BrokerCapacity, spread: &Spread, target: Target) -> Self {
        let cluster = Cluster::new(demand, broker, spread);
        Self {
            brokers: spread.shape.brokers,
            retention_s: cluster.counts_space().then_some(demand.retention_s.value),
            planned: cluster.carried(target),
            at_full: cluster.carried(Target::FULL),
        }
    }
}

/// The partition count and replica placement with which `brokers` brokers carry the highest ingest rate.
pub fn best_layout(planner: &Planner<'_>, brokers: u64, target: Target) -> Rc<Spread> {
    let ingest_of = |spread: Rc<Spread>| {
        let ingest = highest_ingest(planner.demand, planner.broker, &spread, target);
        (spread, ingest as f64)
    };
    let mut layouts: Vec<_> = planner.layouts(brokers).map(ingest_of).collect();
    let best = layouts.iter().map(|layout| layout.1).fold(0.0, f64::max);
    let asked = planner.demand.ingest_bytes_per_s.value as f64;
    let enough = (best * (1.0 - INGEST_TOLERANCE)).max(asked.min(best));
    layouts.retain(|layout| layout.1 >= enough);
    layouts.pop().expect("the best layout is left").0
}

pub fn highest_ingest(
    demand: &Demand,
    broker: &BrokerCapacity,
    spread: &Spread,
    target: Target,
) -> u64 {
    let cluster = Cluster::new(demand, broker, spread);
    cluster.highest_ingest(target, cluster.counts_space())
}

/// The longest retention at the ingest rate of `demand`. None without a disk size or a rebuild
/// deadline.
pub fn longest_retention(planner: &Planner<'_>, spread: &Spread, target: Target) -> Option<u64> {
    let cluster = Cluster::new(planner.demand, planner.broker, spread);
    cluster.longest_retention(target, planner.demand.ingest_bytes_per_s.value)
}

struct Cluster<'a> {
    demand: Demand,
    broker: &'a BrokerCapacity,
    spread: &'a Spread,
}

impl<'a> Cluster<'a> {
    fn new(demand: &Demand, broker: &'a BrokerCapacity, spread: &'a Spread) -> Self {
        Self {
            demand: demand.with_partitions(spread.shape.partitions),
            broker,
            spread,
        }
    }

    /// Whether the retention limits the ingest rate, through the disk space or a rebuild deadline.
    fn counts_space(&self) -> bool {
        let has_limit = self.broker.disk_bytes.is_some() || self.demand.rebuild_s_max.is_some();
        has_limit && self.demand.has_fixed_retention()
    }

    fn constraints(
        &self,
        target: Target,
        ingest_bytes_per_s: u64,
        counts_space: bool,
    ) -> Vec<Constraint> {
        let mut demand = self.demand.clone();
        demand.ingest_bytes_per_s.value = ingest_bytes_per_s;
        let mut constraints =
            Constraint::of_cluster(&demand, self.broker, self.spread, target.failure);
        constraints.retain(|limit| counts_space || !limit.resource.grows_with_retention());
        constraints
    }

    fn highest_ingest(&self, target: Target, counts_space: bool) -> u64 {
        highest(INGEST_BYTES_PER_S_MAX, |ingest| {
            target.is_met(&self.constraints(target, ingest, counts_space), self.spread)
        })
    }

    fn longest_retention(&self, target: Target, ingest_bytes_per_s: u64) -> Option<u64> {
        let limits = |retention_s| {
            let mut demand = self.demand.clone();
            demand.ingest_bytes_per_s.value = ingest_bytes_per_s;
            demand.set_local_retention(retention_s);
            let mut limits = Vec::from_iter(Constraint::disk_space(&demand, self.broker));
            // With tiered storage, a rebuild does not depend on the local retention.
            if target.failure != Failure::None && demand.tiering.is_none() {
                limits.extend(Constraint::rebuild_time(&demand, self.broker, self.spread));
            }
            limits
        };
        let fits = |retention_s| target.is_met(&limits(retention_s), self.spread);
        (!limits(1).is_empty()).then(|| highest(TIME_S_MAX, fits))
    }

    fn carried(&self, target: Target) -> Carried {
        let counts_space = self.counts_space();
        let ingest = self.highest_ingest(target, counts_space);
        let beyond = self.constraints(target, ingest + 1, counts_space);
        let retained = if self.demand.has_ingest() {
            self.demand.ingest_bytes_per_s.value
        } else {
            ingest
        };
        Carried {
            ingest_bytes_per_s_max: ingest,
            limited_by: target.tightest(&beyond, self.spread).0.resource,
            throughput_bytes_per_s_max: self.highest_ingest(target, false),
            retention_s_max: self.longest_retention(target, retained),
        }
    }
}
