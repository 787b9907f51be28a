//! The topics that already exist. A run does not write to those of an application, and its plan
//! describes the others, so that the report says what was measured.

use std::collections::{BTreeMap, BTreeSet};

use super::RunError;
use super::topics;
use crate::kafka::client::cluster::{Cluster, Settings};
use crate::kafka::client::error::ClientError;
use crate::load::consumer::foreign::find_foreign_record;
use crate::output::plural::counted;
use crate::setup::plan::LoadPlan;
use crate::setup::run_flags::RunArgs;

pub type ExistingTopics = BTreeMap<String, ExistingTopic>;

pub struct ExistingTopic {
    pub partitions: u32,
    /// The replicas of all partitions together.
    replicas: u32,
    /// None if the broker does not describe the topic's configs.
    overrides: Option<Settings>,
}

pub fn describe(cluster: &Cluster, names: &[String]) -> Result<ExistingTopics, ClientError> {
    let mut existing = ExistingTopics::new();
    for name in names {
        let states = match cluster.partition_states(name) {
            // The topic is just being created. `topics::create` waits for it.
            Err(ClientError::Refused { code, .. }) if code.is_retriable() => None,
            states => states?.filter(|states| !states.is_empty()),
        };
        if let Some(states) = states {
            let topic = ExistingTopic {
                partitions: states.len() as u32,
                replicas: states.iter().map(|state| state.replicas.len() as u32).sum(),
                overrides: cluster.topic_overrides(name).ok(),
            };
            existing.insert(name.clone(), topic);
        }
    }
    Ok(existing)
}

/// Refuses to produce to a `--topic` that has an application's records. The load's records would
/// reach its consumers, and retention or compaction would delete its own records in their favour.
pub fn refuse_foreign_records(
    cluster: &Cluster,
    arguments: &RunArgs,
    plan: &LoadPlan,
) -> Result<(), RunError> {
    let is_guarded = !arguments.allow_data_loss && !plan.only_reads();
    let Some(name) = arguments.topic.as_ref().filter(|_| is_guarded) else {
        return Ok(());
    };
    for topic in topics::names(name, plan.topics) {
        match cluster.partition_states(&topic) {
            Ok(None) => continue,
            Ok(Some(_)) => {}
            Err(ClientError::Refused { code, .. }) if code.is_retriable() => {}
            Err(error) => return Err(error.into()),
        }
        let reason = match cluster.once_ready(&topic, find_foreign_record) {
            Ok(None) => continue,
            Ok(Some((partition, offset))) => format!(
                "has records that corelog-perf did not write, such as offset {offset} of partition {partition}"
            ),
            Err(error) => format!("exists, and may have an application's records ({error})"),
        };
        return Err(RunError::ForeignRecords { topic, reason });
    }
    Ok(())
}

/// Returns a warning for each requested setting that an existing topic does not have.
pub fn adopt(
    plan: &mut LoadPlan,
    arguments: &RunArgs,
    names: &[String],
    existing: &ExistingTopics,
) -> BTreeSet<String> {
    let mut warnings = BTreeSet::new();
    if plan.classes.is_empty() {
        let asks_replication = arguments.replication.is_some() || plan.replication > 1;
        let (partitions, replication) = (plan.partitions, plan.replication);
        warnings.extend(adopt_part(plan, names, existing));
        if arguments.partitions.is_some() && plan.partitions != partitions {
            let kept = counted(plan.partitions, "partition");
            warnings.insert(format!(
                "warning: the topic already exists, so it keeps its {kept}"
            ));
        }
        if asks_replication && plan.replication != replication {
            let kept = plan.replication;
            warnings.insert(format!(
                "warning: the topic already exists, so it keeps its own replication factor, {kept}"
            ));
        }
        return warnings;
    }
    let mut rest = names;
    for class in &mut plan.classes {
        let names;
        (names, rest) = rest.split_at(class.topics as usize);
        let partitions = class.partitions;
        warnings.extend(adopt_part(class, names, existing));
        class.partitions = partitions;
    }
    let busiest = plan.classes.iter().max_by(|one, other| {
        one.class_bytes_per_s()
            .total_cmp(&other.class_bytes_per_s())
    });
    if let Some(busiest) = busiest {
        (plan.replication, plan.topic_settings) =
            (busiest.replication, busiest.topic_settings.clone());
    }
    warnings
}

/// Topics that differ get their mean partitions and replicas, and the configs of the first.
fn adopt_part(part: &mut LoadPlan, names: &[String], existing: &ExistingTopics) -> Option<String> {
    let first = names.iter().find_map(|name| existing.get(name))?;
    let (mut partitions, mut replicas) = (0.0, 0.0);
    for name in names {
        let topic = existing.get(name);
        let planned_replicas = part.partitions * u32::from(part.replication);
        partitions += f64::from(topic.map_or(part.partitions, |topic| topic.partitions));
        replicas += f64::from(topic.map_or(planned_replicas, |topic| topic.replicas));
    }
    part.partitions = (partitions / names.len() as f64).round() as u32;
    part.replication = (replicas / partitions).round() as u16;

    let overrides = first.overrides.iter().flatten();
    let real = overrides.filter_map(|(name, value)| Some((name.clone(), value.clone()?)));
    let requested = std::mem::replace(&mut part.topic_settings, real.collect());
    let missing = requested
        .iter()
        .filter(|config| !part.topic_settings.contains(config));
    let missing: Vec<_> = missing.map(|(name, _)| name.as_str()).collect();
    (!missing.is_empty()).then(|| {
        format!(
            "warning: the topic already exists, so corelog-perf does not apply these topic configs: {}",
            missing.join(", ")
        )
    })
}
