//! Lists the damaged records of a shard's replicas, for the health check.

use std::rc::Rc;

use crate::call::ReplyTo;
use crate::hosted::partition::damaged_segments::RepairState;
use crate::parts::Parts;
use corelog_io::executor;
use corelog_metadata::health::{DamageState, DamagedRecords};

/// The most ranges that a shard reports. Those in the worst state stay.
const RANGES_MAX: usize = 1_000;

pub async fn answer(parts: Rc<Parts>, reply: ReplyTo<Vec<DamagedRecords>>) {
    let mut found = Vec::new();
    for partition in parts.table.all() {
        if partition.is_gone() {
            continue;
        }
        for range in partition.damaged_ranges() {
            // Consumers of an only replica read uploaded records from the remote store.
            let context = &parts.context;
            if partition.is_only_replica(context) && !partition.blocks_reads(&range, context) {
                continue;
            }
            found.push(DamagedRecords {
                state: match range.state {
                    RepairState::Lost => DamageState::Lost,
                    RepairState::AwaitsReplica => DamageState::AwaitsReplica,
                    RepairState::Repairing => DamageState::Repairing,
                },
                topic: partition.topic().to_string(),
                partition: partition.id().partition.0,
                first_offset: range.offsets.start.0,
                end_offset: range.offsets.end.0,
                broker: parts.context.me().0,
            });
        }
        if found.len() > RANGES_MAX {
            found.sort();
            found.truncate(RANGES_MAX);
        }
        executor::yield_if_needed().await;
    }
    parts.context.router().answer(reply, found);
}
