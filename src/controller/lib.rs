//! The controller replicates the cluster metadata between nodes. Every node runs one, even a non-voter. `state` connects the parts.
//!
//! Owns: the metadata log (`log`), Raft (`quorum`), the rules for metadata changes (`plan`), cluster membership, broker sessions, the
//! reaction to a hung disk (`disk_health`) and self-healing (`healing`).
//! Must never know: what shards do, sockets, or the Kafka wire protocol. Only `client` waits, and only `log` accesses files. The rest
//! returns each side effect as an `Action` for the caller to perform.
//! Runs on: its own executor, which gets a dedicated core if there are four or more cores.
//! After a crash: every acknowledged change is on a majority of the voters. A node never restarts from an image older than one it has
//! published.

mod action;
mod admission;
mod broker_faults;
mod client;
mod clock;
mod clock_exchange;
mod command;
mod contacts;
mod disconnects;
mod disk_health;
mod error;
mod feed;
mod followed;
mod healing;
mod leader_news;
mod leadership;
mod lease;
mod levels;
mod log;
mod membership;
mod migration;
mod plan;
mod proposals;
mod quorum;
mod requests;
mod state;
mod unknown_logs;
mod view;
mod witnesses;

pub use action::Action;
pub use client::{ControllerClient, ControllerGone};
pub use clock::{ClockMemory, ClockWatch};
pub use command::RestoredTopic;
pub use command::{
    ConfigChange, ConfigResource, ControllerCommand, Election, Execution, MemberChange,
    NewPartitions, NewTopic, NewTopicLayout, QuotaChange, Reassignment, Reply, ScramChange,
    SettingsChange, TopicSelector,
};
pub use disconnects::{Disconnects, ELECTION_EXPECTED_WITHIN};
pub use disk_health::{DiskActivity, DiskHealth};
pub use error::{
    AlterConfigError, ControllerError, CreatePartitionsError, CreateTopicError, DeleteTopicError,
    ElectionError, LayoutError, LevelError, MemberError, NotStored, ProducerIdError,
    ReassignmentError, SecurityChangeError,
};
pub use feed::MetadataFeed;
pub use followed::{Followed, NotFollowed};
pub use healing::{HealingState, HealingWatch};
pub use lease::Grant;
pub use log::{
    DataDirectoryError, LifecycleState, METADATA_DIRECTORY, MetadataLog, MetadataLogError, Save,
    SaveFailure, check_identity, evidence_of_use, write_meta_properties,
};
#[cfg(any(test, feature = "testing"))]
pub use plan::LonePlanner;
pub use plan::overrides_after;
pub use plan::{
    ACL_BYTES_MAX, ACLS_MAX, ACLS_TEXT_BYTES_MAX, ENTRY_BYTES_MAX, QUOTA_ENTITIES_MAX,
    SCRAM_USERS_MAX,
};
pub use state::Controller;
pub use unknown_logs::UnknownLogsWatch;
pub use view::{ClusterView, ClusterWatch};
