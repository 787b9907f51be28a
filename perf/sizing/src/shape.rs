//! The shape of a planned cluster, and the limits of a Corelog cluster.

use corelog_base::model::limits::{MEMBERS_MAX, PARTITIONS_PER_CLUSTER_MAX};

use crate::demand::LostBroker;

/// The most nodes in a Corelog cluster.
pub const BROKERS_MAX: u64 = MEMBERS_MAX as u64;
/// The most partitions in a Corelog cluster, including the internal topics.
pub const PARTITIONS_MAX: u64 = PARTITIONS_PER_CLUSTER_MAX as u64;
/// The default partition counts of `__consumer_offsets` and `__transaction_state`, added together.
pub const INTERNAL_PARTITIONS: u64 = 100;

/// The cluster parameters that determine the replica placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shape {
    pub brokers: u64,
    /// The number of racks, which is at most `brokers`.
    pub racks: u64,
    pub partitions: u64,
    pub replication_factor: u64,
    pub lost_broker: LostBroker,
    pub lost_broker_count: u64,
}

impl Shape {
    pub fn has_too_many_partitions(&self) -> bool {
        self.partitions > PARTITIONS_MAX - INTERNAL_PARTITIONS
    }

    /// Whether a Corelog cluster of this shape can exist.
    pub fn is_possible(&self) -> bool {
        self.brokers <= BROKERS_MAX && !self.has_too_many_partitions()
    }

    /// Whether a lost broker's replicas can be reassigned. That needs a surviving replica to copy from, and a broker without a replica.
    pub fn can_heal(&self) -> bool {
        (2..self.brokers).contains(&self.replication_factor)
    }

    pub fn heals(&self) -> bool {
        self.lost_broker == LostBroker::Heal && self.can_heal()
    }

    /// Whether every rack holds a replica of each partition, but some racks have fewer brokers.
    pub fn has_unequal_racks(&self) -> bool {
        self.racks == self.replication_factor && !self.brokers.is_multiple_of(self.racks)
    }

    /// Whether other racks take over the partitions of a lost rack.
    pub fn survives_rack_loss(&self) -> bool {
        self.racks > 1 && self.replication_factor > 1
    }
}
