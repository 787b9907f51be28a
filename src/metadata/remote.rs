//! The metadata of tiered storage: for each partition a *pointer* to the manifest that lists its objects in the remote store, and the
//! objects that remain to be deleted. A *commit* is the metadata change that moves the pointer to a new manifest.
//!
//! Every object in the store is written for one commit, and has that commit's sequence number in its name. Two rules make deletion safe
//! without clocks:
//!
//! - A partition's commits have consecutive sequence numbers. An object that a manifest does not list, and whose sequence number is not
//!   above that manifest's, is therefore never listed again.
//! - Discarding a topic's remote logs raises the sequence number of the topic's next commits above every number that may be in use.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use super::image::MetadataImage;
use super::record::MetadataRecord;
use super::topic::Topic;
use corelog_base::config::TopicTiering;
use corelog_base::model::{
    BrokerEpoch, LeaderEpoch, NodeId, Offset, TimestampMs, TopicId, TopicPartition,
};

/// The partitions' `RemotePointer`s are stored in this many copy-on-write buckets. A change copies one bucket and shares the others.
const BUCKET_COUNT: usize = 256;

const FIRST_SEQUENCE: u64 = 1;

/// Identifies one manifest: an object in the remote store that lists a partition's objects there. The archived layout is part of the file format.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct ManifestId {
    /// The sequence number of the commit that makes this manifest the partition's current one.
    pub sequence: u64,
    /// The leader epoch of the leader that wrote the manifest.
    pub epoch: LeaderEpoch,
    /// Random, so that no two attempts to write a manifest use the same object name.
    pub nonce: u64,
}

/// The state of one partition's remote log, as committed to the metadata log. The archived layout is part of the file format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct RemotePointer {
    pub manifest: ManifestId,
    /// The log start offset when this pointer was committed. The remote store has every record from here to `end`.
    pub start: Offset,
    /// The first offset that is not in the store.
    pub end: Offset,
    /// The leader epoch of the last batch in the store.
    pub last_epoch: LeaderEpoch,
    pub size_bytes: u64,
    pub segment_count: u64,
    pub max_timestamp: TimestampMs,
}

impl RemotePointer {
    /// Whether the store has no records, for example because retention has deleted them all. `end` and `last_epoch` then mean nothing.
    pub fn is_empty(&self) -> bool {
        self.segment_count == 0
    }
}

/// A metadata record about tiered storage. Since version 7 of the record format.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum RemoteRecord {
    PointerSet {
        partition: TopicPartition,
        pointer: RemotePointer,
    },
    /// Discards the topic's remote logs: removes its partitions' pointers, and schedules the deletion of its objects below this sequence number.
    /// Later manifests start at that number.
    Discarded { topic: TopicId, below_sequence: u64 },
    /// The topic's objects below this sequence number have been deleted. A deletion that a later `Discarded` has scheduled stays pending.
    DeletionFinished { topic: TopicId, below_sequence: u64 },
}

impl From<RemoteRecord> for MetadataRecord {
    fn from(record: RemoteRecord) -> Self {
        Self::Remote(Box::new(record))
    }
}

impl RemoteRecord {
    /// The record to write before `topic` is deleted, which schedules the deletion of all its remote objects. `None` if the topic was never tiered.
    pub fn before_deletion(image: &MetadataImage, topic: &Topic) -> Option<Self> {
        let was_tiered = image.remote().first_sequences.contains_key(&topic.id);
        (was_tiered || topic.is_tiered()).then_some(Self::Discarded {
            topic: topic.id,
            below_sequence: u64::MAX,
        })
    }

    /// The record to write when tiered storage is switched off for `topic`, which schedules the deletion of its current remote objects.
    pub fn on_switching_off(image: &MetadataImage, topic: &Topic) -> Self {
        let next_sequences = topic
            .partitions_from(0)
            .map(|(id, _)| image.next_remote_sequence(id));
        Self::Discarded {
            topic: topic.id,
            below_sequence: next_sequences.max().unwrap_or(FIRST_SEQUENCE) + 1,
        }
    }
}

/// A change to a remote log that a broker requests from the controller. The broker learns the result from the metadata image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemoteRequest {
    /// From the partition's leader: make `pointer` the state of the remote log. The leader epoch is in the manifest's id.
    Commit {
        partition: TopicPartition,
        from: NodeId,
        broker_epoch: BrokerEpoch,
        pointer: RemotePointer,
    },
    FinishDeletion {
        topic: TopicId,
        below_sequence: u64,
    },
}

impl RemoteRequest {
    /// The metadata record that carries out this request. `None` if the request is stale.
    pub fn grant(&self, image: &MetadataImage) -> Option<RemoteRecord> {
        match *self {
            Self::Commit {
                partition,
                from,
                broker_epoch,
                pointer,
            } => {
                let is_next = image.may_commit_remote(partition, from, pointer.manifest)
                    && image.nodes().serving_epoch(from) == Some(broker_epoch);
                is_next.then_some(RemoteRecord::PointerSet { partition, pointer })
            }
            Self::FinishDeletion {
                topic,
                below_sequence,
            } => (image.remote().deletions.get(&topic) == Some(&below_sequence)).then_some(
                RemoteRecord::DeletionFinished {
                    topic,
                    below_sequence,
                },
            ),
        }
    }
}

impl Topic {
    /// `remote.storage.enable`, which has no broker-wide default.
    pub fn is_tiered(&self) -> bool {
        TopicTiering::is_enabled_in(&self.overrides)
    }
}

impl MetadataImage {
    /// The state of the partition's remote log. `None` until its first manifest is committed, and after tiered storage is switched off.
    pub fn remote_pointer(&self, id: TopicPartition) -> Option<&RemotePointer> {
        self.remote().buckets[bucket_of(id)].get(&id)
    }

    /// The sequence number at which the topic's manifests restart after tiered storage was last switched off. `None` if it was never switched off.
    pub fn last_remote_discard(&self, topic: TopicId) -> Option<u64> {
        self.remote().first_sequences.get(&topic).copied()
    }

    /// The only sequence number that the partition's next manifest may have.
    pub fn next_remote_sequence(&self, id: TopicPartition) -> u64 {
        match self.remote_pointer(id) {
            Some(pointer) => pointer.manifest.sequence + 1,
            None => self.last_remote_discard(id.topic).unwrap_or(FIRST_SEQUENCE),
        }
    }

    /// Whether `manifest`, written by `writer`, can be committed as the partition's next manifest. Once the answer has changed from true to
    /// false, it is false in all later images.
    pub fn may_commit_remote(
        &self,
        id: TopicPartition,
        writer: NodeId,
        manifest: ManifestId,
    ) -> bool {
        self.topic_by_id(id.topic).is_some_and(|topic| {
            let leads = topic.partition(id.partition).is_some_and(|state| {
                state.leader == Some(writer) && state.leader_epoch == manifest.epoch
            });
            leads && topic.is_tiered() && manifest.sequence == self.next_remote_sequence(id)
        })
    }

    /// The topics with objects still to be deleted from the remote store, each with a sequence number: the objects below it must be deleted.
    pub fn remote_deletions(&self) -> impl Iterator<Item = (TopicId, u64)> {
        let deletions = self.remote().deletions.iter();
        deletions.map(|(topic, below_sequence)| (*topic, *below_sequence))
    }

    pub fn tiered_partitions(&self) -> impl Iterator<Item = TopicPartition> {
        let tiered = self.topics().filter(|topic| topic.is_tiered());
        tiered
            .flat_map(|topic| topic.partitions_from(0))
            .map(|(id, _)| id)
    }

    /// Whether the cluster needs the remote store: a topic is tiered, or objects remain to be deleted.
    pub fn needs_store(&self) -> bool {
        !self.remote().deletions.is_empty() || self.tiered_partitions().next().is_some()
    }

    pub fn has_remote_pointers(&self) -> bool {
        self.remote()
            .buckets
            .iter()
            .any(|bucket| !bucket.is_empty())
    }

    /// A checksum over all partitions' current manifests. It changes whenever a manifest is committed.
    pub fn remote_digest(&self) -> u64 {
        let pointers = self
            .remote()
            .buckets
            .iter()
            .flat_map(|bucket| bucket.values());
        pointers.fold(0, |digest, pointer| {
            digest.wrapping_add(pointer.manifest.nonce)
        })
    }

    /// The partitions whose `RemotePointer` differs from the one in `earlier`, including those that no longer have one.
    pub fn remote_changes_since(&self, earlier: &Self) -> Vec<TopicPartition> {
        let (old, new) = (&earlier.remote().buckets, &self.remote().buckets);
        let mut changed = Vec::new();
        if Arc::ptr_eq(old, new) {
            return changed;
        }
        let buckets = old.iter().zip(new.iter());
        for (old, new) in buckets.filter(|(old, new)| !Arc::ptr_eq(old, new)) {
            changed.extend(old.keys().filter(|id| !new.contains_key(id)));
            changed.extend(new.keys().filter(|id| old.get(id) != new.get(id)));
        }
        changed
    }
}

type Bucket = Arc<BTreeMap<TopicPartition, RemotePointer>>;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct RemoteTable {
    buckets: Arc<[Bucket; BUCKET_COUNT]>,
    /// For each existing topic whose remote logs were discarded: the sequence number at which its manifests continue.
    first_sequences: Arc<BTreeMap<TopicId, u64>>,
    deletions: Arc<BTreeMap<TopicId, u64>>,
}

impl RemoteTable {
    /// Applies `record`. `topic` is the record's topic, if it still exists.
    pub fn apply(&mut self, record: &RemoteRecord, topic: Option<&Topic>) {
        match *record {
            RemoteRecord::PointerSet { partition, pointer } => {
                self.bucket_mut(partition).insert(partition, pointer);
            }
            RemoteRecord::Discarded {
                topic: id,
                below_sequence,
            } => {
                if let Some(topic) = topic {
                    self.remove_topic(topic);
                    Arc::make_mut(&mut self.first_sequences).insert(id, below_sequence);
                }
                Arc::make_mut(&mut self.deletions).insert(id, below_sequence);
            }
            RemoteRecord::DeletionFinished {
                topic,
                below_sequence,
            } => {
                if self.deletions.get(&topic) == Some(&below_sequence) {
                    Arc::make_mut(&mut self.deletions).remove(&topic);
                }
            }
        }
    }

    /// Removes the `RemotePointer` of each of the topic's partitions. Keeps the topic's entry in `deletions`, if it has one.
    pub fn remove_topic(&mut self, topic: &Topic) {
        for (id, _) in topic.partitions_from(0) {
            if self.buckets[bucket_of(id)].contains_key(&id) {
                self.bucket_mut(id).remove(&id);
            }
        }
        if self.first_sequences.contains_key(&topic.id) {
            Arc::make_mut(&mut self.first_sequences).remove(&topic.id);
        }
    }

    /// The partitions that have a `RemotePointer`.
    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        let used = self.buckets.iter().filter(|bucket| !bucket.is_empty());
        used.flat_map(|bucket| bucket.keys().copied())
    }

    pub fn to_records(&self) -> Vec<RemoteRecord> {
        let mut records = Vec::new();
        let mut discarded = self.first_sequences.as_ref().clone();
        discarded.extend(self.deletions.iter());
        for (topic, below_sequence) in discarded {
            records.push(RemoteRecord::Discarded {
                topic,
                below_sequence,
            });
            if !self.deletions.contains_key(&topic) {
                records.push(RemoteRecord::DeletionFinished {
                    topic,
                    below_sequence,
                });
            }
        }
        let pointers = self.buckets.iter().flat_map(|bucket| bucket.iter());
        records.extend(
            pointers.map(|(&partition, &pointer)| RemoteRecord::PointerSet { partition, pointer }),
        );
        records
    }

    fn bucket_mut(&mut self, id: TopicPartition) -> &mut BTreeMap<TopicPartition, RemotePointer> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.buckets)[bucket_of(id)])
    }
}

/// The bucket that holds the partition's pointer. The low bits of a topic id are random, so they need no hashing.
fn bucket_of(id: TopicPartition) -> usize {
    (id.topic.0.as_u128() as usize).wrapping_add(id.partition.0 as usize) % BUCKET_COUNT
}

impl Default for RemoteTable {
    fn default() -> Self {
        let empty = Bucket::default();
        Self {
            buckets: Arc::new(std::array::from_fn(|_| empty.clone())),
            first_sequences: Arc::default(),
            deletions: Arc::default(),
        }
    }
}

impl fmt::Debug for RemoteTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.to_records()).finish()
    }
}

#[cfg(test)]
mod tests;
