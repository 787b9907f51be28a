//! The topics, racks and configs that consumer groups need from the cluster metadata. The shard implements these traits on its metadata image.

use std::fmt::Debug;
use std::sync::Arc;

use super::id::GroupId;
use super::rules::ConsumerRules;
use corelog_base::config::share_settings::ShareRules;
use corelog_base::model::{TopicId, TopicName};

/// The current cluster metadata and configs. Groups of the classic protocol never use this trait.
pub trait Cluster: Debug {
    fn rules(&self, group: &GroupId) -> ConsumerRules;

    fn share_rules(&self, _group: &GroupId) -> ShareRules {
        ShareRules::default()
    }

    fn topics(&self) -> Arc<dyn Topics>;

    /// A counter that changes whenever a subscription regex could match different topics: a topic was created or deleted, or the ACLs changed.
    fn names_version(&self) -> u64;
}

/// An immutable snapshot of the topics.
pub trait Topics: Debug + Send + Sync {
    /// Two snapshots with the same version are equal.
    fn version(&self) -> u64;

    /// The topic's id and partition count.
    fn find(&self, name: &str) -> Option<(TopicId, usize)>;

    fn name_of(&self, id: TopicId) -> Option<TopicName>;

    /// For each partition of the topic, the racks that have a replica.
    fn replica_racks(&self, id: TopicId) -> Vec<RackSet>;

    /// The set that contains only the named rack. It is empty if no broker is in that rack.
    fn rack(&self, name: &str) -> RackSet;
}

/// A set of racks, with one bit for each rack. 64 bits suffice because a cluster has at most 64 brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RackSet(pub u64);

impl RackSet {
    pub fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }
}
