//! Finds the topics that a store holds.

use std::cmp::Reverse;

use corelog_base::model::{PartitionIndex, TimestampMs, TopicId, TopicPartition};
use corelog_metadata::ClusterId;

use super::for_each_listed;
use super::lost_manifest::LostManifest;
use super::marker::Marker;
use crate::error::{StoreError, unless_lost};
use crate::format::{Manifest, Remains, TopicDescription};
use crate::key::{Key, Location, Object, ObjectId};
use crate::rebuild::{Inventory, Rebuild};
use crate::store::Store;

/// How often to list and read a partition's manifests. A running cluster may replace a manifest between the listing and the read.
const LISTING_ATTEMPTS_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicFolder {
    pub cluster: ClusterId,
    pub topic: TopicId,
    /// An unfinished restore was copying objects into this folder, so it may lack partitions.
    pub is_unfinished_restore: bool,
}

/// The topics of all clusters. A folder may have no manifest.
pub async fn topic_folders(store: &Store) -> Result<Vec<TopicFolder>, StoreError> {
    let mut folders = Vec::new();
    for cluster in store
        .folders(&Key::default())
        .await?
        .iter()
        .filter_map(Key::cluster_id)
    {
        let markers = Marker::of_cluster(store, cluster).await?;
        let topics = store.folders(&Key::of_cluster(cluster)).await?;
        folders.extend(
            topics
                .iter()
                .filter_map(Key::topic_id)
                .map(|topic| TopicFolder {
                    cluster,
                    topic,
                    is_unfinished_restore: markers.iter().any(|marker| marker.topic() == topic),
                }),
        );
    }
    Ok(folders)
}

impl TopicFolder {
    pub fn location(self, partition: PartitionIndex) -> Location {
        let (cluster, topic) = (self.cluster, self.topic);
        let partition = TopicPartition { topic, partition };
        Location { cluster, partition }
    }

    /// The partitions that have objects, in ascending order.
    pub async fn partitions(self, store: &Store) -> Result<Vec<PartitionIndex>, StoreError> {
        let folders = store
            .folders(&Key::of_topic(self.cluster, self.topic))
            .await?;
        let index_of = |folder: &Key| {
            folder
                .as_str()
                .rsplit('/')
                .next()?
                .parse::<u32>()
                .ok()?
                .try_into()
                .ok()
        };
        let mut partitions: Vec<_> = folders
            .iter()
            .filter_map(index_of)
            .map(PartitionIndex)
            .collect();
        partitions.sort_unstable();
        Ok(partitions)
    }

    /// Summarizes the newest manifests of the first `partitions_max` partitions that have one. A partition whose manifest is lost
    /// contributes what is left of it, and the size of its data objects. `None` if the folder has nothing to restore.
    pub async fn describe(
        self,
        store: &Store,
        partitions_max: usize,
    ) -> Result<Option<StoredTopic>, StoreError> {
        let (mut summaries, mut readable_count) = (Vec::new(), 0);
        for partition in self.partitions(store).await? {
            if readable_count == partitions_max {
                break;
            }
            let location = self.location(partition);
            let manifests = Manifests::read(store, location).await?;
            if let Some(newest) = manifests.readable.first() {
                summaries.push(StoredTopic::of(newest));
                readable_count += 1;
            } else if !self.is_unfinished_restore {
                let objects = Rebuild { store, location };
                let inventory = Inventory::of_partition(objects).await?;
                let lost = manifests
                    .lost
                    .or_else(|| LostManifest::missing(objects, &inventory));
                summaries.extend(lost.map(|lost| StoredTopic {
                    size_bytes: inventory.size_bytes(),
                    ..StoredTopic::of(&lost.head(location))
                }));
            }
        }
        Ok(StoredTopic::merge(summaries))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredTopic {
    pub description: TopicDescription,
    /// When the newest manifest was written.
    pub written_at: TimestampMs,
    pub size_bytes: u64,
}

impl StoredTopic {
    pub fn of(manifest: &Manifest) -> Self {
        Self {
            description: manifest.topic.clone(),
            written_at: manifest.written_at,
            size_bytes: manifest.size_bytes(),
        }
    }

    /// Whether no manifest was readable. The topic's name is then unverified, and the rest of the description consists of defaults.
    pub fn is_description_lost(&self) -> bool {
        self.written_at == TimestampMs::NONE
    }

    /// Combines the summaries of a topic's partitions. Takes the configs of the newest manifest, and the largest partition count: a topic never loses
    /// partitions, so that count is right even if clocks were wrong.
    pub fn merge(partitions: impl IntoIterator<Item = Self>) -> Option<Self> {
        partitions.into_iter().reduce(|one, other| {
            let count = one
                .description
                .partition_count
                .max(other.description.partition_count);
            let size_bytes = one.size_bytes.saturating_add(other.size_bytes);
            let mut newest = if other.written_at > one.written_at {
                other
            } else {
                one
            };
            (newest.description.partition_count, newest.size_bytes) = (count, size_bytes);
            newest
        })
    }
}

/// The manifests of one partition. There are several until the leader has deleted the superseded ones.
pub(super) struct Manifests {
    /// The newest first.
    pub readable: Vec<Manifest>,
    /// The newest damaged manifest without an intact mirror, unless a readable one supersedes it.
    pub lost: Option<LostManifest>,
    /// The error of the newest manifest, if its mirror (second copy) was read instead.
    pub mirrored: Option<StoreError>,
}

impl Manifests {
    pub async fn read(store: &Store, location: Location) -> Result<Self, StoreError> {
        for _ in 1..LISTING_ATTEMPTS_MAX {
            match Self::read_once(store, location).await {
                Err(error) if error.is_not_found() => {}
                read => return read,
            }
        }
        Self::read_once(store, location).await
    }

    async fn read_once(store: &Store, location: Location) -> Result<Self, StoreError> {
        let mut ids = Vec::new();
        for folder in [location.manifests_folder(), location.mirrors_folder()] {
            for_each_listed(store, &folder, |listed| {
                let whole = listed.key.parse().filter(|key| !key.is_unfinished);
                ids.extend(whole.map(|key| key.object.id()));
            })
            .await?;
        }
        ids.sort_unstable_by_key(|id| Reverse(*id));
        ids.dedup();
        let (mut readable, mut lost, mut mirrored) = (Vec::<Manifest>::new(), None, None);
        // Only the newest manifest can be uncommitted. So its predecessor is committed, and supersedes all earlier manifests.
        let oldest_sequence = ids.first().map_or(0, |id| id.sequence.saturating_sub(1));
        for id in ids.into_iter().filter(|id| id.sequence >= oldest_sequence) {
            let is_superseded = lost.is_some()
                || readable
                    .iter()
                    .any(|newer| (newer.id.sequence, newer.id.epoch) > (id.sequence, id.epoch));
            let error = match store.read_manifest(location, id).await {
                Err(error) if error.is_lost() => error,
                manifest => {
                    readable.push(manifest?);
                    continue;
                }
            };
            match store.read_mirror(location, id).await {
                Ok(manifest) => {
                    mirrored = mirrored.or((!is_superseded).then_some(error));
                    readable.push(manifest);
                }
                Err(of_mirror) if !of_mirror.is_lost() => return Err(of_mirror),
                Err(_) if is_superseded => {}
                Err(of_mirror) if of_mirror.is_not_found() && error.is_not_found() => {
                    return Err(error);
                }
                Err(of_mirror) => {
                    let error = if error.is_damage() { error } else { of_mirror };
                    let remains = read_remains(store, location, id).await?;
                    lost = Some(LostManifest { id, error, remains });
                }
            }
        }
        readable.sort_by_key(|manifest| {
            Reverse((manifest.id.sequence, manifest.id.epoch, manifest.written_at))
        });
        Ok(Self {
            readable,
            lost,
            mirrored,
        })
    }
}

/// Reads what is left of a damaged manifest and of its mirror. Prefers the one whose leading fields (its head) are intact.
async fn read_remains(
    store: &Store,
    location: Location,
    id: ObjectId,
) -> Result<Option<Remains>, StoreError> {
    let mut found = Vec::new();
    for object in [Object::Mirror(id), Object::Manifest(id)] {
        let bytes = unless_lost(store.get(&location.key(object)).await)?;
        found.extend(bytes.and_then(|bytes| Remains::of(&bytes, id)));
    }
    Ok(found
        .into_iter()
        .max_by_key(|remains| remains.is_head_intact))
}
