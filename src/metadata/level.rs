//! The cluster level (like Kafka's `metadata.version`), which says what the nodes may write and send to each other.

use std::fmt;

use corelog_base::config::{ClusterConfig, OLDEST_CLUSTER_LEVEL};
use corelog_io::planted::Planted;

/// A level defines which records may be in the metadata log, what applying them does, and which messages the nodes may exchange. Each level
/// includes the levels below it. The level of a cluster never decreases.
///
/// No broker runs below [`Self::OLDEST`]. The lower levels only say how old metadata is replayed,
/// up to the entry that migrates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterLevel {
    /// Raft and replicated partitions.
    Replication = 1,
    /// Adds partition reassignment, and the configs for recompression, segment jitter and write caching.
    Reassignment = 2,
    /// Adds ACLs, SCRAM credentials, client quotas and transactions.
    Security = 3,
    /// Adds what protects a partition from one faulty disk: the election rules of `verification.rs`, reports of disk faults, and tracking how
    /// far all replicas have compacted their logs.
    DiskFaults = 4,
    /// Adds tiered storage, the consumer group protocol of KIP-848 with group configs, and tagged fields in replication messages.
    Tiering = 5,
    /// Adds the check that a remote store belongs to this cluster, the brokers' offline and cordoned log directories, and share groups.
    StoreIdentity = 6,
    /// Adds the request with which a coordinator asks another broker what a partition has lost, and the one that syncs a transaction.
    LossReports = 7,
    /// Adds mirror topics, and the leader epochs that mark their copied batches.
    Mirroring = 8,
    /// No election lowers the log start offset or the compacted end. A leader whose log ends below them continues there.
    /// The image says which shard owns each replica.
    RisingBounds = 9,
    /// Adds the ids of deleted topics, topics that grow to the default replication factor, and the
    /// comparison of the nodes' clocks.
    SafeDefaults = 10,
}

const _: () = assert!(ClusterLevel::OLDEST.number() == OLDEST_CLUSTER_LEVEL);

impl ClusterLevel {
    /// The cluster level's feature name in ApiVersions and UpdateFeatures. Kafka has no such feature, so clients draw no conclusions from the number.
    pub const FEATURE_NAME: &str = "corelog.level";

    /// The oldest level at which this release runs.
    pub const OLDEST: Self = Self::RisingBounds;
    pub const NEWEST: Self = Self::SafeDefaults;

    /// All cluster levels that metadata can have, oldest first.
    pub fn all() -> impl DoubleEndedIterator<Item = Self> {
        [
            Self::Replication,
            Self::Reassignment,
            Self::Security,
            Self::DiskFaults,
            Self::Tiering,
            Self::StoreIdentity,
            Self::LossReports,
            Self::Mirroring,
            Self::RisingBounds,
            Self::SafeDefaults,
        ]
        .into_iter()
    }

    /// Returns `None` if this release does not know the level.
    pub fn from_number(number: u16) -> Option<Self> {
        Self::all().find(|level| level.number() == number)
    }

    pub const fn number(self) -> u16 {
        self as u16
    }

    /// Whether a cluster at this level may use something that was introduced at level `needed`.
    pub fn allows(self, needed: Self) -> bool {
        self >= needed || Planted::RecordBeforeLevel.is_here()
    }

    /// The newest version of the metadata record format that every node of a cluster at this level can read.
    pub const fn layout_version(self) -> u8 {
        match self {
            Self::Replication => 3,
            Self::Reassignment => 4,
            Self::Security => 5,
            Self::DiskFaults => 6,
            Self::Tiering => 7,
            Self::StoreIdentity | Self::LossReports | Self::Mirroring => 8,
            Self::RisingBounds => 9,
            Self::SafeDefaults => 10,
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

/// The cluster levels that a node supports, as it announces them. They are plain numbers, because a later release has levels unknown to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelSupport {
    pub oldest: u16,
    pub newest: u16,
    /// The node's `cluster.level.pin`: the cluster level does not rise above this level automatically.
    pub pin: u16,
}

impl LevelSupport {
    /// The cluster levels that this release supports. `pin` is the value of `cluster.level.pin`.
    pub const fn of_this_release(pin: Option<u16>) -> Self {
        Self {
            oldest: ClusterLevel::OLDEST.number(),
            newest: ClusterLevel::NEWEST.number(),
            pin: match pin {
                Some(level) => level,
                None => u16::MAX,
            },
        }
    }

    pub fn of_node(config: &ClusterConfig) -> Self {
        let own = Self::of_this_release(config.level_pin);
        config.imitated_levels.as_ref().map_or(own, |levels| Self {
            oldest: *levels.start(),
            newest: *levels.end(),
            ..own
        })
    }

    pub fn includes(self, level: u16) -> bool {
        (self.oldest..=self.newest).contains(&level)
    }

    /// The highest level at which this node would form a new cluster.
    pub fn initial_level(self) -> ClusterLevel {
        ClusterLevel::all()
            .rfind(|level| level.number() <= self.newest.min(self.pin))
            .unwrap_or(ClusterLevel::OLDEST)
    }
}

/// What a hello without levels means. Among controllers, only release 0.1.1 sends one.
impl Default for LevelSupport {
    fn default() -> Self {
        Self {
            oldest: 1,
            newest: 1,
            pin: u16::MAX,
        }
    }
}

impl fmt::Display for LevelSupport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            write!(f, "level {}", self.newest)
        } else {
            write!(f, "levels {} to {}", self.oldest, self.newest)
        }
    }
}
