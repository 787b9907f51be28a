//! A broker with several disks: what the fullest one holds, and what its loss means.
//!
//! When a disk fails, its replicas go offline and their leaderships move. That is milder than losing a broker, which every plan allows for.

use serde::Serialize;

use crate::broker_capacity::BrokerCapacity;
use crate::constraint::Constraint;
use crate::resource::Resource;
use crate::spread::{Failure, Spread};

/// The most disks per broker, which is more than any server has. The limit bounds the time of the search for the best partition count.
pub const DISKS_MAX: u64 = 256;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Disks {
    pub count: u64,
    /// The number of replicas on the fullest disk of the cluster.
    pub replicas_max: u64,
    /// The bytes that a replacement of that disk must replicate, and how long that takes in an idle cluster.
    pub rebuild_bytes: f64,
    pub rebuild_seconds: f64,
    pub one_removed: OneRemoved,
}

/// The utilization of a broker after it has re-created a lost disk's replicas on its remaining disks.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct OneRemoved {
    pub limited_by: Resource,
    /// The utilization of the `limited_by` resource on the fullest remaining disk. 1 is 100 %.
    pub utilisation: f64,
}

impl Disks {
    /// Returns None if the broker has only one disk. `broker_bytes` is how much a replacement for the fullest broker would have to replicate.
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
