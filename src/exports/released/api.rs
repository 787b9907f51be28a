//! The released paths below `corelog::api`.

pub use corelog_api::check_quota;

pub mod admin_context {
    pub use corelog_api::admin_context::AdminContext;
}

pub mod alter_configs {
    pub use corelog_api::alter_configs::handle;
}

pub mod api_versions {
    pub use corelog_api::api_versions::{
        METADATA_VERSION, TRANSACTION_VERSION, handle, transaction_version,
    };
}

pub mod context {
    pub use corelog_api::context::ApiContext;
}

pub mod create_partitions {
    pub use corelog_api::create_partitions::handle;
}

pub mod create_topics {
    pub use corelog_api::create_topics::handle;
}

pub mod delete_groups {
    pub use corelog_api::delete_groups::dispatch;
}

pub mod delete_records {
    pub use corelog_api::delete_records::dispatch;
}

pub mod delete_topics {
    pub use corelog_api::delete_topics::handle;
}

pub mod describe_cluster {
    pub use corelog_api::describe_cluster::handle;
}

pub mod describe_configs {
    pub use corelog_api::describe_configs::handle;
}

pub mod describe_groups {
    pub use corelog_api::describe_groups::dispatch;
}

pub mod describe_log_dirs {
    pub use corelog_api::describe_log_dirs::dispatch;
}

pub mod describe_producers {
    pub use corelog_api::describe_producers::dispatch;
}

pub mod describe_quorum {
    pub use corelog_api::describe_quorum::handle;
}

pub mod describe_topic_partitions {
    pub use corelog_api::describe_topic_partitions::handle;
}

pub mod dispatch {
    pub use corelog_api::dispatch::{
        DecodeError, Dispatch, collected_bytes, dispatch, reply_size, unsupported_api_versions,
    };
}

pub mod error_code {
    pub use corelog_api::error_code::{
        CONTROLLER_GONE, of_alter_config, of_append, of_create_partitions, of_create_topic,
        of_delete_topic, of_election, of_group, of_level, of_member, of_partition, of_producer_id,
        of_reassignment, of_security_change, of_transaction, record_indexes,
    };
}

pub mod fetch {
    pub use corelog_api::fetch::dispatch;
}

pub mod fetch_session_cache {
    pub use corelog_api::fetch_session_cache::{
        ConnectionSession, NO_SESSION_ID, Session, SessionCache, SessionSlots,
    };
}

pub mod find_coordinator {
    pub use corelog_api::find_coordinator::handle;
}

pub mod gate {
    pub use corelog_api::gate::{DENIED, Gate, GateState, Operation, Resource, Rights};
}

pub mod heartbeat {
    pub use corelog_api::heartbeat::dispatch;
}

pub mod incremental_alter_configs {
    pub use corelog_api::incremental_alter_configs::handle;
}

pub mod init_producer_id {
    pub use corelog_api::init_producer_id::handle;
}

pub mod join_group {
    pub use corelog_api::join_group::dispatch;
}

pub mod leave_group {
    pub use corelog_api::leave_group::dispatch;
}

pub mod list_config_resources {
    pub use corelog_api::list_config_resources::handle;
}

pub mod list_groups {
    pub use corelog_api::list_groups::dispatch;
}

pub mod list_offsets {
    pub use corelog_api::list_offsets::dispatch;
}

pub mod member_changes {
    pub use corelog_api::member_changes::{add_voter, remove_voter, unregister};
}

pub mod metadata {
    pub use corelog_api::metadata::handle;
}

pub mod offset_commit {
    pub use corelog_api::offset_commit::dispatch;
}

pub mod offset_delete {
    pub use corelog_api::offset_delete::dispatch;
}

pub mod offset_fetch {
    pub use corelog_api::offset_fetch::dispatch;
}

pub mod offset_for_leader_epoch {
    pub use corelog_api::offset_for_leader_epoch::dispatch;
}

pub mod owners {
    pub use corelog_api::owners::{Answers, Asked, ByOwner, Questions};
}

pub mod produce {
    pub use corelog_api::produce::dispatch;
}

pub mod reply {
    pub use corelog_api::reply::{PendingReply, Reply, RequestId};
}

pub mod reply_budget {
    pub use corelog_api::reply_budget::{
        Collection, HeldReply, REPLY_GRANT_BYTES_MIN, ReplyBudget, ReplySize, ShardReplies,
    };
}

pub mod sasl_session {
    pub use corelog_api::sasl_session::{
        ListenerLogin, LoginError, LoginStep as Turn, Session, refuse_authenticate,
        refuse_handshake,
    };
}

pub mod scram_credentials {
    pub use corelog_api::scram_credentials::{alter, describe};
}

pub mod sync_group {
    pub use corelog_api::sync_group::dispatch;
}

pub mod throttle {
    pub use corelog_api::throttle::{QuotaExhausted, Throttle};
}

pub mod update_features {
    pub use corelog_api::update_features::handle;
}
