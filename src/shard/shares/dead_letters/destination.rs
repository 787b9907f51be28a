//! Finds the partition that takes a share partition's dead letters, and creates its topic.

use super::Obstacle;
use crate::context::ShardContext;
use crate::partition_error::PartitionError;
use corelog_base::config::share_settings::{DEAD_LETTER_ENABLE, DeadLetterRules};
use corelog_base::model::{PartitionIndex, TopicPartition};
use corelog_controller::{
    ControllerCommand, CreateTopicError, LayoutError, NewTopic, NewTopicLayout,
};
use corelog_io::semaphore::Semaphore;
use corelog_peer::shard_call::BATCH_BYTES_MAX;

pub(super) struct Destination {
    pub partition: TopicPartition,
    pub batch_bytes_max: usize,
    pub is_compacted: bool,
}

/// `creations` admits one request to the controller at a time.
pub(super) async fn find_or_create(
    context: &ShardContext,
    creations: &Semaphore,
    rules: &DeadLetterRules,
    source: PartitionIndex,
) -> Result<Destination, Obstacle> {
    let is_to_be_created = |found: &_| matches!(found, Err(Obstacle::Missing)) && rules.may_create;
    let found = find(context, rules, source);
    if !is_to_be_created(&found) {
        return found;
    }
    let _permit = creations.acquire(1).await;
    if is_to_be_created(&find(context, rules, source)) {
        create(context, &rules.topic).await?;
    }
    find(context, rules, source).map_err(|obstacle| match obstacle {
        Obstacle::Missing => Obstacle::NotCreatedYet("this broker does not know it yet".into()),
        other => other,
    })
}

fn find(
    context: &ShardContext,
    rules: &DeadLetterRules,
    source: PartitionIndex,
) -> Result<Destination, Obstacle> {
    if !rules.topic.starts_with(&*rules.prefix) {
        return Err(Obstacle::WrongPrefix(rules.prefix.clone()));
    }
    let image = context.newest_image();
    let topic = image.topic(&rules.topic).ok_or(Obstacle::Missing)?;
    let enable = topic.overrides.get(DEAD_LETTER_ENABLE);
    if !enable.is_some_and(|raw| raw.trim().eq_ignore_ascii_case("true")) {
        return Err(Obstacle::NotEnabled);
    }
    let defaults = context.config().topic_defaults;
    let config = (defaults.with_overrides(&topic.overrides)).unwrap_or(defaults);
    let partition = TopicPartition {
        topic: topic.id,
        partition: PartitionIndex(source.0 % topic.partition_count()),
    };
    // The metadata shows this refusal for free, before any record is read or sent.
    let state = &topic.partitions[partition.partition.0 as usize];
    let (in_sync_count, needed_count) = (
        state.isr.len(),
        config.min_in_sync_count(state.replication_factor()),
    );
    if state.leader.is_none() {
        return Err(Obstacle::NotAppended("the partition has no leader".into()));
    }
    if in_sync_count < needed_count {
        let refusal = PartitionError::NotEnoughReplicas {
            in_sync_count,
            needed_count,
        };
        return Err(Obstacle::NotAppended(refusal.to_string()));
    }
    Ok(Destination {
        partition,
        is_compacted: config.cleanup_policy.compact,
        batch_bytes_max: config.max_message_bytes.min(BATCH_BYTES_MAX),
    })
}

async fn create(context: &ShardContext, name: &str) -> Result<(), Obstacle> {
    let settings = [
        (DEAD_LETTER_ENABLE, "true"),
        ("message.timestamp.type", "CreateTime"),
    ];
    let topic = NewTopic {
        name: name.into(),
        layout: NewTopicLayout::Counts {
            partition_count: -1,
            replication_factor: -1,
        },
        settings: (settings.map(|(name, value)| (name.into(), Some(value.into())))).into(),
    };
    let command = |reply| ControllerCommand::CreateTopics {
        topics: vec![topic],
        validate_only: false,
        reply,
    };
    let results = context.controller().ask(command).await;
    let mut results = results.map_err(|gone| Obstacle::NotCreatedYet(gone.to_string()))?;
    match results.remove(0) {
        Ok(_) | Err(CreateTopicError::Exists(_) | CreateTopicError::NotFollowed(_)) => Ok(()),
        Err(error) => Err(obstacle_of(&error)),
    }
}

pub(super) fn obstacle_of(error: &CreateTopicError) -> Obstacle {
    match error {
        CreateTopicError::NotStored(_)
        | CreateTopicError::CoordinatorAway { .. }
        | CreateTopicError::Layout(LayoutError::AllFenced) => {
            Obstacle::NotCreatedYet(error.to_string())
        }
        _ => Obstacle::NotCreated(error.to_string()),
    }
}
