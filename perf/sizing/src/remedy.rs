//! Why no cluster can carry a load, and which changes would make one possible.

use corelog_perf_engine::plural::counted;

use crate::capacity::{Capacity, longest_retention};
use crate::constraint::Constraint;
use crate::demand::{Demand, TIME_S_MAX};
use crate::notation::{bytes, count, seconds, time_flag};
use crate::plan::{Planner, Target};
use crate::resource::Resource;
use crate::shape::{BROKERS_MAX, INTERNAL_PARTITIONS, PARTITIONS_MAX, Shape};
use crate::source::{Source, Sourced};
use crate::spread::Spread;
use crate::tiering::Tiering;
use crate::topic_shares;

/// The highest utilization limit that is suggested as a remedy.
const SUGGESTED_PERCENT_MAX: f64 = 90.0;

/// The values of `--local-retention` to try, in order. The first with which a cluster can carry the load is suggested.
const LOCAL_RETENTIONS: [(u64, &str); 3] = [(6 * 3_600, "6h"), (3_600, "1h"), (600, "10m")];

pub struct Obstacle {
    pub problem: String,
    /// Changes that would solve the problem. Any one of them is enough.
    pub remedies: Vec<String>,
}

impl Obstacle {
    pub fn too_many_partitions(partitions: u64) -> Self {
        let most = PARTITIONS_MAX - INTERNAL_PARTITIONS;
        Self {
            problem: format!(
                "{} partitions are too many. A cluster has at most {}, including {INTERNAL_PARTITIONS} of its internal topics.",
                count(partitions),
                count(PARTITIONS_MAX)
            ),
            remedies: vec![format!(
                "use at most {} partitions in each cluster",
                count(most)
            )],
        }
    }

    /// Explains that `--partitions` is too low for any broker count to carry the load. `better` is a cluster with more partitions that can.
    pub fn too_few_partitions(planner: &Planner<'_>, target: Target, better: Shape) -> Self {
        let partitions = planner.demand.partitions.value;
        let spread = planner.layout(planner.brokers_max(), target);
        let constraints = planner.constraints(&spread, target);
        let tightest = target.tightest(&constraints, &spread).0;
        let part = if tightest.disks > 1 { "disk" } else { "broker" };
        if let Some((topic, _)) = topic_shares::hottest(planner.demand, tightest.resource) {
            let evenly = format!(
                "spread the records evenly over more partitions, which needs {}",
                counted(better.brokers, "broker")
            );
            let larger = larger_brokers(&exceeded(planner, &spread, target), &spread, target);
            return Self {
                problem: format!(
                    "the {part} with the hottest partition of {topic} exceeds its limit for {}.",
                    tightest.resource.name()
                ),
                remedies: [evenly, larger]
                    .into_iter()
                    .chain(tiered_storage(planner, &spread, target))
                    .collect(),
            };
        }
        let more_partitions = format!(
            "--partitions {}, which needs {}",
            better.partitions,
            counted(better.brokers, "broker")
        );
        Self {
            problem: format!(
                "with {} of {} each, the fullest {part} exceeds its limit for {} in every cluster of up to {BROKERS_MAX} brokers.",
                counted(count(partitions), "partition"),
                bytes(planner.demand.partition_bytes()),
                tightest.resource.name()
            ),
            remedies: [more_partitions]
                .into_iter()
                .chain(tiered_storage(planner, &spread, target))
                .collect(),
        }
    }

    pub fn too_many_brokers(planner: &Planner<'_>, target: Target, needed: u64) -> Self {
        let demand = planner.demand;
        let needs = format!("it needs {} brokers", count(needed));
        let limit = format!("and a cluster has at most {BROKERS_MAX}.");
        if demand.brokers_min() > BROKERS_MAX {
            return Self {
                problem: format!("{needs}, {limit}"),
                remedies: vec!["use a lower --replication-factor".to_owned()],
            };
        }
        let spread = planner.layout(planner.brokers_max(), target);
        let mut remedies = remedies(planner, &spread, target);
        let carried = Capacity::of(demand, planner.broker, &spread, target).planned;
        if carried.ingest_bytes_per_s_max > 0 {
            let clusters =
                (demand.ingest_bytes_per_s.value).div_ceil(carried.ingest_bytes_per_s_max);
            remedies.push(format!("split the load over {} clusters", count(clusters)));
        }
        let (tightest, _) = target.tightest(&planner.constraints(&spread, target), &spread);
        let deadline = demand
            .rebuild_s_max
            .as_ref()
            .filter(|_| tightest.resource == Resource::RebuildTime);
        let purpose = deadline.map_or_else(String::new, |deadline| {
            format!(" to rebuild one within {}", seconds(deadline.value as f64))
        });
        Self {
            problem: format!("{needs}{purpose}, {limit}"),
            remedies,
        }
    }
}

/// Suggests changes, such as larger brokers, with which the cluster of `spread` would meet
/// `target`.
pub fn remedies(planner: &Planner<'_>, spread: &Spread, target: Target) -> Vec<String> {
    let exceeded = exceeded(planner, spread, target);
    let mut remedies = vec![larger_brokers(&exceeded, spread, target)];
    if exceeded
        .iter()
        .all(|constraint| constraint.resource.grows_with_retention())
    {
        let longest_s = longest_retention(planner, spread, target);
        remedies.extend(longest_s.and_then(|longest_s| retention_flag(planner.demand, longest_s)));
    }
    remedies.extend(tiered_storage(planner, spread, target));
    let used = |constraint: &Constraint| match constraint.resource {
        Resource::RebuildTime => f64::INFINITY,
        _ => constraint.utilisation(spread, target.failure),
    };
    let percent = (exceeded.iter().map(used).fold(0.0, f64::max) * 100.0).ceil();
    if percent <= SUGGESTED_PERCENT_MAX {
        remedies.push(format!("--max-utilization {percent}%"));
    }
    remedies
}

/// The constraints that the cluster of `spread` exceeds, with at most one per command-line flag.
fn exceeded(planner: &Planner<'_>, spread: &Spread, target: Target) -> Vec<Constraint> {
    let mut exceeded = planner.constraints(spread, target);
    exceeded.retain(|constraint| !target.is_met(&[*constraint], spread));
    // `--nic` sets both network directions, so sort by excess within each flag to keep only the busier direction.
    exceeded.sort_by(|a, b| {
        let by_flag = a.resource.flag().cmp(b.resource.flag());
        by_flag.then(
            target
                .excess(b, spread)
                .total_cmp(&target.excess(a, spread)),
        )
    });
    exceeded.dedup_by_key(|constraint| constraint.resource.flag());
    exceeded
}

/// Formats the flags for brokers that are large enough to meet the `exceeded` constraints.
fn larger_brokers(exceeded: &[Constraint], spread: &Spread, target: Target) -> String {
    let larger = |constraint: &Constraint| {
        let times = target.excess(constraint, spread);
        let is_endless = constraint.resource == Resource::RebuildTime
            && constraint.broker_has as f64 * times > TIME_S_MAX as f64 * 1e6;
        if is_endless {
            "without --rebuild-within".to_owned()
        } else {
            constraint.flag_for(times)
        }
    };
    exceeded.iter().map(larger).collect::<Vec<_>>().join(" ")
}

/// Suggests tiered storage, and also larger brokers if that alone is not enough. None if tiered
/// storage is already on, or if the cluster exceeds neither its disk space nor its rebuild
/// deadline.
fn tiered_storage(planner: &Planner<'_>, spread: &Spread, target: Target) -> Option<String> {
    let is_space = |constraint: &Constraint| constraint.resource == Resource::DiskSpace;
    let is_relieved = |constraint: &Constraint| constraint.resource.grows_with_retention();
    if planner.demand.tiering.is_some()
        || !exceeded(planner, spread, target).iter().any(is_relieved)
    {
        return None;
    }
    let mut with_larger_brokers = None;
    for (local_s, flag) in LOCAL_RETENTIONS {
        if local_s >= planner.demand.retention_s.value {
            continue;
        }
        let demand = Demand {
            tiering: Some(Tiering::with_defaults(Sourced::new(local_s, Source::Flag))),
            ..planner.demand.clone()
        };
        let tiered = Planner::sharing(&demand, planner.broker, &planner.placements);
        let remedy = format!("tiered storage with --local-retention {flag}");
        if let Some(brokers) = tiered.brokers(target) {
            return Some(format!(
                "{remedy}, which needs {}",
                counted(brokers, "broker")
            ));
        }
        let exceeded = exceeded(&tiered, spread, target);
        // Tiered storage alone is not enough, so suggest larger brokers too. Keep the longest local retention that fits the disks: switch to
        // this shorter one only if the previous one still lacked disk space.
        if with_larger_brokers
            .as_ref()
            .is_none_or(|(_, lacks_space)| *lacks_space)
        {
            let flags = larger_brokers(&exceeded, spread, target);
            with_larger_brokers =
                Some((format!("{remedy} {flags}"), exceeded.iter().any(is_space)));
        }
    }
    with_larger_brokers.map(|(remedy, _)| remedy)
}

fn retention_flag(demand: &Demand, retention_s: u64) -> Option<String> {
    let is_local = demand.tiering.is_some();
    let is_shorter = (10..demand.local_retention_s()).contains(&retention_s);
    // The retention of a capture is only the mean of its topics.
    (is_shorter || demand.topics.is_some() && !is_local && retention_s >= 10).then(|| {
        let local = if is_local { "local-" } else { "" };
        format!(
            "--{local}retention {}",
            time_flag(retention_s as f64, f64::floor)
        )
    })
}

/// The smallest cluster that meets `target` if it may have more partitions than `--partitions` asks for. None if that flag is not set.
pub fn with_more_partitions(planner: &Planner<'_>, target: Target) -> Option<Shape> {
    if !planner.demand.has_fixed_partitions() {
        return None;
    }
    let mut demand = planner.demand.clone();
    demand.partitions.source = Source::Derived;
    let planner = Planner::sharing(&demand, planner.broker, &planner.placements);
    Some(planner.layout(planner.brokers(target)?, target).shape)
}
