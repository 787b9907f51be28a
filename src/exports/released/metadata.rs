//! The released paths below `corelog::metadata`.

pub use crate::authorizer;
pub use crate::balance;
pub use crate::health;
pub use crate::quota;
pub use corelog_metadata::{
    Acl, AclFilter, Acls, ApplyError, AssignmentHistory, AssignmentRecord, BrokerFault, Candidate,
    ClientQuotas, ClusterId, ClusterLevel, DirectoryId, Ending, GroupConfigs, GroupSettingsRecord,
    ImageVersion, IsrChange, LevelSupport, LogBounds, LogEnd, Loss, ManifestId, Member,
    MetadataDelta, MetadataImage, MetadataRecord, MetadataUpdate, MetadataVersion, NodeRecord,
    Nodes, Operation, Partition, PartitionChange, PartitionRecord, PartitionRequest as Petition,
    Partitions, PatternAcls, PatternFilter, PatternType, Permission, QuorumRole as Seat,
    QuotaEntity, QuotaName, QuotaValue, RECORD_LAYOUT_VERSION, RecordError, Registration,
    RemotePointer, RemoteRecord, RemoteRequest, ReplicaCounts, ReplicationRecord as CopiesRecord,
    RequestedChange as Wish, ResourceType, ScramCredentials, SecurityRecord, Topic, TopicChange,
    UnfittingNode, Verification, decode_records, encode_records, layout_version_of,
};

pub mod placement {
    pub use corelog_metadata::placement::BrokerLoads;
}
