//! Plans the deletion of topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::command::TopicSelector;
use crate::error::DeleteTopicError;
use corelog_base::config::BrokerConfig;
use corelog_base::model::TopicId;
use corelog_base::model::internal_topic::is_internal;
use corelog_metadata::{MetadataImage, Topic};

/// Returns, for each selector, the topic to delete or an error.
pub(super) fn plan(
    image: &MetadataImage,
    config: &BrokerConfig,
    selectors: &[TopicSelector],
) -> Vec<Result<Arc<Topic>, DeleteTopicError>> {
    let found: Vec<_> = selectors
        .iter()
        .map(|selector| find(image, selector))
        .collect();
    let mut meant: BTreeMap<TopicId, usize> = BTreeMap::new();
    for topic in found.iter().flatten() {
        *meant.entry(topic.id).or_default() += 1;
    }
    found
        .into_iter()
        .map(|topic| match topic {
            _ if !config.delete_topics => Err(DeleteTopicError::Disabled),
            Ok(topic) if is_internal(topic.name.as_str()) => {
                Err(DeleteTopicError::Internal(topic.name.clone()))
            }
            Ok(topic) if meant[&topic.id] > 1 => Err(DeleteTopicError::Twice),
            topic => topic,
        })
        .collect()
}

fn find(image: &MetadataImage, selector: &TopicSelector) -> Result<Arc<Topic>, DeleteTopicError> {
    match selector {
        TopicSelector::Name(name) => image
            .topic(name)
            .cloned()
            .ok_or_else(|| DeleteTopicError::UnknownName(name.clone())),
        TopicSelector::Id(id) => image
            .topic_by_id(*id)
            .cloned()
            .ok_or(DeleteTopicError::UnknownId(*id)),
    }
}
