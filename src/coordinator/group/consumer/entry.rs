//! The replicated state of a consumer group, divided into entries. Each entry corresponds to one record in `__consumer_offsets`.

use std::sync::Arc;

use crate::group::consumer_messages::{Partitions, TopicNames};
use crate::group::id::{InstanceId, MemberEpoch, MemberId};
use crate::group::member::Protocols;
use corelog_base::config::Assignor;
use corelog_base::model::{TimestampMs, TopicPartition};

/// The decoded key and value of one `__consumer_offsets` record. A value of `None` is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    GroupEpoch(Option<GroupEpoch>),
    Profile(MemberId, Option<Profile>),
    TargetEpoch(Option<TargetEpoch>),
    Target(MemberId, Option<Partitions>),
    Current(MemberId, Option<Current>),
    Regex(Arc<str>, Option<ResolvedRegex>),
}

impl Entry {
    pub fn is_tombstone(&self) -> bool {
        match self {
            Self::GroupEpoch(value) => value.is_none(),
            Self::Profile(_, value) => value.is_none(),
            Self::TargetEpoch(value) => value.is_none(),
            Self::Target(_, value) => value.is_none(),
            Self::Current(_, value) => value.is_none(),
            Self::Regex(_, value) => value.is_none(),
        }
    }

    /// The tombstones that remove a member, in the order in which Kafka writes them.
    pub fn tombstones_of(member: &MemberId) -> [Self; 3] {
        [
            Self::Current(member.clone(), None),
            Self::Target(member.clone(), None),
            Self::Profile(member.clone(), None),
        ]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupEpoch {
    pub epoch: MemberEpoch,
    /// A hash of the ids, partition counts and racks of the topics in the target assignment.
    pub topics_hash: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetEpoch {
    /// The group epoch for which the target assignment was computed.
    pub epoch: MemberEpoch,
    /// When the target assignment was computed. In an empty group, this is when the last member left.
    pub time: TimestampMs,
}

/// The member metadata that a client sends: its identity, subscription and preferences.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    pub instance: Option<InstanceId>,
    pub rack: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: TopicNames,
    /// The subscription regex, if any. Never the empty string.
    pub regex: Option<Arc<str>>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<Assignor>,
    pub classic: Option<ClassicProfile>,
}

/// The additional metadata of a member that uses the classic protocol (JoinGroup, SyncGroup and Heartbeat).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicProfile {
    pub session_timeout_ms: i32,
    pub protocols: Protocols,
}

/// A member's current assignment, and its progress in reconciling with the target assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    pub epoch: MemberEpoch,
    /// The member epoch that the client still has if it missed the response that carried `epoch`.
    pub previous_epoch: MemberEpoch,
    pub progress: Progress,
    pub assigned: Holding,
    /// Partitions that the member must revoke and has not yet reported as revoked. No other member may get them.
    pub revoking: Holding,
}

impl Current {
    /// The partitions that the member may be consuming.
    pub fn held(&self) -> impl Iterator<Item = &TopicPartition> {
        let assigned = self.assigned.partitions().iter();
        assigned.chain(self.revoking.partitions().iter())
    }

    /// The member epoch at which the partition was assigned to this member. `None` if the member does not hold the partition.
    pub fn held_since(&self, partition: &TopicPartition) -> Option<MemberEpoch> {
        let assigned = self.assigned.since(partition);
        assigned.or_else(|| self.revoking.since(partition))
    }
}

/// A member's reconciliation state. It corresponds to Kafka's `MemberState`, and has the same numeric values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    /// The member has been assigned all partitions of the target assignment for its epoch.
    #[default]
    Stable = 0,
    /// The member must acknowledge that it has revoked partitions.
    Unrevoked = 1,
    /// The member waits for partitions of its target assignment that other members have not released yet.
    Unreleased = 2,
}

/// A set of partitions, each with the member epoch at which it was assigned to the member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holding {
    partitions: Partitions,
    epochs: Arc<[MemberEpoch]>,
}

impl Holding {
    pub fn all_since(partitions: Partitions, epoch: MemberEpoch) -> Self {
        Self {
            epochs: vec![epoch; partitions.len()].into(),
            partitions,
        }
    }

    pub fn partitions(&self) -> &Partitions {
        &self.partitions
    }

    pub fn epochs(&self) -> &[MemberEpoch] {
        &self.epochs
    }

    pub fn iter(&self) -> impl Iterator<Item = (TopicPartition, MemberEpoch)> {
        let partitions = self.partitions.iter().copied();
        partitions.zip(self.epochs.iter().copied())
    }

    pub fn since(&self, partition: &TopicPartition) -> Option<MemberEpoch> {
        let index = self.partitions.binary_search(partition).ok()?;
        Some(self.epochs[index])
    }
}

impl FromIterator<(TopicPartition, MemberEpoch)> for Holding {
    fn from_iter<I: IntoIterator<Item = (TopicPartition, MemberEpoch)>>(pairs: I) -> Self {
        let mut pairs: Vec<_> = pairs.into_iter().collect();
        pairs.sort();
        pairs.dedup_by_key(|pair| pair.0);
        Self {
            partitions: pairs.iter().map(|pair| pair.0).collect(),
            epochs: pairs.iter().map(|pair| pair.1).collect(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolvedRegex {
    pub topics: TopicNames,
    /// The version of the metadata that the regex was matched against.
    pub version: i64,
    pub time: TimestampMs,
}

/// Sorts the items and removes duplicates, as `Partitions` and `TopicNames` require.
pub fn sorted<T: Ord>(mut items: Vec<T>) -> Arc<[T]> {
    items.sort_unstable();
    items.dedup();
    items.into()
}
