//! Solves for the inputs that the user left out. The rest of the model then treats them as given.
//!
//! | Missing | Result |
//! |---|---|
//! | Ingest, with a broker count | The highest that the brokers carry |
//! | Retention, with a broker count and a disk size | The longest that fits |
//! | Disk size, with an ingest, a retention or a rebuild deadline | The smallest that fits |

use std::rc::Rc;

use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::capacity::{self, Capacity};
use crate::constraint::Constraint;
use crate::demand::Demand;
use crate::notation::rounded_down_s;
use crate::offer::Offer;
use crate::plan::{Planner, Target};
use crate::source::{Source, Sourced};
use crate::spread::Spread;

/// Each value is None unless the model solved for it.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Solved {
    pub ingest_bytes_per_s: Option<u64>,
    /// The longest retention. With a given ingest, the plan keeps a shorter default.
    pub retention_s: Option<u64>,
    /// For all disks of one broker together.
    pub disk_bytes: Option<u64>,
}

/// The inputs, while the model completes them.
pub(crate) struct Solution {
    pub demand: Demand,
    pub broker: BrokerCapacity,
    /// The broker before its disk was sized to the load.
    pub limits: BrokerCapacity,
    pub solved: Solved,
    /// The layout for which the solved values hold. Always set for a given broker count.
    pub spread: Option<Rc<Spread>>,
    /// Set only for a given broker count.
    pub capacity: Option<Capacity>,
}

impl Solution {
    pub fn of(
        demand: Demand,
        broker: BrokerCapacity,
        brokers: Option<u64>,
        target: Target,
    ) -> Self {
        let mut solution = Self {
            demand,
            limits: broker.clone(),
            broker,
            solved: Solved::default(),
            spread: None,
            capacity: None,
        };
        match brokers {
            Some(brokers) if solution.demand.has_ingest() => solution.check(brokers, target),
            Some(brokers) => solution.fill(brokers, target),
            None => solution.plan(target),
        }
        solution
    }

    fn planner(&self) -> Planner<'_> {
        Planner::new(&self.demand, &self.broker)
    }

    /// Sizes the disk of the cluster to buy.
    fn plan(&mut self, target: Target) {
        if self.has_measured_disk() && self.planner().brokers(target).is_none() {
            let without = BrokerCapacity {
                disk_bytes: None,
                ..self.broker.clone()
            };
            if Planner::new(&self.demand, &without)
                .brokers(target)
                .is_some()
            {
                self.drop_disk_size();
            }
        }
        if let Some(offer) = self.offer()
            && let Some(brokers) = brokers_to_buy(&self.planner(), target)
        {
            let (spread, _) = offer.cheapest_layout(&self.planner(), brokers, target);
            self.size_disk(offer, spread, target);
        }
    }

    /// Finds the retention or the disk size with which `brokers` brokers hold a given ingest.
    fn check(&mut self, brokers: u64, target: Target) {
        // The machines of a list are compared at one retention.
        let lacks_retention = self.demand.has_assumed_retention()
            && self.broker.disk_bytes.is_some()
            && self.broker.offer.is_none();
        let longest = lacks_retention.then(|| longest_retention(&self.planner(), brokers, target));
        self.spread = Some(capacity::best_layout(&self.planner(), brokers, target));
        match longest.flatten() {
            // The default stays if it fits, because a huge disk does not ask for years of records.
            Some((spread, retention_s)) if retention_s < self.demand.retention_s.value => {
                self.set_retention(retention_s);
                self.spread = Some(spread);
            }
            Some((_, retention_s)) => self.solved.retention_s = Some(retention_s),
            None => {
                if self.has_measured_disk() && !self.holds_the_retention(target) {
                    self.drop_disk_size();
                }
                if let Some(offer) = self.offer() {
                    let (spread, _) = offer.cheapest_layout(&self.planner(), brokers, target);
                    self.size_disk(offer, spread, target);
                }
            }
        }
        let of = |spread| Capacity::of(&self.demand, &self.broker, spread, target);
        self.capacity = self.spread.as_deref().map(of);
    }

    fn holds_the_retention(&self, target: Target) -> bool {
        self.spread.as_ref().is_some_and(|spread| {
            let demand = self.demand.with_partitions(spread.shape.partitions);
            target.is_met(
                Constraint::disk_space(&demand, &self.broker).as_slice(),
                spread,
            )
        })
    }

    /// Finds the highest ingest of `brokers` brokers, and then its retention or its disk size.
    fn fill(&mut self, brokers: u64, target: Target) {
        // The placement needs a partition count, which depends on the ingest.
        let even = self.planner().even_spread(brokers);
        self.demand.set_ingest(capacity::highest_ingest(
            &self.demand,
            &self.broker,
            &even,
            target,
        ));
        let mut spread = capacity::best_layout(&self.planner(), brokers, target);
        let mut capacity = Capacity::of(&self.demand, &self.broker, &spread, target);
        let has_retention = self.demand.has_fixed_retention();
        if !has_retention && capacity.planned.retention_s_max == Some(0) {
            // The active segments of that many partitions fill the disks.
            self.demand
                .set_ingest(capacity.planned.ingest_bytes_per_s_max);
            if let Some((smaller, _)) = longest_retention(&self.planner(), brokers, target) {
                spread = smaller;
                capacity = Capacity::of(&self.demand, &self.broker, &spread, target);
            }
        }
        self.demand
            .set_ingest(capacity.planned.ingest_bytes_per_s_max);
        self.solved.ingest_bytes_per_s = Some(capacity.planned.ingest_bytes_per_s_max);
        self.demand.partitions.value = spread.shape.partitions;
        if let Some(longest_s) = capacity.planned.retention_s_max.filter(|_| !has_retention) {
            self.set_retention(longest_s.max(1));
        }
        if let Some(offer) = self
            .offer()
            .filter(|_| has_retention || self.solved.retention_s.is_some())
        {
            self.size_disk(offer, Rc::clone(&spread), target);
            capacity = Capacity::of(&self.demand, &self.broker, &spread, target);
        }
        (self.spread, self.capacity) = (Some(spread), Some(capacity));
    }

    /// The disk of a benchmark's machine is no requirement, so a load that it cannot hold gets
    /// the size that it needs.
    fn has_measured_disk(&self) -> bool {
        let is_measured = |size: &Sourced<u64>| matches!(size.source, Source::Report(_));
        self.broker.offer.is_none() && self.broker.disk_bytes.as_ref().is_some_and(is_measured)
    }

    fn drop_disk_size(&mut self) {
        (self.broker.disk_bytes, self.limits.disk_bytes) = (None, None);
    }

    /// None if the disk is fixed.
    fn offer(&self) -> Option<Offer> {
        let unknown_size = self
            .broker
            .disk_bytes
            .is_none()
            .then_some(Offer::SPACE_ONLY);
        self.broker.offer.filter(Offer::has_tariff).or(unknown_size)
    }

    fn size_disk(&mut self, offer: Offer, spread: Rc<Spread>, target: Target) {
        self.broker = offer.fitted(&self.planner(), &spread, target);
        let size = offer.space.and(self.broker.disk_bytes.as_ref());
        // A size that saturated does not hold the load.
        self.solved.disk_bytes = size.map(|size| size.value).filter(|size| *size < u64::MAX);
        self.spread = Some(spread);
    }

    fn set_retention(&mut self, retention_s: u64) {
        self.demand.retention_s = Sourced::new(retention_s, Source::Derived);
        self.solved.retention_s = Some(rounded_down_s(retention_s));
    }
}

/// The cheapest count for a machine with prices, and otherwise the fewest that meet `target`.
pub(crate) fn brokers_to_buy(planner: &Planner<'_>, target: Target) -> Option<u64> {
    planner
        .broker
        .offer
        .unwrap_or_default()
        .cheapest_count(planner, target)
}

/// The longest retention of `brokers` brokers, and its layout. None if nothing limits it,
/// or if the active segments alone fill the disks.
pub(crate) fn longest_retention(
    planner: &Planner<'_>,
    brokers: u64,
    target: Target,
) -> Option<(Rc<Spread>, u64)> {
    // The shortest retention shows which layouts carry the ingest.
    let mut demand = planner.demand.clone();
    demand.retention_s.value = 1;
    let planner = Planner::sharing(&demand, planner.broker, &planner.placements);
    let longest_s =
        |spread: &Spread| capacity::longest_retention(&planner, spread, target).unwrap_or(0);
    let (spread, _) =
        planner.cheapest_layout(brokers, target, |spread| 1.0 / longest_s(spread) as f64);
    let retention_s = rounded_down_s(longest_s(&spread));
    (retention_s > 0).then_some((spread, retention_s))
}
