//! Reads the damage of an only replica again. No other replica can repair it, but the failure may
//! have been the disk's for a moment, or an operator may have restored the bytes.

use std::collections::BTreeMap;
use std::time::Duration;

use super::stored_batches::{StoredBatches, stored_extent};
use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use crate::hosted::partition::damaged_segments::RepairState;
use corelog_base::metrics::Counter;
use corelog_base::model::{FilePosition, Offset};
use corelog_io::clock::Monotonic;
use corelog_io::executor;
use corelog_storage::segment::segment_key::SegmentKey;
use corelog_writer::Background;

/// The pause between two checks of a segment doubles, because a bad sector can take seconds to fail.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// After this many failed checks, the cause is taken for damage and not for a passing error.
const FAILURES_TO_CONFIRM: u32 = 2;

/// The checks of one log, by the base offsets of its damaged segments.
#[derive(Default)]
pub(super) struct Rechecks(BTreeMap<Offset, Progress>);

/// The batches of the segment before `next` and `position` are intact.
struct Progress {
    key: SegmentKey,
    next: Offset,
    position: FilePosition,
    failure_count: u32,
    pause: Duration,
    due_at: Monotonic,
}

impl Rechecks {
    /// Checks the segment that was unreadable at `from`, if that is due. Forgets the damage once
    /// the whole segment is intact.
    pub async fn check(
        &mut self,
        context: &ShardContext,
        partition: &HostedPartition,
        from: Offset,
    ) {
        partition.set_repair_state(from, Some(RepairState::Lost));
        let now = context.clock().monotonic();
        let (key, size) = stored_extent(partition, from);
        let written_end = partition.replica().log().marks().in_segment().offset;
        let end = partition.segment_around(from).end.min(written_end);
        self.0.retain(|base, progress| {
            partition.repair_state(*base).is_some()
                && partition.replica().log().has_segment(progress.key)
        });
        let progress = self.0.entry(key.segment).or_insert(Progress {
            key,
            next: key.segment,
            position: FilePosition::ZERO,
            failure_count: 0,
            pause: PAUSE_MIN,
            due_at: now,
        });
        if now < progress.due_at || end <= from {
            return;
        }
        let Some(is_intact) = progress.advance(context, partition, size, end).await else {
            return;
        };
        progress.due_at = context.clock().monotonic() + progress.pause;
        progress.pause = PAUSE_MAX.min(2 * progress.pause);
        if is_intact {
            self.0.remove(&key.segment);
            partition.set_repair_state(from, None);
            (partition.uploads()).on_repaired(&partition.segment_around(from));
            tracing::info!(topic = %partition.topic(), partition = %partition.id().partition, %from, "a segment is readable again");
        } else {
            // Damage among deleted records can hide the batches after it.
            let is_deleted = progress.next < partition.replica().log().local_start();
            let first = if is_deleted { from } else { progress.next };
            partition.set_repair_state(first, Some(RepairState::Lost));
            progress.failure_count += 1;
            if progress.failure_count == FAILURES_TO_CONFIRM {
                context.metrics().count(Counter::DamagedReplicas, 1);
                tracing::error!(topic = %partition.topic(), partition = %partition.id().partition, from = %first, "the only replica is damaged; restart the broker to drop the damaged batches");
            }
        }
    }
}

impl Progress {
    /// Returns whether the batches up to `end` are intact. `None` if that is unknown.
    async fn advance(
        &mut self,
        context: &ShardContext,
        partition: &HostedPartition,
        size: FilePosition,
        end: Offset,
    ) -> Option<bool> {
        let stored = StoredBatches::open(context, partition, self.key, self.position..size);
        let mut stored = stored.await.ok()?;
        let mut paced_to = self.position;
        while self.next < end && stored.pass_intact(&mut self.next).await? {
            self.position = stored.position();
            if stored.is_drained() {
                let read_bytes =
                    self.position.0 - std::mem::replace(&mut paced_to, self.position).0;
                context.disk().pace(Background::CatchUp, read_bytes).await;
            }
            executor::yield_if_needed().await;
            if context.is_stopping() || partition.is_gone() {
                return None;
            }
        }
        let is_current = !partition.is_gone() && partition.replica().log().has_segment(self.key);
        is_current.then_some(self.next >= end)
    }
}
