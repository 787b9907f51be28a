//! The names of objects, below the prefix of `remote.storage.url`:
//!
//! ```text
//! <cluster id>/<topic id>/<partition>/manifests/<id>.manifest
//!                                    /mirrors/<id>.mirror
//!                                    /pages/<id>.page
//!                                    /segments/<start offset>-<id>.log
//!                                    /segments/<start offset>-<id>.index
//! <id> = <sequence, 12 digits>-<leader epoch, 10 digits>-<nonce, 16 hex digits>
//! ```
//!
//! An unfinished upload of `KEY` is listed as `KEY.<16 hex digits>.upload`.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use corelog_base::model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use corelog_io::random;
use corelog_metadata::{ClusterId, ManifestId};

const UNFINISHED_SUFFIX: &str = ".upload";

/// The name of an object, or of a folder without a slash at its end. The empty key is the whole store.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(String);

impl Key {
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The folder of everything that a cluster stores.
    pub fn of_cluster(cluster: ClusterId) -> Self {
        Self(cluster.to_string())
    }

    pub fn of_topic(cluster: ClusterId, topic: TopicId) -> Self {
        Self::of_cluster(cluster).join(topic)
    }

    pub fn join(&self, name: impl fmt::Display) -> Self {
        Self(format!("{}{name}", self.as_prefix()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The prefix of all keys in this folder.
    pub(crate) fn as_prefix(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        format!("{}/", self.0)
    }

    /// The key's last path component, if that is a cluster id.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        parse_uuid(self.0.rsplit('/').next()?).map(ClusterId::from_bits)
    }

    /// The key's last path component, if that is a topic id.
    pub fn topic_id(&self) -> Option<TopicId> {
        parse_topic_id(self.0.rsplit('/').next()?)
    }

    /// A fresh key for an unfinished upload of this object.
    pub(crate) fn for_upload(&self) -> Self {
        Self(format!("{self}.{:016x}{UNFINISHED_SUFFIX}", nonce()))
    }

    /// If this key names an unfinished upload, the key of the object that was being uploaded.
    pub(crate) fn upload_target(&self) -> Option<Self> {
        let (target, _nonce) = self.0.strip_suffix(UNFINISHED_SUFFIX)?.rsplit_once('.')?;
        Some(Self::new(target))
    }

    /// Parses the key of a partition's object, or of its unfinished upload. `None` for any other key.
    pub fn parse(&self) -> Option<ParsedKey> {
        let target = self.upload_target();
        let key = target.as_ref().unwrap_or(self);
        let names: Vec<&str> = key.0.split('/').collect();
        let [cluster, topic, partition, _folder, name] = names[..] else {
            return None;
        };
        let location = Location {
            cluster: ClusterId::from_bits(parse_uuid(cluster)?),
            partition: TopicPartition {
                topic: parse_topic_id(topic)?,
                partition: PartitionIndex(partition.parse().ok()?),
            },
        };
        let object = Object::parse(name)?;
        (location.key(object) == *key).then_some(ParsedKey {
            location,
            object,
            is_unfinished: target.is_some(),
        })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParsedKey {
    pub location: Location,
    pub object: Object,
    /// Whether the key names an unfinished upload of the object. No manifest refers to such a key.
    pub is_unfinished: bool,
}

/// Names one attempt to write an object: the sequence number of the manifest commit that it is for, the writer's leader epoch and a nonce. No
/// two attempts share an id, so an object changes only when it is repaired.
pub type ObjectId = ManifestId;

pub fn fresh_id(epoch: LeaderEpoch, sequence: u64) -> ObjectId {
    ObjectId {
        epoch,
        sequence,
        nonce: nonce(),
    }
}

fn parse_id(text: &str) -> Option<ObjectId> {
    let mut parts = text.splitn(3, '-');
    Some(ObjectId {
        sequence: parts.next()?.parse().ok()?,
        epoch: LeaderEpoch(parts.next()?.parse().ok()?),
        nonce: u64::from_str_radix(parts.next()?, 16).ok()?,
    })
}

/// One of a partition's objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Object {
    Manifest(ObjectId),
    /// A second copy of the manifest with this id.
    Mirror(ObjectId),
    Page(ObjectId),
    /// The record batches of the segment that begins at `start`.
    Data {
        start: Offset,
        id: ObjectId,
    },
    Index {
        start: Offset,
        id: ObjectId,
    },
}

impl Object {
    pub fn id(self) -> ObjectId {
        match self {
            Self::Manifest(id)
            | Self::Mirror(id)
            | Self::Page(id)
            | Self::Data { id, .. }
            | Self::Index { id, .. } => id,
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let (stem, extension) = name.split_once('.')?;
        let of_segment = || {
            let (start, id) = stem.split_once('-')?;
            Some((Offset(start.parse().ok()?), parse_id(id)?))
        };
        match extension {
            "manifest" => parse_id(stem).map(Self::Manifest),
            "mirror" => parse_id(stem).map(Self::Mirror),
            "page" => parse_id(stem).map(Self::Page),
            "log" => of_segment().map(|(start, id)| Self::Data { start, id }),
            "index" => of_segment().map(|(start, id)| Self::Index { start, id }),
            _ => None,
        }
    }
}

/// The folder of one partition of one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Location {
    pub cluster: ClusterId,
    pub partition: TopicPartition,
}

impl Location {
    pub fn folder(self) -> Key {
        Key::of_topic(self.cluster, self.partition.topic).join(self.partition.partition)
    }

    pub fn manifests_folder(self) -> Key {
        self.folder().join("manifests")
    }

    pub(crate) fn mirrors_folder(self) -> Key {
        self.folder().join("mirrors")
    }

    pub(crate) fn segments_folder(self) -> Key {
        self.folder().join("segments")
    }

    pub fn key(self, object: Object) -> Key {
        let ObjectId {
            sequence,
            epoch,
            nonce,
        } = object.id();
        let id = format!("{sequence:012}-{:010}-{nonce:016x}", epoch.0);
        self.folder().join(match object {
            Object::Manifest(_) => format!("manifests/{id}.manifest"),
            Object::Mirror(_) => format!("mirrors/{id}.mirror"),
            Object::Page(_) => format!("pages/{id}.page"),
            Object::Data { start, .. } => format!("segments/{:020}-{id}.log", start.0),
            Object::Index { start, .. } => format!("segments/{:020}-{id}.index", start.0),
        })
    }
}

pub(crate) fn nonce() -> u64 {
    let (high, low) = random::uuid().as_u64_pair();
    high ^ low
}

fn parse_uuid(text: &str) -> Option<u128> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    Some(u128::from_be_bytes(bytes.try_into().ok()?))
}

fn parse_topic_id(text: &str) -> Option<TopicId> {
    parse_uuid(text).map(|bits| TopicId(uuid::Uuid::from_u128(bits)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_key_is_parsed_back(bits: u128, index in 0..i32::MAX, epoch in 0..i32::MAX, sequence: u64, start in 0..i64::MAX) {
            let location = Location {
                cluster: ClusterId::from_bits(bits),
                partition: TopicPartition { topic: TopicId(uuid::Uuid::from_u128(!bits)), partition: PartitionIndex(index) },
            };
            let (id, start) = (fresh_id(LeaderEpoch(epoch), sequence), Offset(start));
            for object in [Object::Manifest(id), Object::Mirror(id), Object::Page(id), Object::Data { start, id }, Object::Index { start, id }] {
                let key = location.key(object);
                prop_assert_eq!(key.parse(), Some(ParsedKey { location, object, is_unfinished: false }));
                prop_assert_eq!(key.for_upload().parse(), Some(ParsedKey { location, object, is_unfinished: true }));
                prop_assert_eq!(Key::new(format!("{key}.bak")).parse(), None);
            }
        }
    }
}
