//! The size of a cluster: the broker count, the limiting resource, and the consequences for broker rebuilds, partitions and segments.

use corelog_perf_engine::input::quantity::Percent;
use corelog_perf_engine::plural::counted;
use std::rc::Rc;

use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::bucket::Bucket;
use crate::capacity::Capacity;
use crate::consequences::{Cache, ConsumerGroup, DatabaseModel, Rebuild};
use crate::constraint::{BrokerCounts, Constraint, ConstraintReport};
use crate::cores::Cores;
use crate::cross_rack::CrossRack;
use crate::demand::{Demand, LostBroker};
use crate::disk_writes::DiskWrites;
use crate::disks::Disks;
use crate::measured::Measured;
use crate::notation::bytes;
use crate::plan::{Placements, Planner, Target};
use crate::remedy::{self, Obstacle, with_more_partitions};
use crate::resource::Resource;
use crate::shape::Shape;
use crate::solved::{Solution, Solved, brokers_to_buy};
use crate::source::{Source, Sourced};
use crate::spread::{Failure, Spread};
use crate::topic_shares::{self, TopicShare};
use crate::{rebuild, shortfall, warnings};

pub const SCHEMA: &str = "corelog-perf-sizing";
pub const SCHEMA_VERSION: u32 = 1;

/// The complete result of a sizing: everything that the text, JSON and HTML outputs show.
#[derive(Clone, Debug, Serialize)]
pub struct Estimate {
    pub schema: &'static str,
    pub schema_version: u32,
    pub answer: Answer,
    /// What the given cluster can carry. Present only with `--brokers`.
    pub capacity: Option<Capacity>,
    pub demand: Demand,
    pub broker: BrokerCapacity,
    pub headroom_percent: Percent,
    pub constraints: Vec<ConstraintReport>,
    pub binding: Resource,
    pub brokers: BrokerCounts,
    /// The broker count on which all per-broker values are based.
    pub chosen_brokers: Sourced<u64>,
    pub cpu: Cores,
    #[serde(rename = "refill")]
    pub rebuild: Rebuild,
    /// Only for a broker with several disks.
    pub disks: Option<Disks>,
    /// The size and cost of the tiered storage bucket. Present only with `--local-retention`.
    pub bucket: Option<Bucket>,
    pub cache: Cache,
    pub cross_rack: CrossRack,
    pub consumer_group: ConsumerGroup,
    pub database_model: DatabaseModel,
    /// The warnings, followed by minor caveats.
    pub remarks: Vec<String>,
    /// The topics of a capture, those that decide the plan first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub topics: Vec<TopicShare>,
    #[serde(skip)]
    pub(crate) placements: Placements,
    /// `broker` before its disk was sized to the load.
    #[serde(skip)]
    pub(crate) limits: BrokerCapacity,
    /// Whether no broker count meets the target.
    #[serde(skip)]
    pub has_obstacle: bool,
}

/// The main result: the cluster to build, or why no cluster can carry the load.
#[derive(Clone, Debug, Serialize)]
pub struct Answer {
    /// The broker count that carries the load within all limits. None if there is a `problem`.
    pub brokers: Option<u64>,
    pub partitions: Option<u64>,
    pub limited_by: Resource,
    /// The fewest brokers for the load, even if that exceeds the largest possible cluster.
    pub brokers_needed: u64,
    /// The fewest brokers without any reserve: at 100 % utilization, with all brokers up.
    pub brokers_lower_bound: u64,
    pub solved: Solved,
    /// Whether the broker counts include spare capacity to reassign a lost broker's replicas to the other brokers.
    pub lost_broker: LostBroker,
    /// None if a lost broker's replicas cannot be reassigned: the cluster has no spare broker, or a replication factor of 1.
    pub healed: Option<Healed>,
    pub problem: Option<String>,
    /// Changes that solve the problem. Each is enough alone.
    pub remedies: Vec<String>,
    pub warnings: Vec<String>,
    pub assumptions: Vec<Assumption>,
}

/// An assumed input, and another value for it that changes the broker count.
#[derive(Clone, Debug, Serialize)]
pub struct Assumption {
    pub assumed: String,
    pub flag: String,
    /// None if no cluster carries the load with that flag.
    pub brokers: Option<u64>,
    pub brokers_needed: u64,
}

/// The chosen cluster once the other brokers have taken over a lost broker's replicas.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Healed {
    pub limited_by: Resource,
    /// The utilization of the `limited_by` resource on the fullest broker. 1 is 100 %.
    pub utilisation: f64,
    pub is_within_limits: bool,
    /// The fewest brokers that stay within all limits after a lost broker's replicas are reassigned.
    pub brokers_needed: u64,
}

impl Healed {
    /// Evaluates `healed`, the placement after a lost broker's replicas are reassigned. `needed` is the plan's broker count. If the plan already
    /// allows for that reassignment, `needed` is reused as `brokers_needed` instead of searching again.
    fn of(planner: &Planner<'_>, healed: &Spread, target: Target, needed: u64) -> Self {
        let mut constraints = planner.constraints(healed, target);
        constraints.retain(|constraint| constraint.resource != Resource::RebuildTime);
        let (tightest, _) = target.tightest(&constraints, healed);
        let is_within_limits = target.is_met(&constraints, healed);
        let is_known = planner.demand.lost_broker.value == LostBroker::Heal
            || is_within_limits && healed.shape.brokers == needed;
        let search = || {
            let mut demand = planner.demand.clone();
            demand.lost_broker.value = LostBroker::Heal;
            Planner::new(&demand, planner.broker).brokers_or_even(target)
        };
        Self {
            limited_by: tightest.resource,
            utilisation: tightest.utilisation(healed, target.failure),
            is_within_limits,
            brokers_needed: if is_known { needed } else { search() },
        }
    }
}

impl Estimate {
    /// Evaluates a cluster of `brokers` brokers. If that is None, finds the smallest cluster that stays within `utilisation_max` even after the
    /// loss of a broker or a rack. It first [solves](crate::solved) for missing inputs.
    pub fn of(
        demand: Demand,
        broker: BrokerCapacity,
        utilisation_max: Percent,
        brokers: Option<u64>,
        measured: &Measured,
    ) -> Self {
        let target = Target::planned(utilisation_max);
        let Solution {
            demand,
            mut broker,
            limits,
            solved,
            spread,
            capacity,
        } = Solution::of(demand, broker, brokers, target);
        let planner = Planner::new(&demand, &broker);
        let needed = Needed::of(&planner, target, !measured.is_other_product);
        let spread = spread
            .filter(|spread| brokers.is_some() || spread.shape.brokers == needed.brokers)
            .unwrap_or_else(|| planner.layout(needed.brokers, target));
        let source = brokers.map_or(Source::Derived, |_| Source::Flag);
        let shape = spread.shape;
        let constraints = planner.constraints(&spread, target);
        // A disk that is sized to the load is always at its limit, but does not decide the count.
        let unsized_planner = Planner::sharing(&demand, &limits, &planner.placements);
        // A volume's limit may be far away at this count, and yet rule out the next smaller one.
        let is_bought = brokers.is_none() && limits.offer.is_some_and(|offer| offer.has_tariff());
        let fewer = shape.brokers.saturating_sub(planner.step());
        let decisive = if is_bought
            && fewer >= demand.brokers_min()
            && !unsized_planner.is_enough(fewer, target)
        {
            unsized_planner.layout(fewer, target)
        } else {
            Rc::clone(&spread)
        };
        let unsized_constraints = unsized_planner.constraints(&decisive, target);
        let binding = binding(
            &demand,
            &unsized_constraints,
            &decisive,
            target,
            capacity.as_ref(),
        );
        let counts = counts(&unsized_planner, utilisation_max);
        let (problem, remedies) = match (brokers, &needed.obstacle) {
            (Some(_), _) if !shape.is_possible() && !measured.is_other_product => {
                (Some(shortfall::impossible(&spread)), Vec::new())
            }
            (Some(_), _) if target.is_met(&constraints, &spread) => (None, Vec::new()),
            (Some(_), obstacle) => {
                let needed = obstacle.as_ref().map_or(Ok(needed.brokers), Err);
                (
                    Some(shortfall::too_few(&planner, &spread, target, needed)),
                    remedy::remedies(&planner, &spread, target),
                )
            }
            (None, Some(obstacle)) => (
                Some(shortfall::no_cluster(&planner, target, obstacle)),
                obstacle.remedies.clone(),
            ),
            (None, None) => (None, Vec::new()),
        };
        let lost_broker = LostBroker::Heal;
        let healed_spread = shape.can_heal().then(|| {
            Spread::placed(Shape {
                lost_broker,
                ..shape
            })
            .without_rack_loss()
        });
        let healed_spread = healed_spread.as_ref();
        let healed =
            healed_spread.map(|healed| Healed::of(&planner, healed, target, needed.brokers));
        let healed_constraints =
            healed_spread.map_or_else(Vec::new, |healed| planner.constraints(healed, target));
        let cpu = Cores::of(&planner, &spread, target);
        let placements = planner.placements;
        let demand = demand.with_partitions(shape.partitions);
        if let Some(derived) = DiskWrites::of(&demand, &broker, spread.held_after(target.failure))
            .bytes_per_mb(&broker)
        {
            broker.written_bytes_per_mb = derived;
        }
        let rebuild = rebuild::of(&demand, &broker, &spread);
        let mut estimate = Self {
            schema: SCHEMA,
            schema_version: SCHEMA_VERSION,
            answer: Answer {
                brokers: problem.is_none().then_some(shape.brokers),
                partitions: problem.is_none().then_some(shape.partitions),
                limited_by: binding,
                brokers_needed: needed.brokers,
                brokers_lower_bound: counts.at_full,
                solved,
                lost_broker: shape.lost_broker,
                healed,
                problem,
                remedies,
                warnings: Vec::from_iter(needed.advice),
                assumptions: Vec::new(),
            },
            capacity,
            headroom_percent: utilisation_max,
            binding,
            brokers: counts,
            cpu,
            disks: Disks::of(&broker, &constraints, &spread, rebuild.broker_bytes),
            rebuild,
            bucket: Bucket::of(&demand),
            cache: Cache::of(&demand, broker.memory_bytes.value, &spread),
            cross_rack: CrossRack::of(&demand, shape.brokers),
            consumer_group: ConsumerGroup::of(&demand, shape.brokers),
            database_model: DatabaseModel::of(&demand),
            constraints: constraints
                .iter()
                .enumerate()
                .filter(|(_, constraint)| constraint.resource != Resource::RebuildTime)
                .map(|(index, constraint)| {
                    let healed = healed_constraints.get(index).zip(healed_spread);
                    ConstraintReport::at(constraint, &spread, healed, utilisation_max)
                })
                .collect(),
            chosen_brokers: Sourced::new(shape.brokers, source),
            topics: TopicShare::all(&demand, binding),
            placements,
            limits,
            has_obstacle: needed.obstacle.is_some(),
            remarks: Vec::new(),
            demand,
            broker,
        };
        estimate.add_remarks(&spread, measured);
        estimate
    }

    /// Adds an assumption to the answer, if the other inputs that `flag` gives change the count.
    pub fn try_instead(
        &mut self,
        assumed: String,
        flag: String,
        demand: &Demand,
        broker: &BrokerCapacity,
        measured: &Measured,
    ) {
        // The count of a given cluster is for its solved retention and disk, so keep them.
        let (mut demand, mut broker) = (demand.clone(), broker.clone());
        if self.demand.retention_s.source == Source::Derived {
            demand.retention_s.clone_from(&self.demand.retention_s);
        }
        if self.answer.solved.disk_bytes.is_some() {
            let kept = self
                .capacity
                .as_ref()
                .map_or(&self.limits, |_| &self.broker);
            broker.disk_bytes.clone_from(&kept.disk_bytes);
        }
        if self.capacity.is_some() {
            broker.offer = None;
        }
        let (planner, target) = (
            Planner::sharing(&demand, &broker, &self.placements.quick()),
            Target::planned(self.headroom_percent),
        );
        let (brokers, brokers_needed) = match brokers_to_buy(&planner, target) {
            Some(brokers) => (Some(brokers), brokers),
            None => {
                let needed = Needed::of(&planner, target, false);
                (
                    (measured.is_other_product && needed.obstacle.is_none())
                        .then_some(needed.brokers),
                    needed.brokers,
                )
            }
        };
        if brokers_needed != self.answer.brokers_needed
            || brokers.is_none() && self.answer.brokers.is_some()
        {
            self.answer.assumptions.push(Assumption {
                assumed,
                flag,
                brokers,
                brokers_needed,
            });
        }
    }

    pub fn survives_rack_loss(&self) -> bool {
        self.cross_rack.racks > 1 && self.demand.replication_factor.value > 1
    }

    /// The failures that the plan allows for, such as `2 brokers or a rack`. None for one broker.
    pub fn planned_loss(&self) -> Option<String> {
        let brokers = match self.demand.lost_broker_count.value {
            1 => "a broker".to_owned(),
            count => format!("{count} brokers"),
        };
        let rack = if self.survives_rack_loss() {
            " or a rack"
        } else {
            ""
        };
        (self.chosen_brokers.value > 1).then(|| format!("{brokers}{rack}"))
    }

    pub(crate) fn rebuild_warning(&self) -> Option<String> {
        let warning = rebuild::warning(&self.demand, &self.broker, &self.rebuild);
        warning.filter(|_| self.answer.problem.is_none())
    }

    fn add_remarks(&mut self, spread: &Spread, measured: &Measured) {
        let (demand, broker) = (&self.demand, &self.broker);
        let mut found = measured.first_warnings.clone();
        found.extend(self.rebuild_warning());
        if let (Some(size), Some(_), None) = (
            &measured.disk_bytes,
            self.answer.solved.disk_bytes,
            broker.offer,
        ) {
            found.push(format!(
                "The measured broker's {} of disk are too small for this load.",
                bytes(size.value as f64)
            ));
        }
        found.extend(warnings::of_inputs(
            demand,
            broker,
            spread,
            self.headroom_percent,
            measured,
        ));
        let lag_seconds = self.cache.lag_seconds_max_at_peak;
        found.extend(warnings::of_cluster(demand, broker, spread, lag_seconds));
        found.extend(warnings::growth(&self.topics));
        let mut minor = measured.remarks.clone();
        // Warn about unevenly spread replicas only with `--brokers`, where an even spread would carry more. Otherwise it is a minor remark,
        // because the recommended broker count already allows for it.
        match self.capacity {
            Some(_) => found.extend(warnings::uneven(spread)),
            None => minor.extend(warnings::uneven(spread)),
        }
        let spill = warnings::spill(demand, broker, spread).filter(|_| !measured.is_other_product);
        // Bytes that are written twice (to the write-ahead log and the segment) get a warning if disk bandwidth is the limit, or if the plan's
        // write amplification may differ from a measured one. Otherwise they are a minor remark.
        if self.binding == Resource::DiskBandwidth || measured.written_bytes_per_mb.is_some() {
            found.extend(spill);
        } else {
            minor.extend(spill);
        }
        self.answer.warnings.extend(found);
        self.remarks = [self.answer.warnings.clone(), minor].concat();
    }
}

/// The fewest brokers that stay within the utilization limit of a `Target`, even after the failure that it names.
struct Needed {
    brokers: u64,
    /// Why no such cluster can exist.
    obstacle: Option<Obstacle>,
    /// A suggestion for how to need fewer brokers.
    advice: Option<String>,
}

impl Needed {
    /// Searches for the broker count. `has_corelog_limits` is false when sizing another product, to which Corelog's limits on broker and
    /// partition counts do not apply.
    fn of(planner: &Planner<'_>, target: Target, has_corelog_limits: bool) -> Self {
        let even = planner.even_brokers(target);
        let needed = |brokers, obstacle, advice| Self {
            brokers,
            obstacle,
            advice,
        };
        if let Some(brokers) = planner.brokers(target) {
            let better = (brokers > even).then(|| with_more_partitions(planner, target));
            let better = better.flatten().filter(|better| better.brokers < brokers);
            let advice = better.map(|better| {
                let spread = planner.layout(brokers, target);
                let (tightest, _) = target.tightest(&planner.constraints(&spread, target), &spread);
                if let Some((topic, _)) = topic_shares::hottest(planner.demand, tightest.resource) {
                    let fewer = counted(better.brokers, "broker");
                    return format!("With smaller and more even partitions, above all in {topic}, {fewer} would be enough.");
                }
                format!(
                    "The partitions spread unevenly. With --partitions {}, {} would be enough.",
                    better.partitions,
                    counted(better.brokers, "broker")
                )
            });
            return needed(brokers, None, advice);
        }
        if let Some(better) = with_more_partitions(planner, target) {
            let obstacle = Obstacle::too_few_partitions(planner, target, better);
            return needed(better.brokers, Some(obstacle), None);
        }
        let partitions = planner.demand.partitions.value;
        if planner.shape(even, partitions).has_too_many_partitions() {
            let obstacle = has_corelog_limits.then(|| Obstacle::too_many_partitions(partitions));
            return needed(even, obstacle, None);
        }
        let brokers = even.max(planner.brokers_max() + planner.step());
        let obstacle =
            has_corelog_limits.then(|| Obstacle::too_many_brokers(planner, target, brokers));
        needed(brokers, obstacle, None)
    }
}

fn counts(planner: &Planner<'_>, headroom: Percent) -> BrokerCounts {
    let count = |utilisation_max, failure| {
        planner.brokers_or_even(Target {
            utilisation_max,
            failure,
        })
    };
    BrokerCounts {
        at_full: count(Percent::ALL, Failure::None),
        one_lost: count(Percent::ALL, Failure::Broker),
        at_headroom: count(headroom, Failure::None),
        at_headroom_one_lost: count(headroom, Failure::Broker),
    }
}

/// The limiting resource: the one closest to its limit. It is `ReplicationFactor` if the load would fit on fewer brokers than there are replicas.
fn binding(
    demand: &Demand,
    constraints: &[Constraint],
    spread: &Spread,
    target: Target,
    capacity: Option<&Capacity>,
) -> Resource {
    let replicas = demand.brokers_min();
    let racks = spread.shape.racks;
    let fewest = if demand.replication_factors().any(|factor| factor == racks) {
        replicas.next_multiple_of(racks)
    } else {
        replicas
    };
    let is_idle = |constraint: &Constraint| constraint.brokers(target.utilisation_max) < replicas;
    match capacity {
        Some(capacity) if capacity.retention_s.is_none() => capacity.planned.limited_by,
        None if spread.shape.brokers == fewest && constraints.iter().all(is_idle) => {
            Resource::ReplicationFactor
        }
        _ => target.tightest(constraints, spread).0.resource,
    }
}
