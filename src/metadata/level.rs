//! The cluster level, which says what the nodes may write and send to each other.

use std::fmt;

/// A level defines which records may be in the metadata log, what applying them does, and which messages the nodes may exchange. Each level
/// includes the levels below it. The level of a cluster never decreases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterLevel {
    /// Raft and replicated partitions. Release e9d3564 supports only this level.
    Replication = 1,
    /// Adds partition reassignment, and the configs for recompression, segment jitter and write caching.
    Reassignment = 2,
}

impl ClusterLevel {
    pub const ALL: [Self; 2] = [Self::Replication, Self::Reassignment];
    pub const OLDEST: Self = Self::ALL[0];
    pub const NEWEST: Self = Self::ALL[Self::ALL.len() - 1];

    /// Returns `None` if this release does not know the level.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.number() == number)
    }

    pub const fn number(self) -> u16 {
        self as u16
    }

    /// The newest record layout that every node of a cluster at this level can read.
    pub const fn layout_version(self) -> u8 {
        match self {
            Self::Replication => 3,
            Self::Reassignment => 4,
        }
    }
}

/// A new cluster starts at the newest level.
impl Default for ClusterLevel {
    fn default() -> Self {
        Self::NEWEST
    }
}

impl fmt::Display for ClusterLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}
