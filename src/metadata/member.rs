//! Describes a node as a member of the Raft group that replicates the metadata log. The archived layout of these types is part of the file
//! format: see `MetadataRecord`.

use std::fmt;

use super::cluster_id::ClusterId;
use corelog_base::config::HostPort;
use corelog_base::model::NodeId;

/// A random id, generated when a data directory is created. A node with a new directory is a different voter, because it has forgotten its
/// votes (KIP-853).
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

    /// The node's id in Raft. Never 0.
    pub fn raft_id(self) -> u64 {
        self.0 as u64 | 1 << 63
    }
}

/// Uses Kafka's format for UUIDs.
impl fmt::Display for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ClusterId::from_bits(self.0).fmt(f)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct Member {
    pub node: NodeId,
    pub directory: DirectoryId,
    /// The address of the node's peer listener.
    pub address: HostPort,
    /// Whether `process.roles` includes `controller`.
    pub may_vote: bool,
    /// The node's role in the Raft quorum.
    pub role: QuorumRole,
}

/// A node's role in the Raft quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub enum QuorumRole {
    Voter,
    /// A former voter that came back with a new data directory, and so with another directory id. It becomes a voter again when it has caught up.
    Learner,
    Observer,
}

impl QuorumRole {
    pub fn name(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Observer => "observer",
        }
    }
}
