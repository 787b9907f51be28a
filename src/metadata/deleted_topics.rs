//! The topics that were deleted last. Their ids are the evidence on which a broker deletes a
//! directory that it finds later: a topic can also be unknown because the metadata is an older copy.
//! The checksums of their names tell a recreation from a first creation.

use std::collections::VecDeque;

use super::record::MetadataRecord;
use corelog_base::model::TopicId;
use corelog_io::checksum_frame::checksum;

/// Beyond this many topics, the oldest is forgotten. A directory of that topic is then kept and reported.
const DELETED_TOPICS_MAX: usize = 10_000;

/// Oldest first. Empty below cluster level 10, whose snapshots cannot hold them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DeletedTopics(VecDeque<(TopicId, u32)>);

impl DeletedTopics {
    pub fn add(&mut self, topic: TopicId, name: &str) {
        self.add_stored(topic, checksum_of(name));
    }

    pub fn add_stored(&mut self, topic: TopicId, name_checksum: u32) {
        if self.0.len() == DELETED_TOPICS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((topic, name_checksum));
    }

    pub fn contains(&self, topic: TopicId) -> bool {
        self.iter().any(|deleted| deleted == topic)
    }

    /// Rarely also true for another name.
    pub fn may_contain_name(&self, name: &str) -> bool {
        let wanted = checksum_of(name);
        self.0.iter().any(|(_, deleted)| *deleted == wanted)
    }

    pub fn remove(&mut self, topic: TopicId) {
        self.0.retain(|(deleted, _)| *deleted != topic);
    }

    pub fn iter(&self) -> impl Iterator<Item = TopicId> {
        self.0.iter().map(|(topic, _)| *topic)
    }

    pub fn to_record(&self) -> Option<MetadataRecord> {
        let topics = self.0.iter().map(|(id, name)| (id.0.as_u128(), *name));
        (!self.0.is_empty()).then(|| MetadataRecord::DeletedTopicsSet(topics.collect()))
    }
}

fn checksum_of(name: &str) -> u32 {
    checksum(&[name.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, ClusterLevel, MetadataImage, NodeRecord, Partition};
    use corelog_base::model::NodeId;

    fn created(topic_id: u128) -> MetadataRecord {
        MetadataRecord::TopicCreated {
            topic_id,
            name: "t".into(),
            partitions: vec![(&Partition::new(vec![NodeId(1)])).into()],
            settings: Vec::new(),
        }
    }

    fn after_deletions(level: ClusterLevel, count: u128) -> MetadataImage {
        let level = NodeRecord::FeatureLevelFinalized(level.number()).into();
        let changes = (1..=count)
            .flat_map(|topic_id| [created(topic_id), MetadataRecord::TopicDeleted { topic_id }]);
        let records: Vec<_> = std::iter::once(level).chain(changes).collect();
        let empty = MetadataImage::new(ClusterId::from_bits(1));
        empty.apply(&records).unwrap()
    }

    fn ids(image: &MetadataImage) -> Vec<u128> {
        let deleted = image.deleted_topics();
        deleted.map(|topic| topic.0.as_u128()).collect()
    }

    #[test]
    fn the_newest_deletions_outlast_a_snapshot() {
        let count = DELETED_TOPICS_MAX as u128 + 2;
        let image = after_deletions(ClusterLevel::SafeDefaults, count);
        let restored = MetadataImage::from_records(&image.to_records()).unwrap();
        assert_eq!(ids(&restored), Vec::from_iter(3..=count));
        let was_deleted = |name| restored.may_have_deleted(name);
        assert_eq!(["t", "u"].map(was_deleted), [true, false]);
    }

    #[test]
    fn a_topic_that_is_restored_with_its_id_no_longer_counts_as_deleted() {
        let image = after_deletions(ClusterLevel::SafeDefaults, 2);
        assert_eq!(ids(&image.apply(&[created(1)]).unwrap()), [2]);
    }

    #[test]
    fn an_older_level_keeps_no_ids() {
        assert!(ids(&after_deletions(ClusterLevel::RisingBounds, 2)).is_empty());
    }
}
