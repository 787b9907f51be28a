//! How long a replacement for the fullest broker takes to catch up.

use crate::broker_capacity::BrokerCapacity;
use crate::catch_up;
use crate::consequences::Rebuild;
use crate::demand::Demand;
use crate::notation::seconds;
use crate::spread::Spread;

/// Without a deadline, a longer rebuild gets a warning.
const LONG_S: f64 = 86_400.0;

pub fn of(demand: &Demand, broker: &BrokerCapacity, spread: &Spread) -> Rebuild {
    let new_writes = (demand.average_log_bytes_per_s() as f64 * spread.held_max()).round();
    let retained_bytes = match demand.topics {
        Some(_) => demand.disk_bytes() as f64 * spread.held_max(),
        None => new_writes * demand.retention_s.value as f64,
    };
    // With tiered storage, a new replica copies only the active segments.
    let copied_bytes = match demand.tiering {
        Some(_) => retained_bytes.min((demand.unsealed_bytes() as f64 * spread.held_max()).round()),
        None => retained_bytes,
    };
    // The rebuild ends only when the fullest disk is done.
    let disks = if spread.is_placed {
        broker.disk_count.value
    } else {
        1
    };
    let busy_share = spread.replicas_max(1) as f64 / (spread.replicas_max(disks) * disks) as f64;
    let disk_rate = (broker.disk_bytes_per_s.value as f64 * busy_share).ceil() as u64;
    let rate = disk_rate.min(broker.rebuild_bytes_per_s_max());
    let gain = catch_up::bytes_per_s(rate as f64, new_writes, broker.cores.value) - new_writes;
    Rebuild {
        seconds_beside_new_writes: (gain > 0.0).then_some(copied_bytes / gain),
        ..Rebuild::of(copied_bytes, rate, new_writes, demand.retention_s.value)
    }
}

/// Warns about a long rebuild in a plan without a deadline.
pub fn warning(demand: &Demand, broker: &BrokerCapacity, rebuild: &Rebuild) -> Option<String> {
    // Without a disk size, the retention and so the bytes to copy are only a default.
    let applies = broker.disk_bytes.is_some()
        && demand.rebuild_s_max.is_none()
        && demand.replication_factor.value > 1;
    let time = match rebuild.seconds_beside_new_writes {
        Some(time_s) if time_s <= LONG_S => return None,
        Some(time_s) => format!("takes {}", seconds(time_s)),
        None => "never finishes".to_owned(),
    };
    applies.then(|| {
        format!(
            "Rebuilding a lost broker {time} under this load, and its partitions lack a replica \
             meanwhile. Set a deadline with --rebuild-within."
        )
    })
}
