//! Plans changes to the configs of groups, within limits that keep a metadata snapshot small enough to send.

use super::alter_configs::overrides_after;
use crate::command::SettingsChange;
use corelog_base::config::{BrokerConfig, ConfigError, ResourceKind};
use corelog_metadata::{GroupSettingsRecord, MetadataImage, MetadataRecord};

/// The maximum number of groups that have configs. At the limit, setting a config on a further group fails with INVALID_CONFIG.
const CONFIGURED_GROUPS_MAX: usize = 10_000;

/// The maximum length of the id of a group that has configs. Setting a config on a group with a longer id fails with INVALID_CONFIG.
const GROUP_ID_BYTES_MAX: usize = 512;

/// Plans the group config changes of one request.
pub(super) struct GroupConfigPlanner<'a> {
    image: &'a MetadataImage,
    /// The number of groups that have configs, counting the changes that earlier items of this request make.
    group_count: usize,
}

impl<'a> GroupConfigPlanner<'a> {
    pub fn new(image: &'a MetadataImage) -> Self {
        Self {
            image,
            group_count: image.group_configs().groups().len(),
        }
    }

    /// Returns the record for a change to one group's configs, or `None` if it has no effect. A request changes each group at most once.
    pub fn plan(
        &mut self,
        group: &str,
        change: &SettingsChange,
        config: &BrokerConfig,
    ) -> Result<Option<MetadataRecord>, ConfigError> {
        let stored = self.image.group_configs().get(group);
        let before = stored.cloned().unwrap_or_default();
        let after = overrides_after(change, ResourceKind::Group, &before, config)?;
        if after == before {
            return Ok(None);
        }
        match after.iter().next() {
            None => self.group_count -= 1,
            Some((name, value)) if stored.is_none() => {
                self.admit(group).map_err(|reason| ConfigError::Invalid {
                    name: name.into(),
                    value: value.into(),
                    reason,
                })?;
            }
            Some(_) => {}
        }
        let settings = after
            .iter()
            .map(|(name, value)| (name.into(), value.into()));
        Ok(Some(MetadataRecord::from(GroupSettingsRecord {
            group: group.into(),
            settings: settings.collect(),
        })))
    }

    fn admit(&mut self, group: &str) -> Result<(), String> {
        if group.len() > GROUP_ID_BYTES_MAX {
            return Err(format!(
                "the id of a group with configs has at most {GROUP_ID_BYTES_MAX} bytes"
            ));
        }
        if self.group_count >= CONFIGURED_GROUPS_MAX {
            return Err(format!(
                "at most {CONFIGURED_GROUPS_MAX} groups may have configs; delete those of unused groups"
            ));
        }
        self.group_count += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use corelog_metadata::ClusterId;

    fn set_timeout(value: &str) -> SettingsChange {
        let name = "consumer.session.timeout.ms";
        SettingsChange::ReplaceAll(vec![(name.into(), Some(value.into()))])
    }

    #[test]
    fn the_number_of_groups_and_the_size_of_their_entries_are_bounded() {
        let (config, change) = (BrokerConfig::default(), set_timeout(" +050000 "));
        let empty = MetadataImage::new(ClusterId::from_bits(1));
        let mut planner = GroupConfigPlanner::new(&empty);
        let long_id = "g".repeat(GROUP_ID_BYTES_MAX + 1);
        assert!(planner.plan(&long_id, &change, &config).is_err());
        let records: Vec<_> = (0..=CONFIGURED_GROUPS_MAX)
            .filter_map(|index| planner.plan(&index.to_string(), &change, &config).ok()?)
            .collect();
        assert_eq!(records.len(), CONFIGURED_GROUPS_MAX);

        let full = empty.apply(&records).unwrap();
        let stored = full.group_configs().get("0").unwrap();
        assert_eq!(stored.get("consumer.session.timeout.ms"), Some("50000"));
        let mut planner = GroupConfigPlanner::new(&full);
        assert!(planner.plan("new", &change, &config).is_err());
        assert!(planner.plan("0", &set_timeout("55000"), &config).is_ok());
        let clear = SettingsChange::ReplaceAll(Vec::new());
        assert!(planner.plan("1", &clear, &config).is_ok());
        assert!(planner.plan("new", &change, &config).is_ok());
    }
}
