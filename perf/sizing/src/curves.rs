//! Broker counts at other ingest rates than the requested one, for charts.

use crate::constraint::Constraint;
use crate::estimate::Estimate;
use crate::plan::{Planner, Target};
use crate::shape::BROKERS_MAX;

/// The number of chart points from zero to the requested ingest rate. It is small because each point needs its own broker count search.
const STEPS_TO_THE_INGEST: u64 = 10;

/// If the cluster has more partitions or more disks than this, a chart point assumes that replicas are spread perfectly evenly. That is nearly
/// exact, and simulating the controller's replica placement would take long.
const PLACED_PARTITIONS_MAX: u64 = 2_000;

/// The brokers needed at evenly spaced ingest rates, up to twice the estimate's ingest rate.
pub struct NeededBrokers {
    ingest_bytes_per_s: u64,
    by_step: Vec<u64>,
}

impl NeededBrokers {
    pub fn of(estimate: &Estimate) -> Self {
        let ingest_bytes_per_s = estimate.demand.ingest_bytes_per_s.value;
        let needed = |step: u64| {
            if step == STEPS_TO_THE_INGEST {
                return estimate.answer.brokers_needed;
            }
            let ingest = (ingest_bytes_per_s * step).div_ceil(STEPS_TO_THE_INGEST);
            let mut demand = estimate.demand.at_ingest(ingest);
            if !demand.has_fixed_partitions() {
                demand.partitions.value = demand.consumer_group_partitions().max(1);
            }
            let planner = Planner::sharing(&demand, &estimate.broker, &estimate.placements.quick());
            let target = Target::planned(estimate.headroom_percent);
            let (even, disks) = (planner.even_brokers(target), &estimate.broker.disk_count);
            let for_disks = even.min(BROKERS_MAX) * disks.value;
            if demand.partitions.value.max(for_disks) > PLACED_PARTITIONS_MAX
                && demand.topics.is_none()
            {
                return even;
            }
            planner.brokers_or_even(target)
        };
        Self {
            ingest_bytes_per_s,
            by_step: (1..=2 * STEPS_TO_THE_INGEST).map(needed).collect(),
        }
    }

    /// The broker count at `ingest_bytes_per_s`, with that rate rounded up to the next chart point.
    pub fn at(&self, ingest_bytes_per_s: u64) -> u64 {
        let step = (ingest_bytes_per_s * STEPS_TO_THE_INGEST).div_ceil(self.ingest_bytes_per_s);
        self.by_step[(step as usize).clamp(1, self.by_step.len()) - 1]
    }
}

/// The estimate's constraints after scaling both its load and its broker count to the rate `ingest_bytes_per_s`.
pub fn constraints_at(estimate: &Estimate, ingest_bytes_per_s: u64) -> Vec<Constraint> {
    let growth = ingest_bytes_per_s as f64 / estimate.demand.ingest_bytes_per_s.value as f64;
    let brokers = (estimate.chosen_brokers.value as f64 * growth).ceil() as u64;
    let demand = estimate.demand.at_ingest(ingest_bytes_per_s);
    Constraint::all(
        &demand,
        &estimate.broker,
        (demand.replication_factor.value as f64 / brokers as f64).min(1.0),
    )
}
