//! A broker with several disks: what the fullest one holds, and what its loss means.
//!
//! The replicas of a lost disk are offline and their leaderships move. That is a part of a lost broker, which every plan allows for.

use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::constraint::Constraint;
use crate::resource::Resource;
use crate::spread::{Failure, Spread};

/// More than any server holds. The search for a partition count grows with this number.
pub const DISKS_MAX: u64 = 256;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Disks {
    pub count: u64,
    /// On the fullest disk of the cluster.
    pub replicas_max: u64,
    /// The bytes that a replacement of that disk must replicate, and how long that takes in an idle cluster.
    pub rebuild_bytes: f64,
    pub rebuild_seconds: f64,
    pub one_removed: OneRemoved,
}

/// A broker that creates a lost disk's replicas again on its other disks.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct OneRemoved {
    pub limited_by: Resource,
    /// Of that resource on the fullest remaining disk: 1 is all.
    pub utilisation: f64,
}

impl Disks {
    /// None for one disk. A rebuild of the fullest broker copies `broker_bytes`.
    pub(crate) fn of(
        broker: &BrokerCapacity,
        constraints: &[Constraint],
        spread: &Spread,
        broker_bytes: f64,
    ) -> Option<Self> {
        let count = broker.disk_count.value;
        let of_disks = constraints.iter().filter(|constraint| constraint.disks > 1);
        let one_removed = of_disks
            .map(|constraint| OneRemoved {
                limited_by: constraint.resource,
                utilisation: constraint
                    .without_one_disk()
                    .utilisation(spread, Failure::None),
            })
            .max_by(|one, other| one.utilisation.total_cmp(&other.utilisation))?;
        let replicas_max = spread.replicas_max(count);
        let rebuild_bytes = broker_bytes * replicas_max as f64 / spread.replicas_max(1) as f64;
        let disk_bytes_per_s = broker.disk_bytes_per_s.value as f64 / count as f64;
        Some(Self {
            count,
            replicas_max,
            rebuild_bytes,
            rebuild_seconds: rebuild_bytes
                / disk_bytes_per_s.min(broker.rebuild_bytes_per_s_max() as f64),
            one_removed,
        })
    }
}
