//! Plans the creation of a topic whose records are already in the remote store.

use super::create_topics;
use crate::command::RestoredTopic;
use crate::error::CreateTopicError;
use corelog_base::config::BrokerConfig;
use corelog_base::model::{TopicId, TopicPartition};
use corelog_metadata::{MetadataImage, MetadataRecord, RemoteRecord};

/// The topic and its pointers are one change, so no partition accepts a write at an offset that the store has.
pub(super) fn plan(
    image: &MetadataImage,
    config: &BrokerConfig,
    restored: &RestoredTopic,
) -> Result<Vec<MetadataRecord>, CreateTopicError> {
    let planned = create_topics::plan(image, config, std::slice::from_ref(&restored.topic)).pop();
    let MetadataRecord::TopicCreated {
        name,
        mut partitions,
        settings,
        ..
    } = planned.expect("each topic has a plan")?
    else {
        unreachable!("the plan of a new topic creates it");
    };
    let topic = restored.id;
    let is_deleted = image
        .remote_deletions()
        .any(|(deleted, _)| deleted == topic);
    if topic == TopicId::ZERO || is_deleted || image.topic_by_id(topic).is_some() {
        return Err(CreateTopicError::Exists(format!("with the id {topic}")));
    }
    let mut records = Vec::with_capacity(restored.pointers.len() + 1);
    for &(partition, pointer) in &restored.pointers {
        // The new records must continue the leader epochs of the restored ones.
        partitions[partition.0 as usize].leader_epoch =
            pointer.manifest.epoch.max(pointer.last_epoch).0 + 1;
        let partition = TopicPartition { topic, partition };
        records.push(RemoteRecord::PointerSet { partition, pointer }.into());
    }
    let topic_id = topic.0.as_u128();
    records.insert(
        0,
        MetadataRecord::TopicCreated {
            topic_id,
            name,
            partitions,
            settings,
        },
    );
    Ok(records)
}
