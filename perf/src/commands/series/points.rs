//! Makes a case of each point of a sweep, and refuses a point that cannot be measured before any
//! point runs.

use super::SeriesError;
use super::case::{Case, Draft, Subcommand};
use crate::commands::run::{RunError, refuse_foreign_records};
use crate::commands::sweep::{Point, Sweep, SweepError};
use crate::kafka::client::cluster::Cluster;
use crate::kafka::client::error::ClientError;
use crate::load::payload::Payload;

/// A topic keeps what these flags gave it at its creation.
const TOPIC_FLAGS: [&str; 3] = ["partitions", "replication-factor", "topic-config"];

/// Each draft at each point. Without a sweep, these are the drafts themselves.
pub fn cases_of(drafts: &[Draft], sweep: &Sweep) -> Result<Vec<Case>, SeriesError> {
    let mut cases: Vec<Case> = Vec::new();
    for draft in drafts {
        for point in sweep.points() {
            let name = free_name(draft, &point, &cases);
            let case = Case::new(name, draft.clone(), point.clone());
            if sweep.is_empty() {
                cases.push(case?);
                continue;
            }
            let case =
                case.map_err(|error| refused(draft.name.as_str(), &point, error.reason()))?;
            check_point(&case, sweep, &cases).map_err(|why| refused(&draft.name, &point, why))?;
            cases.push(case);
        }
    }
    Ok(cases)
}

fn refused(workload: &str, point: &Point, reason: String) -> SweepError {
    let point = match workload {
        "" => point.to_string(),
        name => format!("{point} in case '{name}'"),
    };
    SweepError::Point { point, reason }
}

/// Values that differ only in punctuation would share a directory, so the later one gets a number.
fn free_name(draft: &Draft, point: &Point, earlier: &[Case]) -> String {
    let mut parts = vec![draft.name.clone(), point.name()];
    parts.retain(|part| !part.is_empty());
    let name = parts.join("_");
    let numbered = (2..).map(|number| format!("{name}_{number}"));
    let mut names = [name.clone()].into_iter().chain(numbered);
    let free = names.find(|name| earlier.iter().all(|case| case.name() != name));
    free.expect("one of so many is free")
}

/// Finds what a run would notice only when it starts, or not at all.
fn check_point(case: &Case, sweep: &Sweep, earlier: &[Case]) -> Result<(), String> {
    let plan = case.plan().map_err(|error| error.to_string())?;
    for part in plan.parts() {
        if matches!(part.payload, Payload::File(_)) {
            part.open_payloads().map_err(|error| error.to_string())?;
        }
    }
    let has_topic = case.arguments(&[]).is_ok_and(|run| run.topic.is_some());
    let keeps_topic = has_topic && case.subcommand() == Subcommand::Run && !sweep.varies("topic");
    if keeps_topic && TOPIC_FLAGS.iter().any(|flag| sweep.varies(flag)) {
        return Err(
            "all points would share the topic that the first creates; remove --topic".into(),
        );
    }
    let configs = |case: &Case| {
        let plan = case.plan().ok()?;
        Some((plan.producer_config(), plan.consumer_config()))
    };
    let twin = earlier.iter().find(|other| {
        other.workload() == case.workload()
            && other
                .point()
                .differs_only_in("command-property", case.point())
            && configs(other) == configs(case)
    });
    twin.map_or(Ok(()), |twin| {
        Err(format!(
            "the load is the same as with {}, because it does not use the property or a flag overrides it",
            twin.point()
        ))
    })
}

/// Why `cluster` would refuse the topics of a point. None if it accepts them.
pub fn refusal_by(
    cluster: &Cluster,
    case: &Case,
    sweep: &Sweep,
) -> Result<Option<SweepError>, RunError> {
    let plan = case.plan()?;
    refuse_foreign_records(cluster, &case.known_arguments(&[]), &plan)?;
    let refusal = |reason| Ok(Some(refused(case.workload(), case.point(), reason)));
    if sweep.varies("replication-factor") {
        let brokers = cluster.brokers()?.len();
        if usize::from(plan.replication) > brokers {
            return refusal(format!(
                "{} has too few brokers: {brokers}",
                cluster.bootstrap()
            ));
        }
    }
    if sweep.varies("topic-config") {
        // Only the broker knows its configs, so it judges them on an empty topic.
        let name = format!("{}check-{:08x}", plan.topic_prefix, rand::random::<u32>());
        let replication = plan.replication.min(cluster.brokers()?.len() as u16);
        match cluster.create_topic(&name, 1, replication, &plan.topic_settings) {
            Ok(_) => cluster.delete_topic(&name)?,
            Err(error @ ClientError::Refused { .. }) => return refusal(error.to_string()),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(None)
}
