//! Finds the topics that a store holds.

use std::cmp::Reverse;

use corelog_base::model::{PartitionIndex, TimestampMs, TopicId, TopicPartition};
use corelog_metadata::ClusterId;

use super::for_each_listed;
use super::marker::Marker;
use crate::error::StoreError;
use crate::format::{Manifest, TopicDescription};
use crate::key::{Key, Location};
use crate::store::Store;

/// A running cluster may replace a manifest between the listing and the read.
const LISTING_ATTEMPTS_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicFolder {
    pub cluster: ClusterId,
    pub topic: TopicId,
    /// The folder is the copy of a restore that has not finished, so it may lack partitions.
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

    /// Summarizes the newest manifests of the first `partitions_max` partitions that have one. `None` if no partition has. Damaged
    /// manifests are passed over, unless there are no others.
    pub async fn describe(
        self,
        store: &Store,
        partitions_max: usize,
    ) -> Result<Option<StoredTopic>, StoreError> {
        let (mut summaries, mut damage) = (Vec::new(), None);
        for partition in self.partitions(store).await? {
            if summaries.len() == partitions_max {
                break;
            }
            let manifests = Manifests::read(store, self.location(partition)).await?;
            summaries.extend(manifests.readable.first().map(StoredTopic::of));
            damage = damage.or(manifests.damage);
        }
        match (StoredTopic::merge(summaries), damage) {
            (None, Some(damage)) => Err(damage),
            (topic, _) => Ok(topic),
        }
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

    /// Takes the configs of the newest manifest. A topic never loses partitions, so the largest count is right whatever the clocks say.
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
    /// About a damaged manifest that no readable one supersedes.
    pub damage: Option<StoreError>,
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
        for_each_listed(store, &location.manifests_folder(), |listed| {
            let whole = listed.key.parse().filter(|key| !key.is_unfinished);
            ids.extend(whole.map(|key| key.object.id()));
        })
        .await?;
        ids.sort_unstable_by_key(|id| Reverse(*id));
        let (mut readable, mut damage) = (Vec::<Manifest>::new(), None);
        // Only the newest commit can be unconfirmed, so the manifests before its predecessor are superseded.
        let oldest_sequence = ids.first().map_or(0, |id| id.sequence.saturating_sub(1));
        for id in ids.into_iter().filter(|id| id.sequence >= oldest_sequence) {
            let is_superseded = readable.iter().any(|newer| newer.id.sequence > id.sequence);
            match store.read_manifest(location, id).await {
                Ok(manifest) => readable.push(manifest),
                Err(error) if is_superseded && (error.is_damage() || error.is_not_found()) => {}
                Err(error) if error.is_damage() => damage = damage.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        readable.sort_by_key(|manifest| {
            Reverse((manifest.id.sequence, manifest.id.epoch, manifest.written_at))
        });
        Ok(Self { readable, damage })
    }
}
