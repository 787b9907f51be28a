//! The APIs through which clients find brokers, and operators inspect and change the nodes.

pub(crate) mod alter_replica_log_dirs;
pub mod api_versions;
mod awaited_replicas;
pub(crate) mod brokers;
pub mod describe_cluster;
pub mod describe_log_dirs;
pub mod describe_quorum;
pub mod find_coordinator;
pub mod member_changes;
pub mod metadata;
pub mod update_features;
