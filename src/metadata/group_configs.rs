//! The configs of resource type GROUP. As in Kafka, they exist independently of their group, and stay when it is deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::image::pairs;
use super::record::MetadataRecord;
use corelog_base::config::Overrides;

/// Replaces all configs of one group.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct GroupSettingsRecord {
    pub group: String,
    pub settings: Vec<(String, String)>,
}

impl From<GroupSettingsRecord> for MetadataRecord {
    fn from(record: GroupSettingsRecord) -> Self {
        Self::GroupSettingsReplaced(Box::new(record))
    }
}

/// The configs of all groups, by group id. Every group in the map has at least one config.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupConfigs(BTreeMap<Arc<str>, Overrides>);

impl GroupConfigs {
    pub fn get(&self, group: &str) -> Option<&Overrides> {
        self.0.get(group)
    }

    /// The ids of the groups that have configs, sorted.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.keys().map(Arc::as_ref)
    }

    pub(super) fn apply(&mut self, record: &GroupSettingsRecord) {
        if record.settings.is_empty() {
            self.0.remove(record.group.as_str());
        } else {
            let settings = record.settings.iter().cloned().collect();
            self.0.insert(record.group.as_str().into(), settings);
        }
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.0.iter().map(|(group, settings)| {
            MetadataRecord::from(GroupSettingsRecord {
                group: group.to_string(),
                settings: pairs(settings),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterId, ClusterLevel, MetadataImage, decode_records, encode_records};

    fn replaced(group: &str, settings: &[(&str, &str)]) -> MetadataRecord {
        MetadataRecord::from(GroupSettingsRecord {
            group: group.into(),
            settings: pairs(&settings.iter().copied().collect()),
        })
    }

    #[test]
    fn a_snapshot_has_the_groups_that_still_have_configs() {
        let timeout = [("consumer.session.timeout.ms", "50000")];
        let records = [
            replaced("kept", &timeout),
            replaced("cleared", &timeout),
            replaced("cleared", &[]),
        ];
        assert_eq!(records[0].level(), ClusterLevel::Tiering);
        let image = MetadataImage::new(ClusterId::from_bits(1));
        let image = image.apply(&records).unwrap();
        assert!(image.group_configs().groups().eq(["kept"]));
        let snapshot = decode_records(7, &encode_records(&image.to_records())).unwrap();
        assert_eq!(MetadataImage::from_records(&snapshot).unwrap(), image);
    }
}
