//! The Kafka API handlers, one file per API. A handler decodes the request, calls the shard or controller that owns the state, and encodes
//! the response. API versions and Kafka error codes do not pass beyond this module.
//!
//! Owns: the table of handlers, and the mapping from Corelog's errors to Kafka error codes.
//! Must never know: sockets, files, or the internals of a shard.
//! Runs on: the shard that holds the client's connection.
//! After a crash: nothing here survives.
//!
//! A request is **dispatched** when its handler returns. The handler has then sent its operations to the shards that own the partitions,
//! which fixes their order relative to later requests. A request is **completed** when the future that the handler returned completes.

mod acls;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
pub mod admin_context;
pub mod alter_configs;
mod alter_partition_reassignments;
pub mod api_versions;
mod authorized_operations;
mod brokers;
mod client_quotas;
mod config_changes;
mod config_resource;
pub mod context;
mod coordinator_calls;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_groups;
pub mod delete_records;
pub mod delete_topics;
pub mod describe_cluster;
pub mod describe_configs;
pub mod describe_groups;
pub mod describe_log_dirs;
pub mod describe_producers;
pub mod describe_quorum;
pub mod describe_topic_partitions;
mod describe_transactions;
pub mod dispatch;
mod elect_leaders;
mod end_txn;
pub mod error_code;
pub mod fetch;
mod fetch_reply;
mod fetch_selection;
mod fetch_session;
pub mod fetch_session_cache;
pub mod find_coordinator;
pub mod gate;
mod group_coordinator;
pub mod heartbeat;
pub mod incremental_alter_configs;
pub mod init_producer_id;
mod internal_topics;
pub mod join_group;
mod leader_hints;
pub mod leave_group;
pub mod list_config_resources;
pub mod list_groups;
pub mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
pub mod member_changes;
pub mod metadata;
pub mod offset_commit;
pub mod offset_delete;
pub mod offset_fetch;
pub mod offset_for_leader_epoch;
pub mod owners;
pub mod produce;
mod read_client;
pub mod reply;
pub mod reply_budget;
pub mod sasl_session;
pub mod scram_credentials;
mod store_changes;
pub mod sync_group;
#[cfg(test)]
mod test_context;
mod text;
pub mod throttle;
mod transaction_coordinator;
mod txn_offset_commit;
pub mod update_features;
mod write_txn_markers;
