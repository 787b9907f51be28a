//! The first sentences of a sizing, which answer the question that the flags ask.

use corelog_sizing::estimate::Estimate;
use corelog_sizing::notation::{bytes, bytes_per_s, count, seconds};

use crate::output::plural::counted;

pub fn of(estimate: &Estimate) -> String {
    let answer = &estimate.answer;
    if estimate.capacity.is_none() {
        return answer.problem.clone().unwrap_or_else(|| to_buy(estimate));
    }
    let is_idle = answer.solved.ingest_bytes_per_s == Some(0);
    match (solved(estimate).filter(|_| !is_idle), &answer.problem) {
        (Some(solved), Some(problem)) => {
            format!("{} {solved}. But {}", brokers(estimate), continued(problem))
        }
        (None, Some(problem)) => problem.clone(),
        (Some(solved), None) => format!("{}, {solved}.", cluster(estimate)),
        (None, None) => format!("{}, can carry the load.", cluster(estimate)),
    }
}

/// The heading of the page.
pub fn title(estimate: &Estimate) -> String {
    let answer = &estimate.answer;
    let plan = format!("{} for {}", brokers(estimate), ingest(estimate));
    match (answer.solved.retention_s, disk(estimate), answer.brokers) {
        (Some(retention_s), ..) => {
            format!("{} of retention on {plan}", seconds(retention_s as f64))
        }
        (None, Some(disk), _) => format!("{disk} of disk on each of {plan}"),
        (None, None, Some(_)) => plan,
        (None, None, None) => format!("No plan for {}", ingest(estimate)),
    }
}

fn to_buy(estimate: &Estimate) -> String {
    let disk = disk(estimate).map_or_else(String::new, |disk| {
        format!(" Each broker needs {disk} of disk.")
    });
    format!(
        "You need {}. The lower bound, without any reserve, is {}.{disk}",
        cluster(estimate),
        counted(count(estimate.answer.brokers_lower_bound), "broker")
    )
}

/// What the given brokers can do or need. None if the flags left nothing to solve for.
fn solved(estimate: &Estimate) -> Option<String> {
    let (solved, demand) = (estimate.answer.solved, &estimate.demand);
    let rate = ingest(estimate);
    let mut kept = seconds(solved.retention_s.unwrap_or(demand.local_retention_s()) as f64);
    if solved.retention_s.is_none() && demand.has_assumed_retention() {
        kept = format!("the default of {kept}");
    }
    let has_ingest = solved.ingest_bytes_per_s.is_none();
    Some(match (has_ingest, solved.retention_s, disk(estimate)) {
        (true, None, None) => return None,
        (true, Some(_), None) => format!("can hold a retention of {kept} at {rate}"),
        (true, _, Some(disk)) if demand.topics.is_some() => {
            format!("can hold the topics with {disk} of disk each")
        }
        (true, _, Some(disk)) => format!("can hold {rate} for {kept} with {disk} of disk each"),
        (false, None, None) => format!("can carry {rate}"),
        (false, Some(_), None) => format!("can carry {rate}, and hold a retention of {kept}"),
        (false, _, Some(disk)) => {
            format!("can carry {rate}, and hold it for {kept} with {disk} of disk each")
        }
    })
}

/// A sentence as the second part of another.
fn continued(sentence: &str) -> String {
    let (first, rest) = sentence.split_at(1);
    format!("{}{rest}", first.to_lowercase())
}

/// The solved disk space of a broker.
fn disk(estimate: &Estimate) -> Option<String> {
    let total = estimate.answer.solved.disk_bytes? as f64;
    Some(match estimate.broker.disk_count.value {
        1 => bytes(total),
        disks => format!("{disks} x {}", bytes(total / disks as f64)),
    })
}

fn ingest(estimate: &Estimate) -> String {
    bytes_per_s(estimate.demand.ingest_bytes_per_s.value as f64)
}

fn brokers(estimate: &Estimate) -> String {
    counted(count(estimate.chosen_brokers.value), "broker")
}

fn cluster(estimate: &Estimate) -> String {
    let racks = match estimate.cross_rack.racks {
        1 => String::new(),
        racks => format!(" in {} racks", count(racks)),
    };
    let partitions = counted(count(estimate.demand.partitions.value), "partition");
    format!("{}{racks}, with {partitions}", brokers(estimate))
}
