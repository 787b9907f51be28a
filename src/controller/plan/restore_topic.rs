//! Plans the creation of a topic whose records are already in the remote store.

use super::{create_topics, mirror_topics};
use crate::command::RestoredTopic;
use crate::error::CreateTopicError;
use corelog_base::config::BrokerConfig;
use corelog_base::model::mirror::writable_epoch_from;
use corelog_base::model::{LeaderEpoch, TopicId, TopicPartition};
use corelog_metadata::{MetadataImage, MetadataRecord, RemoteRecord};

/// Returns the records that create the topic and attach its remote logs. They form one atomic change, so no partition can accept a write at an
/// offset that the remote store already has.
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
    mirror_topics::check_is_no_mirror(&settings)?;
    let topic = restored.id;
    let is_deleted = image
        .remote_deletions()
        .any(|(deleted, _)| deleted == topic);
    if topic == TopicId::ZERO || is_deleted || image.topic_by_id(topic).is_some() {
        return Err(CreateTopicError::Exists(format!("with the id {topic}")));
    }
    let mut records = Vec::with_capacity(restored.pointers.len() + 1);
    for &(partition, pointer) in &restored.pointers {
        // Start above every leader epoch in the restored data, so that epochs keep increasing along the log.
        let next = LeaderEpoch(pointer.manifest.epoch.max(pointer.last_epoch).0 + 1);
        partitions[partition.0 as usize].leader_epoch = writable_epoch_from(next).0;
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
    let growth = super::growth::of_new_topic(image, config, &restored.topic, &records[0]);
    records.extend(growth);
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::LonePlanner;
    use crate::{NewTopic, NewTopicLayout};
    use corelog_base::model::{Offset, PartitionIndex, TimestampMs};
    use corelog_metadata::{ManifestId, RemotePointer};

    fn restored(name: &str) -> RestoredTopic {
        let pointer = RemotePointer {
            manifest: ManifestId {
                sequence: 40,
                epoch: LeaderEpoch(7),
                nonce: 1,
            },
            start: Offset(10),
            end: Offset(90),
            last_epoch: LeaderEpoch(6),
            size_bytes: 1,
            segment_count: 1,
            max_timestamp: TimestampMs(1),
        };
        let layout = NewTopicLayout::Counts {
            partition_count: 2,
            replication_factor: 1,
        };
        RestoredTopic {
            topic: NewTopic {
                name: name.into(),
                layout,
                settings: Vec::new(),
            },
            id: TopicId(uuid::Uuid::from_u128(5)),
            pointers: vec![(PartitionIndex(1), pointer)],
        }
    }

    #[test]
    fn a_restored_partition_continues_its_epochs_and_commits_and_the_id_is_not_used_again() {
        let (config, topic) = (BrokerConfig::default(), restored("t").id);
        let before = LonePlanner::new(config.clone()).image().clone();
        let image = before
            .apply(&plan(&before, &config, &restored("t")).unwrap())
            .unwrap();
        let next_of = |index| {
            let id = TopicPartition {
                topic,
                partition: PartitionIndex(index),
            };
            (
                image.partition(id).unwrap().leader_epoch.0,
                image.next_remote_sequence(id),
            )
        };
        assert_eq!([0, 1].map(next_of), [(0, 1), (8, 41)]);
        assert!(plan(&image, &config, &restored("other")).is_err());
        let discarded = RemoteRecord::Discarded {
            topic,
            below_sequence: u64::MAX,
        };
        let deleted = image.apply(&[
            discarded.into(),
            MetadataRecord::TopicDeleted { topic_id: 5 },
        ]);
        assert!(plan(&deleted.unwrap(), &config, &restored("t")).is_err());
    }
}
