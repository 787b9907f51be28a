//! The records of the metadata log and their encoding.

use rkyv::rancor;
use rkyv::util::AlignedVec;

use super::group_configs::GroupSettingsRecord;
use super::growth::Growth;
use super::level::ClusterLevel;
use super::log_bounds::LogBounds;
use super::nodes::NodeRecord;
use super::partition::{Candidate, Partition};
use super::reassignment::AssignmentHistory;
use super::remote::RemoteRecord;
use super::security::SecurityRecord;
use super::shards::ShardsRecord;
use super::store_identity::StoreIdentity;
use super::verification::Verification;
use corelog_base::model::{LeaderEpoch, NodeId, Offset, TopicPartition};
use corelog_io::archive;

/// One change to the metadata. The metadata log consists of batches of these records. A snapshot is one batch that builds the whole image.
///
/// The archived (rkyv) layout is the file format. Existing variants never change, and a test pins their bytes. A new variant goes last and
/// boxes its fields. The method `layout_version` must assign it to a [`ClusterLevel`] (metadata version) that no release has yet.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum MetadataRecord {
    /// The first record in a cluster's metadata log.
    ClusterFormed {
        cluster_id: u128,
    },
    TopicCreated {
        topic_id: u128,
        name: String,
        partitions: Vec<PartitionRecord>,
        settings: Vec<(String, String)>,
    },
    TopicDeleted {
        topic_id: u128,
    },
    /// Appends partitions to a topic.
    PartitionsAdded {
        topic_id: u128,
        partitions: Vec<PartitionRecord>,
    },
    /// Replaces all config overrides of the topic.
    TopicSettingsReplaced {
        topic_id: u128,
        settings: Vec<(String, String)>,
    },
    /// Replaces the whole dynamic config of one broker, or the cluster-wide default if `node_id` is `None`.
    BrokerSettingsReplaced {
        node_id: Option<i32>,
        settings: Vec<(String, String)>,
    },
    /// Every producer id below `next_producer_id` may have been allocated.
    ProducerIdsAllocated {
        next_producer_id: i64,
    },
    /// Replaces the whole state of one partition. Since layout version 2.
    PartitionChanged {
        topic_id: u128,
        index: i32,
        /// Boxed, because the largest variant determines the archived size of every record.
        partition: Box<PartitionRecord>,
    },
    /// Sets the fields that only a partition with several replicas uses. `PartitionChanged` resets these fields. Since layout version 3.
    ReplicasSet {
        topic_id: u128,
        index: i32,
        copies: Box<ReplicationRecord>,
    },
    /// Changes the cluster's members or broker registrations. Since layout version 3.
    Node(Box<NodeRecord>),
    /// Sets the fields that only a reassigned partition uses. `PartitionChanged` resets these fields. Since layout version 4.
    AssignmentSet {
        topic_id: u128,
        index: i32,
        assignment: Box<AssignmentRecord>,
    },
    /// Changes an ACL, a SCRAM credential or a client quota. Since layout version 5.
    Security(Box<SecurityRecord>),
    /// Sets which replicas of a partition may have lost records in a crash. `PartitionChanged` resets this. Since layout version 6.
    VerificationSet {
        topic_id: u128,
        index: i32,
        verification: Box<Verification>,
    },
    /// Sets [`Partition::bounds`], how far the log is compacted and deleted. `PartitionChanged` resets that field. Since layout version 6.
    /// From cluster level 8 several may follow each other, one for each deleted end.
    BoundsSet {
        topic_id: u128,
        index: i32,
        bounds: Box<LogBounds>,
    },
    /// Changes the metadata of tiered storage. Since layout version 7.
    Remote(Box<RemoteRecord>),
    /// Replaces all configs of one group. Since layout version 7.
    GroupSettingsReplaced(Box<GroupSettingsRecord>),
    /// Sets the random ids (claims) that mark a remote store as this cluster's. Since layout version 8.
    StoreIdentitySet(Box<StoreIdentity>),
    /// The shards of one broker's replicas. Only a snapshot has this record. Since layout version 9.
    ShardsSet(Box<ShardsRecord>),
    /// The id and the name's checksum of the topics that were deleted last, oldest first. Only a
    /// snapshot has this record. Since layout version 10.
    DeletedTopicsSet(Vec<(u128, u32)>),
    /// Sets [`crate::Topic::growth`]. Since layout version 10.
    GrowthSet {
        topic_id: u128,
        growth: Box<Growth>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct PartitionRecord {
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
}

impl From<&Partition> for PartitionRecord {
    fn from(partition: &Partition) -> Self {
        Self {
            replicas: partition.replicas.iter().map(|node| node.0).collect(),
            isr: partition.isr.iter().map(|node| node.0).collect(),
            leader: partition.leader.map(|node| node.0),
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch,
        }
    }
}

impl From<&PartitionRecord> for Partition {
    fn from(record: &PartitionRecord) -> Self {
        Self {
            replicas: record.replicas.iter().copied().map(NodeId).collect(),
            isr: record.isr.iter().copied().map(NodeId).collect(),
            leader: record.leader.map(NodeId),
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: record.partition_epoch,
            ..Self::new(Vec::new())
        }
    }
}

/// The fields of a [`Partition`] that only a partition with several replicas uses.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct ReplicationRecord {
    pub elr: Vec<NodeId>,
    pub last_known: Vec<NodeId>,
    pub candidates: Vec<Candidate>,
    pub successor: Option<NodeId>,
    pub log_start: Offset,
}

/// The fields of a [`Partition`] that only a reassigned partition uses.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize,
)]
pub struct AssignmentRecord {
    pub adding: Vec<NodeId>,
    pub removing: Vec<NodeId>,
    pub history: AssignmentHistory,
}

impl MetadataRecord {
    /// The oldest layout version (version of the record format) that has this record. [`ClusterLevel::layout_version`] says which
    /// a cluster may write.
    pub fn layout_version(&self) -> u8 {
        match self {
            Self::ClusterFormed { .. }
            | Self::TopicCreated { .. }
            | Self::TopicDeleted { .. }
            | Self::PartitionsAdded { .. }
            | Self::TopicSettingsReplaced { .. }
            | Self::BrokerSettingsReplaced { .. }
            | Self::ProducerIdsAllocated { .. } => 1,
            Self::PartitionChanged { .. } => 2,
            Self::Node(record) if matches!(**record, NodeRecord::FaultChanged { .. }) => 6,
            Self::Node(record) if matches!(**record, NodeRecord::LogDirsReported(_)) => 8,
            Self::ReplicasSet { .. } | Self::Node(_) => 3,
            Self::AssignmentSet { .. } => 4,
            Self::Security(_) => 5,
            Self::VerificationSet { .. } | Self::BoundsSet { .. } => 6,
            Self::Remote(_) => 7,
            Self::GroupSettingsReplaced(_) => 7,
            Self::StoreIdentitySet(_) => 8,
            Self::ShardsSet(_) => 9,
            Self::DeletedTopicsSet(_) | Self::GrowthSet { .. } => 10,
        }
    }

    /// The lowest cluster level at which this record may be written.
    pub fn level(&self) -> ClusterLevel {
        ClusterLevel::all()
            .find(|level| level.layout_version() >= self.layout_version())
            .expect("the newest level has the newest layout")
    }

    /// The records that set the state of partition `id` to `partition`.
    pub fn setting(
        id: TopicPartition,
        partition: &Partition,
    ) -> impl Iterator<Item = Self> + use<> {
        let changed = Self::PartitionChanged {
            topic_id: id.topic.0.as_u128(),
            index: id.partition.0,
            partition: Box::new(partition.into()),
        };
        std::iter::once(changed).chain(Self::extending(id, partition))
    }

    /// The additional records for the fields of `partition` that a [`PartitionRecord`] lacks. Fields with default values need no record.
    pub(super) fn extending(
        id: TopicPartition,
        partition: &Partition,
    ) -> impl Iterator<Item = Self> + use<> {
        let records = [
            Self::of_replication(id, partition),
            Self::of_assignment(id, partition),
            Self::of_verification(id, partition),
        ];
        let bounds = partition.bounds.parts().map(move |part| Self::BoundsSet {
            topic_id: id.topic.0.as_u128(),
            index: id.partition.0,
            bounds: Box::new(part),
        });
        records.into_iter().flatten().chain(bounds)
    }

    fn of_assignment(id: TopicPartition, partition: &Partition) -> Option<Self> {
        let assignment = AssignmentRecord {
            adding: partition.adding.clone(),
            removing: partition.removing.clone(),
            history: partition.history.clone(),
        };
        (assignment != AssignmentRecord::default()).then(|| Self::AssignmentSet {
            topic_id: id.topic.0.as_u128(),
            index: id.partition.0,
            assignment: Box::new(assignment),
        })
    }

    fn of_verification(id: TopicPartition, partition: &Partition) -> Option<Self> {
        (partition.verification != Verification::default()).then(|| Self::VerificationSet {
            topic_id: id.topic.0.as_u128(),
            index: id.partition.0,
            verification: Box::new(partition.verification.clone()),
        })
    }

    fn of_replication(id: TopicPartition, partition: &Partition) -> Option<Self> {
        let copies = ReplicationRecord {
            elr: partition.elr.clone(),
            last_known: partition.last_known.clone(),
            candidates: partition.candidates.clone(),
            successor: partition.successor,
            log_start: partition.log_start,
        };
        (copies != ReplicationRecord::default()).then(|| Self::ReplicasSet {
            topic_id: id.topic.0.as_u128(),
            index: id.partition.0,
            copies: Box::new(copies),
        })
    }
}

/// The newest version of the archived layout of `MetadataRecord`. Each version adds record types, and existing types keep their bytes.
pub const RECORD_LAYOUT_VERSION: u8 = ClusterLevel::NEWEST.layout_version();

/// The oldest version of the record format that has all of `records`. It is stored with the batch, so that an older release can still read
/// a batch that contains no newer record types.
pub fn layout_version_of(records: &[MetadataRecord]) -> u8 {
    let versions = records.iter().map(MetadataRecord::layout_version);
    versions.max().unwrap_or(1)
}

#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error(
        "the records have layout version {0}; this broker reads versions 1 to {RECORD_LAYOUT_VERSION}"
    )]
    Version(u8),
    #[error("cannot decode the records: {0}")]
    Archive(rancor::Error),
}

/// Serializes a batch of metadata records with rkyv.
pub fn encode_records(records: &[MetadataRecord]) -> AlignedVec {
    archive::encode(&records.to_vec())
}

/// Decodes a batch of records. `bytes` may have any alignment and any content, because it is validated before it is read.
pub fn decode_records(
    layout_version: u8,
    bytes: &[u8],
) -> Result<Vec<MetadataRecord>, RecordError> {
    if !(1..=RECORD_LAYOUT_VERSION).contains(&layout_version) {
        return Err(RecordError::Version(layout_version));
    }
    archive::decode(bytes).map_err(RecordError::Archive)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One record of each type in layout version 1, with every field set.
    fn one_of_each() -> Vec<MetadataRecord> {
        let partition = PartitionRecord {
            replicas: vec![1, 2],
            isr: vec![2],
            leader: Some(2),
            leader_epoch: 3,
            partition_epoch: 4,
        };
        let leaderless = PartitionRecord {
            leader: None,
            ..partition.clone()
        };
        let settings = vec![("retention.ms".to_owned(), "5".to_owned())];
        vec![
            MetadataRecord::ClusterFormed {
                cluster_id: 0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10,
            },
            MetadataRecord::TopicCreated {
                topic_id: 7,
                name: "topic".into(),
                partitions: vec![partition.clone(), leaderless],
                settings: settings.clone(),
            },
            MetadataRecord::TopicDeleted { topic_id: 8 },
            MetadataRecord::PartitionsAdded {
                topic_id: 9,
                partitions: vec![partition],
            },
            MetadataRecord::TopicSettingsReplaced {
                topic_id: 10,
                settings: settings.clone(),
            },
            MetadataRecord::BrokerSettingsReplaced {
                node_id: Some(1),
                settings,
            },
            MetadataRecord::BrokerSettingsReplaced {
                node_id: None,
                settings: Vec::new(),
            },
            MetadataRecord::ProducerIdsAllocated {
                next_producer_id: 1000,
            },
        ]
    }

    #[test]
    fn records_read_back_from_any_address() {
        let records = one_of_each();
        let bytes = encode_records(&records);
        for shift in 0..16 {
            let mut shifted = vec![0; shift];
            shifted.extend_from_slice(&bytes);
            assert_eq!(
                decode_records(RECORD_LAYOUT_VERSION, &shifted[shift..]).unwrap(),
                records
            );
        }
    }

    /// Existing data directories hold these bytes. If this test fails, the layout has changed: give it a new version, and keep reading the
    /// old layout.
    #[test]
    fn the_archived_layout_is_pinned() {
        let bytes = encode_records(&one_of_each());
        assert_eq!((bytes.len(), crc32fast::hash(&bytes)), (744, 1_595_630_146));
        assert_eq!(decode_records(1, &bytes).unwrap(), one_of_each());
    }

    #[test]
    fn a_batch_has_the_oldest_layout_that_holds_its_records() {
        let mut records = one_of_each();
        assert_eq!(
            (layout_version_of(&[]), layout_version_of(&records)),
            (1, 1)
        );
        records.insert(1, NodeRecord::ControllerElected(NodeId(1)).into());
        assert_eq!(layout_version_of(&records), 3);
        assert!(
            records
                .iter()
                .all(|record| record.level() == ClusterLevel::Replication)
        );
    }

    #[test]
    fn a_layout_of_another_version_is_refused() {
        let bytes = encode_records(&one_of_each());
        assert!(matches!(
            decode_records(11, &bytes),
            Err(RecordError::Version(11))
        ));
    }

    proptest::proptest! {
        #[test]
        fn damaged_bytes_never_panic(position: usize, length: usize, value: u8, noise: Vec<u8>) {
            let mut bytes = encode_records(&one_of_each()).to_vec();
            let (position, length) = (position % bytes.len(), length % bytes.len());
            bytes[position] = value;
            let _either = decode_records(RECORD_LAYOUT_VERSION, &bytes[..length]);
            let _either = decode_records(RECORD_LAYOUT_VERSION, &bytes);
            let _either = decode_records(RECORD_LAYOUT_VERSION, &noise);
        }
    }
}
