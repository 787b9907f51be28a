//! The cluster's metadata: nodes, topics, partitions, dynamic configs, producer ids, remote logs, ACLs, SCRAM credentials and client quotas.
//! `authorizer`, `quota`, `balance` and `health` make decisions from that metadata, and the rest of the crate does not import them.
//!
//! Owns: the immutable image, the records that change it, their archived form, and the delta that tells a shard what to do.
//! Must never know: files, which component decides on a change, or which components react to it.
//! Runs on: any core. The code is pure functions over plain data, which cores share by reference counting.
//! After a crash: nothing here survives on its own. The controller's log holds the records.

mod acl;
mod acl_policy;
mod acls;
pub mod authorizer;
pub mod balance;
mod client_quotas;
mod cluster_id;
mod declarations;
mod deleted_topics;
mod delta;
mod fault;
mod group_configs;
mod growth;
pub mod health;
mod image;
pub mod level;
mod log_bounds;
mod log_dirs;
pub mod lowered_bounds;
mod member;
mod nodes;
mod partition;
mod partition_request;
mod partitions;
pub mod placement;
pub mod quota;
mod reassignment;
mod record;
mod registration;
mod remote;
mod replica_counts;
mod scram_credentials;
mod security;
pub mod shards;
pub mod store_identity;
mod topic;
mod topic_table;
mod update;
mod verification;

pub use acl::{Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType};
pub use acl_policy::AclPolicy;
pub use acls::{Acls, PatternAcls};
pub use client_quotas::{ClientQuotas, QuotaEntity, QuotaName, QuotaValue};
pub use cluster_id::ClusterId;
pub use delta::{MetadataDelta, PartitionChange, TopicChange};
pub use fault::BrokerFault;
pub use group_configs::{GroupConfigs, GroupSettingsRecord};
pub use growth::Growth;
pub use image::{ApplyError, ImageVersion, MetadataImage};
pub use level::{ClusterLevel, LevelSupport};
pub use log_bounds::{LogBounds, ends_below_bounds, is_too_short_to_lead};
pub use log_dirs::{LogDirGap, LogDirReport, ReportedLogDir, give_up_missing_logs};
pub use member::{DirectoryId, Member, QuorumRole};
pub use nodes::{NodeRecord, Nodes, UnfittingNode};
pub use partition::{Candidate, LogEnd, Loss, Partition};
pub use partition_request::{IsrChange, PartitionRequest, RequestedChange};
pub use partitions::Partitions;
pub use reassignment::AssignmentHistory;
pub use record::{
    AssignmentRecord, MetadataRecord, PartitionRecord, RECORD_LAYOUT_VERSION, RecordError,
    ReplicationRecord, decode_records, encode_records, layout_version_of,
};
pub use registration::{Ending, Registration};
pub use remote::{ManifestId, RemotePointer, RemoteRecord, RemoteRequest};
pub use replica_counts::ReplicaCounts;
pub use scram_credentials::ScramCredentials;
pub use security::SecurityRecord;
pub use topic::Topic;
pub use update::{MetadataUpdate, MetadataVersion};
pub use verification::Verification;
