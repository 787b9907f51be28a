//! Rebuilds a partition's newest manifest during a restore, when neither it nor its mirror (second copy) can be read. The source cluster's
//! metadata is not available, so there is no summary of the manifest to check the result against.

use corelog_base::model::{Offset, TopicName};

use super::partition::Missing;
use crate::error::{Failure, StoreError};
use crate::format::{Manifest, Page, Remains, TopicDescription};
use crate::key::{Location, ObjectId};
use crate::rebuild::{Gaps, Inventory, Rebuild};

/// The replication factor of a topic whose description is lost. A restore caps it at the number of brokers.
const REPLICATION_FACTOR: i16 = 3;

pub(super) struct LostManifest {
    /// The lost manifest's id or, if its object is missing altogether, the id of the newest segment.
    pub id: ObjectId,
    pub error: StoreError,
    pub remains: Option<Remains>,
}

pub(super) struct Replacement {
    pub manifest: Manifest,
    pub pages: Vec<Page>,
    /// Whether the log start offset and the end offset are known to be those of the lost manifest.
    pub is_exact: bool,
}

impl LostManifest {
    /// Describes a manifest whose object is missing altogether. `None` if the partition has no segment.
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

    /// The manifest's head (its leading fields, such as the topic description), as far as it is known without reading a segment. Of a stored head
    /// that may be damaged, only the topic name is used. Without a stored head, the topic id stands in for the name.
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

    /// Rebuilds the manifest from the segments in `inventory`. `earlier` is the newest readable manifest. A replacement with guessed offsets could
    /// bring deleted records back, so it needs [`Missing::Allow`].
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
        // If the damaged manifest's end offset is right, its log start offset is probably right too.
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
