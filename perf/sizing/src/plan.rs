//! The search for a cluster whose fullest broker stays within its limits.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use corelog_perf_engine::input::quantity::Percent;

use crate::broker_capacity::BrokerCapacity;
use crate::constraint::Constraint;
use crate::demand::Demand;
use crate::resource::Resource;
use crate::shape::{BROKERS_MAX, Shape};
use crate::spread::{Failure, Spread};

/// The default of `log.dirs.high.watermark`, above which a broker rejects produce requests.
const DISK_USAGE_MAX: f64 = 0.95;

/// The highest accepted ratio of a broker's load to its limit (`Target::excess`). It is slightly above 1, so that rounding errors do not
/// reject a cluster that is exactly at its limit.
const EXCESS_MAX: f64 = 1.0 + 1e-12;

/// The fraction by which a layout with more partitions may exceed the cheapest one.
const COST_TOLERANCE: f64 = 0.005;

/// Without `--partitions`, the search also tries each of these partition counts per broker, and per disk.
const PARTITIONS_PER_BROKER: [u64; 5] = [1, 2, 4, 8, 16];

/// The search skips partition counts above this that would put several partitions on each disk, because computing their placement takes long.
const PARTITIONS_FOR_DISKS_MAX: u64 = 4_096;
const QUICKLY_PLACED_PARTITIONS_MAX: u64 = 4_096;

/// If a load exceeds the largest possible cluster, the search for the broker count that it would need stops at this many brokers per rack.
const RACK_SIZE_MAX: u64 = 1 << 48;

/// The requirement for a cluster: its highest allowed utilization, and the worst failure after which that must still hold.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    pub utilisation_max: Percent,
    pub failure: Failure,
}

impl Target {
    /// The least demanding target: brokers may run at 100 % utilization, and no failure is allowed for.
    pub const FULL: Self = Self {
        utilisation_max: Percent::ALL,
        failure: Failure::None,
    };

    /// The target with which `corelog-perf size` plans: stay within `utilisation_max` even after
    /// the loss of brokers or a rack.
    pub fn planned(utilisation_max: Percent) -> Self {
        Self {
            utilisation_max,
            failure: Failure::Brokers,
        }
    }

    /// The fullest broker's use of a resource, where 1 is the most that this target allows.
    pub fn excess(&self, constraint: &Constraint, spread: &Spread) -> f64 {
        let allowed = f64::from(self.utilisation_max.hundredths) / 10_000.0;
        let allowed = match constraint.resource {
            Resource::DiskSpace => allowed.min(DISK_USAGE_MAX),
            // A deadline needs no reserve.
            Resource::RebuildTime => return constraint.excess(spread, Failure::None, 1.0),
            _ => allowed,
        };
        constraint.excess(spread, self.failure, allowed)
    }

    /// The constraint that is closest to its limit or furthest above it, and its [`Self::excess`].
    pub fn tightest(&self, constraints: &[Constraint], spread: &Spread) -> (Constraint, f64) {
        constraints
            .iter()
            .map(|constraint| (*constraint, self.excess(constraint, spread)))
            .max_by(|a, b| a.1.total_cmp(&b.1))
            .expect("a broker has resources")
    }

    pub fn is_met(&self, constraints: &[Constraint], spread: &Spread) -> bool {
        self.tightest(constraints, spread).1 <= EXCESS_MAX
    }
}

/// A cache of placements, with one entry for each shape that was tried. Clones share the entries.
#[derive(Clone, Debug, Default)]
pub struct Placements {
    spreads: Rc<RefCell<BTreeMap<Shape, Rc<Spread>>>>,
    is_quick: bool,
}

impl Placements {
    /// For the many searches beside the plan's own: a new shape with many partitions is not placed.
    pub fn quick(&self) -> Self {
        Self {
            is_quick: true,
            ..self.clone()
        }
    }

    fn of(&self, shape: Shape) -> Rc<Spread> {
        let mut spreads = self.spreads.borrow_mut();
        if self.is_quick
            && shape.partitions > QUICKLY_PLACED_PARTITIONS_MAX
            && !spreads.contains_key(&shape)
        {
            return Rc::new(Spread::nearly_placed(shape));
        }
        Rc::clone(
            spreads
                .entry(shape)
                .or_insert_with(|| Rc::new(Spread::placed(shape))),
        )
    }
}

/// Computes replica placements and broker counts for one load and one kind of broker.
pub struct Planner<'a> {
    pub demand: &'a Demand,
    pub broker: &'a BrokerCapacity,
    pub placements: Placements,
}

impl<'a> Planner<'a> {
    pub fn new(demand: &'a Demand, broker: &'a BrokerCapacity) -> Self {
        Self::sharing(demand, broker, &Placements::default())
    }

    pub fn sharing(
        demand: &'a Demand,
        broker: &'a BrokerCapacity,
        placements: &Placements,
    ) -> Self {
        Self {
            demand,
            broker,
            placements: placements.clone(),
        }
    }

    pub fn shape(&self, brokers: u64, partitions: u64) -> Shape {
        Shape {
            brokers,
            racks: self.demand.racks.value.min(brokers),
            partitions,
            replication_factor: self.demand.replication_factor.value,
            lost_broker: self.demand.lost_broker.value,
            lost_broker_count: self.demand.lost_broker_count.value,
        }
    }

    pub fn constraints(&self, spread: &Spread, target: Target) -> Vec<Constraint> {
        let demand = self.demand.with_partitions(spread.shape.partitions);
        Constraint::of_cluster(&demand, self.broker, spread, target.failure)
    }

    pub fn is_met(&self, spread: &Spread, target: Target) -> bool {
        target.is_met(&self.constraints(spread, target), spread)
    }

    pub fn even_spread(&self, brokers: u64) -> Spread {
        Spread::even(self.shape(brokers, self.demand.partitions.value))
    }

    /// Whether `brokers` brokers would meet `target` with a perfectly even spread, as if partitions could be split between brokers.
    fn is_met_evenly(&self, brokers: u64, target: Target) -> bool {
        self.is_met(&self.even_spread(brokers), target)
    }

    /// The replica placements on `brokers` brokers, one for each candidate partition count in ascending order. Just one if `--partitions` is set.
    pub fn layouts(&self, brokers: u64) -> impl Iterator<Item = Rc<Spread>> {
        let mut least = self.demand.partitions.value;
        // A plan that chooses its partitions gives every broker the same number to lead.
        if !self.demand.has_fixed_partitions() && brokers <= BROKERS_MAX {
            least = least.next_multiple_of(brokers);
        }
        let mut counts = vec![least];
        if !self.demand.has_fixed_partitions() {
            counts.extend(PARTITIONS_PER_BROKER.map(|count| count * brokers));
            let disks = brokers * self.broker.disk_count.value;
            let for_disks = PARTITIONS_PER_BROKER.map(|count| count * disks);
            let count_max = PARTITIONS_FOR_DISKS_MAX.max(disks);
            counts.extend(for_disks.into_iter().filter(|count| *count <= count_max));
            counts.retain(|count| {
                *count == least
                    || *count > least && !self.shape(brokers, *count).has_too_many_partitions()
            });
            counts.sort_unstable();
            counts.dedup();
        }
        counts
            .into_iter()
            .map(move |partitions| self.placements.of(self.shape(brokers, partitions)))
    }

    /// The fewest brokers that meet `target`. None if no cluster within Corelog's limits on brokers and partitions meets it.
    pub fn brokers(&self, target: Target) -> Option<u64> {
        self.candidate_counts(target)
            .find(|brokers| self.is_enough(*brokers, target))
    }

    pub fn is_enough(&self, brokers: u64, target: Target) -> bool {
        self.layouts(brokers)
            .any(|spread| spread.shape.is_possible() && self.is_met(&spread, target))
    }

    /// The broker counts that are worth placing for `target`, in ascending order.
    pub fn candidate_counts(&self, target: Target) -> impl Iterator<Item = u64> {
        // A smaller rack holds as much as a larger one, so a recommended cluster has equal racks.
        let is_advisable = move |brokers: &u64| {
            let shape = self.shape(*brokers, 1);
            let is_unequal = |replication_factor| {
                Shape {
                    replication_factor,
                    ..shape
                }
                .has_unequal_racks()
            };
            target.failure < Failure::Rack || !self.demand.replication_factors().any(is_unequal)
        };
        (self.demand.brokers_min()..=BROKERS_MAX)
            .filter(is_advisable)
            .filter(move |brokers| self.is_met_evenly(*brokers, target))
    }

    /// Of the layouts of `brokers` brokers that meet `target`, or else of all, the one with the
    /// lowest `cost`, and that cost. More partitions win a near tie, because they spread better.
    pub fn cheapest_layout(
        &self,
        brokers: u64,
        target: Target,
        cost: impl Fn(&Spread) -> f64,
    ) -> (Rc<Spread>, f64) {
        let (met, missed): (Vec<_>, Vec<_>) = self
            .layouts(brokers)
            .partition(|spread| self.is_met(spread, target));
        let priced = |spread: Rc<Spread>| {
            let cost = cost(&spread);
            (spread, cost)
        };
        let layouts = Vec::from_iter(
            if met.is_empty() { missed } else { met }
                .into_iter()
                .map(priced),
        );
        let least = layouts
            .iter()
            .map(|layout| layout.1)
            .fold(f64::INFINITY, f64::min);
        let cheapest = layouts
            .into_iter()
            .rfind(|layout| layout.1 <= least * (1.0 + COST_TOLERANCE));
        cheapest.expect("there is a layout")
    }

    /// The fewest brokers that meet `target`. If no possible cluster does, returns the count that a perfectly even spread would need.
    pub fn brokers_or_even(&self, target: Target) -> u64 {
        self.brokers(target)
            .unwrap_or_else(|| self.even_brokers(target))
    }

    /// The step between the broker counts that `even_brokers` tries. If every rack holds a replica of each partition, it is the number of racks, so
    /// that all racks stay the same size. Otherwise it is 1.
    pub fn step(&self) -> u64 {
        match self.demand.racks.value {
            racks if racks <= self.demand.brokers_min() => racks,
            _ => 1,
        }
    }

    /// The largest cluster that can exist and whose racks are equally large.
    pub fn brokers_max(&self) -> u64 {
        (BROKERS_MAX / self.step() * self.step()).max(self.demand.brokers_min())
    }

    pub fn even_brokers(&self, target: Target) -> u64 {
        let step = self.step();
        let too_few = highest(RACK_SIZE_MAX, |steps| {
            let brokers = steps * step;
            brokers < self.demand.brokers_min() || !self.is_met_evenly(brokers, target)
        });
        (too_few + 1) * step
    }

    /// Chooses the partition count and replica placement to recommend for `brokers` brokers. It prefers the fewest partitions with which `target`
    /// would still be met if a broker or disk got one more replica, because other topics can shift the placement by that much. Failing that, it
    /// takes the most partitions that meet `target`, or else the placement that exceeds `target` least.
    pub fn layout(&self, brokers: u64, target: Target) -> Rc<Spread> {
        let mut best: Option<(Rc<Spread>, f64)> = None;
        for spread in self.layouts(brokers) {
            let partitions = spread.shape.partitions;
            let constraints = self.constraints(&spread, target);
            let (_, excess) = target.tightest(&constraints, &spread);
            let with_one_more = |constraint: &Constraint| {
                let held = spread.replicas_max(constraint.disks);
                target.excess(constraint, &spread) * (held + 1).min(partitions) as f64 / held as f64
            };
            let with_one_more = constraints.iter().map(with_one_more).fold(0.0, f64::max);
            // A cluster beyond Corelog's size limits is modeled with an even spread, so one partition per disk is enough.
            let is_even =
                !spread.shape.is_possible() && partitions >= brokers * self.broker.disk_count.value;
            if with_one_more <= EXCESS_MAX || is_even {
                return spread;
            }
            if best
                .as_ref()
                .is_none_or(|best| excess <= best.1.max(EXCESS_MAX))
            {
                best = Some((spread, excess));
            }
        }
        best.expect("there is a layout").0
    }
}

/// Binary search for the highest number in `1..=most` for which `holds` is true, or 0. Once false, `holds` must be false for all higher numbers.
pub fn highest(most: u64, holds: impl Fn(u64) -> bool) -> u64 {
    let (mut low, mut high) = (0, most);
    while low < high {
        let middle = high - (high - low) / 2;
        if holds(middle) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    low
}
