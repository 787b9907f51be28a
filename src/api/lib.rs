//! The Kafka API handlers, one file per API. A handler decodes the request, calls the shard or controller that owns the state, and encodes
//! the response. API versions and Kafka error codes do not pass beyond this module.
//!
//! Owns: the table of handlers, and the mapping from Corelog's errors to Kafka error codes.
//! Must never know: sockets, files, or the internals of a shard.
//! Runs on: the shard that holds the client's connection.
//! After a crash: nothing here survives.
//!
//! A request is **dispatched** when its handler returns. The handler has then sent its operations to the shards that own the partitions,
//! so later requests cannot overtake them. A request is **completed** when the future that the handler returned completes.

pub mod admin_context;
mod client_limits;
mod cluster;
mod configs;
pub mod context;
mod coordinator_calls;
pub mod dispatch;
pub mod error_code;
pub mod gate;
mod groups;
mod internal_topics;
pub mod owners;
mod records;
pub mod reply;
pub mod reply_budget;
pub mod request_quota;
mod security;
mod share;
#[cfg(test)]
mod test_context;
mod text;
pub mod throttle;
mod topics;
mod transactions;

pub use cluster::{
    api_versions, describe_cluster, describe_log_dirs, describe_quorum, find_coordinator,
    member_changes, metadata, update_features,
};
pub use configs::{
    alter_configs, broker_loggers, describe_configs, incremental_alter_configs,
    list_config_resources,
};
pub use groups::{
    delete_groups, describe_groups, heartbeat, join_group, leave_group, list_groups, offset_commit,
    offset_delete, offset_fetch, sync_group,
};
pub use records::{
    delete_records, fetch, fetch_session_cache, list_offsets, offset_for_leader_epoch, produce,
};
pub use security::client_quotas::check_quota;
pub use security::{sasl_session, scram_credentials, scram_login};
pub use topics::{create_partitions, create_topics, delete_topics, describe_topic_partitions};
pub use transactions::{describe_producers, init_producer_id};
