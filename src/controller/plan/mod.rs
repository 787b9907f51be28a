//! Validates a command against one metadata image and turns it into metadata records and a reply.
//!
//! Owns: the rules for creating, deleting and configuring topics, placing and reassigning partitions, changing voters, and changing ACLs,
//! credentials and quotas. Also this node's block of producer ids.
//! Must never know: how records get committed.
//! Runs on: the controller's executor on the node that received the command.
//! After a crash: nothing here survives.

mod alter_configs;
mod change_member;
mod cordons;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod elect_leaders;
mod group_configs;
mod growth;
mod internal_topic_replicas;
#[cfg(any(test, feature = "testing"))]
mod lone_planner;
mod mirror_topics;
mod placement;
mod planner;
mod reassign;
mod restore_topic;
mod security;
mod upgrade_gate;

pub use alter_configs::overrides_after;
pub(super) use growth::GrowthSearch;
pub use internal_topic_replicas::add_internal_topic_replicas;
#[cfg(any(test, feature = "testing"))]
pub use lone_planner::LonePlanner;
pub(super) use placement::is_draining;
pub(super) use planner::{Basis, Planner};
pub(super) use reassign::plan_reassignments;
pub use security::{
    ACL_BYTES_MAX, ACLS_MAX, ACLS_TEXT_BYTES_MAX, ENTRY_BYTES_MAX, QUOTA_ENTITIES_MAX,
    SCRAM_USERS_MAX,
};
