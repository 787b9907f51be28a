//! Encodes and decodes the payload of a Raft entry or snapshot. The layout is little-endian:
//!
//! ```text
//!  0                1    9
//! | layout version | id | records (rkyv) ...
//! ```

use corelog_base::model::TopicId;
use corelog_metadata::{
    ApplyError, ClusterLevel, ImageVersion, Member, MetadataImage, MetadataRecord, NodeRecord,
    RecordError, UnfittingNode, decode_records, encode_records, layout_version_of,
};
use corelog_peer::Snapshot;

/// The maximum size of one entry. A larger change is rejected.
pub const CHANGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The payload of one Raft entry: metadata records that are applied atomically.
#[derive(Debug, Default)]
pub struct Change {
    /// Lets the proposing node recognize its change in the log. 0 if no node waits for the change.
    pub id: u64,
    pub records: Vec<MetadataRecord>,
}

#[derive(Debug, thiserror::Error)]
pub enum BadChange {
    #[error("its header is truncated")]
    Short,
    #[error(transparent)]
    Records(#[from] RecordError),
    #[error(transparent)]
    Unfitting(#[from] ApplyError),
    #[error("it changes more than one member")]
    Members,
    #[error(transparent)]
    Level(#[from] LevelViolation),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LevelViolation {
    #[error("the change needs cluster level {needed}, but the cluster is at level {level}")]
    TooNew {
        needed: ClusterLevel,
        level: ClusterLevel,
    },
    #[error("the change lowers the cluster level")]
    Lowered,
}

impl Change {
    pub fn encode(&self) -> Vec<u8> {
        [
            &[layout_version_of(&self.records)][..],
            &self.id.to_le_bytes(),
            &encode_records(&self.records),
        ]
        .concat()
    }

    pub fn created_names(&self) -> impl Iterator<Item = &str> {
        self.records.iter().filter_map(|record| match record {
            MetadataRecord::TopicCreated { name, .. } => Some(name.as_str()),
            _ => None,
        })
    }

    pub fn deleted_topics(&self) -> impl Iterator<Item = TopicId> {
        self.records.iter().filter_map(|record| match record {
            MetadataRecord::TopicDeleted { topic_id } => {
                Some(TopicId(uuid::Uuid::from_u128(*topic_id)))
            }
            _ => None,
        })
    }

    /// Empty input decodes to an empty change.
    pub fn decode(bytes: &[u8]) -> Result<Self, BadChange> {
        let Some((version, rest)) = bytes.split_first() else {
            return Ok(Self::default());
        };
        let (id, records) = rest.split_first_chunk().ok_or(BadChange::Short)?;
        Ok(Self {
            id: u64::from_le_bytes(*id),
            records: decode_records(*version, records)?,
        })
    }

    /// Checks that the cluster level (metadata version) `level` allows every record of this change, and that none lowers the level. Even a
    /// change that raises the level may only use records of the old level.
    pub fn check_level(&self, level: ClusterLevel) -> Result<(), LevelViolation> {
        for record in &self.records {
            let needed = record.level();
            if !level.allows(needed) {
                return Err(LevelViolation::TooNew { needed, level });
            }
            if let MetadataRecord::Node(record) = record
                && matches!(**record, NodeRecord::FeatureLevelFinalized(new) if new < level.number())
            {
                return Err(LevelViolation::Lowered);
            }
        }
        Ok(())
    }

    /// Whether the change adds, modifies or removes a Raft member (voter or learner). Fails if it affects several: an entry may change at most one,
    /// so that any majority before the entry and any majority after it share a voter (Ongaro's thesis, 4.1).
    pub fn changes_members(&self) -> Result<bool, BadChange> {
        let is_of_member = |record: &&MetadataRecord| match record {
            MetadataRecord::Node(it) => {
                matches!(**it, NodeRecord::MemberSet(_) | NodeRecord::NodeRemoved(_))
            }
            _ => false,
        };
        match self.records.iter().filter(is_of_member).count() {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(BadChange::Members),
        }
    }
}

/// Builds a snapshot of `image`. `term` is the term of the last entry in the image.
pub fn snapshot_of(image: &MetadataImage, term: u64) -> Snapshot {
    let change = Change {
        id: 0,
        records: image.to_records(),
    };
    Snapshot {
        index: image.version().0,
        term,
        change: change.encode(),
    }
}

pub fn image_of(snapshot: &Snapshot) -> Result<MetadataImage, BadChange> {
    let image = MetadataImage::from_records(&Change::decode(&snapshot.change)?.records)?;
    if image.nodes().voters().next().is_none() {
        return Err(ApplyError::from(UnfittingNode::NoVoter).into());
    }
    Ok(image.at_version(ImageVersion(snapshot.index)))
}

/// Builds the first Raft snapshot of a new cluster: the metadata `image`, plus the cluster `level` and the initial `voters`.
pub fn founded(
    image: &MetadataImage,
    level: ClusterLevel,
    voters: impl IntoIterator<Item = Member>,
) -> Result<Snapshot, ApplyError> {
    let mut records = vec![NodeRecord::FeatureLevelFinalized(level.number()).into()];
    records.extend(
        voters
            .into_iter()
            .map(|it| MetadataRecord::from(NodeRecord::MemberSet(it))),
    );
    Ok(snapshot_of(
        &image.apply(&records)?.at_version(ImageVersion(1)),
        1,
    ))
}
