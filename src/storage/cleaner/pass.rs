//! What one pass of compaction keeps for the sake of replication, and what it leaves for a later pass to remove.

use std::cell::Cell;

use crate::leader_epochs::LeaderEpochs;
use corelog_base::model::{Offset, TimestampMs};
use corelog_base::record::RecordBatchHeader;

#[derive(Debug)]
pub struct Pass {
    epoch_starts: Vec<Offset>,
    removable_below: Offset,
    visible_end: Option<Offset>,
    stops_at_unreadable: bool,
    has_stopped: Cell<bool>,
    expiring: Cell<Option<Expiring>>,
}

/// Summarizes the tombstones and transaction markers that have a delete horizon and are still in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiring {
    /// The offset after the first batch that has a delete horizon (the time after which its tombstones or marker may be removed).
    first_end: Offset,
    last_horizon: TimestampMs,
}

impl Expiring {
    /// The worst case, for a log that was compacted before a restart: tombstones may be at any offset, with delete horizons up to `last_horizon`.
    pub fn anywhere(last_horizon: TimestampMs) -> Self {
        Self {
            first_end: Offset(1),
            last_horizon,
        }
    }

    /// Whether to run a compaction pass just to remove these tombstones and markers. True only once the last of their delete horizons has passed,
    /// so a log that is compacted regularly gets no extra passes.
    pub fn is_due(self, removable_below: Offset, now: TimestampMs) -> bool {
        self.first_end <= removable_below && self.last_horizon <= now
    }
}

impl Pass {
    /// Tombstones and markers at `removable_below` or later stay, however old they are.
    pub fn new(epochs: &LeaderEpochs, removable_below: Offset) -> Self {
        let entries = epochs.entries().iter();
        Self {
            epoch_starts: entries.map(|entry| entry.start_offset).collect(),
            removable_below,
            visible_end: None,
            stops_at_unreadable: false,
            has_stopped: Cell::new(false),
            expiring: Cell::new(None),
        }
    }

    /// Keeps the pass from emptying the batch that ends at `last_stable_offset`. Kafka never cleans that batch, because it is in the active
    /// segment. If it were empty, a fetch would have to return it alone, after which kafka-go reads the partition again from offset 1.
    pub fn keeping_last_batch(self, last_stable_offset: Offset) -> Self {
        Self {
            visible_end: Some(last_stable_offset),
            ..self
        }
    }

    /// If `stops` is set, a batch whose records cannot be read ends the pass, so that the pass can be repeated with larger decompression limits.
    pub fn stopping_at_unreadable(self, stops: bool) -> Self {
        Self {
            stops_at_unreadable: stops,
            ..self
        }
    }

    pub fn has_stopped(&self) -> bool {
        self.has_stopped.get()
    }

    /// Records that a batch's records could not be read. Returns whether that stops the pass.
    pub(super) fn on_unreadable(&self) -> bool {
        self.has_stopped.set(self.stops_at_unreadable);
        self.stops_at_unreadable
    }

    pub(super) fn ends_visible_log(&self, header: &RecordBatchHeader) -> bool {
        self.visible_end == Some(header.next_offset())
    }

    /// The tombstones and markers that remain to expire. Valid once the pass has processed all its groups of segments.
    pub fn expiring(&self) -> Option<Expiring> {
        self.expiring.get()
    }

    /// The time to compare with the batch's delete horizon: `now`, or `NONE` if the batch ends after `removable_below` and so must not expire.
    pub(super) fn time_for(&self, header: &RecordBatchHeader, now: TimestampMs) -> TimestampMs {
        if header.next_offset() <= self.removable_below {
            now
        } else {
            TimestampMs::NONE
        }
    }

    /// The empty placeholder for a removed batch in which a leader epoch starts, so that the log still shows that start. The placeholder has no
    /// producer id, so it does not keep a transaction marker from being removed.
    pub(super) fn epoch_header(&self, removed: &RecordBatchHeader) -> Option<RecordBatchHeader> {
        let starts = &self.epoch_starts;
        let next_start =
            starts.get(starts.partition_point(|start| *start < removed.base_offset))?;
        (*next_start < removed.next_offset()).then(|| {
            let offset_count = removed.last_offset_delta.saturating_add(1);
            RecordBatchHeader::filler(removed.base_offset, offset_count, removed.leader_epoch)
        })
    }

    /// Notes the delete horizon of a batch that stays in the log, for `expiring`. `read` and `kept` are its header before and after cleaning.
    /// `time` is the result of `time_for`.
    pub(super) fn on_kept(
        &self,
        read: &RecordBatchHeader,
        kept: &RecordBatchHeader,
        time: TimestampMs,
    ) {
        // Ignore a batch that stays although its delete horizon has passed, because another pass would not remove it either.
        let has_passed = read.delete_horizon().is_some_and(|horizon| horizon <= time);
        if let Some(horizon) = kept.delete_horizon().filter(|_| !has_passed) {
            let before = self.expiring.get();
            self.expiring.set(Some(Expiring {
                first_end: before.map_or(kept.next_offset(), |before| before.first_end),
                last_horizon: before.map_or(horizon, |before| before.last_horizon.max(horizon)),
            }));
        }
    }
}
