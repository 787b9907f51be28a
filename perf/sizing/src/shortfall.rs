//! Says why a plan misses its target.

use corelog_perf_engine::input::quantity::Percent;
use corelog_perf_engine::plural::counted;

use crate::broker_capacity::BrokerCapacity;
use crate::notation::{bytes_per_s, count, seconds};
use crate::plan::{Planner, Target};
use crate::rebuild;
use crate::remedy::Obstacle;
use crate::resource::Resource;
use crate::shape::BROKERS_MAX;
use crate::solved::longest_retention;
use crate::source::Source;
use crate::spread::{Failure, Spread};

pub fn impossible(spread: &Spread) -> String {
    let shape = spread.shape;
    if shape.brokers > BROKERS_MAX {
        format!(
            "--brokers {} cannot run: a cluster has at most {BROKERS_MAX} brokers.",
            shape.brokers
        )
    } else {
        format!(
            "This cluster cannot run: {}",
            Obstacle::too_many_partitions(shape.partitions).problem
        )
    }
}

/// Explains why the given cluster misses `target`. `needed` is the count that would meet it.
pub fn too_few(
    planner: &Planner<'_>,
    spread: &Spread,
    target: Target,
    needed: Result<u64, &Obstacle>,
) -> String {
    let brokers = spread.shape.brokers;
    let (verdict, instead) = match needed {
        Ok(needed) if needed > brokers => ("is too few", format!("You need {}.", count(needed))),
        Ok(needed) => ("spreads unevenly", format!("You need {}.", count(needed))),
        Err(obstacle) => (
            "is too few",
            format!("No larger one carries it either: {}", obstacle.problem),
        ),
    };
    let (tightest, _) = target.tightest(&planner.constraints(spread, target), spread);
    let is_assumed = tightest.resource.grows_with_retention()
        && planner.demand.retention_s.source == Source::Default;
    let assumed = if is_assumed {
        " for the default retention"
    } else {
        ""
    };
    format!(
        "--brokers {brokers} {verdict}{assumed}: the cluster {}. {instead}",
        lack(planner, spread, target)
    )
}

fn lack(planner: &Planner<'_>, spread: &Spread, target: Target) -> String {
    let mut resources = planner.constraints(spread, target);
    resources.retain(|constraint| constraint.resource != Resource::RebuildTime);
    let lost_count = spread.shape.lost_broker_count;
    for (failure, when) in [
        (Failure::None, String::new()),
        (Failure::Broker, " after the loss of one broker".to_owned()),
        (Failure::Rack, " after the loss of a rack".to_owned()),
        (
            Failure::Brokers,
            format!(" after the loss of {lost_count} brokers"),
        ),
    ] {
        let at_full = Target {
            utilisation_max: Percent::ALL,
            failure,
        };
        if !at_full.is_met(&resources, spread) {
            return format!("cannot carry the load{when}");
        }
    }
    if !target.is_met(&resources, spread) {
        return format!("carries the load, but exceeds {}", target.utilisation_max);
    }
    let demand = planner.demand.with_partitions(spread.shape.partitions);
    match rebuild::of(&demand, planner.broker, spread).seconds_beside_new_writes {
        Some(time_s) => format!("takes {} to rebuild a broker", seconds(time_s)),
        None => "never finishes a rebuild".to_owned(),
    }
}

/// Explains that no broker count meets `target`. If only the default retention is to blame, it
/// starts with what does fit.
pub fn no_cluster(planner: &Planner<'_>, target: Target, obstacle: &Obstacle) -> String {
    let (demand, problem) = (planner.demand, &obstacle.problem);
    let fitting = || {
        let mut brief = demand.clone();
        brief.retention_s.value = 1;
        let unlimited = BrokerCapacity {
            disk_bytes: None,
            ..planner.broker.clone()
        };
        let brokers = Planner::sharing(&brief, &unlimited, &planner.placements).brokers(target)?;
        Some((brokers, longest_retention(planner, brokers, target)?.1))
    };
    match demand.has_assumed_retention().then(fitting).flatten() {
        Some((brokers, retention_s)) => format!(
            "{} can carry {}, with room for a retention of {}. The default of {} does not fit: {problem}",
            counted(brokers, "broker"),
            bytes_per_s(demand.ingest_bytes_per_s.value as f64),
            seconds(retention_s as f64),
            seconds(demand.retention_s.value as f64)
        ),
        None => format!("No cluster can carry this load: {problem}"),
    }
}
