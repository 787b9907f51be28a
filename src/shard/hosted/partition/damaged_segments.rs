//! The damage that a replica repairs in place, while it stays in the ISR. Other damage is in `health`, and makes the replica copy its log again.
//! An only replica lists all its damage here, until a recovery salvages its log.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

use crate::context::ShardContext;
use crate::hosted::partition::HostedPartition;
use corelog_base::metrics::Counter;
use corelog_base::model::Offset;

/// With more damaged segments than this, the disk is probably failing. The replica then leaves the ISR, and copies its log again.
const DAMAGED_SEGMENTS_MAX: usize = 64;

/// The offsets from a segment's first unreadable record to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRange {
    pub offsets: Range<Offset>,
    pub state: RepairState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairState {
    Repairing,
    /// No running replica has the record, and some replica or the remote store does not answer.
    AwaitsReplica,
    /// Every replica has answered, and none has the record.
    Lost,
}

/// At most one offset for each segment.
#[derive(Default)]
pub struct DamagedSegments(RefCell<BTreeMap<Offset, RepairState>>);

impl HostedPartition {
    pub fn damaged_ranges(&self) -> Vec<DamagedRange> {
        let mut damaged = self.damaged_segments().0.borrow_mut();
        let start = self.replica().log().local_start();
        damaged.retain(|offset, _| *offset >= start);
        let ranges = damaged.iter().map(|(&offset, &state)| DamagedRange {
            offsets: offset..self.segment_around(offset).end,
            state,
        });
        ranges.collect()
    }

    /// The state of the repair of the segment that holds `offset`.
    pub fn repair_state(&self, offset: Offset) -> Option<RepairState> {
        let damaged = self.damaged_segments().0.borrow();
        let found = damaged.range(self.segment_around(offset)).next();
        found.map(|(_, state)| *state)
    }

    /// Replaces what is known about the segment that holds `offset`.
    pub fn set_repair_state(&self, offset: Offset, state: Option<RepairState>) {
        let (mut damaged, segment) = (
            self.damaged_segments().0.borrow_mut(),
            self.segment_around(offset),
        );
        if segment.contains(&offset) {
            damaged.retain(|known, _| !segment.contains(known));
            damaged.extend(state.map(|state| (offset, state)));
        }
    }

    /// Records that the batch at `offset` cannot be read, and has it repaired. Returns whether another replica may have it.
    pub fn report_unreadable(&self, offset: Offset, context: &ShardContext) -> bool {
        let damaged_count = self.damaged_ranges().len();
        if self.is_only_replica(context) {
            if damaged_count < DAMAGED_SEGMENTS_MAX {
                self.report_lost(offset, context);
            }
            return false;
        }
        if self.repair_state(offset).is_some() {
            return true;
        }
        let committed = self.replica().log().local_start()..self.replica().high_watermark();
        let is_copied_anyway = self
            .health()
            .damage()
            .is_some_and(|damage| damage.from <= offset);
        if !committed.contains(&offset)
            || is_copied_anyway
            || damaged_count >= DAMAGED_SEGMENTS_MAX
            || !self.may_repair_in_place(context)
        {
            return self.report_damage(offset, context);
        }
        self.set_repair_state(offset, Some(RepairState::Repairing));
        context.metrics().count(Counter::DamagedReplicas, 1);
        tracing::error!(topic = %self.topic(), partition = %self.id().partition, from = %offset, "replica is damaged; repairing the segment from other replicas");
        context.repairs().enqueue(self.id());
        true
    }

    /// The health check shows the failed read at once. The log waits until further reads confirm it.
    fn report_lost(&self, offset: Offset, context: &ShardContext) {
        let stored = self.local_offsets_in(offset..offset.plus(1));
        if stored.is_empty() || self.repair_state(offset).is_some() || self.is_gone() {
            return;
        }
        self.set_repair_state(offset, Some(RepairState::Lost));
        context.repairs().enqueue(self.id());
    }

    pub fn is_only_replica(&self, context: &ShardContext) -> bool {
        let image = context.newest_image();
        (image.partition(self.id())).is_some_and(|state| !state.is_replicated())
    }

    /// Whether consumers cannot get past `range`: no repair is running, and the remote store lacks it.
    pub fn blocks_reads(&self, range: &DamagedRange, context: &ShardContext) -> bool {
        range.state != RepairState::Repairing && !self.is_in_store(range.offsets.clone(), context)
    }

    pub fn may_repair_in_place(&self, context: &ShardContext) -> bool {
        let image = context.newest_image();
        image
            .partition(self.id())
            .is_some_and(|state| state.is_replicated())
            && !self.is_gone()
    }

    /// The offsets of the segment that holds `offset`, or of the nearest segment.
    pub fn segment_around(&self, offset: Offset) -> Range<Offset> {
        let replica = self.replica();
        let (log, sealed) = (replica.log(), replica.log().sealed().find(offset));
        let active = log.active().base_offset()..log.end().offset;
        sealed.map_or(active, |segment| {
            segment.base_offset()..segment.next_offset()
        })
    }
}
