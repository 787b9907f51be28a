//! Creates `__consumer_offsets` and `__transaction_state` when they are first needed.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use crate::admin_context::AdminContext;
use crate::error_code;
use corelog_base::config::BrokerConfig;
use corelog_base::model::internal_topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use corelog_controller::{ControllerCommand, CreateTopicError, NewTopic, NewTopicLayout};
use corelog_metadata::Topic;

/// The partition count, replication factor and configs with which the broker creates the internal topic `name`.
pub fn as_created(name: &str, config: &BrokerConfig) -> NewTopic {
    let (groups, transactions) = (&config.groups, &config.transactions);
    let mut settings = vec![
        ("cleanup.policy", "compact".to_owned()),
        ("compression.type", "producer".to_owned()),
    ];
    let (partition_count, segment_bytes) = match name {
        OFFSETS_TOPIC => (groups.offsets_partition_count, groups.offsets_segment_bytes),
        TRANSACTION_STATE_TOPIC => {
            // An unclean election could lose a transaction's commit or abort decision, which would leave the transaction half committed.
            settings.push(("unclean.leader.election.enable", "false".to_owned()));
            let min_in_sync_count = transactions.state_min_in_sync_count;
            settings
                .extend(min_in_sync_count.map(|count| ("min.insync.replicas", count.to_string())));
            (
                transactions.state_partition_count,
                transactions.state_segment_bytes,
            )
        }
        _ => unreachable!("{name} is not an internal topic"),
    };
    settings.push(("segment.bytes", segment_bytes.to_string()));
    NewTopic {
        name: name.to_owned(),
        layout: NewTopicLayout::Counts {
            partition_count,
            replication_factor: -1,
        },
        settings: settings
            .into_iter()
            .map(|(name, value)| (name.to_owned(), Some(value)))
            .collect(),
    }
}

/// Creates the topic if it is missing. Completes when the topic exists and every shard has applied its creation.
pub async fn ensure(context: &impl AdminContext, name: &str) -> Result<Arc<Topic>, ResponseError> {
    if let Some(topic) = context.image().topic(name) {
        return Ok(topic.clone());
    }
    let topics = vec![as_created(name, &context.config())];
    let command = |reply| ControllerCommand::CreateTopics {
        topics,
        validate_only: false,
        reply,
    };
    match context.controller().ask(command).await {
        Ok(mut results) => match results.remove(0) {
            Ok(topic) => Ok(topic),
            // Another request created the topic first, or some partitions are not open yet and will return their own errors. If this shard has
            // not applied the creation yet, the client retries.
            Err(CreateTopicError::Exists(_) | CreateTopicError::NotFollowed(_)) => context
                .image()
                .topic(name)
                .cloned()
                .ok_or(ResponseError::CoordinatorNotAvailable),
            Err(error) => {
                let code = error_code::of_create_topic(&error);
                tracing::error!(topic = name, %error, ?code, "cannot create the internal topic");
                Err(ResponseError::CoordinatorNotAvailable)
            }
        },
        Err(_gone) => Err(ResponseError::CoordinatorNotAvailable),
    }
}
