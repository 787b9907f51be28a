//! What metadata from below [`ClusterLevel::RisingBounds`] needs, during its replay and afterwards.
//!
//! At those levels, an election lowers the log start offset and the compacted end to the end of the
//! winner's log, and the winner assigns the offsets from there on again. Elections also run while the
//! metadata log is replayed, so that rule cannot change. A partition keeps such a state after an
//! upgrade, until its next deletion has passed the earlier ones.

use super::level::ClusterLevel;
use super::log_bounds::LogBounds;
use super::partition::{LogEnd, Partition};
use corelog_base::model::{LeaderEpoch, NodeId, Offset};

/// How many earlier deleted ends a partition keeps. At the limit the oldest is dropped.
const EARLIER_DELETED_ENDS_MAX: usize = 3;

/// The deleted ends of earlier epochs that lie above [`LogBounds::deleted_end`], newest first. A
/// replica that was down may still have those records. Each is stored as a record of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EarlierDeletedEnds([Option<LogEnd>; EARLIER_DELETED_ENDS_MAX]);

impl EarlierDeletedEnds {
    /// The deleted ends of `bounds` that `end` does not cover.
    pub(super) fn not_covered_by(end: Option<LogEnd>, bounds: &LogBounds) -> Self {
        let mut uncovered = deleted_ends(bounds).rev().filter(|earlier| {
            end.is_some_and(|end| earlier.epoch < end.epoch && earlier.offset > end.offset)
        });
        Self(std::array::from_fn(|_| uncovered.next()))
    }

    pub(super) fn oldest_first(self) -> impl DoubleEndedIterator<Item = LogEnd> {
        self.0.into_iter().rev().flatten()
    }
}

/// Whether an election lowers the log start offset.
pub(super) fn may_be_lowered(level: ClusterLevel) -> bool {
    level < ClusterLevel::RisingBounds
}

/// [`LogBounds::deleted_end`], and those of earlier epochs that lie above it. Oldest first.
pub fn deleted_ends(bounds: &LogBounds) -> impl DoubleEndedIterator<Item = LogEnd> + use<> {
    let earlier = bounds.earlier_deleted_ends.oldest_first();
    earlier.chain(bounds.deleted_end())
}

/// Whether all records are deleted that precede a record of `epoch` at `offset`. A log that starts
/// there has lost nothing, although the log start offset is lower.
pub fn has_deleted_all_before(bounds: &LogBounds, offset: Offset, epoch: LeaderEpoch) -> bool {
    epoch.is_known() && deleted_ends(bounds).any(|end| offset <= end.offset && epoch <= end.epoch)
}

impl Partition {
    pub(super) fn lower_bounds_to(&mut self, end: Offset) {
        self.log_start = self.log_start.min(end);
        self.bounds.limit_compacted_end(end);
    }

    /// An empty log may have no leader epoch, so it sorts below all others. If it starts at the log
    /// start offset, it is still longer than the log on `node` if that one ends below this offset,
    /// and its election lowers nothing.
    pub(super) fn longer_empty_log(
        &self,
        node: NodeId,
        compared: &[NodeId],
        level: ClusterLevel,
    ) -> Option<NodeId> {
        let is_short =
            may_be_lowered(level) && self.reported_log_end(node)?.offset < self.log_start;
        let empty = Some(LogEnd {
            epoch: LeaderEpoch::UNKNOWN,
            offset: self.log_start,
        });
        let mut compared = compared.iter().copied();
        compared.find(|other| is_short && self.reported_log_end(*other) == empty)
    }
}
