//! The controller: how the nodes of a cluster agree on its metadata. Every node runs one, voter or not; `state` puts it together.
//!
//! Owns: the metadata log (`log`), Raft (`quorum`), the rules of changes (`plan`), who is a member, and the sessions of brokers.
//! Must never know: what a shard does, sockets, Kafka's wire. Nothing here waits but `client`, and only `log` touches a file: `Action` says what is to be done.
//! Runs on: an executor of its own, which has a core to itself from four cores up.
//! After a crash: every change that was replied to is on a majority of the voters, and a node starts from no older an image than it showed.

mod action;
mod admission;
mod client;
mod command;
mod contacts;
mod disconnects;
mod error;
mod feed;
mod followed;
mod leader_news;
mod leadership;
mod lease;
mod log;
mod membership;
mod plan;
mod proposals;
mod quorum;
mod requests;
mod state;
mod view;
mod witnesses;

pub use action::Action;
pub use client::{ControllerClient, ControllerGone};
pub use command::{
    ConfigChange, ConfigResource, ControllerCommand, Election, Execution, MemberChange,
    NewPartitions, NewTopic, NewTopicLayout, Reply, SettingsChange, TopicSelector,
};
pub use disconnects::{Disconnects, ELECTION_EXPECTED_WITHIN};
pub use error::{
    AlterConfigError, ControllerError, CreatePartitionsError, CreateTopicError, DeleteTopicError,
    ElectionError, LayoutError, MemberError, NotStored, ProducerIdError,
};
pub use feed::MetadataFeed;
pub use followed::{Followed, NotFollowed};
pub use lease::Grant;
pub use log::{
    DataDirectoryError, Life, META_PROPERTIES, METADATA_DIRECTORY, MetadataLog, MetadataLogError,
    Save, SaveFailure, write_meta_properties,
};
#[cfg(test)]
pub(crate) use plan::LonePlanner;
pub use state::Controller;
pub use view::{ClusterView, ClusterWatch};
