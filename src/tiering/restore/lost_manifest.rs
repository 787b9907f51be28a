//! Replaces a partition's newest manifest when neither it nor its mirror can be read. No pointer says what the manifest had.

use corelog_base::model::{Offset, TopicName};

use super::partition::Missing;
use crate::error::{Failure, StoreError};
use crate::format::{Manifest, Page, Remains, TopicDescription};
use crate::key::{Location, ObjectId};
use crate::rebuild::{Gaps, Inventory, Rebuild};

/// For a topic whose description is lost. A restore lowers it to the number of brokers.
const REPLICATION_FACTOR: i16 = 3;

pub(super) struct LostManifest {
    /// For a missing manifest, the id of the newest segment.
    pub id: ObjectId,
    pub error: StoreError,
    pub remains: Option<Remains>,
}

pub(super) struct Replacement {
    pub manifest: Manifest,
    pub pages: Vec<Page>,
    /// The log start offset and the end are those of the lost manifest.
    pub is_exact: bool,
}

impl LostManifest {
    /// `None` if the partition has no segment.
    pub fn missing(objects: Rebuild<'_>, inventory: &Inventory) -> Option<Self> {
        let folder = objects.location.manifests_folder();
        Some(Self {
            id: inventory.newest_id()?,
            error: objects
                .store
                .error("find the newest manifest in", &folder, Failure::NotFound),
            remains: None,
        })
    }

    /// What is known without reading a segment. A head that may be damaged gives only the topic's name. Without a head, the topic's id
    /// stands in for its name.
    pub fn head(&self, location: Location) -> Manifest {
        let name = match &self.remains {
            Some(remains) if remains.is_head_intact => return remains.head.clone(),
            Some(remains) => remains.head.topic.name.clone(),
            None => TopicName::new(&location.partition.topic.to_string())
                .expect("an id has only legal characters"),
        };
        let topic = TopicDescription {
            name,
            partition_count: location.partition.partition.0.saturating_add(1),
            replication_factor: REPLICATION_FACTOR,
            configs: [("retention.ms", "-1"), ("retention.bytes", "-1")]
                .into_iter()
                .collect(),
        };
        Manifest::new(self.id, topic, Offset::ZERO)
    }

    /// `earlier` is the newest readable manifest. An inexact replacement could revive deleted records, so it needs [`Missing::Allow`].
    pub async fn replace(
        &self,
        objects: Rebuild<'_>,
        mut inventory: Inventory,
        earlier: Option<&Manifest>,
        missing: Missing,
    ) -> Result<Replacement, StoreError> {
        if let Some(remains) = &self.remains {
            let head = remains.head.clone();
            let (manifest, pages) = objects
                .fill(head, remains.head.end(), inventory.clone(), Gaps::Keep)
                .await?;
            if remains.is_head_intact || remains.matches_checksum(&manifest) {
                return Ok(Replacement {
                    manifest,
                    pages,
                    is_exact: true,
                });
            }
        }
        if missing == Missing::Fail {
            return Err(self.error.clone());
        }
        inventory.keep_up_to(self.id);
        let mut head = earlier
            .cloned()
            .unwrap_or_else(|| self.head(objects.location));
        let end = objects
            .last_end(inventory.clone())
            .await?
            .unwrap_or_default()
            .max(head.end());
        head.id = self.id;
        head.log_start = head.log_start.max(inventory.start().unwrap_or_default());
        // A head that has the right end probably has the right log start too.
        if let Some(remains) = self
            .remains
            .as_ref()
            .filter(|remains| remains.head.end() == end && remains.head.log_start < end)
        {
            head.log_start = head.log_start.max(remains.head.log_start);
        }
        let (manifest, pages) = objects.fill(head, end, inventory, Gaps::Keep).await?;
        Ok(Replacement {
            manifest,
            pages,
            is_exact: false,
        })
    }
}
