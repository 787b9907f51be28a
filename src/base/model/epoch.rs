//! Leader epochs, broker epochs and assignment epochs.

use std::fmt;

/// The term of a partition's leader; each new leader has a higher one (KIP-101).
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    rkyv::Archive,
    rkyv::Serialize,
    rkyv::Deserialize,
)]
pub struct LeaderEpoch(pub i32);

impl LeaderEpoch {
    /// What Kafka puts on the wire where no epoch is known.
    pub const UNKNOWN: Self = Self(-1);
    pub const FIRST: Self = Self(0);

    pub fn is_known(self) -> bool {
        self.0 >= 0
    }
}

impl fmt::Display for LeaderEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One life of a broker, from its registration on; each has a higher one (KIP-380).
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
pub struct BrokerEpoch(pub u64);

/// Tells apart the replicas that one broker has held of one partition over time. It is the partition epoch in which a reassignment added the
/// replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AssignmentEpoch(pub i32);

impl AssignmentEpoch {
    /// The epoch of a replica that no reassignment has added.
    pub const INITIAL: Self = Self(0);
}
