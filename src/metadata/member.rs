//! A node as one of those that follow the metadata log. These types are archived as they stand: see `MetadataRecord`.

use std::fmt;

use super::cluster_id::ClusterId;
use crate::config::HostPort;
use crate::model::NodeId;

/// Drawn when a data directory is made. A node with another directory is another voter, since it has forgotten its votes (KIP-853).
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct DirectoryId(pub u128);

impl DirectoryId {
    pub fn random() -> Self {
        Self(ClusterId::random().to_bits())
    }

    /// What Raft knows its node by; never 0.
    pub fn raft_id(self) -> u64 {
        self.0 as u64 | 1 << 63
    }
}

/// As Kafka writes all its UUIDs.
impl fmt::Display for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ClusterId::from_bits(self.0).fmt(f)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Member {
    pub node: NodeId,
    pub directory: DirectoryId,
    /// Of its peer listener.
    pub address: HostPort,
    /// `process.roles` has `controller`.
    pub may_vote: bool,
    pub seat: Seat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum Seat {
    Voter,
    /// It was a voter with another directory, and is one again when it has caught up.
    Learner,
    Observer,
}

impl Seat {
    pub fn name(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Observer => "observer",
        }
    }
}
