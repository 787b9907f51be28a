//! `corelog group delete` and `corelog group delete-offsets`.

use corelog_client::cluster::Cluster;
use corelog_client::metadata::TopicPartition;
use corelog_client::share;

use super::super::changes::Changes;
use super::super::exit::{CliError, Outcome};
use super::super::partition_choice::PartitionChoice;
use super::{DeleteArguments, DeleteOffsetsArguments};

pub(super) fn run(arguments: &DeleteArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let mut changes = Changes::default();
    for group in &arguments.groups {
        match cluster.delete_group(group) {
            Ok(()) => changes.done(group, "deleted"),
            Err(error) => changes.refused(error),
        }
    }
    changes.finish(arguments.json)
}

pub(super) fn run_offsets(arguments: &DeleteOffsetsArguments) -> Result<Outcome, CliError> {
    let mut cluster = arguments.cluster.connect()?;
    let partitions = PartitionChoice::resolve(&arguments.topic, &mut cluster)?;
    let group = &arguments.group;
    if share::describe(&mut cluster, group)?.is_some() {
        return delete_start_offsets(&mut cluster, group, &partitions)?.finish(arguments.json);
    }
    let mut changes = Changes::default();
    for (at, result) in cluster.delete_offsets(group, &partitions)? {
        match result {
            Ok(()) => changes.done(&at.to_string(), "offset deleted"),
            Err(error) => changes.refused(error),
        }
    }
    changes.finish(arguments.json)
}

/// Deletes a share group's start offsets for the topics of `partitions`, which must be sorted.
fn delete_start_offsets(
    cluster: &mut Cluster,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<Changes, CliError> {
    let mut topics = Vec::new();
    for chosen in partitions.chunk_by(|left, right| left.topic == right.topic) {
        let topic = chosen[0].topic.as_str();
        if chosen.len() < cluster.topic(topic)?.partitions.len() {
            return Err(CliError::Input(format!(
                "'{group}' is a share group, whose offsets can be deleted only for a whole topic; use --topic {topic}"
            )));
        }
        topics.push(topic);
    }
    let mut changes = Changes::default();
    for (topic, result) in share::delete_offsets(cluster, group, &topics)? {
        match result {
            Ok(()) => changes.done(&topic, "start offsets deleted"),
            Err(error) => changes.refused(error),
        }
    }
    Ok(changes)
}
